//! Messages that view changes cut, and members that messages leave behind.

use cman_types::Prng;
use core::time::Duration;

use super::{Applicable, Schedule, shuffled};
use crate::{
    clock::nanos,
    cluster::Cluster,
    coverage::CoveragePoint,
    faults,
    random_run::liveness_bound,
    scenarios::helpers::{heal, member, token, wait_whole},
    world::World,
};

/// R-42m: a message that is partly sent when its view ends is sent again completely, before the
/// following ones.
pub(super) const CUT_MESSAGE: Schedule = Schedule {
    name: "cut-message",
    text: "the coordinator crashes while a member sends more than a window holds",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::CutMessages,
    run: cut_message,
};

/// R-56o: a member that runs but receives no messages is evicted.
pub(super) const LEFT_BEHIND: Schedule = Schedule {
    name: "left-behind",
    text: "the data port of a member is blocked while everything else works: it is evicted",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::LeftBehind,
    run: left_behind,
};

/// R-25 (b): a message that no member holds any more is left out, and so is everything that may
/// depend on it.
pub(super) const LOST_CAUSE: Schedule = Schedule {
    name: "lost-cause",
    text: "a message is lost with its sender and the coordinator; others hold its order record",
    cluster: || Cluster::plain(5),
    coverage: CoveragePoint::LostCauses,
    run: lost_cause,
};

/// R-45m: a full queue rejects messages, and the queued ones survive any later fault.
pub(super) const FULL_QUEUE: Schedule = Schedule {
    name: "full-queue",
    text: "a member sends more than its queue holds during a stall of the coordinator",
    cluster: || Cluster::plain(4),
    coverage: CoveragePoint::FullQueues,
    run: full_queue,
};

/// More than the window of all senders together.
const LONG: usize = 5 << 20;

/// One part of the messages that fill a queue, ...
const PORTION: usize = 1 << 20;
/// ... and more of them than any holds.
const MANY: usize = 20;

/// Even the smallest congestion window takes more units of a long message than this.
const PIECES: u64 = 5;

fn cut_message(world: &mut World, prng: &mut Prng) -> Applicable {
    if world.cluster().len() < 3 {
        return Ok(false);
    }
    heal(world)?;
    world.run_for(token(world))?;
    let sender = member(world);
    let Some(coordinator) = faults::coordinator(world).filter(|&host| host != sender) else {
        return Ok(false);
    };
    let sent = |world: &World| {
        let running = world.hosts[sender].running.as_ref();
        let stats = running.and_then(|running| running.node.stream_stats());
        stats.map_or((0, 0), |stats| (stats.sent_units, stats.queued_bytes))
    };
    world.crash(coordinator);
    let (before, _) = sent(world);
    world.send_message(sender, LONG, prng.below(2) == 0);
    world.send_message(sender, 10, false);
    world.send_message(sender, 10, prng.below(2) == 0);
    // A batch of input is over, and the first window on its way.
    world.run_for(Duration::from_millis(5))?;
    let (after, left) = sent(world);
    let is_cut = after > before + PIECES && left > LONG;
    world.run_for(token(world) * 3)?;
    heal(world)?;
    Ok(is_cut)
}

fn full_queue(world: &mut World, prng: &mut Prng) -> Applicable {
    heal(world)?;
    world.run_for(token(world))?;
    let sender = member(world);
    let Some(coordinator) = faults::coordinator(world).filter(|&host| host != sender) else {
        return Ok(false);
    };
    world.stall(coordinator, token(world) / 4);
    let taken =
        (0..MANY).take_while(|_| world.send_message(sender, PORTION, false).is_some()).count();
    world.send_message(sender, 10, false);
    match prng.below(4) {
        0 => world.crash(coordinator),
        1 => world.crash(sender),
        _ => {}
    }
    world.run_for(token(world) * 3)?;
    heal(world)?;
    Ok((1..MANY).contains(&taken))
}

fn left_behind(world: &mut World, _prng: &mut Prng) -> Applicable {
    if world.cluster().len() < 3 {
        return Ok(false);
    }
    heal(world)?;
    let lost = member(world);
    if faults::coordinator(world).is_none_or(|host| host == lost) {
        return Ok(false);
    }
    let before = world.coverage.count(CoveragePoint::Laggards);
    world.network.data.close(lost);
    let span = token(world) * 5;
    let end = world.now + nanos(span);
    while world.now < end && world.coverage.count(CoveragePoint::Laggards) == before {
        world.send_message(lost, 10, false);
        world.run_for(Duration::from_millis(20))?;
    }
    let evicted = world.coverage.count(CoveragePoint::Laggards) > before;
    world.network.data.open(lost);
    let bound = liveness_bound(token(world));
    wait_whole(world, bound)?;
    Ok(evicted)
}

/// A host sends a message. Returns once all of these hosts have delivered it, or with `false` after
/// a while.
fn send_to(world: &mut World, sender: usize, receivers: &[usize]) -> Applicable {
    let Some(key) = world.send_message(sender, 50, false) else { return Ok(false) };
    let has = |world: &World, host: usize| {
        world.hosts[host].me().is_some_and(|me| world.messages.has_delivered(&me, &key))
    };
    let all = |world: &World| receivers.iter().all(|&host| has(world, host));
    let end = world.now + nanos(token(world) / 4);
    Ok(all(world) || world.run_while(end, |world| !all(world))?)
}

/// At least two members receive the order record of a message, but not the message. If there are
/// enough nodes, one that crashes as well has delivered it and sends another message after it.
fn lost_cause(world: &mut World, prng: &mut Prng) -> Applicable {
    heal(world)?;
    world.run_for(token(world))?;
    let Some(coordinator) = faults::coordinator(world).filter(|_| world.living().len() >= 4) else {
        return Ok(false);
    };
    let mut left = shuffled(world, prng);
    left.retain(|&host| host != coordinator && world.hosts[host].is_alive());
    let crashed_count = if left.len() >= 4 { 2 } else { 1 };
    let mut lost = left.split_off(left.len() - crashed_count);
    let (sender, reader) = (lost[0], lost[crashed_count - 1]);
    lost.push(coordinator);
    let cut_receivers: Vec<_> = left.iter().map(|&host| (sender, host)).collect();
    world.cut(&cut_receivers);
    let cut_replies = left.iter().flat_map(|&host| lost.iter().map(move |&other| (host, other)));
    world.cut(&cut_replies.collect::<Vec<_>>());
    let requested = |world: &World, host: usize| {
        let running = world.hosts[host].running.as_ref();
        running
            .and_then(|running| running.node.stream_stats())
            .map_or(0, |stats| stats.requested_units)
    };
    let before: Vec<u64> = left.iter().map(|&host| requested(world, host)).collect();
    let mut done = send_to(world, sender, &lost)?;
    if reader != sender {
        done &= send_to(world, reader, &lost)?;
    }
    // Members that miss the message request it in vain.
    let have_requested = |world: &World| {
        left.iter().zip(&before).all(|(&host, &before)| requested(world, host) > before)
    };
    let end = world.now + nanos(token(world) / 4);
    done &= have_requested(world) || world.run_while(end, |world| !have_requested(world))?;
    world.crash_together(&lost);
    world.run_for(token(world) * 3)?;
    heal(world)?;
    Ok(done)
}
