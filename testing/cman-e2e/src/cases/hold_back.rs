//! A daemon or client that stops or crashes under high message load does not slow down the others.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::{ids, now_ns},
    cost::resident_mib,
    figure::Figure,
    load,
    ordered::{Load, Members, Session, check},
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

/// How many nodes are in it.
const NODES: usize = 5;
/// The load, in messages of this size.
const SIZE: usize = 64 << 10;
/// Bound for steps that take no time of their own.
const SETTLED_MAX: Duration = Duration::from_secs(60);
/// The rate is measured over this time.
const WINDOW: Duration = Duration::from_secs(1);
/// How much of their rate the others may lose, in percent.
const LOST_MAX: f64 = 20.0;
/// The repair buffer for a member that falls behind, and the queue for a client, in MiB.
const KEPT_MIB: f64 = 64.0;
/// Permitted growth in addition: windows of all senders, queues for clients, allocations.
const BESIDES_MIB: f64 = 64.0;
/// Memory is looked at so often.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// 20 MB/s of five nodes together.
pub const FAST: Load = Load { rate: 61, size: Some(SIZE) };
/// A fifth of that, for tests: their clients are built without optimisation, so more takes a whole
/// processor, and daemons wait for slow readers.
pub const SLOW: Load = Load { rate: 12, size: Some(SIZE) };

/// The daemon of an ordinary member stops for half a token; the others go on.
pub fn member_stopped(scale: &Scale, load: Load) -> Result<Vec<Figure>> {
    // Half a token is one window that does not count and one that does.
    let scale = Scale { token_ms: Some(4000), ..*scale };
    let watched = WatchedCluster::new(&scale, NODES)?;
    let paused = *watched.ordinary()?.last().context("no member")?;
    let others = watched.others(&[paused]);
    let members = Members::start(&watched.cluster, load, 0, SETTLED_MAX)?;
    sleep(WINDOW * 2);
    let mut memory = Memory::of(&watched, &others)?;
    let stopped = now_ns();
    watched.cluster.node(paused)?.pause()?;
    memory.watch_for(scale.tokens(0.5))?;
    watched.cluster.node(paused)?.resume()?;
    memory.watch_for(WINDOW)?;
    let sessions = members.settle(&watched.cluster, SETTLED_MAX)?;
    check(&sessions)?;
    watched.watch.expect_unchanged(&watched.all, stopped)?;
    let what = "a member stopped for half a token";
    Ok(vec![
        lost(&sessions, &others, stopped, WINDOW).of(what),
        memory.figure("daemons of the others").of(what),
    ])
}

