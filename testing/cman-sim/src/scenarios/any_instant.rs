//! One fault at a random instant of a ballot, on a fast or a slow network: the others keep quorum.

use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{
        coordinator, deputy, expect, heal, kept_quorum, leave, lose_frames, member, others, settle,
        together, token,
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

const CASES: [(&str, &str, usize, PlainPlay); 4] = [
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

/// From the next healing on, network and timers are as slow as R-90 allows.
fn be_slow(world: &mut World) {
    let token = token(world);
    world.options.quality = Quality { latency: token / 200, jitter: token / 70, ..Quality::QUIET };
    world.options.timer_lateness = token / 48;
}

/// A node leaves, is evicted or joins. Runs up to a random instant of that ballot, and returns the
/// host of that node.
fn into_a_ballot(world: &mut World) -> Result<usize, Violation> {
    if world.prng.chance(500_000) {
        be_slow(world);
    } else {
        world.options.quality = Quality::QUIET;
    }
    heal(world)?;
    let span = token(world) * 4;
    let phase = Duration::from_nanos(world.prng.below(nanos(span / 4)));
    world.run_for(span + phase)?;
    let host = world.draw_host();
    match world.prng.below(3) {
        0 => leave(world, host)?,
        1 => world.crash(host),
        _ => {
            world.crash(host);
            world.run_for(span * 2)?;
            world.start(host);
        }
    }
    world.lost_quorum.clear();
    let before: Vec<_> = world.hosts.iter().map(|host| host.proposing).collect();
    let is_calm = |world: &World| world.hosts.iter().map(|it| it.proposing).eq(before.clone());
    world.run_while(world.now + nanos(span), is_calm)?;
    // The ballot and the first grants take three round trips.
    let Quality { latency, jitter, .. } = world.options.quality;
    let delay = Duration::from_nanos(world.prng.below(nanos(latency + jitter) * 6));
    world.run_for(delay)?;
    Ok(host)
}

fn loses_any_path(world: &mut World) -> Check {
    for _ in 0..4 {
        let changing = into_a_ballot(world)?;
        let (from, to) = (world.draw_host(), world.draw_host());
        let both_ways = world.prng.chance(500_000).then_some((to, from));
        let paths: Vec<_> = both_ways.into_iter().chain([(from, to)]).collect();
        world.cut(&paths);
        world.run_for(token(world) * 4)?;
        kept_quorum(world, &others(world, &[changing]))?;
    }
    heal(world)
}

fn any_node_fails(world: &mut World) -> Check {
    const DEAF: u64 = 3;
    const MUTE: u64 = 4;
    for _ in 0..4 {
        let changing = into_a_ballot(world)?;
        let is_only_fault = world.hosts[changing].is_alive()
            || world.hosts[changing].ended == Some(StopReason::Left);
        let victim = world.draw_host();
        let coordinator_of = |host: usize| Some(world.hosts[host].view()?.id.coordinator.node);
        let replaces = coordinator_of(victim) == Some(world.hosts[changing].node);
        let span = token(world) * u32::try_from(10 + world.prng.below(400)).unwrap_or(0) / 100;
        let kind = world.prng.below(6);
        match kind {
            0 => world.crash(victim),
            1 => world.kill_daemon(victim),
            2 => world.stall(victim, span),
            _ => world.cut_for(span, world.paths_of(victim, kind != DEAF, kind != MUTE)),
        }
        world.run_for(token(world) * 6)?;
        // Quorum may pause if a deputy stops receiving while it replaces the coordinator.
        if is_only_fault && !(replaces && kind == DEAF) {
            kept_quorum(world, &others(world, &[changing, victim]))?;
        }
    }
    heal(world)
}

fn successor_dies(world: &mut World) -> Check {
    be_slow(world);
    for _ in 0..12 {
        heal(world)?;
        let span = token(world) * 4;
        let phase = Duration::from_nanos(world.prng.below(nanos(span / 4)));
        world.run_for(span + phase)?;
        let (first, second) = (coordinator(world), deputy(world));
        world.lost_quorum.clear();
        world.arm(TriggerPoint::Installs, TriggeredFault::Crash { back_after: None }, 1);
        leave(world, first)?;
        world.run_for(span)?;
        kept_quorum(world, &others(world, &[first, second]))?;
    }
    heal(world)
}

/// The hub has its lease before the last members have replied to its first heartbeat.
fn low_at_install(world: &mut World) -> Check {
    settle(world)?;
    let (span, leaving) = (token(world), member(world));
    let staying = others(world, &[leaving]);
    lose_frames(world, "HeartbeatReply", None);
    lose_frames(world, "RecoveryStatus", None);
    leave(world, leaving)?;
    world.run_for(span * 45 / 100)?;
    world.script = None;
    lose_frames(world, "HeartbeatReply", None);
    world.run_while(world.now + nanos(span / 10), |world| world.installed.is_empty())?;
    world.script = None;
    world.run_for(span / 100)?;
    let is_renewed = |&host: &usize| world.hosts[host].claims_quorum(world.now + nanos(span / 2));
    let are_renewed = together(world, &staying) && staying.iter().all(is_renewed);
    expect(world, are_renewed, "all leases last for half a token again")
}
