//! A fault that never stops: at most five views in the first minute, then at most two a minute.

use super::{Scale, WatchedCluster};
use crate::{cluster::now_ns, figure::Figure};
use anyhow::Result;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Views in the first minute, and in each minute after it. The node is lost three times if its
/// first loss is no strike (R-81h), which depends on how the cluster has formed.
const VIEWS: [f64; 2] = [5.0, 2.0];

/// One node, a member or the coordinator, is stopped for 1.9 tokens in each 2.8.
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

/// The network of one node, a member or the coordinator, fails for 1.5 tokens and works for one.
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
    let sick = chosen.copied().unwrap_or(1);
    let others = watched.others(&[sick]);
    let (start, mut figures) = (now_ns(), Vec::new());
    for minute in 1..=minutes {
        let since = now_ns();
        let end = Instant::now() + Duration::from_secs(60);
        while Instant::now() < end {
            fault(&mut watched, sick)?;
        }
        let views = watched.watch.most_changes(&others, since)?.views as f64;
        let limit = VIEWS.get(minute - 1).or(VIEWS.last()).copied().unwrap_or_default();
        if views > limit {
            println!("{}", watched.cluster.log_tails());
        }
        figures.push(Figure::strict(format!("views in minute {minute}"), views, "views", limit));
    }
    let quorum = watched.watch.most_changes(&others, start)?.quorum as f64;
    figures.push(Figure::strict("quorum changes elsewhere", quorum, "changes", 0.0));
    Ok(figures.into_iter().map(|figure| figure.of(what)).collect())
}
