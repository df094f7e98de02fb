//! Scenarios in which a daemon *stalls*: it does not get to run for a while, as in a paused virtual
//! machine.
//!
//! T is the token timeout, after which a silent member counts as dead. A short stall must change
//! nothing. After a long one the node is evicted, but it must not blame the others for the silence.
//! The *deputy* is the member that is first in line to replace the coordinator.
//!
//! `settle` forms the cluster. `heal` ends all faults, starts all nodes, and waits until they are
//! in one view again. `stay_quiet` lets time pass, and fails if a view changes.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        coordinator, deputy, expect, few_views, heal, member, nothing_changed, others,
        paths_to_and_from, settle, together, token_timeout, until, wait_together,
    },
};
use crate::{
    clock::{ERROR_MAX, PERFECT, nanos},
    cluster::Cluster,
    permanent_faults::{self, PermanentFault},
    random_run::{is_fully_formed, stay_quiet},
    violation::Check,
    world::World,
};

/// Chooses the host that stalls.
type Pick = fn(&World) -> usize;

pub(super) fn all() -> Vec<Scenario> {
    let victims: [(&str, Pick); 3] =
        [("member", member), ("coordinator", coordinator), ("deputy", deputy)];
    let mut all = Vec::new();
    for (name, pick) in victims {
        all.push(Scenario::new(
            format!("stall-0.5T-{name}"),
            "a daemon is stopped for half a token: nothing happens",
            Cluster::plain(5),
            move |world, _| short_stall(world, pick),
        ));
        for tokens in [1, 2, 4] {
            all.push(Scenario::new(
                format!("stall-{tokens}T-{name}"),
                "a daemon is stopped: it is evicted once, evicts no other, and rejoins once",
                Cluster::plain(5),
                move |world, _| long_stall(world, pick, tokens),
            ));
        }
    }

    all.push(Scenario::new(
        "stall-0.5T-at-any-time",
        "daemons with clocks that differ are stopped for half a token, again and again: nothing \
         happens",
        Cluster::plain(5),
        short_stalls,
    ));
    all.push(Scenario::new(
        "stalling-member-hides-no-death",
        "one member is dead, and the other stalls again and again: the dead one is evicted",
        Cluster::plain(3),
        |world, _| dead_member_beside_stalling_one(world),
    ));
    all.push(Scenario::new(
        "sleepy-coordinator-big-view",
        "the coordinator stalls 1.9 T in each 2.8 T: views are rare",
        Cluster::plain(5),
        |world, prng| coordinator_stalls_forever(world, prng, PermanentFault::Sleeping),
    ));
    all.push(Scenario::new(
        "sleepy-coordinator-recapture",
        "the coordinator stalls 1.2 T in each 1.8 T: views are rare",
        Cluster::plain(4),
        |world, prng| coordinator_stalls_forever(world, prng, PermanentFault::Stalling),
    ));
    all.push(Scenario::new(
        "clock-drift-extremes",
        "every other clock is as fast as allowed, the rest as slow",
        Cluster::plain(5),
        |world, _| drift(world),
    ));
    all
}

/// The coordinator stalls periodically without end. `permanent_faults::watch` checks that the
/// number of views stays bounded (R-81h, R-91, R-92).
fn coordinator_stalls_forever(world: &mut World, prng: &mut Prng, fault: PermanentFault) -> Check {
    permanent_faults::form(world)?;
    let victim = coordinator(world);
    permanent_faults::watch(world, prng, fault, victim)?;
    heal(world)
}

/// A stall of 0.5 T must change nothing.
fn short_stall(world: &mut World, pick: Pick) -> Check {
    settle(world)?;
    let host = pick(world);
    let half = token_timeout(world) / 2;
    world.stall(host, half);
    world.run_for(half * 6)?;
    nothing_changed(world)
}

/// A stall of 0.5 T must change nothing, at whichever moment between two heartbeats it begins, and
/// even if the clocks run at different rates.
fn short_stalls(world: &mut World, prng: &mut Prng) -> Check {
    skew_clocks(world);
    settle(world)?;
    let token = token_timeout(world);

    for _ in 0..100 {
        let host_count = 5;
        let host = usize::try_from(prng.below(host_count)).unwrap_or(0);
        world.run_for(Duration::from_nanos(prng.below(nanos(token))))?;
        world.stall(host, token / 2);
        world.run_for(token * 2)?;
        nothing_changed(world)?;
    }
    Ok(())
}

/// One of three nodes is dead, and another one keeps stalling. During each stall the coordinator
/// hears no member at all, as if it were cut off itself. It must still evict the dead member in
/// time.
fn dead_member_beside_stalling_one(world: &mut World) -> Check {
    settle(world)?;
    let coordinator = coordinator(world);
    let stalling = member(world);
    let token = token_timeout(world);
    world.crash_together(&others(world, &[coordinator, stalling]));

    // For 2.8 T in all, the member is stalled during the first half of each period of 0.7 T.
    for _ in 0..4 {
        world.stall(stalling, token * 35 / 100);
        world.run_for(token * 7 / 10)?;
    }

    // The two share a view without the dead member.
    let is_evicted = together(world, &[coordinator, stalling]);
    expect(world, is_evicted, "the dead member is evicted within three tokens")?;
    heal(world)
}

/// A node stalls for `tokens` times T. The others must keep quorum, and the node must rejoin
/// without repeated view changes.
fn long_stall(world: &mut World, pick: Pick, tokens: u32) -> Check {
    settle(world)?;
    let host = pick(world);
    let span = token_timeout(world) * tokens;
    world.stall(host, span);

    // A stall of exactly T may end before the node is evicted.
    let rest = others(world, &[host]);
    if tokens > 1 {
        let within = token_timeout(world) * 3 / 2;
        wait_together(world, within, &rest)?;
        let lost: Vec<usize> = world.lost_quorum.iter().map(|(_, host)| *host).collect();
        expect(world, lost.is_empty(), format!("a stall cost others quorum: hosts {lost:?}"))?;
    }

    // A stalled node still has its old view, so the views count only once the stall is over.
    let within = span + token_timeout(world) * 12;
    until(world, within, "all are in one view again", |world| {
        world.now >= world.hosts[host].stalled_until && is_fully_formed(world)
    })?;
    let views_max = 3;
    few_views(world, views_max)?;
    stay_quiet(world, token_timeout(world) * 4)
}

/// Makes the clocks of the hosts alternately as slow and as fast as the specification allows.
fn skew_clocks(world: &mut World) {
    for host in 0..world.hosts.len() {
        let rate = if host % 2 == 0 { PERFECT - ERROR_MAX } else { PERFECT + ERROR_MAX };
        world.set_rate(host, rate);
    }
}

/// The coordinator is cut off repeatedly while the clocks drift as much as they may. Its lease must
/// end before the others have quorum, which the simulator's checkers verify.
fn drift(world: &mut World) -> Check {
    skew_clocks(world);
    settle(world)?;
    stay_quiet(world, Duration::from_secs(60))?;

    for _ in 0..6 {
        let host = coordinator(world);
        let paths = paths_to_and_from(world, host);
        world.cut_for(token_timeout(world) * 3, paths);
        world.run_for(token_timeout(world) * 8)?;
    }

    heal(world)
}
