//! Checks that a daemon or client that hangs or crashes under heavy load does not hold back the
//! others.
//!
//! All members receive the same messages in the same order. The others keep the messages that a
//! member has not received yet in a *repair buffer*, and evict that member when the buffer is full.
//! Likewise, a daemon queues messages for a slow client, and disconnects it when the queue is full.
//! Meanwhile the others must keep their rate and their quorum, and their memory must stay bounded.
//!
//! The victim is always an *ordinary* member, not the coordinator that orders the messages. Times
//! are given in *tokens*: multiples of the timeout after which a silent member counts as dead.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::{ids, now_ns},
    cost::resident_mib,
    figure::Figure,
    load,
    ordered::{Load, Members, Session, check},
    timeout::TIMEOUT,
    watch::ms_between,
};
use anyhow::{Context, Result, ensure};
use cman_client::groups::Reason;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    collections::BTreeSet,
    thread::sleep,
    time::{Duration, Instant},
};

const NODES: usize = 5;
const MESSAGE_SIZE: usize = 64 << 10;
/// The rate is measured over this time.
const WINDOW: Duration = Duration::from_secs(1);
/// By how much the others' rate of messages may drop.
const RATE_LOSS_MAX_PERCENT: f64 = 20.0;
/// The size of the repair buffer, and of the queue for a client.
const BUFFER_MIB: f64 = 64.0;
/// How much a daemon may grow beyond that, for send windows, other queues and the allocator.
const OVERHEAD_MIB: f64 = 64.0;
/// How often the memory is measured.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// All messages have the same size, so the senders' random numbers do not matter.
const SEED: u64 = 0;

/// A load of 20 MB/s from five nodes together.
pub const FAST: Load = Load { rate: 61, size: Some(MESSAGE_SIZE) };
/// A fifth of [`FAST`], for tests. Their clients are built without optimisation, so a higher rate
/// would take a whole processor, and the daemons would wait for them.
pub const SLOW: Load = Load { rate: 12, size: Some(MESSAGE_SIZE) };

/// Pauses the daemon of a member for half a token, which is too short for an eviction.
pub fn member_stopped(scale: &Scale, load: Load) -> Result<Vec<Figure>> {
    // The pause then lasts two windows: one for the others to adapt, and one that is measured.
    let scale = Scale { token_ms: Some(4000), ..*scale };
    let watched = WatchedCluster::new(&scale, NODES)?;
    let paused = *watched.ordinary()?.last().context("no member")?;
    let others = watched.others(&[paused]);
    let members = Members::start(&watched.cluster, load, SEED, TIMEOUT)?;
    sleep(WINDOW * 2);

    let mut memory = MemoryGrowth::of(&watched, &others)?;
    let stopped = now_ns();
    watched.cluster.node(paused)?.pause()?;
    memory.sample_for(scale.tokens(0.5))?;
    watched.cluster.node(paused)?.resume()?;
    memory.sample_for(WINDOW)?;

    let sessions = members.settle(&watched.cluster, TIMEOUT)?;
    check(&sessions)?;
    watched.watch.expect_unchanged(&watched.all, stopped)?;
    let what = "a member stopped for half a token";
    Ok(vec![
        rate_loss(&sessions, &others, stopped, WINDOW).of(what),
        memory.figure("daemons of the others").of(what),
    ])
}

