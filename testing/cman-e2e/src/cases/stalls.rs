//! A daemon is stopped for a while (SIGSTOP).

use super::{Scale, WatchedCluster};
use crate::{cluster::now_ns, figure::Figure, report::Event};
use anyhow::{Result, ensure};
use std::{thread::sleep, time::Duration};

/// How long the long stall is.
const LONG: Duration = Duration::from_secs(10);

/// Bound for its rejoin.
const BACK_MAX: Duration = Duration::from_secs(60);

/// Reasons in views that mean that a node failed.
const FAILURE_REASONS: [&str; 4] = ["silent", "unresponsive", "lagging", "killed"];

/// Words in a log that mean the same.
const FAILURE_LOG_WORDS: [&str; 3] = ["was evicted", "was left out", "no heartbeat for"];

/// Half a token: nothing happens. For a member, then for the coordinator.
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

/// Ten seconds: the node is evicted once. After it resumes it evicts no other node, reports the
/// lost quorum before anything else, and rejoins once.
pub fn long(scale: &Scale, coordinator: bool) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, 5)?;
    watched.watch.expect_quiet(&watched.all, scale.tokens(1.0))?;
    let ranked = watched.by_rank()?;
    let target = if coordinator { ranked.first() } else { ranked.last() };
    let target = target.copied().unwrap_or(1);
    let others = watched.others(&[target]);

    let stopped = now_ns();
    watched.cluster.node(target)?.pause()?;
    watched.watch.wait_formed(&others, &others, stopped, LONG)?;
    let lease_end = watched.lease_end_ms(&[target], &others, stopped)?;
    sleep(LONG.saturating_sub(Duration::from_nanos(now_ns().saturating_sub(stopped))));
    let while_stopped = watched.watch.most_changes(&others, stopped)?;

    let log_before = watched.cluster.node(target)?.log().len();
    let awake = now_ns();
    watched.cluster.node(target)?.resume()?;
    watched.watch.wait_formed(&watched.all, &watched.all, awake, BACK_MAX)?;
    sleep(scale.tokens(3.0));
    let after = watched.watch.most_changes(&others, awake)?;
    let own = watched.watch.changes(target, awake)?;
    let first = watched.watch.events(target)?.into_iter().find(|event| event.monotonic_ns >= awake);
    check_no_evictions(&watched, &others, awake)?;
    let log = watched.cluster.node(target)?.log();
    let printed = log.get(log_before..).unwrap_or_default();
    let reports_failure = |line: &&str| FAILURE_LOG_WORDS.iter().any(|word| line.contains(word));
    ensure!(
        !printed.lines().any(|line| reports_failure(&line)),
        "node {target} woke and logged\n{printed}"
    );
    let own_views = watched.watch.views(target, awake)?;
    let names_failure =
        own_views.iter().flat_map(reasons).any(|reason| FAILURE_REASONS.contains(&&*reason));
    ensure!(!names_failure, "node {target} woke and reports failures of others: {own_views:?}");
    let honest = first.as_ref().is_some_and(|event| event.quorate() == Some(false));
    ensure!(honest, "node {target} woke and logged first: {first:?}");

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

/// After it resumed, no node is evicted by any other.
fn check_no_evictions(watched: &WatchedCluster, others: &[usize], awake: u64) -> Result<()> {
    for &number in others {
        for view in watched.watch.views(number, awake)? {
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
    reasons.filter_map(|one| Some(one["reason"].as_str()?.to_owned())).collect()
}

fn pause_for(watched: &WatchedCluster, number: usize, length: Duration) -> Result<()> {
    let node = watched.cluster.node(number)?;
    node.pause()?;
    sleep(length);
    node.resume()
}
