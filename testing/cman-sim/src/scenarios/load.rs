//! Scenarios with a high message load, while nodes start, stall, crash or fall behind. The other
//! nodes must not be held up, and no message may be lost.
//!
//! The coordinator puts all messages in one order. Each member keeps a message in its repair buffer
//! until it is stable, which means that all members have it. Windows limit how much a sender may
//! have in flight. A laggard is a member that answers heartbeats, but does not keep up with the
//! messages.
//!
//! A "token" is the token timeout, after which a silent member counts as dead.

use core::time::Duration;

use super::{
    PlainSteps, Scenario,
    helpers::{
        NOT_SAFE, PERCENT, SAFE, all_have_quorum, coordinator, deputy, expect, few_views, heal,
        lose_frames, member, nothing_changed, others, settle, split, start_hosts, together,
        token_timeout, until, wait_together,
    },
    message_helpers::{
        delivered_in_order, deliveries_of, none_delivered, send, stats, wait_delivered,
        wait_for_moment,
    },
};
use crate::{
    checkers::messages::Key,
    clock::nanos,
    coverage::CoveragePoint,
    network::Quality,
    violation::{Check, Violation},
    world::{World, delivery_log::LoggedDelivery, message_load::MessageLoad},
};

/// The name, description, number of nodes and function of each scenario. The comments name the
/// rules in `docs/spec` that a scenario tests.
const CASES: [(&str, &str, usize, PlainSteps); 12] = [
    //
    (
        "full-buffers-merge",
        "two views with 10,000 unstable messages each merge, and deliver all of them",
        4,
        full_buffers_merge,
    ),
    // P2.
    (
        "join-storm-while-loaded",
        "seven nodes join nine that send much: few views, no quorum lost, no pause",
        16,
        join_storm,
    ),
    // R-56o.
    (
        "laggard",
        "a member receives no messages: it is evicted, and no other member waits for it",
        5,
        laggard,
    ),
    // R-55o, R-56o.
    (
        "laggard-full-buffer",
        "a member receives no messages until the repair buffer is full: the senders wait for it",
        4,
        full_buffer,
    ),
    // R-56o.
    (
        "kill-9-at-full-speed",
        "a member crashes, and the repair buffer is full before the detection: quorum is not lost",
        5,
        death_at_full_speed,
    ),
    // R-55o, R-45m.
    (
        "full-window",
        "nothing is ordered for half a token: senders are refused, and nothing is lost",
        5,
        full_window,
    ),
    // R-14, R-55o, R-56o.
    (
        "stall-0.5T-member-loaded",
        "a member stalls for half a token while the others send 20 MB/s: they continue",
        5,
        member_stalled,
    ),
    // R-14, R-56o.
    (
        "stall-0.5T-coordinator-loaded",
        "the coordinator stalls for half a token: messages flow within 100 ms after it",
        5,
        coordinator_stalled,
    ),
    //
    (
        "newcomer-flooded",
        "a new member received a deputy's heartbeat before it could grant: data adds no replies",
        5,
        newcomer_flooded,
    ),
    //
    ("kill-9-loaded-and-lossy", "10 % loss and load: a death costs one view", 5, crashes_with_loss),
    // R-42m.
    (
        "partial-large",
        "a large message is partly on the wire as the view ends: once, whole, in the next",
        4,
        partial_large,
    ),
    // R-42m.
    (
        "partial-large-of-the-dead",
        "a large message is partly sent when its sender crashes: no member delivers it",
        4,
        partial_of_crashed_sender,
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    CASES.into_iter().map(Scenario::plain).collect()
}

const MIB: usize = 1 << 20;

/// So many messages that a pause would be noticed.
const BUSY: MessageLoad =
    MessageLoad { gap: Duration::from_millis(10), small: 500, large: 20_000, safe: false };

/// The longest time without a delivery at a host, between `since` and now.
fn longest_silence(world: &World, host: usize, since: u64) -> Duration {
    let deliveries = world.logged_deliveries().iter().filter(|delivery| delivery.host == host);
    let mut longest = 0;
    let mut previous = since;
    for at in deliveries.map(|delivery| delivery.at).chain([world.now]) {
        longest = longest.max(at.saturating_sub(previous));
        previous = at;
    }
    Duration::from_nanos(longest)
}

/// Fails if one of these hosts has gone without a delivery for longer than `most`, after `since`.
fn kept_delivering(world: &mut World, hosts: &[usize], since: u64, most: Duration) -> Check {
    for &host in hosts {
        let silence = longest_silence(world, host, since);
        let what = format!("host {host} delivered nothing for {silence:?}, {most:?} at most");
        expect(world, silence <= most, what)?;
    }
    Ok(())
}

/// Ends the load, and checks that every accepted message has been delivered everywhere.
fn stop_load_and_check_delivery(world: &mut World) -> Check {
    world.set_load(None);
    world.run_for(token_timeout(world))?;
    world.check_idle(coordinator(world))
}

fn join_storm(world: &mut World) -> Check {
    let old: Vec<usize> = (0..9).collect();
    let new: Vec<usize> = (9..16).collect();
    start_hosts(world, &old);
    wait_together(world, token_timeout(world) * 4, &old)?;
    world.run_for(token_timeout(world) * 2)?;
    world.set_load(Some(BUSY));
    world.run_for(token_timeout(world))?;

    world.installed.clear();
    world.lost_quorum.clear();
    world.start_delivery_log();
    let since = world.now;
    start_hosts(world, &new);
    let all: Vec<usize> = (0..16).collect();
    wait_together(world, token_timeout(world) * 2, &all)?;
    world.run_for(token_timeout(world))?;

    // A view change holds up messages for only a few round trips.
    kept_delivering(world, &old, since, token_timeout(world) / 10)?;
    few_views(world, 3)?;
    let losses = world.lost_quorum.len();
    expect(world, losses == 0, format!("{losses} losses of quorum"))?;
    stop_load_and_check_delivery(world)
}

/// The UDP port on which a member receives messages is blocked. Its heartbeats use another port,
/// and still work.
fn laggard(world: &mut World) -> Check {
    settle(world)?;
    let lost = member(world);
    let rest = others(world, &[lost]);
    world.set_load(Some(BUSY));
    world.run_for(token_timeout(world))?;

    let before = world.coverage.count(CoveragePoint::Laggards);
    world.start_delivery_log();
    let since = world.now;
    world.network.data.close(lost);

    // A member without progress is evicted after two tokens and a probe of its data port, and not
    // earlier (R-56o, R-207).
    // The eviction has to come between 90 % and 110 % of this time.
    let limit = token_timeout(world) * 9 / 4;
    world.run_for(limit * 9 / 10)?;
    nothing_changed(world)?;

    // The senders stop waiting for it after 50 ms, and the view change takes a few round trips.
    wait_together(world, limit / 5, &rest)?;
    kept_delivering(world, &rest, since, token_timeout(world) / 10)?;
    let evictions = world.coverage.count(CoveragePoint::Laggards) - before;
    expect(world, evictions == 1, format!("evicted for lagging {evictions} times, not once"))?;

    // The member was not silent, so it still has a lease, its time-limited right to quorum. That
    // has to end before the others may have quorum again (`docs/decisions`, 0005).
    until(world, token_timeout(world), "the others act", |world| all_have_quorum(world, &rest))?;

    world.network.data.open(lost);
    heal(world)?;
    stop_load_and_check_delivery(world)
}

/// The size of the repair buffer.
const BUFFER: usize = 64 * MIB;
/// How much a member may hold in addition, because it is in flight.
const WINDOWS: usize = 8 * MIB;

/// Lets these hosts send enough for their congestion windows to grow.
fn open_windows(world: &mut World, senders: &[usize]) -> Check {
    world.start_delivery_log();
    for &sender in senders {
        let key = send(world, sender, 3 * MIB)?;
        wait_delivered(world, token_timeout(world), &[sender], key)?;
    }
    world.run_for(Duration::from_millis(60))
}

/// A member receives no messages, so none becomes stable, and the repair buffer fills up. The
/// buffer must not outgrow its limit, and the member must be evicted at the usual time.
fn full_buffer(world: &mut World) -> Check {
    settle(world)?;
    let lost = member(world);
    let rest = others(world, &[lost]);
    let sender = coordinator(world);
    let before = world.coverage.count(CoveragePoint::Laggards);
    open_windows(world, &[sender])?;

    world.network.data.close(lost);
    let began = world.now;
    let mut held_max = 0;
    while world.coverage.count(CoveragePoint::Laggards) == before {
        let in_time = world.now < began + nanos(token_timeout(world) * 5 / 2);
        expect(world, in_time, "a member without progress is evicted")?;
        _ = world.send_message(sender, MIB, NOT_SAFE);
        world.run_for(Duration::from_millis(10))?;
        let held = rest.iter().map(|&host| stats(world, host).held_bytes);
        held_max = held.fold(held_max, usize::max);
    }

    let has_had_time = world.now >= began + nanos(token_timeout(world) * 2);
    expect(world, has_had_time, "a full buffer does not hasten the eviction")?;
    world.log_world(&format!("{held_max} bytes held at most"));
    let bounded = (BUFFER - WINDOWS..=BUFFER + WINDOWS).contains(&held_max);
    expect(world, bounded, format!("{held_max} bytes held at most, about {BUFFER} expected"))?;

    wait_together(world, token_timeout(world) / 5, &rest)?;
    few_views(world, 1)?;
    heal(world)?;
    stop_load_and_check_delivery(world)
}

/// A safe message is delivered only when it is stable, and all later messages wait behind it. With
/// all acknowledgements lost, the view change that merges two pairs has to deal with all of them.
fn full_buffers_merge(world: &mut World) -> Check {
    const PAIRS: [[usize; 2]; 2] = [[0, 1], [2, 3]];
    const ROUNDS: usize = 5_000;

    settle(world)?;
    let paths = split(world, &PAIRS[0]);
    for pair in PAIRS {
        wait_together(world, token_timeout(world) * 5, &pair)?;
    }
    world.run_for(token_timeout(world) * 5)?;
    open_windows(world, &[0, 1, 2, 3])?;

    world.start_delivery_log();
    lose_frames(world, "Ack", None);
    // Each pair gets one safe message, which holds up all the others.
    let mut sent = PAIRS.iter().filter_map(|pair| world.send_message(pair[0], 20, SAFE)).count();
    for _ in 0..ROUNDS {
        world.run_for(Duration::from_micros(50))?;
        // The hosts alternate, so that the order cannot be described as a few long runs.
        sent += (0..4).filter_map(|host| world.send_message(host, 20, NOT_SAFE)).count();
    }
    let early = world.logged_deliveries().len();
    // A few messages may have been ordered before the safe one.
    expect(world, early < 100, format!("{early} messages did not wait for the safe one"))?;

    world.repair(&paths);
    wait_together(world, token_timeout(world) * 5, &[0, 1, 2, 3])?;
    world.release();
    expect(world, sent == PAIRS.len() + 4 * ROUNDS, format!("only {sent} messages were accepted"))?;
    // Both members of a pair deliver each of its messages.
    until(world, token_timeout(world), "all is delivered", |world| {
        world.logged_deliveries().len() >= 2 * sent
    })
}

/// The coordinator sends as fast as it may, and fills the repair buffer before the crash of a
/// member is detected. That must cost one view, and no quorum.
fn death_at_full_speed(world: &mut World) -> Check {
    settle(world)?;
    let crashed = member(world);
    let rest = others(world, &[crashed]);
    let sender = coordinator(world);
    open_windows(world, &[sender])?;

    world.crash(crashed);
    let end = world.now + nanos(token_timeout(world) * 2);
    let mut held_max = 0;
    while world.now < end && !together(world, &rest) {
        while world.send_message(sender, MIB, NOT_SAFE).is_some() {}
        world.run_for(Duration::from_millis(5))?;
        held_max = held_max.max(stats(world, sender).held_bytes);
    }
    wait_together(world, token_timeout(world), &rest)?;
    world.run_for(token_timeout(world))?;

    let losses = world.lost_quorum.len();
    expect(world, losses == 0, format!("{losses} losses of quorum"))?;
    expect(world, held_max >= BUFFER, format!("{held_max} bytes held at most: it was never full"))?;
    few_views(world, 1)?;
    heal(world)?;
    stop_load_and_check_delivery(world)
}

fn full_window(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let sender = member(world);
    world.start_delivery_log();

    // Nothing is ordered while the coordinator stalls, so the queue of the sender fills up.
    world.stall(hub, token_timeout(world) / 2);
    let mut keys = Vec::new();
    while let Some(key) = world.send_message(sender, MIB, NOT_SAFE) {
        keys.push(key);
        let bounded = keys.len() < 2 * (BUFFER / MIB);
        expect(world, bounded, "a sender is refused some time")?;
        world.run_for(Duration::from_millis(1))?;
    }
    let held = stats(world, sender);
    let is_within_limits = held.queued_bytes <= 8 * MIB && held.held_bytes <= WINDOWS;
    expect(world, is_within_limits, format!("much waits: {held:?}"))?;

    until(world, token_timeout(world), "there is room again", |world| {
        stats(world, sender).queued_bytes < 4 * MIB
    })?;
    // A further message is accepted, and is delivered after all earlier ones.
    keys.push(send(world, sender, 10)?);
    let Some(&last) = keys.last() else { return expect(world, false, "a message was sent") };
    let all = world.running_hosts();
    wait_delivered(world, token_timeout(world), &all, last)?;
    delivered_in_order(world, &all, &keys)?;
    nothing_changed(world)
}

/// Four members that each send this much in each step send 20 MB/s together.
const BYTES_PER_STEP: usize = 50_000;
const STEP: Duration = Duration::from_millis(10);

/// Lets `senders` send for `span`. Returns how many bytes per second `receiver` has delivered.
fn send_for(
    world: &mut World,
    senders: &[usize],
    receiver: usize,
    span: Duration,
) -> Result<u128, Violation> {
    let before =
        world.logged_deliveries().iter().filter(|delivery| delivery.host == receiver).count();
    for _ in 0..span.as_millis() / STEP.as_millis() {
        for &host in senders {
            _ = world.send_message(host, BYTES_PER_STEP, NOT_SAFE);
        }
        world.run_for(STEP)?;
    }
    let after =
        world.logged_deliveries().iter().filter(|delivery| delivery.host == receiver).count();
    Ok((after - before) as u128 * BYTES_PER_STEP as u128 * 1000 / span.as_millis())
}

/// A member that has just restarted may not promise its support to the coordinator yet, and then
/// receives a heartbeat from a deputy that stands in for the coordinator. The unanswered heartbeat
/// must not make it reply to each datagram of a later flood, which the checkers of the simulator
/// would notice. Seed 614527 found this case.
fn newcomer_flooded(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    let newcomer = member(world);
    world.crash(newcomer);
    world.run_for(token_timeout(world) * 2)?;
    world.start(newcomer);
    let all: Vec<_> = (0..world.hosts.len()).collect();
    wait_together(world, token_timeout(world), &all)?;

    let mute: Vec<_> = others(world, &[hub]).into_iter().map(|host| (hub, host)).collect();
    world.cut(&mute);
    let before = world.coverage.count(CoveragePoint::ActingBeats);
    until(world, token_timeout(world) / 2, "a deputy acts", |world| {
        world.coverage.count(CoveragePoint::ActingBeats) > before
    })?;
    world.repair(&mute);
    world.run_for(token_timeout(world) * 2)?;

    // The message takes thousands of datagrams.
    let sender = deputy(world);
    world.start_delivery_log();
    let key = send(world, sender, 6 * MIB)?;
    wait_delivered(world, token_timeout(world), &all, key)
}

fn member_stalled(world: &mut World) -> Check {
    settle(world)?;
    let stalled = member(world);
    let senders = others(world, &[stalled]);
    let half = token_timeout(world) / 2;
    world.start_delivery_log();
    let before = send_for(world, &senders, senders[0], half)?;

    world.stall(stalled, half);
    // The senders wait for the stalled member for a moment, and then go on without it (R-55o).
    send_for(world, &senders, senders[0], half / 10)?;
    let meanwhile = send_for(world, &senders, senders[0], half * 9 / 10)?;

    let held = senders.iter().map(|&host| stats(world, host).held_bytes).max().unwrap_or(0);
    world.log_world(&format!("{before} B/s, then {meanwhile} B/s; {held} bytes held"));
    let keeps_80_percent = meanwhile * 10 >= before * 8;
    expect(
        world,
        keeps_80_percent,
        format!("{meanwhile} B/s while one stalls, {before} B/s before"),
    )?;
    expect(world, held <= BUFFER + WINDOWS, format!("{held} bytes are held"))?;

    nothing_changed(world)?;
    world.run_for(token_timeout(world))?;
    world.check_idle(coordinator(world))
}

fn coordinator_stalled(world: &mut World) -> Check {
    settle(world)?;
    let hub = coordinator(world);
    world.set_load(Some(BUSY));
    world.run_for(token_timeout(world))?;

    world.stall(hub, token_timeout(world) / 2);
    world.run_for(token_timeout(world) / 2)?;

    world.start_delivery_log();
    let sender = member(world);
    let all = world.running_hosts();
    let key = send(world, sender, 100)?;
    wait_delivered(world, Duration::from_millis(100), &all, key)?;
    nothing_changed(world)?;
    stop_load_and_check_delivery(world)
}

/// Until a crash is detected, all messages are kept for the crashed member. Each reply to the
/// proposal of the next view then lists them all, in dozens of datagrams, which must all arrive
/// despite the loss.
fn crashes_with_loss(world: &mut World) -> Check {
    type Victims = fn(&World) -> Vec<usize>;
    let ordinary: Victims = |world| vec![member(world)];
    let hub: Victims = |world| vec![coordinator(world)];
    let both: Victims = |world| vec![coordinator(world), deputy(world)];

    for victims in [ordinary, hub, both, ordinary, hub, both] {
        settle(world)?;
        world.network.quality = Quality { loss: 10 * PERCENT, ..world.network.quality };
        let victims = victims(world);
        let rest = others(world, &victims);

        world.crash_together(&victims);
        let end = world.now + nanos(token_timeout(world) * 2);
        while world.now < end && !together(world, &rest) {
            for &host in &rest {
                _ = world.send_message(host, 1200, NOT_SAFE);
            }
            world.run_for(Duration::from_micros(500))?;
        }

        wait_together(world, token_timeout(world), &rest)?;
        let losses = world.lost_quorum.len();
        expect(world, losses == 0, format!("{losses} losses of quorum"))?;
        few_views(world, 1)?;
        heal(world)?;
    }
    Ok(())
}

/// More than the window of all senders together.
const HUGE_MESSAGE: usize = 5 * MIB;

/// Crashes the coordinator, and lets a member send a [`HUGE_MESSAGE`], of which only a part gets
/// out. Returns the sender and the key of the message.
fn cut_short(world: &mut World) -> Result<(usize, Key), Violation> {
    settle(world)?;
    world.start_delivery_log();
    let hub = coordinator(world);
    let sender = member(world);
    world.crash(hub);

    let key = send(world, sender, HUGE_MESSAGE)?;
    // The message is still in the queue, although some of its datagrams (units) have left.
    let partly = |world: &World| {
        let stats = stats(world, sender);
        stats.queued_bytes > HUGE_MESSAGE && stats.sent_units > 10
    };
    wait_for_moment(world, Duration::from_millis(50), "a part of it is on the wire", partly)?;
    Ok((sender, key))
}

fn partial_large(world: &mut World) -> Check {
    let (sender, key) = cut_short(world)?;
    let old_view = world.hosts[sender].view().map(|view| view.id);
    let keys = [key, send(world, sender, 10)?, send(world, sender, 3000)?];

    let all = world.running_hosts();
    wait_together(world, token_timeout(world) * 2, &all)?;
    wait_delivered(world, token_timeout(world), &all, keys[2])?;
    delivered_in_order(world, &all, &keys)?;

    let is_in_new_view = |delivery: &LoggedDelivery| Some(delivery.view) != old_view;
    let repeated = all.iter().all(|&host| deliveries_of(world, host, key).all(is_in_new_view));
    expect(world, repeated, "what was cut is sent again in the next view")?;
    heal(world)
}

fn partial_of_crashed_sender(world: &mut World) -> Check {
    let (sender, key) = cut_short(world)?;
    world.crash(sender);
    let rest = world.running_hosts();
    wait_together(world, token_timeout(world) * 3, &rest)?;

    let after = send(world, rest[0], 10)?;
    wait_delivered(world, token_timeout(world), &rest, after)?;
    none_delivered(world, &rest, key, "only a part of it is anywhere")?;

    let held: Vec<usize> = rest.iter().map(|&host| stats(world, host).held_bytes).collect();
    let forgotten = held.iter().all(|&bytes| bytes < HUGE_MESSAGE / 100);
    expect(world, forgotten, format!("parts of it are kept: {held:?} bytes"))?;
    heal(world)
}
