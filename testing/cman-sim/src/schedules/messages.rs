//! Schedules in which faults hit messages that are on their way.
//!
//! A sender splits its messages into units, and may have only a window of them in flight. The rest
//! waits in its queue. The coordinator sends order records, which give each unit its place in the
//! common order. A "safe" message is delivered only when all members have it.
//!
//! A schedule is a sequence of faults that a random run applies to whatever cluster it has drawn.
//! It returns `false` if it does not apply to that cluster, and the checkers of the simulator watch
//! the invariants throughout. These schedules also return `false` if the intended situation did not
//! come about.

use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, shuffled};
use crate::{
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    faults,
    random_run::liveness_bound,
    scenarios::helpers::{NOT_SAFE, SAFE, heal, member, token_timeout, wait_fully_formed},
    world::World,
};

/// A message that is partly sent when its view ends is sent again completely, before the following
/// ones (R-42m).
pub(super) const CUT_MESSAGE: Schedule = Schedule {
    name: "cut-message",
    text: "the coordinator crashes while a member sends more than a window holds",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::CutMessages,
    run: cut_message,
};

/// A member that runs but receives no messages is evicted (R-56o).
pub(super) const LEFT_BEHIND: Schedule = Schedule {
    name: "left-behind",
    text: "the data port of a member is blocked while everything else works: it is evicted",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::LeftBehind,
    run: left_behind,
};

/// A message that no surviving member has is skipped, and so is everything that may depend on it
/// (R-25 (b)).
pub(super) const LOST_CAUSE: Schedule = Schedule {
    name: "lost-cause",
    text: "a message is lost with its sender and the coordinator; others hold its order record",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::LostCauses,
    run: lost_cause,
};

/// A full queue rejects messages, and the queued ones survive any later fault (R-45m).
pub(super) const FULL_QUEUE: Schedule = Schedule {
    name: "full-queue",
    text: "a member sends more than its queue holds during a stall of the coordinator",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::FullQueues,
    run: full_queue,
};

/// More than the window of all senders together.
const HUGE_MESSAGE: usize = 5 << 20;

/// Any small message will do where this size is used.
const TINY_BYTES: usize = 10;

/// The size of the messages that fill a queue.
const FILLER_BYTES: usize = 1 << 20;
/// No queue holds so many of these messages.
const FILLER_COUNT: usize = 20;

/// Even the smallest window lets a sender send more units than this.
const WINDOW_UNITS_MIN: u64 = 5;

fn cut_message(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.cluster().len() < 3 {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token_timeout(world))?;
    let sender = member(world);
    let Some(coordinator) = faults::coordinator(world).filter(|&host| host != sender) else {
        return Ok(false);
    };

    // How many units the sender has sent, and how many bytes are in its queue.
    let progress = |world: &World| {
        let running = world.hosts[sender].running.as_ref();
        let stats = running.and_then(|running| running.node.stream_stats());
        stats.map_or((0, 0), |stats| (stats.sent_units, stats.queued_bytes))
    };

    // Without a coordinator no unit is ordered, so the window stays full.
    world.crash(coordinator);
    let (units_before, _) = progress(world);
    let mut draw_safety = || if prng.below(2) == 0 { SAFE } else { NOT_SAFE };
    world.send_message(sender, HUGE_MESSAGE, draw_safety());
    world.send_message(sender, TINY_BYTES, NOT_SAFE);
    world.send_message(sender, TINY_BYTES, draw_safety());

    // After this time, the sender has sent its first window, and the rest is still queued.
    world.run_for(Duration::from_millis(5))?;
    let (units_after, queued_bytes) = progress(world);
    let is_cut = units_after > units_before + WINDOW_UNITS_MIN && queued_bytes > HUGE_MESSAGE;

    world.run_for(token_timeout(world) * 3)?;
    heal(world)?;
    Ok(is_cut)
}

fn full_queue(world: &mut World, prng: &mut Prng) -> Applicable {
    heal(world)?;
    world.run_for(token_timeout(world))?;
    let sender = member(world);
    let Some(coordinator) = faults::coordinator(world).filter(|&host| host != sender) else {
        return Ok(false);
    };

    world.stall(coordinator, token_timeout(world) / 4);
    let accepted = (0..FILLER_COUNT)
        .take_while(|_| world.send_message(sender, FILLER_BYTES, NOT_SAFE).is_some())
        .count();
    world.send_message(sender, TINY_BYTES, NOT_SAFE);

    // In half of the runs, one of the two crashes while the queue is full.
    match prng.below(4) {
        0 => world.crash(coordinator),
        1 => world.crash(sender),
        _ => {}
    }
    world.run_for(token_timeout(world) * 3)?;
    heal(world)?;

    // The queue was full if it accepted some of the messages, but not all.
    Ok((1..FILLER_COUNT).contains(&accepted))
}

