//! High message load while nodes start, stall or fall behind: the others are not affected, and no
//! message is lost.

use core::time::Duration;

use super::{
    PlainPlay, Scenario,
    helpers::{
        all_claim, coordinator, deputy, expect, few_views, heal, lose_frames, member,
        nothing_changed, others, settle, split, together, token, until, wait_together,
    },
    message_helpers::{
        delivered_in_order, deliveries_of, none_delivered, send, stats, wait_delivered,
        wait_for_moment,
    },
};
use crate::{
    clock::nanos,
    coverage::CoveragePoint,
    network::Quality,
    violation::{Check, Violation},
    world::{World, delivery_log::LoggedDelivery, message_load::MessageLoad},
};

const CASES: [(&str, &str, usize, PlainPlay); 12] = [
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
    ("kill-9-loaded-and-lossy", "10 % loss and load: a death costs one view", 5, bad_weather),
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

/// So many messages that a pause would be noticed.
const BUSY: MessageLoad =
    MessageLoad { gap: Duration::from_millis(10), small: 500, large: 20_000, safe: false };

/// The longest time from one delivery at a host to the next, from when listening began.
fn longest_silence(world: &World, host: usize, since: u64) -> Duration {
    let all = world
        .logged_deliveries()
        .iter()
        .filter(|delivery| delivery.host == host)
        .map(|delivery| delivery.at);
    let ends = all.chain([world.now]);
    let (longest, _) = ends
        .fold((0, since), |(longest, last), at| (u64::max(longest, at.saturating_sub(last)), at));
    Duration::from_nanos(longest)
}

/// None of these waited for messages for longer than this since then.
fn kept_delivering(world: &mut World, hosts: &[usize], since: u64, most: Duration) -> Check {
    for &host in hosts {
        let silence = longest_silence(world, host, since);
        let what = format!("host {host} delivered nothing for {silence:?}, {most:?} at most");
        expect(world, silence <= most, what)?;
    }
    Ok(())
}

/// Every message has been delivered everywhere.
fn rest(world: &mut World) -> Check {
    world.set_load(None);
    world.run_for(token(world))?;
    world.check_idle(coordinator(world))
}

fn join_storm(world: &mut World) -> Check {
    let (old, new): (Vec<usize>, Vec<usize>) = ((0..9).collect(), (9..16).collect());
    old.iter().for_each(|&host| world.start(host));
    wait_together(world, token(world) * 4, &old)?;
    world.run_for(token(world) * 2)?;
    world.set_load(Some(BUSY));
    world.run_for(token(world))?;
    world.installed.clear();
    world.lost_quorum.clear();
    world.start_delivery_log();
    let since = world.now;
    new.iter().for_each(|&host| world.start(host));
    let all: Vec<usize> = (0..16).collect();
    wait_together(world, token(world) * 2, &all)?;
    world.run_for(token(world))?;
    // A view change stops the work for some round trips only.
    kept_delivering(world, &old, since, token(world) / 10)?;
    few_views(world, 3)?;
    let losses = world.lost_quorum.len();
    expect(world, losses == 0, format!("{losses} losses of quorum"))?;
    rest(world)
}

/// The data socket of a member is dead; everything else works.
fn laggard(world: &mut World) -> Check {
    settle(world)?;
    let lost = member(world);
    let rest_of = others(world, &[lost]);
    world.set_load(Some(BUSY));
    world.run_for(token(world))?;
    let before = world.coverage.count(CoveragePoint::Laggards);
    world.start_delivery_log();
    let since = world.now;
    world.network.data.close(lost);
    // R-56o and R-207.
    let limit = token(world) * 9 / 4;
    world.run_for(limit * 9 / 10)?;
    nothing_changed(world)?;
    // Its place in the windows is given up in 50 ms; the view change takes some round trips.
    wait_together(world, limit / 5, &rest_of)?;
    kept_delivering(world, &rest_of, since, token(world) / 10)?;
    let evictions = world.coverage.count(CoveragePoint::Laggards) - before;
    expect(world, evictions == 1, format!("evicted for lagging {evictions} times, not once"))?;
    // It was not silent, so its lease has to run out first (decision 0005).
    until(world, token(world), "the others act", |world| all_claim(world, &rest_of))?;
    world.network.data.open(lost);
    heal(world)?;
    rest(world)
}

/// Send requests of this size until one is rejected.
const GULP: usize = 1 << 20;

/// The repair buffer, and the windows in addition.
const BUFFER: usize = 64 << 20;
const WINDOWS: usize = 8 << 20;

/// Lets these hosts send enough for their congestion windows to grow.
fn open_windows(world: &mut World, senders: &[usize]) -> Check {
    world.start_delivery_log();
    for &sender in senders {
        let key = send(world, sender, 3 * GULP)?;
        wait_delivered(world, token(world), &[sender], key)?;
    }
    world.run_for(Duration::from_millis(60))
}

fn full_buffer(world: &mut World) -> Check {
    settle(world)?;
    let lost = member(world);
    let rest_of = others(world, &[lost]);
    let sender = coordinator(world);
    let before = world.coverage.count(CoveragePoint::Laggards);
    open_windows(world, &[sender])?;
    world.network.data.close(lost);
    let began = world.now;
    let mut most = 0;
    while world.coverage.count(CoveragePoint::Laggards) == before {
        let in_time = world.now < began + nanos(token(world) * 5 / 2);
        expect(world, in_time, "a member without progress is evicted")?;
        _ = world.send_message(sender, GULP, false);
        world.run_for(Duration::from_millis(10))?;
        let held = rest_of.iter().map(|&host| stats(world, host).held_bytes);
        most = held.fold(most, usize::max);
    }
    let has_had_time = world.now >= began + nanos(token(world) * 2);
    expect(world, has_had_time, "a full buffer does not hasten the eviction")?;
    world.log_world(&format!("{most} bytes held at most"));
    let bounded = (BUFFER - WINDOWS..=BUFFER + WINDOWS).contains(&most);
    expect(world, bounded, format!("{most} bytes held at most, about {BUFFER} expected"))?;
    wait_together(world, token(world) / 5, &rest_of)?;
    few_views(world, 1)?;
    heal(world)?;
    rest(world)
}

/// Messages behind a safe message that is not known to be stable are neither delivered nor freed,
/// so all of them are in the plan.
fn full_buffers_merge(world: &mut World) -> Check {
    const PAIRS: [[usize; 2]; 2] = [[0, 1], [2, 3]];
    settle(world)?;
    let paths = split(world, &PAIRS[0]);
    for pair in PAIRS {
        wait_together(world, token(world) * 5, &pair)?;
    }
    world.run_for(token(world) * 5)?;
    open_windows(world, &[0, 1, 2, 3])?;
    world.start_delivery_log();
    lose_frames(world, "Ack", None);
    let mut sent = PAIRS.iter().filter_map(|pair| world.send_message(pair[0], 20, true)).count();
    for _ in 0..5_000 {
        world.run_for(Duration::from_micros(50))?;
        // In turns, so that the order records are short runs.
        sent += (0..4).filter_map(|host| world.send_message(host, 20, false)).count();
    }
    let early = world.logged_deliveries().len();
    expect(world, early < 100, format!("{early} messages did not wait for the safe one"))?;
    world.mend(&paths);
    wait_together(world, token(world) * 5, &[0, 1, 2, 3])?;
    world.release();
    expect(world, sent == 20_002, format!("only {sent} messages were accepted"))?;
    until(world, token(world), "all is delivered", |it| it.logged_deliveries().len() >= 2 * sent)
}

fn death_at_full_speed(world: &mut World) -> Check {
    settle(world)?;
    let crashed = member(world);
    let left = others(world, &[crashed]);
    let sender = coordinator(world);
    open_windows(world, &[sender])?;
    world.crash(crashed);
    let end = world.now + nanos(token(world) * 2);
    let mut most = 0;
    while world.now < end && !together(world, &left) {
        while world.send_message(sender, GULP, false).is_some() {}
        world.run_for(Duration::from_millis(5))?;
        most = most.max(stats(world, sender).held_bytes);
    }
    wait_together(world, token(world), &left)?;
    world.run_for(token(world))?;
    let losses = world.lost_quorum.len();
    expect(world, losses == 0, format!("{losses} losses of quorum"))?;
    expect(world, most >= BUFFER, format!("{most} bytes held at most: it was never full"))?;
    few_views(world, 1)?;
    heal(world)?;
    rest(world)
}

fn full_window(world: &mut World) -> Check {
    settle(world)?;
    let first = coordinator(world);
    let sender = member(world);
    world.start_delivery_log();
    world.stall(first, token(world) / 2);
    let mut keys = Vec::new();
    while let Some(key) = world.send_message(sender, GULP, false) {
        keys.push(key);
        let bounded = keys.len() < 2 * (BUFFER / GULP);
        expect(world, bounded, "a sender is refused some time")?;
        world.run_for(Duration::from_millis(1))?;
    }
    let held = stats(world, sender);
    let queued = held.queued_bytes <= 8 << 20 && held.held_bytes <= WINDOWS;
    expect(world, queued, format!("much waits: {held:?}"))?;
    until(world, token(world), "there is room again", |world| {
        stats(world, sender).queued_bytes < 4 << 20
    })?;
    keys.push(send(world, sender, 10)?);
    let Some(&last) = keys.last() else { return expect(world, false, "a message was sent") };
    let all = world.living();
    wait_delivered(world, token(world), &all, last)?;
    delivered_in_order(world, &all, &keys)?;
    nothing_changed(world)
}

/// 20 MB/s of four members: each of them sends this much in each step.
const PORTION: usize = 50_000;
const STEP: Duration = Duration::from_millis(10);

/// The members send for a while. Returns the bytes a second that one receiver delivers.
fn send_for(
    world: &mut World,
    speakers: &[usize],
    receiver: usize,
    span: Duration,
) -> Result<u128, Violation> {
    let before =
        world.logged_deliveries().iter().filter(|delivery| delivery.host == receiver).count();
    for _ in 0..span.as_millis() / STEP.as_millis() {
        speakers.iter().for_each(|&host| _ = world.send_message(host, PORTION, false));
        world.run_for(STEP)?;
    }
    let after =
        world.logged_deliveries().iter().filter(|delivery| delivery.host == receiver).count();
    Ok((after - before) as u128 * PORTION as u128 * 1000 / span.as_millis())
}

/// Seed 614527.
fn newcomer_flooded(world: &mut World) -> Check {
    settle(world)?;
    let (first, newcomer) = (coordinator(world), member(world));
    world.crash(newcomer);
    world.run_for(token(world) * 2)?;
    world.start(newcomer);
    let all: Vec<_> = (0..world.hosts.len()).collect();
    wait_together(world, token(world), &all)?;
    let mute: Vec<_> = others(world, &[first]).into_iter().map(|host| (first, host)).collect();
    world.cut(&mute);
    let before = world.coverage.count(CoveragePoint::ActingBeats);
    until(world, token(world) / 2, "a deputy acts", |world| {
        world.coverage.count(CoveragePoint::ActingBeats) > before
    })?;
    world.mend(&mute);
    world.run_for(token(world) * 2)?;
    // Thousands of datagrams, so the bound on work does not apply.
    let sender = deputy(world);
    world.start_delivery_log();
    let key = send(world, sender, 6 << 20)?;
    wait_delivered(world, token(world), &all, key)
}

fn member_stalled(world: &mut World) -> Check {
    settle(world)?;
    let stalled = member(world);
    let speakers = others(world, &[stalled]);
    let half = token(world) / 2;
    world.start_delivery_log();
    let before = send_for(world, &speakers, speakers[0], half)?;
    world.stall(stalled, half);
    // The windows wait for it for a moment, and then no more (R-55o).
    send_for(world, &speakers, speakers[0], half / 10)?;
    let meanwhile = send_for(world, &speakers, speakers[0], half * 9 / 10)?;
    let held = speakers.iter().map(|&host| stats(world, host).held_bytes).max().unwrap_or(0);
    world.log_world(&format!("{before} B/s, then {meanwhile} B/s; {held} bytes held"));
    let kept = meanwhile * 10 >= before * 8;
    expect(world, kept, format!("{meanwhile} B/s while one stalls, {before} B/s before"))?;
    expect(world, held <= BUFFER + WINDOWS, format!("{held} bytes are held"))?;
    nothing_changed(world)?;
    world.run_for(token(world))?;
    world.check_idle(coordinator(world))
}

fn coordinator_stalled(world: &mut World) -> Check {
    settle(world)?;
    let first = coordinator(world);
    world.set_load(Some(BUSY));
    world.run_for(token(world))?;
    world.stall(first, token(world) / 2);
    world.run_for(token(world) / 2)?;
    world.start_delivery_log();
    let (sender, all) = (member(world), world.living());
    let key = send(world, sender, 100)?;
    wait_delivered(world, Duration::from_millis(100), &all, key)?;
    nothing_changed(world)?;
    rest(world)
}

/// Messages that the others send until the crash is detected are kept for the crashed member.
/// Replies to the proposal list all of them, in dozens of datagrams each, and all of these must
/// arrive.
fn bad_weather(world: &mut World) -> Check {
    type Victims = fn(&World) -> Vec<usize>;
    let one: Victims = |world| vec![member(world)];
    let first: Victims = |world| vec![coordinator(world)];
    let both: Victims = |world| vec![coordinator(world), deputy(world)];
    for victims in [one, first, both, one, first, both] {
        settle(world)?;
        world.network.quality = Quality { loss: 100_000, ..world.network.quality };
        let victims = victims(world);
        let left = others(world, &victims);
        world.crash_together(&victims);
        let end = world.now + nanos(token(world) * 2);
        while world.now < end && !together(world, &left) {
            left.iter().for_each(|&host| _ = world.send_message(host, 1200, false));
            world.run_for(Duration::from_micros(500))?;
        }
        wait_together(world, token(world), &left)?;
        let losses = world.lost_quorum.len();
        expect(world, losses == 0, format!("{losses} losses of quorum"))?;
        few_views(world, 1)?;
        heal(world)?;
    }
    Ok(())
}

/// More than the window of all senders together.
const LONG: usize = 5 << 20;

/// The coordinator crashes while a member sends more than the window admits. Returns the keys of
/// the messages.
fn cut_short(world: &mut World) -> Result<(usize, crate::checkers::messages::Key), Violation> {
    settle(world)?;
    world.start_delivery_log();
    let (first, sender) = (coordinator(world), member(world));
    world.crash(first);
    let key = send(world, sender, LONG)?;
    let partly = |world: &World| {
        let stats = stats(world, sender);
        stats.queued_bytes > LONG && stats.sent_units > 10
    };
    wait_for_moment(world, Duration::from_millis(50), "a part of it is on the wire", partly)?;
    Ok((sender, key))
}

fn partial_large(world: &mut World) -> Check {
    let (sender, key) = cut_short(world)?;
    let old = world.hosts[sender].view().map(|view| view.id);
    let keys = [key, send(world, sender, 10)?, send(world, sender, 3000)?];
    let all = world.living();
    wait_together(world, token(world) * 2, &all)?;
    wait_delivered(world, token(world), &all, keys[2])?;
    delivered_in_order(world, &all, &keys)?;
    let elsewhere = |delivery: &LoggedDelivery| Some(delivery.view) != old;
    let repeated = all.iter().all(|&host| deliveries_of(world, host, key).all(elsewhere));
    expect(world, repeated, "what was cut is sent again in the next view")?;
    heal(world)
}

fn partial_of_crashed_sender(world: &mut World) -> Check {
    let (sender, key) = cut_short(world)?;
    world.crash(sender);
    let left = world.living();
    wait_together(world, token(world) * 3, &left)?;
    let after = send(world, left[0], 10)?;
    wait_delivered(world, token(world), &left, after)?;
    none_delivered(world, &left, key, "only a part of it is anywhere")?;
    let held: Vec<usize> = left.iter().map(|&host| stats(world, host).held_bytes).collect();
    let forgotten = held.iter().all(|&bytes| bytes < LONG / 100);
    expect(world, forgotten, format!("parts of it are kept: {held:?} bytes"))?;
    heal(world)
}
