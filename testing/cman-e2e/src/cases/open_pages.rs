//! What open web pages cost the daemon of their node.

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
/// A program that binds a port and ends causes two events.
const PROGRAM_INTERVAL: Duration = Duration::from_millis(2);
/// The latest events that a daemon keeps.
const HISTORY_LINES: usize = 1000;
const CORE_PERCENT: f64 = 1.0;
/// With the pause of the page, a change is visible within a second.
const ANSWER_MS: f64 = 600.0;

/// Three pages of one node, which has a full history, while programs cause 1,000 events a second,
/// or as many as this machine can.
pub fn open_pages(scale: &Scale, nodes: usize) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, nodes)?;
    let shown = watched.ordinary()?.last().copied().context("one node only")?;
    let node = watched.cluster.node_mut(shown)?;
    node.stop(TIMEOUT)?;
    let history = node.state_dir().join("history");
    let lines = fs::read_to_string(&history)?;
    let (format, events) = lines.split_once('\n').context("the history is empty")?;
    let full: Vec<_> = events.lines().cycle().take(HISTORY_LINES).collect();
    fs::write(&history, format!("{format}\n{}\n", full.join("\n")))?;
    watched.restore(&[shown])?;

    let node = watched.cluster.node(shown)?;
    let pid = node.pid().context("no daemon")?;
    let page = WebPage::open(node)?;
    let (ends, events, slowest) = (AtomicBool::new(false), AtomicU64::new(0), AtomicU64::new(0));
    let (without, with) = thread::scope(|scope| {
        let mut threads = vec![scope.spawn(|| cause_events(node, &ends, &events))];
        // The page reads nothing while it is not open.
        let without = core_percent(pid, scale.idle);
        threads.extend((0..PAGES).map(|_| scope.spawn(|| look(&page, &ends, &slowest))));
        let with = core_percent(pid, scale.idle);
        ends.store(true, Ordering::Relaxed);
        for thread in threads {
            thread.join().map_err(|_| anyhow!("a client panicked"))??;
        }
        Ok::<_, anyhow::Error>((without?, with?))
    })?;
    let rate = events.load(Ordering::Relaxed) as f64 / scale.idle.as_secs_f64() / 2.0;
    let slowest = slowest.load(Ordering::Relaxed) as f64 / 1e6;
    let prefix = format!("{nodes} nodes, {PAGES} pages");
    Ok(vec![
        Figure::information("events a second", rate, "1/s").of(&prefix),
        Figure::information("daemon without pages", without, "%").of(&prefix),
        Figure::amount("more of one core", with - without, "%", CORE_PERCENT).of(&prefix),
        Figure::amount("slowest answer", slowest, "ms", ANSWER_MS).of(&prefix),
    ])
}

fn core_percent(pid: u32, length: Duration) -> Result<f64> {
    let (start, before) = (Instant::now(), processor_ns(pid)?);
    sleep(length);
    let spent = processor_ns(pid)?.saturating_sub(before);
    Ok(spent as f64 / 1e7 / start.elapsed().as_secs_f64())
}

/// Runs programs that bind a port, one after the other.
fn cause_events(node: &Node, ends: &AtomicBool, events: &AtomicU64) -> Result<()> {
    let mut next = Instant::now();
    // The port of the last program may not be free yet.
    for port in (1..=u8::MAX).cycle() {
        if ends.load(Ordering::Relaxed) {
            break;
        }
        let program = RequestConnection::open(&node.run_dir(), Socket::Public, "binder")?;
        let reply = program.request(Request::Classic(ClassicRequest::PortBind { port }))?;
        ensure!(reply == Reply::Done, "{reply:?}");
        events.fetch_add(2, Ordering::Relaxed);
        next += PROGRAM_INTERVAL;
        sleep(next.saturating_duration_since(Instant::now()));
    }
    Ok(())
}

/// What an open page does.
fn look(page: &WebPage, ends: &AtomicBool, slowest: &AtomicU64) -> Result<()> {
    while !ends.load(Ordering::Relaxed) {
        let start = Instant::now();
        ensure!(page.get("/now", PASSWORD)?.contains("summary"), "the page has no data");
        let taken = u64::try_from(start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        slowest.fetch_max(taken, Ordering::Relaxed);
        sleep(PAGE_PAUSE);
    }
    Ok(())
}
