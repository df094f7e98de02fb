//! Measures how soon a cluster reacts when nodes die.
//!
//! The survivors must agree on a new *view*, or list of members, in a single step, and keep quorum
//! if they are a majority. They notice a dead machine only after the token timeout. If just the
//! daemon is killed, its machine tells them at once.
//!
//! The *coordinator* is the node that proposed the current view, so its death is a case of its own.

use super::{Scale, WatchedCluster};
use crate::{cluster::now_ns, figure::Figure, warnings, watch::ms_between};
use anyhow::Result;
use std::time::Duration;

/// How long the new view may take after one machine has died, in addition to the token timeout.
const AFTER_ONE_MS: u64 = 300;
/// The same after several machines have died at once.
const AFTER_SEVERAL_MS: u64 = 500;

/// How long the new view may take in total, if only the daemon has died.
const AFTER_DAEMON_MS: f64 = 100.0;

/// The nodes that are killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victims {
    /// One node other than the coordinator.
    Member,
    /// The coordinator.
    Coordinator,
    /// The coordinator and the one that would succeed it.
    CoordinatorAndSuccessor,
    /// Every second node, the coordinator among them.
    Half,
}

impl Victims {
    /// Returns the name under which the results are reported.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Member => "a member",
            Self::Coordinator => "the coordinator",
            Self::CoordinatorAndSuccessor => "coordinator and successor",
            Self::Half => "half the cluster",
        }
    }

    /// The numbers of these nodes in the present cluster.
    pub fn choose(self, watched: &WatchedCluster) -> Result<Vec<usize>> {
        let ranked = watched.by_rank()?;
        Ok(match self {
            Self::Member => ranked.iter().rev().take(1).copied().collect(),
            Self::Coordinator => ranked.iter().take(1).copied().collect(),
            Self::CoordinatorAndSuccessor => ranked.iter().take(2).copied().collect(),
            Self::Half => ranked.iter().step_by(2).take(ranked.len() / 2).copied().collect(),
        })
    }
}

/// Simulates the death of the machines of `victims`, and measures how the survivors react.
fn kill(watched: &mut WatchedCluster, scale: &Scale, victims: &[usize]) -> Result<Vec<Figure>> {
    let survivors = watched.others(victims);
    let since = now_ns();
    watched.cluster.kill_together(victims)?;
    let bound = scale.tokens(5.0) + Duration::from_secs(10);

    // Without a majority, the survivors must lose quorum.
    if survivors.len() * 2 <= watched.all.len() {
        let lost = ms_between(since, watched.watch.wait_inquorate(&survivors, since, bound)?);
        // A minority keeps its silent members in the view for a while. Give the survivors time to
        // find each other, and then remove the silent ones, as an operator would.
        std::thread::sleep(scale.tokens(3.0));
        watched.cluster.remove_silent(&survivors, bound)?;
        let views = watched.watch.most_changes(&survivors, since)?.views as f64;
        let expected = ["quorum lost", "silent members", "lost contact", "was evicted", "was lost"];
        warnings::expect_only(&watched.cluster, &survivors, &expected)?;
        return Ok(vec![
            Figure::amount("quorum lost at all survivors", lost, "ms", scale.token() as f64),
            Figure::strict("views at a survivor", views, "views", 1.0),
        ]);
    }

    let seen = watched.watch.wait_view(&survivors, &survivors, since, bound)?;
    // Later effects of the new view need time to appear.
    std::thread::sleep(scale.tokens(1.5));
    let changes = watched.watch.most_changes(&survivors, since)?;

    let allowance_ms = if victims.len() == 1 { AFTER_ONE_MS } else { AFTER_SEVERAL_MS };
    let limit = scale.token().saturating_add(allowance_ms) as f64;
    let lease_end = watched.lease_end_ms(victims, &survivors, since)?;
    warnings::expect_only(&watched.cluster, &survivors, &["was evicted"])?;
    Ok(vec![
        Figure::amount("new view at all survivors", ms_between(since, seen), "ms", limit),
        Figure::strict("views at a survivor", changes.views as f64, "views", 1.0),
        Figure::strict("quorum changes at a survivor", changes.quorum as f64, "changes", 0.0),
        Figure::strict("lease of the dead ends after the view", lease_end, "ms", 0.0),
    ])
}

/// Kills nodes once, in a fresh cluster.
pub fn kill_once(scale: &Scale, nodes: usize, who: Victims) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, nodes)?;
    watched.watch.expect_quiet(&watched.all, scale.tokens(1.0))?;
    let victims = who.choose(&watched)?;
    let figures = kill(&mut watched, scale, &victims)?;
    let prefix = format!("{nodes} nodes, {}", who.name());
    Ok(figures.into_iter().map(|figure| figure.of(&prefix)).collect())
}

/// Kills only the daemon of a member, then that of the coordinator.
pub fn kill_daemons(scale: &Scale, nodes: usize) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for who in [Victims::Member, Victims::Coordinator] {
        let mut watched = WatchedCluster::new(scale, nodes)?;
        watched.watch.expect_quiet(&watched.all, scale.tokens(1.0))?;
        let victims = who.choose(&watched)?;
        let survivors = watched.others(&victims);

        let since = now_ns();
        for &victim in &victims {
            watched.cluster.node_mut(victim)?.kill_daemon()?;
        }
        let seen = watched.watch.wait_view(&survivors, &survivors, since, scale.tokens(5.0))?;
        std::thread::sleep(scale.tokens(1.5));
        let changes = watched.watch.most_changes(&survivors, since)?;

        let time = ms_between(since, seen);
        let measured = [
            Figure::amount("new view at all survivors", time, "ms", AFTER_DAEMON_MS),
            Figure::strict("views at a survivor", changes.views as f64, "views", 1.0),
            Figure::strict("quorum changes at a survivor", changes.quorum as f64, "changes", 0.0),
        ];
        let prefix = format!("{nodes} nodes, {}", who.name());
        figures.extend(measured.into_iter().map(|figure| figure.of(&prefix)));
    }
    Ok(figures)
}

/// Kills each kind of victims in a fresh cluster, so that no failure depends on the ones before.
pub fn kill_each(scale: &Scale, nodes: usize, victims: &[Victims]) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for &who in victims {
        figures.extend(kill_once(scale, nodes, who)?);
    }
    Ok(figures)
}

/// The kinds that differ in a cluster of three nodes, where half the nodes is only the coordinator.
pub const OF_THREE: [Victims; 3] =
    [Victims::Member, Victims::Coordinator, Victims::CoordinatorAndSuccessor];

/// Every kind of failure.
pub const ALL: [Victims; 4] =
    [Victims::Member, Victims::Coordinator, Victims::CoordinatorAndSuccessor, Victims::Half];