/// Pauses the daemon of a member until its repair buffer is full, and it is evicted.
pub fn member_left_behind(scale: &Scale, load: Load) -> Result<Vec<Figure>> {
    let scale = Scale { token_ms: Some(8_000), ..*scale };
    let watched = WatchedCluster::new(&scale, NODES)?;
    let paused = *watched.ordinary()?.last().context("no member")?;
    let others = watched.others(&[paused]);
    let members = Members::start(&watched.cluster, load, SEED, TIMEOUT)?;
    sleep(WINDOW * 2);

    let mut memory = MemoryGrowth::of(&watched, &others)?;
    let stopped = now_ns();
    watched.cluster.node(paused)?.pause()?;

    // The new view must wait until the paused member's right to act, its lease, has expired. That
    // takes 3/4 of a token.
    let expected = ids(&others);
    let until = Instant::now() + scale.tokens(1.5);
    let eviction_time = || watched.watch.when_in_view(others[0], &expected, stopped);
    while eviction_time()?.is_none() && Instant::now() < until {
        memory.sample()?;
        sleep(SAMPLE_INTERVAL);
    }
    let evicted_at = eviction_time()?.context("it was not evicted")?;

    watched.watch.wait(scale.tokens(1.0), "quorum of the others", |watch| {
        for &number in &others {
            let is_quorate = watch.state_of(number)?.is_some_and(|(_, quorate)| quorate);
            if !is_quorate {
                return Ok(false);
            }
        }
        Ok(true)
    })?;
    let inquorate_ms = without_quorum(&watched, others[0], evicted_at)?;
    memory.sample()?;

    // The measurement is over, so stop the load and let the member return.
    members.send(false);
    watched.cluster.node(paused)?.resume()?;
    for &number in &others {
        expect_eviction_reason(&watched, number, paused, stopped)?;
    }
    let sessions = members.settle(&watched.cluster, TIMEOUT)?;
    check(&sessions)?;

    let what = "a member that falls behind the repair buffer";
    Ok(vec![
        Figure::information("evicted after", ms_between(stopped, evicted_at), "ms").of(what),
        Figure::strict("others without quorum for", inquorate_ms, "ms", 0.0).of(what),
        rate_loss(&sessions, &others, stopped, WINDOW).of(what),
        memory.figure("daemons of the others").of(what),
    ])
}

/// The daemon of an ordinary member crashes under the highest load. The repair buffer fills before
/// the crash is detected, and no other member may lose quorum.
pub fn member_killed(scale: &Scale) -> Result<Vec<Figure>> {
    let scale = Scale { token_ms: Some(4000), ..*scale };
    let mut watched = WatchedCluster::new(&scale, NODES)?;
    let dead = *watched.ordinary()?.last().context("no member")?;
    let others = watched.others(&[dead]);

    let arguments = "send --group ordered --size 10000 --seconds 8";
    let sender = load::start(watched.cluster.node(others[0])?, arguments)?;
    sleep(WINDOW);

    let killed = now_ns();
    watched.cluster.node_mut(dead)?.kill()?;
    let evicted_at = watched.watch.wait_view(&others, &others, killed, scale.tokens(2.0))?;
    let sent = sender.finish(TIMEOUT)?;
    let inquorate_ms = without_quorum(&watched, others[0], killed)?;

    let what = "a member that dies at full speed";
    Ok(vec![
        Figure::information("messages sent", sent.per_second, "a second").of(what),
        Figure::information("evicted after", ms_between(killed, evicted_at), "ms").of(what),
        Figure::strict("others without quorum for", inquorate_ms, "ms", 0.0).of(what),
    ])
}

/// Adds up the periods without quorum that began at a node after `since`, in milliseconds.
fn without_quorum(watched: &WatchedCluster, number: usize, since: u64) -> Result<f64> {
    let mut total = 0.0;
    let mut lost = None;
    for event in watched.watch.events(number)?.iter().filter(|event| event.monotonic_ns >= since) {
        match (event.quorate(), lost) {
            (Some(false), None) => lost = Some(event.monotonic_ns),
            (Some(true), Some(at)) => {
                total += ms_between(at, event.monotonic_ns);
                lost = None;
            }
            _ => {}
        }
    }
    Ok(total + lost.map_or(0.0, |at| ms_between(at, now_ns())))
}

/// Checks that node `number` reports why `lost` was evicted. The usual reason is `lagging`. On a
/// slow machine, the paused daemon counts as dead before the repair buffer is full.
fn expect_eviction_reason(
    watched: &WatchedCluster,
    number: usize,
    lost: usize,
    since: u64,
) -> Result<()> {
    let node = u32::try_from(lost)?;
    let what = format!("node {number} reports why node {lost} is out");
    watched.watch.wait(TIMEOUT, &what, |watch| {
        Ok(watch.views(number, since)?.iter().any(|view| view.reason_of(node).is_some()))
    })?;

    let views = watched.watch.views(number, since)?;
    // Take the first reason, because the node may have rejoined since.
    let reason = views.iter().find_map(|view| view.reason_of(node));
    let is_known = matches!(reason, Some("lagging" | "silent" | "unresponsive"));
    ensure!(is_known, "node {number} says of node {lost}: {reason:?}");
    Ok(())
}

