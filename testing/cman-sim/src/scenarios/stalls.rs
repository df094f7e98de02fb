//! Daemons that process nothing for a while.

use cman_types::Prng;
use core::time::Duration;

use super::{
    Scenario,
    helpers::{
        coordinator, deputy, expect, few_views, heal, member, nothing_changed, others, settle,
        together, token, until, wait_together,
    },
};
use crate::{
    clock::{ERROR_MAX, PERFECT, nanos},
    cluster::Cluster,
    permanent_faults::{self, PermanentFault},
    random_run::stay_quiet,
    violation::Check,
    world::World,
};

type Pick = fn(&World) -> usize;

pub(super) fn all() -> Vec<Scenario> {
    let victims: [(&str, Pick); 3] =
        [("member", member), ("coordinator", coordinator), ("deputy", deputy)];
    let mut all = Vec::new();
    for (name, pick) in victims {
        all.push(Scenario::new(
            //
            format!("stall-0.5T-{name}"),
            "a daemon is stopped for half a token: nothing happens",
            Cluster::plain(5),
            move |world, _| short_stall(world, pick),
        ));
        for tokens in [1, 2, 4] {
            all.push(Scenario::new(
                //
                format!("stall-{tokens}T-{name}"),
                "a daemon is stopped: it is evicted once, evicts no other, and rejoins once",
                Cluster::plain(5),
                move |world, _| long_stall(world, pick, tokens),
            ));
        }
    }
    all.push(Scenario::new(
        //
        "stall-0.5T-at-any-time",
        "daemons with clocks that differ are stopped for half a token, again and again: nothing \
         happens",
        Cluster::plain(5),
        short_stalls,
    ));
    all.push(Scenario::new(
        //
        "stalling-member-hides-no-death",
        "one member is dead, and the other stalls again and again: the dead one is evicted",
        Cluster::plain(3),
        |world, _| death_between_gaps(world),
    ));
    // R-81h, R-91.
    all.push(Scenario::new(
        "sleepy-coordinator-big-view",
        "the coordinator stalls 1.9 T in each 2.8 T: views are rare",
        Cluster::plain(5),
        |world, prng| lasting(world, prng, PermanentFault::Sleeping),
    ));
    // R-81h, R-92.
    all.push(Scenario::new(
        "sleepy-coordinator-recapture",
        "the coordinator stalls 1.2 T in each 1.8 T: views are rare",
        Cluster::plain(4),
        |world, prng| lasting(world, prng, PermanentFault::Stalling),
    ));
    //
    all.push(Scenario::new(
        "clock-drift-extremes",
        "every other clock is as fast as allowed, the rest as slow",
        Cluster::plain(5),
        |world, _| drift(world),
    ));
    all
}

fn lasting(world: &mut World, prng: &mut Prng, fault: PermanentFault) -> Check {
    permanent_faults::form(world)?;
    let victim = coordinator(world);
    permanent_faults::watch(world, prng, fault, victim)?;
    heal(world)
}

fn short_stall(world: &mut World, pick: Pick) -> Check {
    settle(world)?;
    let host = pick(world);
    let half = token(world) / 2;
    world.stall(host, half);
    world.run_for(half * 6)?;
    nothing_changed(world)
}

/// Each stall begins at another moment between two heartbeats, because clocks differ.
fn short_stalls(world: &mut World, prng: &mut Prng) -> Check {
    differ(world);
    settle(world)?;
    let span = token(world);
    for _ in 0..100 {
        let host = usize::try_from(prng.below(5)).unwrap_or(0);
        world.run_for(Duration::from_nanos(prng.below(nanos(span))))?;
        world.stall(host, span / 2);
        world.run_for(span * 2)?;
        nothing_changed(world)?;
    }
    Ok(())
}

/// During each stall the coordinator receives no member.
fn death_between_gaps(world: &mut World) -> Check {
    settle(world)?;
    let (first, stalling, span) = (coordinator(world), member(world), token(world));
    world.crash_together(&others(world, &[first, stalling]));
    for _ in 0..4 {
        world.stall(stalling, span * 35 / 100);
        world.run_for(span * 7 / 10)?;
    }
    let is_evicted = together(world, &[first, stalling]);
    expect(world, is_evicted, "the dead member is evicted within three tokens")?;
    heal(world)
}

fn long_stall(world: &mut World, pick: Pick, tokens: u32) -> Check {
    settle(world)?;
    let host = pick(world);
    let span = token(world) * tokens;
    world.stall(host, span);
    let rest = others(world, &[host]);
    if tokens > 1 {
        let within = token(world) * 3 / 2;
        wait_together(world, within, &rest)?;
        let lost: Vec<usize> = world.lost_quorum.iter().map(|(_, host)| *host).collect();
        expect(world, lost.is_empty(), format!("a stall cost others quorum: hosts {lost:?}"))?;
    }
    let within = span + token(world) * 12;
    until(world, within, "all are in one view again", |world| {
        world.now >= world.hosts[host].stalled_until && crate::random_run::is_whole(world)
    })?;
    few_views(world, 3)?;
    let span = token(world) * 4;
    stay_quiet(world, span)
}

/// Every other clock is as fast as allowed, the rest as slow.
fn differ(world: &mut World) {
    for host in 0..world.hosts.len() {
        let rate = if host % 2 == 0 { PERFECT - ERROR_MAX } else { PERFECT + ERROR_MAX };
        world.set_rate(host, rate);
    }
}

fn drift(world: &mut World) -> Check {
    differ(world);
    settle(world)?;
    stay_quiet(world, Duration::from_secs(60))?;
    for _ in 0..6 {
        let host = coordinator(world);
        let paths = world.paths_of(host, true, true);
        world.cut_for(token(world) * 3, paths);
        let span = token(world) * 8;
        world.run_for(span)?;
    }
    heal(world)
}
