//! Kills a daemon and restarts it at once, before a timeout could remove it from the cluster.
//!
//! Each start of a daemon is a new *incarnation* of its node. The new one must replace the old one
//! in the *view* (the agreed list of members) without delay, and the others must keep quorum.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::{ids, now_ns},
    figure::Figure,
    watch::ms_between,
};
use anyhow::{Result, ensure};
use std::time::Duration;

/// The limit for the time from the restart until the node is a member again.
const BACK_MS: f64 = 1000.0;

/// The scenario is only valid if the restart follows the kill within this time.
const GAP_MAX: Duration = Duration::from_millis(200);

/// Restarts one daemon of `nodes`. It is that of the coordinator, which proposed the view, if
/// `coordinator` is set, and otherwise that of an ordinary member.
pub fn at_once(scale: &Scale, nodes: usize, coordinator: bool) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, nodes)?;
    watched.watch.expect_quiet(&watched.all, scale.tokens(1.0))?;
    let ranked = watched.by_rank()?;
    let chosen = if coordinator { ranked.first() } else { ranked.last() };
    let victim = chosen.copied().unwrap_or(1);
    let others = watched.others(&[victim]);
    let old_incarnation = watched.cluster.node(victim)?.status()?.raw["incarnation"].as_u64();

    let killed = now_ns();
    watched.cluster.node_mut(victim)?.kill_daemon()?;
    watched.cluster.node_mut(victim)?.start()?;
    let started = now_ns();
    let gap = Duration::from_nanos(started.saturating_sub(killed));
    ensure!(gap <= GAP_MAX, "the lab took {gap:?} to start the daemon again");

    let back = watched.watch.wait_view(&others, &watched.all, killed, Duration::from_secs(60))?;
    watched.cluster.wait_formed(&watched.all, Duration::from_secs(60))?;

    // Wait for late changes, and check that the node has stayed.
    std::thread::sleep(scale.tokens(1.5));
    let changes = watched.watch.most_changes(&others, killed)?;
    let status = watched.cluster.node(victim)?.status()?;
    ensure!(status.is_formed(&ids(&watched.all)), "node {victim} fell out again");
    ensure!(
        status.raw["incarnation"].as_u64() > old_incarnation,
        "the new incarnation is not newer"
    );

    let what = if coordinator { "coordinator restarted" } else { "member restarted" };
    let quorum = changes.quorum as f64;
    Ok(vec![
        Figure::amount("member again", ms_between(started, back), "ms", BACK_MS).of(what),
        Figure::information("views at another", changes.views as f64, "views").of(what),
        Figure::strict("quorum changes at another", quorum, "changes", 0.0).of(what),
    ])
}
