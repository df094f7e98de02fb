//! Measures how soon the others react when a node leaves the cluster on purpose.
//!
//! They must install one new *view* (list of members) at once, keep quorum, and log no warning.
//! With `leave remove`, they must also stop expecting the vote of that node.

use super::{Scale, WatchedCluster};
use crate::{cluster::now_ns, figure::Figure, warnings, watch::ms_between};
use anyhow::{Result, ensure};
use std::time::Duration;

/// The limit for the time from the command until all remaining nodes have the new view.
const LEAVE_MS: f64 = 200.0;

/// How long the daemon that leaves may take to end.
const ENDED_MAX: Duration = Duration::from_secs(10);

/// The warning that a leaving node logs.
pub const GIVES_UP: &str = "quorum given up: this node is leaving";

/// Lets one node leave a cluster of `nodes` nodes. It is the coordinator, which proposed the view,
/// if `coordinator` is set, and otherwise an ordinary member.
pub fn leave(scale: &Scale, nodes: usize, coordinator: bool, remove: bool) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, nodes)?;
    watched.watch.expect_quiet(&watched.all, scale.tokens(1.0))?;
    let ranked = watched.by_rank()?;
    let chosen = if coordinator { ranked.first() } else { ranked.last() };
    let leaver = chosen.copied().unwrap_or(1);
    let stayers = watched.others(&[leaver]);

    let since = now_ns();
    let arguments: &[&str] = if remove { &["leave", "remove"] } else { &["leave"] };
    watched.cluster.node(leaver)?.tool_prints(arguments)?;
    let seen = watched.watch.wait_view(&stayers, &stayers, since, scale.tokens(5.0))?;
    let ended = watched.cluster.node_mut(leaver)?.wait_exit(ENDED_MAX)?;
    ensure!(ended.code() == Some(0), "a daemon that left ended with {ended}");

    std::thread::sleep(scale.tokens(1.5));
    let changes = watched.watch.most_changes(&stayers, since)?;
    let expected_votes = if remove { stayers.len() } else { nodes };
    for status in watched.cluster.statuses(&stayers) {
        let reported = status?.quorum.expected_votes;
        ensure!(
            usize::try_from(reported)? == expected_votes,
            "expected votes {reported} after {arguments:?}"
        );
    }

    warnings::expect_only(&watched.cluster, &stayers, &[])?;
    warnings::expect_only(&watched.cluster, &[leaver], &[GIVES_UP])?;

    let who = if coordinator { "coordinator" } else { "member" };
    let what = format!("{who}, {}", arguments.join(" "));
    let changed = changes.quorum as f64;
    Ok(vec![
        Figure::amount("new view at all others", ms_between(since, seen), "ms", LEAVE_MS).of(&what),
        Figure::strict("views at another", changes.views as f64, "views", 1.0).of(&what),
        Figure::strict("quorum changes at another", changed, "changes", 0.0).of(&what),
    ])
}
