//! Pauses a daemon with SIGSTOP, as if its machine had stalled.
//!
//! A silent member counts as dead after the *token* timeout. A pause of half that time must have no
//! effect. After a pause that exceeds it, the others install a *view* (an agreed list of members)
//! without the node. When it resumes, it must not mistake its own pause for a failure of the
//! others.
//!
//! Both are tested for an ordinary member, and for the *coordinator*, which proposed the view.

use super::{Scale, WatchedCluster};
use crate::{cluster::now_ns, figure::Figure, report::Event};
use anyhow::{Result, ensure};
use std::{thread::sleep, time::Duration};

const LONG_PAUSE: Duration = Duration::from_secs(10);

const REJOIN_MAX: Duration = Duration::from_secs(60);

/// A view says why each node left. These reasons mean that the node failed.
const FAILURE_REASONS: [&str; 4] = ["silent", "unresponsive", "lagging", "killed"];

/// A log line with one of these phrases reports that another node failed.
const FAILURE_LOG_WORDS: [&str; 3] = ["was evicted", "was left out", "no heartbeat for"];

/// Pauses a member, and then the coordinator, for half a token timeout. Nothing may change.
pub fn short(scale: &Scale) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, 5)?;
    let ranked = watched.by_rank()?;
    let mut figures = Vec::new();
    for (target, who) in [(ranked.last(), "member"), (ranked.first(), "coordinator")] {
        let target = target.copied().unwrap_or(1);
        watched.watch.expect_quiet(&watched.all, scale.tokens(1.0))?;

        let since = now_ns();
        pause_for(&watched, target, scale.tokens(0.5))?;
        sleep(scale.tokens(2.0));

        let others = watched.watch.most_changes(&watched.others(&[target]), since)?;
        let own = watched.watch.changes(target, since)?;
        // Events of any kind, also those that only repeat a state.
        let reported = watched.watch.events(target)?;
        let reported = reported.iter().filter(|event| event.monotonic_ns >= since).count();

        let what = format!("{who} stopped for half a token");
        figures.extend([
            Figure::strict("views", others.views.max(own.views) as f64, "views", 0.0).of(&what),
            Figure::strict("quorum changes elsewhere", others.quorum as f64, "changes", 0.0)
                .of(&what),
            Figure::strict("quorum changes at itself", own.quorum as f64, "changes", 0.0).of(&what),
            Figure::strict("events at itself", reported as f64, "events", 0.0).of(&what),
        ]);
    }
    Ok(figures)
}

/// Pauses a member or the coordinator for ten seconds. It must be evicted once, and rejoin once.
pub fn long(scale: &Scale, coordinator: bool) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, 5)?;
    watched.watch.expect_quiet(&watched.all, scale.tokens(1.0))?;
    let ranked = watched.by_rank()?;
    let target = if coordinator { ranked.first() } else { ranked.last() };
    let target = target.copied().unwrap_or(1);
    let others = watched.others(&[target]);

    // The node's right to act, its lease, must expire before the others go on without it.
    let stopped = now_ns();
    watched.cluster.node(target)?.pause()?;
    watched.watch.wait_formed(&others, &others, stopped, LONG_PAUSE)?;
    let lease_end = watched.lease_end_ms(&[target], &others, stopped)?;
    sleep(LONG_PAUSE.saturating_sub(Duration::from_nanos(now_ns().saturating_sub(stopped))));
    let while_stopped = watched.watch.most_changes(&others, stopped)?;

    let log_before = watched.cluster.node(target)?.log().len();
    let resumed = now_ns();
    watched.cluster.node(target)?.resume()?;
    watched.watch.wait_formed(&watched.all, &watched.all, resumed, REJOIN_MAX)?;
    sleep(scale.tokens(3.0));
    let after = watched.watch.most_changes(&others, resumed)?;
    let own = watched.watch.changes(target, resumed)?;
    let first =
        watched.watch.events(target)?.into_iter().find(|event| event.monotonic_ns >= resumed);

    // Nobody else is evicted, and the node blames nobody in its log or in its views.
    check_no_evictions(&watched, &others, resumed)?;
    let log = watched.cluster.node(target)?.log();
    let printed = log.get(log_before..).unwrap_or_default();
    let reports_failure = |line: &&str| FAILURE_LOG_WORDS.iter().any(|word| line.contains(word));
    ensure!(
        !printed.lines().any(|line| reports_failure(&line)),
        "node {target} woke and logged\n{printed}"
    );
    let own_views = watched.watch.views(target, resumed)?;
    let names_failure =
        own_views.iter().flat_map(reasons).any(|reason| FAILURE_REASONS.contains(&&*reason));
    ensure!(!names_failure, "node {target} woke and reports failures of others: {own_views:?}");

    // The first thing that it tells its clients is that it has lost quorum.
    let reports_lost_quorum = first.as_ref().is_some_and(|event| event.quorate() == Some(false));
    ensure!(reports_lost_quorum, "node {target} woke and logged first: {first:?}");

    let what = format!("{} stopped for 10 s", if coordinator { "coordinator" } else { "member" });
    let quorum = while_stopped.quorum.saturating_add(after.quorum) as f64;
    Ok(vec![
        Figure::strict("its lease ends after the view without it", lease_end, "ms", 0.0).of(&what),
        Figure::strict("views while it sleeps", while_stopped.views as f64, "views", 1.0).of(&what),
        Figure::strict("views after it woke", after.views as f64, "views", 1.0).of(&what),
        Figure::strict("views at itself", own.views as f64, "views", 1.0).of(&what),
        // Lost when it woke, won when it was back.
        Figure::strict("quorum changes at itself", own.quorum as f64, "changes", 2.0).of(&what),
        Figure::strict("quorum changes elsewhere", quorum, "changes", 0.0).of(&what),
    ])
}

/// Fails if one of `others` has seen a node leave or fail after `resumed`.
fn check_no_evictions(watched: &WatchedCluster, others: &[usize], resumed: u64) -> Result<()> {
    for &number in others {
        for view in watched.watch.views(number, resumed)? {
            let left = view.fields["left"].as_array().map_or(0, Vec::len);
            let names_failure =
                reasons(&view).iter().any(|reason| FAILURE_REASONS.contains(&&**reason));
            ensure!(left == 0 && !names_failure, "node {number} evicted a node: {view:?}");
        }
    }
    Ok(())
}

/// The reasons for which nodes joined and left in a view.
fn reasons(view: &Event) -> Vec<String> {
    let reasons = view.fields["reasons"].as_array().into_iter().flatten();
    reasons.filter_map(|entry| Some(entry["reason"].as_str()?.to_owned())).collect()
}

fn pause_for(watched: &WatchedCluster, number: usize, length: Duration) -> Result<()> {
    let node = watched.cluster.node(number)?;
    node.pause()?;
    sleep(length);
    node.resume()
}