/// The daemon of an ordinary member is stopped while the repair buffer for it fills. The others
/// keep quorum and keep their memory, and it is evicted.
pub fn member_left_behind(scale: &Scale, load: Load) -> Result<Vec<Figure>> {
    let scale = Scale { token_ms: Some(8_000), ..*scale };
    let watched = WatchedCluster::new(&scale, NODES)?;
    let paused = *watched.ordinary()?.last().context("no member")?;
    let others = watched.others(&[paused]);
    let members = Members::start(&watched.cluster, load, 0, SETTLED_MAX)?;
    sleep(WINDOW * 2);
    let mut memory = Memory::of(&watched, &others)?;
    let stopped = now_ns();
    watched.cluster.node(paused)?.pause()?;
    let expected = ids(&others);
    // The proposer waits until the lease of the stopped member has ended: 3/4 of a token.
    let until = Instant::now() + scale.tokens(1.5);
    let is_evicted = || watched.watch.when_in_view(others[0], &expected, stopped);
    while is_evicted()?.is_none() && Instant::now() < until {
        memory.look()?;
        sleep(LOOK_EVERY);
    }
    let out = is_evicted()?.context("it was not evicted")?;
    watched.watch.wait(scale.tokens(1.0), "quorum of the others", |watch| {
        let acts = |&number: &usize| Ok(watch.state_of(number)?.is_some_and(|(_, acts)| acts));
        others.iter().map(acts).try_fold(true, |all, acts: Result<bool>| Ok(all && acts?))
    })?;
    let waited = without_quorum(&watched, others[0], out)?;
    memory.look()?;
    // From here on they need not keep anything for it.
    members.send(false);
    watched.cluster.node(paused)?.resume()?;
    for &number in &others {
        why_out(&watched, number, paused, stopped)?;
    }
    let sessions = members.settle(&watched.cluster, SETTLED_MAX)?;
    check(&sessions)?;
    let what = "a member that falls behind the repair buffer";
    Ok(vec![
        Figure::information("evicted after", ms_between(stopped, out), "ms").of(what),
        Figure::strict("others without quorum for", waited, "ms", 0.0).of(what),
        lost(&sessions, &others, stopped, WINDOW).of(what),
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
    let words = "send --group ordered --size 10000 --seconds 8";
    let sender = load::start(watched.cluster.node(others[0])?, words)?;
    sleep(WINDOW);
    let killed = now_ns();
    watched.cluster.node_mut(dead)?.kill()?;
    let out = watched.watch.wait_view(&others, &others, killed, scale.tokens(2.0))?;
    let sent = sender.finish(SETTLED_MAX)?;
    let waited = without_quorum(&watched, others[0], killed)?;
    let what = "a member that dies at full speed";
    Ok(vec![
        Figure::information("messages sent", sent.per_second, "a second").of(what),
        Figure::information("evicted after", ms_between(killed, out), "ms").of(what),
        Figure::strict("others without quorum for", waited, "ms", 0.0).of(what),
    ])
}

/// For how long a node was not quorate since then, in milliseconds.
fn without_quorum(watched: &WatchedCluster, number: usize, since: u64) -> Result<f64> {
    let (mut total, mut lost) = (0.0, None);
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
    Ok(total)
}

/// The node reports why `lost` was evicted. On a slow machine the repair buffer is not full yet
/// when the daemon counts as crashed.
fn why_out(watched: &WatchedCluster, number: usize, lost: usize, since: u64) -> Result<()> {
    let node = u32::try_from(lost)?;
    let what = format!("node {number} reports why node {lost} is out");
    watched.watch.wait(SETTLED_MAX, &what, |watch| {
        Ok(watch.views(number, since)?.iter().any(|view| view.reason_of(node).is_some()))
    })?;
    let views = watched.watch.views(number, since)?;
    // It may have come back since.
    let reason = views.iter().find_map(|view| view.reason_of(node));
    let is_known = matches!(reason, Some("lagging" | "silent" | "unresponsive"));
    ensure!(is_known, "node {number} says of node {lost}: {reason:?}");
    Ok(())
}

/// A client stops reading: only this client is disconnected.
pub fn client_stopped(scale: &Scale, load: Load) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, NODES)?;
    let number = *watched.ordinary()?.last().context("no member")?;
    let members = Members::start(&watched.cluster, load, 0, SETTLED_MAX)?;
    let words = format!("receive --group ordered --count 1000000 --members {}", NODES + 1);
    let client = load::start(watched.cluster.node(number)?, &words)?;
    let grown_to = |count: usize| move |one: &crate::ordered::Member| one.group_size() == count;
    members.wait(&watched.cluster, "the client in the group", SETTLED_MAX, grown_to(NODES + 1))?;
    sleep(WINDOW * 2);
    let mut memory = Memory::of(&watched, &[number])?;
    let stopped = now_ns();
    let process = client.process().context("the client has ended")?;
    kill_process(Pid::from_child(process), Signal::STOP)?;
    memory.watch_for(WINDOW * 3)?;
    members.wait(&watched.cluster, "the client disconnected", SETTLED_MAX, grown_to(NODES))?;
    memory.look()?;
    let sessions = members.settle(&watched.cluster, SETTLED_MAX)?;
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
        lost(&sessions, &watched.all, stopped, WINDOW).of(what),
        memory.figure("its daemon").of(what),
    ])
}

/// How much less the members on these nodes saw of each other a second after something stopped
/// than before it did, in percent, at the one that lost most.
fn lost(sessions: &[Session], nodes: &[usize], stopped: u64, window: Duration) -> Figure {
    let on_them = |session: &&Session| ids(nodes).contains(&session.me.node.get());
    let senders: BTreeSet<u64> =
        sessions.iter().filter(on_them).map(|session| session.number).collect();
    let window = u64::try_from(window.as_nanos()).unwrap_or(u64::MAX);
    let mut most = 0.0_f64;
    for session in sessions.iter().filter(on_them) {
        let between = |from: u64| {
            let received =
                session.received().filter(|(_, received)| senders.contains(&received.session));
            received.filter(|(at, _)| (from..from + window).contains(at)).count() as f64
        };
        let (before, after) = (between(stopped - window), between(stopped + window));
        most = most.max((1.0 - after / before.max(1.0)) * 100.0);
    }
    Figure::amount("rate that others lose", most, "%", LOST_MAX)
}

/// The memory of daemons.
struct Memory {
    /// Processes, and their memory at the beginning, in MiB.
    daemons: Vec<(u32, f64)>,
    /// The most that one of them has grown by.
    most: f64,
}

impl Memory {
    fn of(watched: &WatchedCluster, numbers: &[usize]) -> Result<Self> {
        let mut daemons = Vec::new();
        for &number in numbers {
            let pid = watched.cluster.node(number)?.pid().context("no daemon")?;
            daemons.push((pid, resident_mib(pid)?));
        }
        Ok(Self { daemons, most: 0.0 })
    }

    fn look(&mut self) -> Result<()> {
        for &(pid, before) in &self.daemons {
            self.most = self.most.max(resident_mib(pid)? - before);
        }
        Ok(())
    }

    fn watch_for(&mut self, length: Duration) -> Result<()> {
        let end = Instant::now() + length;
        while Instant::now() < end {
            self.look()?;
            sleep(LOOK_EVERY);
        }
        Ok(())
    }

    /// No tolerance: memory does not depend on other load on the machine.
    fn figure(&self, whose: &str) -> Figure {
        let what = format!("{whose} grow by");
        Figure::strict(what, self.most, "MiB", KEPT_MIB + BESIDES_MIB)
    }
}
