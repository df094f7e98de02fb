//! Scenarios in which one fault hits at a random instant of a view change, on a fast or a slow
//! network. The nodes that the fault does not hit must keep quorum.
//!
//! A ballot is one attempt to agree on a new view. The coordinator exchanges heartbeats with all
//! members, which renews their leases. While it is silent, the next member in line, its deputy,
//! does so in its place. Either of them is called a hub. A node has quorum only while it has a
//! lease. A "token" is the token timeout, after which a silent member counts as dead.

use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{
        PERCENT, coordinator, deputy, expect, heal, kept_quorum, leave, lose_frames, member,
        others, paths_from, paths_to, paths_to_and_from, settle, together, token_timeout,
    },
};
use crate::{
    clock::nanos,
    host::StopReason,
    network::Quality,
    triggers::{TriggerPoint, TriggeredFault},
    violation::{Check, Violation},
    world::World,
};

/// The name, description, number of nodes and function of each scenario. The comments name the
/// rules in `docs/spec` that a scenario tests.
const CASES: [(&str, &str, usize, PlainSteps); 4] = [
    (
        "proposer-loses-any-path",
        "in a calm cluster, one path breaks at any instant of a ballot: all keep quorum",
        5,
        loses_any_path,
    ),
    (
        "proposer-or-member-fails",
        "in a calm cluster, any node fails at any instant of a ballot: the others keep quorum",
        7,
        any_node_fails,
    ),
    //
    (
        "proposer-succeeds-and-dies",
        "the coordinator leaves, and its successor dies at the install: the others keep quorum",
        5,
        successor_dies,
    ),
    //
    (
        "lease-low-at-an-install",
        "a view is installed when the leases are almost over: each member gets one at once",
        7,
        low_at_install,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

/// Makes the network and the timers as slow as they may be if a deputy is to take over before the
/// leases end. This takes effect at the next call of `heal`.
fn use_slow_network(world: &mut World) {
    let token = token_timeout(world);
    world.options.quality = Quality { latency: token / 200, jitter: token / 70, ..Quality::QUIET };
    world.options.timer_lateness = token / 48;
}

/// Starts a view change by letting a random node leave, crash or join, and runs up to a random
/// instant of its ballot. Returns the host of that node.
fn run_into_ballot(world: &mut World) -> Result<usize, Violation> {
    if world.prng.chance(50 * PERCENT) {
        use_slow_network(world);
    } else {
        world.options.quality = Quality::QUIET;
    }
    heal(world)?;

    // The cluster calms down. The random part varies the time since the last heartbeat.
    let span = token_timeout(world) * 4;
    let phase = Duration::from_nanos(world.prng.below(nanos(span / 4)));
    world.run_for(span + phase)?;

    let host = world.draw_host();
    match world.prng.below(3) {
        0 => leave(world, host)?,
        1 => world.crash(host),
        _ => {
            // The node has to be out of the view before it can join.
            world.crash(host);
            world.run_for(span * 2)?;
            world.start(host);
        }
    }
    world.lost_quorum.clear();

    let before: Vec<_> = world.hosts.iter().map(|host| host.proposing).collect();
    let no_ballot_yet =
        |world: &World| world.hosts.iter().map(|host| host.proposing).eq(before.clone());
    world.run_while(world.now + nanos(span), no_ballot_yet)?;

    // The ballot and the first renewal of the leases take three round trips, or six one-way delays.
    let Quality { latency, jitter, .. } = world.options.quality;
    let delay = Duration::from_nanos(world.prng.below(nanos(latency + jitter) * 6));
    world.run_for(delay)?;
    Ok(host)
}

fn loses_any_path(world: &mut World) -> Check {
    for _ in 0..4 {
        let changing_host = run_into_ballot(world)?;

        let from = world.draw_host();
        let to = world.draw_host();
        let cuts_both_directions = world.prng.chance(50 * PERCENT);
        let paths =
            if cuts_both_directions { vec![(to, from), (from, to)] } else { vec![(from, to)] };
        world.cut(&paths);

        world.run_for(token_timeout(world) * 4)?;
        kept_quorum(world, &others(world, &[changing_host]))?;
    }
    heal(world)
}

fn any_node_fails(world: &mut World) -> Check {
    const CRASH: u64 = 0;
    const KILL_DAEMON: u64 = 1;
    const STALL: u64 = 2;
    const DEAF: u64 = 3;
    const MUTE: u64 = 4;
    const CUT_OFF: u64 = 5;

    for _ in 0..4 {
        let changing_host = run_into_ballot(world)?;
        // If the ballot is due to a crash, the fault below is a second one, and may cost quorum.
        let is_only_fault = world.hosts[changing_host].is_alive()
            || world.hosts[changing_host].ended == Some(StopReason::Left);

        let victim = world.draw_host();
        let coordinator_of = |host: usize| Some(world.hosts[host].view()?.id.coordinator.node);
        let replaces_coordinator = coordinator_of(victim) == Some(world.hosts[changing_host].node);

        // A stall or a cut lasts between 0.1 and 4.1 tokens.
        let span =
            token_timeout(world) * u32::try_from(10 + world.prng.below(400)).unwrap_or(0) / 100;
        let kind = world.prng.below(CUT_OFF + 1);
        match kind {
            CRASH => world.crash(victim),
            KILL_DAEMON => world.kill_daemon(victim),
            STALL => world.stall(victim, span),
            DEAF => world.cut_for(span, paths_to(world, victim)),
            MUTE => world.cut_for(span, paths_from(world, victim)),
            _ => world.cut_for(span, paths_to_and_from(world, victim)),
        }
        world.run_for(token_timeout(world) * 6)?;

        // Quorum may pause if a deputy stops receiving while it replaces the coordinator.
        if is_only_fault && !(replaces_coordinator && kind == DEAF) {
            kept_quorum(world, &others(world, &[changing_host, victim]))?;
        }
    }
    heal(world)
}

/// The deputy proposes the view without the leaving coordinator, and crashes when it installs it.
fn successor_dies(world: &mut World) -> Check {
    use_slow_network(world);
    for _ in 0..12 {
        heal(world)?;
        let span = token_timeout(world) * 4;
        let phase = Duration::from_nanos(world.prng.below(nanos(span / 4)));
        world.run_for(span + phase)?;

        let old_coordinator = coordinator(world);
        let successor = deputy(world);
        world.lost_quorum.clear();
        world.arm(TriggerPoint::Installs, TriggeredFault::Crash { back_after: None }, 1);
        leave(world, old_coordinator)?;

        world.run_for(span)?;
        kept_quorum(world, &others(world, &[old_coordinator, successor]))?;
    }
    heal(world)
}

/// The leases run low during a slow view change. The hub of the new view then gets its own lease
/// before the last members have replied to its first heartbeat, and must renew theirs at once.
fn low_at_install(world: &mut World) -> Check {
    settle(world)?;
    let timeout = token_timeout(world);
    let leaving = member(world);
    let staying = others(world, &[leaving]);

    // Without replies to heartbeats, the leases are not renewed. Without `RecoveryStatus`, the
    // ballot that removes the leaving member cannot finish.
    lose_frames(world, "HeartbeatReply", None);
    lose_frames(world, "RecoveryStatus", None);
    leave(world, leaving)?;
    world.run_for(timeout * 45 / 100)?;

    // The ballot finishes, but the leases are still not renewed until the view is installed.
    world.script = None;
    lose_frames(world, "HeartbeatReply", None);
    world.run_while(world.now + nanos(timeout / 10), |world| world.installed.is_empty())?;
    world.script = None;

    world.run_for(timeout / 100)?;
    let is_renewed =
        |&host: &usize| world.hosts[host].claims_quorum(world.now + nanos(timeout / 2));
    let are_renewed = together(world, &staying) && staying.iter().all(is_renewed);
    expect(world, are_renewed, "all leases last for half a token again")
}
