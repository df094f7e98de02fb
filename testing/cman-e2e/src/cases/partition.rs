//! Splits the network of a cluster into a majority and a minority, and heals it again.
//!
//! The minority must report the loss of quorum before the majority installs a *view* (an agreed
//! list of members) without it. Otherwise both sides could act at once. The majority must keep
//! quorum throughout, and all nodes must be in one view soon after the network has healed.

use super::{Scale, WatchedCluster};
use crate::{
    cluster::{ids, now_ns},
    figure::Figure,
    watch::ms_between,
};
use anyhow::{Result, ensure};
use std::{thread::sleep, time::Duration};

/// The limit for the time from healing until all nodes are in one view.
const MERGE_MAX_S: f64 = 3.0;

/// The timeout of each wait.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Splits five nodes into three and two, several times. In every second round, the minority has the
/// coordinator, which is the node that proposed the view.
pub fn three_to_two(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, 5)?;
    let mut figures = Vec::new();
    for round in 0..scale.partitions {
        let quiet = if round == 0 { scale.tokens(1.0) } else { scale.between };
        sleep(quiet);

        // The coordinator is the first in this list.
        let ranked = watched.by_rank()?;
        let coordinator_in_minority = round % 2 == 1;
        let (minority, majority) =
            if coordinator_in_minority { ranked.split_at(2) } else { (&ranked[3..], &ranked[..3]) };

        let side = if coordinator_in_minority { "minority" } else { "majority" };
        let prefix = format!("coordinator with the {side}");
        let measured = split_and_heal(&mut watched, scale, &sorted(majority), &sorted(minority))?;
        figures.extend(measured.into_iter().map(|figure| figure.of(&prefix)));
    }
    Ok(figures)
}

fn sorted(numbers: &[usize]) -> Vec<usize> {
    let mut numbers = numbers.to_vec();
    numbers.sort_unstable();
    numbers
}

fn split_and_heal(
    watched: &mut WatchedCluster,
    scale: &Scale,
    majority: &[usize],
    minority: &[usize],
) -> Result<Vec<Figure>> {
    let since = now_ns();
    watched.cluster.lab_mut().partition(&[majority, minority])?;
    let minority_lost_quorum = watched.watch.wait_inquorate(minority, since, WAIT_MAX)?;
    let majority_took_over = first_takeover(watched, majority, since)?;
    watched.watch.wait_formed(majority, majority, since, WAIT_MAX)?;

    // Wait for late changes, and check that both sides stay as they are.
    sleep(scale.tokens(1.5));
    let majority_changes = watched.watch.most_changes(majority, since)?;
    for status in watched.cluster.statuses(majority) {
        ensure!(status?.is_formed(&ids(majority)), "the majority {majority:?} is not one cluster");
    }
    for status in watched.cluster.statuses(minority) {
        ensure!(!status?.quorum.quorate, "the minority {minority:?} claims quorum");
    }

    let healing = now_ns();
    watched.cluster.lab_mut().heal()?;
    let merged = watched.watch.wait_formed(&watched.all, &watched.all, healing, WAIT_MAX)?;
    sleep(scale.tokens(1.5));
    let changes = watched.watch.most_changes(&watched.all, healing)?;

    let views = changes.views as f64;
    let late = ms_between(majority_took_over, minority_lost_quorum).max(0.0);
    let lost = majority_changes.quorum as f64;
    Ok(vec![
        Figure::strict("the minority knows it later than the majority acts", late, "ms", 0.0),
        Figure::information(
            "lead of the minority",
            ms_between(minority_lost_quorum, majority_took_over),
            "ms",
        ),
        Figure::strict("quorum changes in the majority", lost, "changes", 0.0),
        Figure::amount(
            "one quorate view after healing",
            ms_between(healing, merged) / 1e3,
            "s",
            MERGE_MAX_S,
        ),
        Figure::information("views of a node after healing", views, "views"),
    ])
}

/// Returns when the first node of the majority had quorum in a view without the minority.
fn first_takeover(watched: &WatchedCluster, majority: &[usize], since: u64) -> Result<u64> {
    let members = ids(majority);
    let mut first = None;
    watched.watch.wait(WAIT_MAX, "view of the majority", |watch| {
        for &number in majority {
            let Some(at) = watch.when_formed(number, &members, since)? else { continue };
            first = Some(first.map_or(at, |first: u64| first.min(at)));
        }
        Ok(first.is_some())
    })?;

    // Another node may have been earlier, although its event arrives here later.
    watched.watch.wait_formed(majority, majority, since, WAIT_MAX)?;
    for &number in majority {
        let at = watched.watch.when_formed(number, &members, since)?;
        first = first.into_iter().chain(at).min();
    }
    first.ok_or_else(|| anyhow::anyhow!("nobody of {majority:?} acts"))
}