/// Pauses a client, so that it stops reading. Only this client may be disconnected.
pub fn client_stopped(scale: &Scale, load: Load) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, NODES)?;
    let number = *watched.ordinary()?.last().context("no member")?;
    let members = Members::start(&watched.cluster, load, SEED, TIMEOUT)?;

    // The client joins the group in which the others send.
    let arguments = format!("receive --group ordered --count 1000000 --members {}", NODES + 1);
    let client = load::start(watched.cluster.node(number)?, &arguments)?;
    let has_group_size =
        |count: usize| move |member: &crate::ordered::Member| member.group_size() == count;
    members.wait(
        &watched.cluster,
        "the client in the group",
        TIMEOUT,
        has_group_size(NODES + 1),
    )?;
    sleep(WINDOW * 2);

    let mut memory = MemoryGrowth::of(&watched, &[number])?;
    let stopped = now_ns();
    let process = client.process().context("the client has ended")?;
    kill_process(Pid::from_child(process), Signal::STOP)?;
    memory.sample_for(WINDOW * 3)?;
    members.wait(&watched.cluster, "the client disconnected", TIMEOUT, has_group_size(NODES))?;
    memory.sample()?;

    // Everyone has seen only the client leave, and only its own daemon has logged that.
    let sessions = members.settle(&watched.cluster, TIMEOUT)?;
    check(&sessions)?;
    watched.watch.expect_unchanged(&watched.all, stopped)?;
    for session in &sessions {
        let left: Vec<_> = session.left().map(|(who, why)| (who.node.get(), why)).collect();
        let alone = [(u32::try_from(number)?, Reason::ProcessDown)];
        ensure!(left == alone, "{} saw others go than the client: {left:?}", session.me);
    }
    for node in watched.cluster.nodes() {
        let reported = node.log().contains("disconnected the client cman_bench");
        ensure!(
            reported == (node.number() == number),
            "node {} reports: {reported}",
            node.number()
        );
    }

    let what = "a client that stops reading";
    Ok(vec![
        rate_loss(&sessions, &watched.all, stopped, WINDOW).of(what),
        memory.figure("its daemon").of(what),
    ])
}

/// Measures by how many percent the rate of messages among `nodes` has dropped, at the receiver
/// that lost most. It compares the window before `stopped` with the second window after it.
fn rate_loss(sessions: &[Session], nodes: &[usize], stopped: u64, window: Duration) -> Figure {
    let is_on_nodes = |session: &&Session| ids(nodes).contains(&session.me.node.get());
    let senders: BTreeSet<u64> =
        sessions.iter().filter(is_on_nodes).map(|session| session.number).collect();
    let window = u64::try_from(window.as_nanos()).unwrap_or(u64::MAX);

    let mut worst = 0.0_f64;
    for session in sessions.iter().filter(is_on_nodes) {
        let count_in_window = |from: u64| {
            let received =
                session.received().filter(|(_, received)| senders.contains(&received.session));
            received.filter(|(at, _)| (from..from + window).contains(at)).count() as f64
        };
        let before = count_in_window(stopped - window);
        let after = count_in_window(stopped + window);
        worst = worst.max((1.0 - after / before.max(1.0)) * 100.0);
    }
    Figure::amount("rate that others lose", worst, "%", RATE_LOSS_MAX_PERCENT)
}

/// Tracks how much the resident memory of some daemons grows.
struct MemoryGrowth {
    /// The pid of each daemon, and its memory at the beginning, in MiB.
    daemons: Vec<(u32, f64)>,
    /// The most that one of them has grown by.
    growth_mib: f64,
}

impl MemoryGrowth {
    fn of(watched: &WatchedCluster, numbers: &[usize]) -> Result<Self> {
        let mut daemons = Vec::new();
        for &number in numbers {
            let pid = watched.cluster.node(number)?.pid().context("no daemon")?;
            daemons.push((pid, resident_mib(pid)?));
        }
        Ok(Self { daemons, growth_mib: 0.0 })
    }

    fn sample(&mut self) -> Result<()> {
        for &(pid, before) in &self.daemons {
            self.growth_mib = self.growth_mib.max(resident_mib(pid)? - before);
        }
        Ok(())
    }

    fn sample_for(&mut self, length: Duration) -> Result<()> {
        let end = Instant::now() + length;
        while Instant::now() < end {
            self.sample()?;
            sleep(SAMPLE_INTERVAL);
        }
        Ok(())
    }

    /// The limit is strict, because memory does not depend on other load on the machine.
    fn figure(&self, whose: &str) -> Figure {
        let what = format!("{whose} grow by");
        Figure::strict(what, self.growth_mib, "MiB", BUFFER_MIB + OVERHEAD_MIB)
    }
}
