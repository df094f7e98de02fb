//! Tests that the other nodes notice a clean leave at once, and do not wait for the *token*, the
//! timeout for a silent member. With `remove`, the node's votes are no longer expected either.
//!
//! The leaving node is an ordinary member, or the *coordinator*, which has proposed the current
//! list of members (the *view*).

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_nothing_left,
    cases::{Scale, WatchedCluster, leave, leave::GIVES_UP},
    cluster::now_ns,
    warnings,
};
use std::{thread::sleep, time::Duration};

#[derive(Clone, Copy, PartialEq)]
enum Leaver {
    Member,
    Coordinator,
}

#[derive(Clone, Copy, PartialEq)]
enum Votes {
    Kept,
    Removed,
}

/// Lets one of four nodes leave. Each figure is a measurement, with a limit that `check` enforces.
fn one_of_four_leaves(leaver: Leaver, votes: Votes) -> Result<()> {
    // The measured time includes the start of `cman_tool`, which takes long on a busy machine. So
    // it may exceed its limit by this factor, and only shows that nobody has waited for the token.
    const GENEROSITY: f64 = 12.0;

    let scale = Scale { token_ms: Some(3000), ..Scale::short() };
    for figure in leave::leave(&scale, 4, leaver == Leaver::Coordinator, votes == Votes::Removed)? {
        figure.check(GENEROSITY)?;
    }
    Ok(())
}

#[test]
fn a_member_leaves() -> Result<()> {
    one_of_four_leaves(Leaver::Member, Votes::Kept)
}

#[test]
fn the_coordinator_leaves() -> Result<()> {
    one_of_four_leaves(Leaver::Coordinator, Votes::Kept)
}

#[test]
fn a_member_leaves_with_remove() -> Result<()> {
    one_of_four_leaves(Leaver::Member, Votes::Removed)
}

#[test]
fn the_coordinator_leaves_with_remove() -> Result<()> {
    one_of_four_leaves(Leaver::Coordinator, Votes::Removed)
}

/// How long a daemon may take from the request to its end, even on a busy machine. It waits half a
/// second for its clients to read their last events, and it may have a slow disk.
const ENDED_MAX: Duration = Duration::from_secs(5);

/// Pauses a node until the others have evicted it, resumes it, and asks it to leave after the time
/// `awake`. It may then be in the middle of rejoining, or have just rejoined.
fn paused_member_leaves(leaver: Leaver, awake: Duration) -> Result<()> {
    let mut watched = WatchedCluster::new(&Scale::short(), 3)?;
    // The coordinator comes first in this list.
    let ranked = watched.by_rank()?;
    let paused = if leaver == Leaver::Coordinator { ranked.first() } else { ranked.last() };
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
    // These warnings are expected, because the node lost the others while it was paused.
    let expected = ["was evicted", "was lost", "quorum lost", GIVES_UP];
    warnings::expect_only(&watched.cluster, &[paused], &expected)?;

    // The others continue without it, because it has left, and not because it fell silent again.
    watched.cluster.wait_formed(&others, Scale::short().tokens(5.0))?;
    sleep(Scale::short().tokens(1.5));
    let quorum = watched.watch.most_changes(&others, since)?.quorum;
    ensure!(quorum == 0, "the others changed quorum {quorum} times");
    for &other in &others {
        let last = watched.watch.views(other, since)?.pop().map(|view| view.fields);
        // A view change that began to admit the node may end without it, and then gives no reason.
        let why = last.as_ref().and_then(|view| view["reasons"][0]["reason"].as_str());
        ensure!(why.is_none_or(|why| why == "left"), "node {other} has lost it: {last:?}");
    }
    warnings::expect_only(&watched.cluster, &others, &["was evicted"])
}

#[test]
fn a_member_leaves_the_moment_it_wakes() -> Result<()> {
    paused_member_leaves(Leaver::Member, Duration::ZERO)
}

#[test]
fn the_coordinator_leaves_the_moment_it_wakes() -> Result<()> {
    paused_member_leaves(Leaver::Coordinator, Duration::ZERO)
}

#[test]
fn a_member_leaves_soon_after_it_woke() -> Result<()> {
    paused_member_leaves(Leaver::Member, Duration::from_millis(200))
}
