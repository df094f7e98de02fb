//! A clean leave is noticed at once; with `remove` the votes go along.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_nothing_left,
    cases::{Scale, WatchedCluster, leave, leave::GIVES_UP},
    cluster::now_ns,
    warnings,
};
use std::{thread::sleep, time::Duration};

fn of_four(coordinator: bool, remove: bool) -> Result<()> {
    // Beside other tests, the time can only show that nobody has waited for the token. It includes
    // the start of `cman_tool`, which takes long on a busy machine.
    let scale = Scale { token_ms: Some(3000), ..Scale::short() };
    let figures = leave::leave(&scale, 4, coordinator, remove)?;
    figures.iter().try_for_each(|figure| figure.check(12.0))
}

#[test]
fn a_member_leaves() -> Result<()> {
    of_four(false, false)
}

#[test]
fn the_coordinator_leaves() -> Result<()> {
    of_four(true, false)
}

#[test]
fn a_member_leaves_with_remove() -> Result<()> {
    of_four(false, true)
}

#[test]
fn the_coordinator_leaves_with_remove() -> Result<()> {
    of_four(true, true)
}

/// How long a daemon may take from the request to its end, also on a busy machine: it waits half a
/// second for clients to read the news, and for a slow disk.
const ENDED_MAX: Duration = Duration::from_secs(5);

/// A node is stopped until it is evicted, resumes, and gets the request to leave: at once, or when
/// it has just rejoined.
fn paused_member_leaves(coordinator: bool, awake: Duration) -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    let ranked = watched.by_rank()?;
    let paused = if coordinator { ranked.first() } else { ranked.last() };
    let paused = paused.copied().unwrap_or(1);
    let others = watched.others(&[paused]);
    watched.cluster.node(paused)?.pause()?;
    sleep(Duration::from_secs(10));

    watched.cluster.node(paused)?.resume()?;
    sleep(awake);
    let since = now_ns();
    watched.cluster.node(paused)?.tool_prints(&["leave"])?;
    let ended = watched.cluster.node_mut(paused)?.wait_exit(ENDED_MAX)?;
    ensure!(ended.code() == Some(0), "it ended with {ended}");
    expect_nothing_left(&watched.cluster.node(paused)?.run_dir())?;
    // It lost these members during its stall, which is expected.
    let expected = ["was evicted", "was lost", "quorum lost", GIVES_UP];
    warnings::expect_only(&watched.cluster, &[paused], &expected)?;

    // The others are a cluster without it, and not because it fell silent again.
    watched.cluster.wait_formed(&others, Scale::short().tokens(5.0))?;
    sleep(Scale::short().tokens(1.5));
    let quorum = watched.watch.most_changes(&others, since)?.quorum;
    ensure!(quorum == 0, "the others changed quorum {quorum} times");
    for &other in &others {
        let last = watched.watch.views(other, since)?.pop().map(|view| view.fields);
        // A ballot that began to admit the node may end without it, and has no reason then.
        let why = last.as_ref().and_then(|view| view["reasons"][0]["reason"].as_str());
        ensure!(why.is_none_or(|why| why == "left"), "node {other} has lost it: {last:?}");
    }
    warnings::expect_only(&watched.cluster, &others, &["was evicted"])
}

#[test]
fn a_member_leaves_the_moment_it_wakes() -> Result<()> {
    paused_member_leaves(false, Duration::ZERO)
}

#[test]
fn the_coordinator_leaves_the_moment_it_wakes() -> Result<()> {
    paused_member_leaves(true, Duration::ZERO)
}

#[test]
fn a_member_leaves_soon_after_it_woke() -> Result<()> {
    paused_member_leaves(false, Duration::from_millis(200))
}
