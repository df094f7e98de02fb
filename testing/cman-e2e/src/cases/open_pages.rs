//! Measures how much CPU time it costs a daemon when its status page is open in several browsers.
//!
//! The page is served by `cman-web`, and shows the daemon's recent events. For the worst case, the
//! daemon's history of events is full, and clients keep causing new events.

use super::{Scale, WatchedCluster};
use crate::{
    cost::processor_ns,
    figure::Figure,
    node::Node,
    timeout::TIMEOUT,
    web_page::{PASSWORD, WebPage},
};
use anyhow::{Context, Result, anyhow, ensure};
use cman_client::{
    Socket,
    ipc::{ClassicRequest, Reply, Request},
    split_connection::RequestConnection,
};
use std::{
    fs,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread::{self, sleep},
    time::{Duration, Instant},
};

const PAGES: usize = 3;
/// The pause of a page between two requests.
const PAGE_PAUSE: Duration = Duration::from_millis(400);
/// Each client causes two events, so this interval gives 1,000 events a second.
const CLIENT_INTERVAL: Duration = Duration::from_millis(2);
/// How many events a daemon keeps in its history.
const HISTORY_LINES: usize = 1000;
const EXTRA_CORE_PERCENT_MAX: f64 = 1.0;
/// Together with [`PAGE_PAUSE`], this limit means that a change is visible within a second.
const ANSWER_MAX_MS: f64 = 600.0;

/// Compares the CPU time of one daemon in a cluster of `nodes` nodes, with and without open pages.
pub fn open_pages(scale: &Scale, nodes: usize) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, nodes)?;
    let number = watched.ordinary()?.last().copied().context("one node only")?;

    // Fill the daemon's history by repeating its events. The first line names the file's format.
    let node = watched.cluster.node_mut(number)?;
    node.stop(TIMEOUT)?;
    let history = node.state_dir().join("history");
    let lines = fs::read_to_string(&history)?;
    let (format, events) = lines.split_once('\n').context("the history is empty")?;
    let full: Vec<_> = events.lines().cycle().take(HISTORY_LINES).collect();
    fs::write(&history, format!("{format}\n{}\n", full.join("\n")))?;
    watched.restore(&[number])?;

    let node = watched.cluster.node(number)?;
    let pid = node.pid().context("no daemon")?;
    let page = WebPage::open(node)?;
    let done = AtomicBool::new(false);
    let events = AtomicU64::new(0);
    let slowest_ns = AtomicU64::new(0);

    let (without, with) = thread::scope(|scope| {
        let mut threads = vec![scope.spawn(|| cause_events(node, &done, &events))];
        // `cman-web` asks the daemon nothing while no page is open.
        let without = core_percent(pid, scale.idle);

        threads.extend((0..PAGES).map(|_| scope.spawn(|| poll_page(&page, &done, &slowest_ns))));
        let with = core_percent(pid, scale.idle);

        done.store(true, Ordering::Relaxed);
        for thread in threads {
            thread.join().map_err(|_| anyhow!("a client panicked"))??;
        }
        Ok::<_, anyhow::Error>((without?, with?))
    })?;

    // The events were caused during both measurements.
    let rate = events.load(Ordering::Relaxed) as f64 / scale.idle.as_secs_f64() / 2.0;
    let slowest_ms = slowest_ns.load(Ordering::Relaxed) as f64 / 1e6;
    let prefix = format!("{nodes} nodes, {PAGES} pages");
    Ok(vec![
        Figure::information("events a second", rate, "1/s").of(&prefix),
        Figure::information("daemon without pages", without, "%").of(&prefix),
        Figure::amount("more of one core", with - without, "%", EXTRA_CORE_PERCENT_MAX).of(&prefix),
        Figure::amount("slowest answer", slowest_ms, "ms", ANSWER_MAX_MS).of(&prefix),
    ])
}

/// Observes a process for `length`, and returns its CPU use in percent of one core.
fn core_percent(pid: u32, length: Duration) -> Result<f64> {
    let start = Instant::now();
    let before = processor_ns(pid)?;
    sleep(length);
    let spent = processor_ns(pid)?.saturating_sub(before);
    Ok(spent as f64 / 1e7 / start.elapsed().as_secs_f64())
}

/// Connects one client after the other, until `done` is set. Each causes one event when it binds a
/// port of cman's messaging, and one when it disconnects.
fn cause_events(node: &Node, done: &AtomicBool, events: &AtomicU64) -> Result<()> {
    let mut next = Instant::now();
    // Each client takes another port, because that of the previous one may not be free yet.
    for port in (1..=u8::MAX).cycle() {
        if done.load(Ordering::Relaxed) {
            break;
        }
        let client = RequestConnection::open(&node.run_dir(), Socket::Public, "binder")?;
        let reply = client.request(Request::Classic(ClassicRequest::PortBind { port }))?;
        ensure!(reply == Reply::Done, "{reply:?}");
        events.fetch_add(2, Ordering::Relaxed);
        next += CLIENT_INTERVAL;
        sleep(next.saturating_duration_since(Instant::now()));
    }
    Ok(())
}

/// Polls for the current state as an open page does, and records the slowest answer.
fn poll_page(page: &WebPage, done: &AtomicBool, slowest_ns: &AtomicU64) -> Result<()> {
    while !done.load(Ordering::Relaxed) {
        let start = Instant::now();
        ensure!(page.get("/now", PASSWORD)?.contains("summary"), "the page has no data");
        let taken = u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        slowest_ns.fetch_max(taken, Ordering::Relaxed);
        sleep(PAGE_PAUSE);
    }
    Ok(())
}