fn left_behind(world: &mut World, _prng: &mut Prng) -> Applicable {
    if world.cluster().len() < 3 {
        return Ok(false);
    }
    heal(world)?;
    let laggard = member(world);
    if faults::coordinator(world).is_none_or(|host| host == laggard) {
        return Ok(false);
    }

    // The counter `Laggards` grows when a member is evicted for lagging behind. There is something
    // to lag behind only while messages are sent.
    let before = world.coverage.count(CoveragePoint::Laggards);
    world.network.data.close(laggard);
    let span = token_timeout(world) * 5;
    let end = world.now + nanos(span);
    while world.now < end && world.coverage.count(CoveragePoint::Laggards) == before {
        world.send_message(laggard, TINY_BYTES, NOT_SAFE);
        world.run_for(Duration::from_millis(20))?;
    }
    let evicted = world.coverage.count(CoveragePoint::Laggards) > before;

    world.network.data.open(laggard);
    let bound = liveness_bound(token_timeout(world));
    wait_fully_formed(world, bound)?;
    Ok(evicted)
}

/// Sends a message, and waits a short time for all `receivers` to deliver it. Returns whether they
/// did.
fn send_to(world: &mut World, sender: usize, receivers: &[usize]) -> Applicable {
    let bytes = 50;
    let Some(key) = world.send_message(sender, bytes, NOT_SAFE) else { return Ok(false) };
    let has_delivered = |world: &World, host: usize| {
        world.hosts[host].me().is_some_and(|me| world.messages.has_delivered(&me, &key))
    };
    let all_have_delivered =
        |world: &World| receivers.iter().all(|&host| has_delivered(world, host));
    let end = world.now + nanos(token_timeout(world) / 4);
    Ok(all_have_delivered(world) || world.run_while(end, |world| !all_have_delivered(world))?)
}

/// At least two surviving members receive the order record of a message, but not the message. Its
/// sender and the coordinator crash. If there are enough nodes, a `reader` crashes too, after it
/// has delivered the message and sent another one that may depend on it.
fn lost_cause(world: &mut World, prng: &mut Prng) -> Applicable {
    heal(world)?;
    world.run_for(token_timeout(world))?;
    if world.running_hosts().len() < 4 {
        return Ok(false);
    }
    let Some(coordinator) = faults::coordinator(world) else { return Ok(false) };

    let mut survivors = shuffled(world, prng);
    survivors.retain(|&host| host != coordinator && world.hosts[host].is_alive());
    let crashed_count = if survivors.len() >= 4 { 2 } else { 1 };
    let mut doomed = survivors.split_off(survivors.len() - crashed_count);
    let sender = doomed[0];
    // If only one node besides the coordinator crashes, there is no separate reader.
    let reader = doomed[crashed_count - 1];
    doomed.push(coordinator);

    // The survivors get nothing from the sender, and cannot ask the doomed nodes for repairs.
    let cut_receivers: Vec<_> = survivors.iter().map(|&host| (sender, host)).collect();
    world.cut(&cut_receivers);
    let cut_replies =
        survivors.iter().flat_map(|&host| doomed.iter().map(move |&other| (host, other)));
    world.cut(&cut_replies.collect::<Vec<_>>());

    let requested = |world: &World, host: usize| {
        let running = world.hosts[host].running.as_ref();
        running
            .and_then(|running| running.node.stream_stats())
            .map_or(0, |stats| stats.requested_units)
    };
    let before: Vec<u64> = survivors.iter().map(|&host| requested(world, host)).collect();
    let mut is_as_planned = send_to(world, sender, &doomed)?;
    if reader != sender {
        is_as_planned &= send_to(world, reader, &doomed)?;
    }

    // The survivors notice that they lack the message, and request it in vain.
    let have_requested = |world: &World| {
        survivors.iter().zip(&before).all(|(&host, &before)| requested(world, host) > before)
    };
    let end = world.now + nanos(token_timeout(world) / 4);
    is_as_planned &=
        have_requested(world) || world.run_while(end, |world| !have_requested(world))?;

    world.crash_together(&doomed);
    world.run_for(token_timeout(world) * 3)?;
    heal(world)?;
    Ok(is_as_planned)
}
