//! Checks that a node that fails again and again does not keep the cluster busy.
//!
//! Each loss and each return of the node costs a new *view*, or agreed list of members. So the
//! cluster delays the return of a node that was lost soon after it joined (R-81h). Times are given
//! in *tokens*: multiples of the timeout after which a silent member counts as dead.
//!
//! The faulty node is the coordinator, which proposed the view, if the argument `coordinator` is
//! set. Otherwise it is an ordinary member.

use super::{Scale, WatchedCluster};
use crate::{cluster::now_ns, figure::Figure};
use anyhow::Result;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// The limits for the views in the first minute, and in each later minute. The first allows for
/// three losses, because the first loss may come too long after the join to count against the node.
const VIEWS_MAX: [f64; 2] = [5.0, 2.0];

/// Repeatedly pauses the daemon of one node for 1.9 tokens, and lets it run for 0.9.
pub fn sleepy(scale: &Scale, coordinator: bool, minutes: usize) -> Result<Vec<Figure>> {
    let who = if coordinator { "coordinator" } else { "member" };
    let what = format!("a {who} that stops again and again");
    with_fault(scale, coordinator, minutes, &what, |watched, number| {
        watched.cluster.node(number)?.pause()?;
        sleep(scale.tokens(1.9));
        watched.cluster.node(number)?.resume()?;
        sleep(scale.tokens(0.9));
        Ok(())
    })
}

/// Repeatedly cuts one node off for 1.5 tokens, and reconnects it for one.
pub fn flapping(scale: &Scale, coordinator: bool, minutes: usize) -> Result<Vec<Figure>> {
    let who = if coordinator { "coordinator" } else { "member" };
    let what = format!("a {who} whose network keeps flapping");
    with_fault(scale, coordinator, minutes, &what, |watched, number| {
        let others = watched.others(&[number]);
        watched.cluster.lab_mut().partition(&[&[number], &others])?;
        sleep(scale.tokens(1.5));
        watched.cluster.lab_mut().heal()?;
        sleep(scale.tokens(1.0));
        Ok(())
    })
}

/// Repeats a fault of one node of five, and counts views at the others.
fn with_fault(
    scale: &Scale,
    coordinator: bool,
    minutes: usize,
    what: &str,
    mut fault: impl FnMut(&mut WatchedCluster, usize) -> Result<()>,
) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, 5)?;
    let ranked = watched.by_rank()?;
    let chosen = if coordinator { ranked.first() } else { ranked.last() };
    let faulty = chosen.copied().unwrap_or(1);
    let others = watched.others(&[faulty]);

    let start = now_ns();
    let mut figures = Vec::new();
    for minute in 1..=minutes {
        let since = now_ns();
        let end = Instant::now() + Duration::from_secs(60);
        while Instant::now() < end {
            fault(&mut watched, faulty)?;
        }

        let views = watched.watch.most_changes(&others, since)?.views as f64;
        let limit = VIEWS_MAX.get(minute - 1).or(VIEWS_MAX.last()).copied().unwrap_or_default();
        if views > limit {
            println!("{}", watched.cluster.log_tails());
        }
        figures.push(Figure::strict(format!("views in minute {minute}"), views, "views", limit));
    }

    let quorum = watched.watch.most_changes(&others, start)?.quorum as f64;
    figures.push(Figure::strict("quorum changes elsewhere", quorum, "changes", 0.0));
    Ok(figures.into_iter().map(|figure| figure.of(what)).collect())
}
