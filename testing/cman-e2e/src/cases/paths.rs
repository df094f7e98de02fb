//! Cuts the network paths between some nodes, or makes them lossy, while other paths still work.
//!
//! Members relay traffic for two nodes that cannot reach each other. So most of these faults must
//! change neither quorum nor the *view*, the agreed list of members. The *coordinator* is the node
//! that proposed the view, and the other members are *ordinary*.

use super::{Scale, WatchedCluster};
use crate::{cluster::now_ns, figure::Figure, watch::Changes};
use anyhow::Result;
use std::{thread::sleep, time::Duration};

/// The packet loss that a cluster must tolerate on every path.
const LOSS_PERCENT: f64 = 30.0;

/// A fault between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The second receives nothing from the first.
    OneWay,
    /// Neither receives anything from the other.
    BothWays,
}

/// The first and the second node of a [`Cut`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pair {
    /// Two ordinary members.
    Members,
    /// An ordinary member, then the coordinator.
    MemberToCoordinator,
    /// The coordinator, then an ordinary member.
    CoordinatorToMember,
}

/// The cuts that are tested, with their names.
pub const CUTS: [(Pair, Cut, &str); 5] = [
    (Pair::Members, Cut::OneWay, "one way, two members"),
    (Pair::MemberToCoordinator, Cut::OneWay, "one way, member to coordinator"),
    (Pair::CoordinatorToMember, Cut::OneWay, "one way, coordinator to member"),
    (Pair::Members, Cut::BothWays, "both ways, two members"),
    (Pair::MemberToCoordinator, Cut::BothWays, "both ways, member and coordinator"),
];

/// Cuts one path after the other in a cluster of five nodes. Nothing may change.
pub fn cuts(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, 5)?;
    let mut figures = Vec::new();
    for (pair, cut, what) in CUTS {
        watched.watch.expect_quiet(&watched.all, scale.tokens(1.0))?;
        let (from, to) = choose(&watched, pair)?;
        let since = now_ns();
        match cut {
            Cut::OneWay => watched.cluster.lab_mut().one_way(from, to)?,
            Cut::BothWays => watched.cluster.lab_mut().cut(from, to)?,
        }
        sleep(scale.fault);
        figures.extend(change_figures(&watched, since, what)?);
        watched.cluster.lab_mut().heal()?;
    }
    Ok(figures)
}

fn choose(watched: &WatchedCluster, pair: Pair) -> Result<(usize, usize)> {
    let coordinator = watched.coordinator()?;
    let ordinary = watched.others(&[coordinator]);
    let [first, second] =
        [ordinary.first(), ordinary.last()].map(|node| node.copied().unwrap_or(1));
    Ok(match pair {
        Pair::Members => (first, second),
        Pair::MemberToCoordinator => (second, coordinator),
        Pair::CoordinatorToMember => (coordinator, second),
    })
}

/// Drops 30 % of the frames on every path between five nodes. Nothing may change.
pub fn loss(scale: &Scale) -> Result<Vec<Figure>> {
    // The requirement assumes the default token timeout, after which a silent node counts as dead.
    let scale = Scale { token_ms: None, ..*scale };
    let mut watched = WatchedCluster::new(&scale, 5)?;
    let since = now_ns();
    watched.cluster.lab_mut().loss_all(LOSS_PERCENT)?;
    sleep(scale.fault);
    change_figures(&watched, since, "30 % loss")
}

/// Cuts one of five nodes off from two of the others. Every pair is still connected through a third
/// node, so nothing may change.
pub fn half_cut_off(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, 5)?;
    let victim = watched.ordinary()?.last().copied().unwrap_or(5);
    // The coordinator is among the nodes that it receives nothing from.
    let unreachable: Vec<_> =
        watched.by_rank()?.into_iter().filter(|node| *node != victim).take(2).collect();

    let since = now_ns();
    watched.cluster.lab_mut().change(|faults| {
        for &other in &unreachable {
            faults.cut(victim, other);
        }
    })?;
    sleep(scale.fault);
    change_figures(&watched, since, "one node cut from half of the others")
}

/// Arranges five nodes in a chain, in which each reaches only its neighbours. The coordinator is at
/// one end, so with one relay it reaches only two others, and the view has to change. There may be
/// four views in the first minute, and two in the second.
pub fn chain(scale: &Scale) -> Result<Vec<Figure>> {
    let mut watched = WatchedCluster::new(scale, 5)?;
    let order = watched.by_rank()?;

    let since = now_ns();
    watched.cluster.lab_mut().change(|faults| {
        for (index, &a) in order.iter().enumerate() {
            for &b in order.iter().skip(index + 2) {
                faults.cut(a, b);
            }
        }
    })?;

    sleep(scale.fault);
    let first = watched.watch.most_changes(&watched.all, since)?;
    let mut figures =
        vec![Figure::strict("chain: views in the first minute", first.views as f64, "views", 4.0)];

    if scale.fault >= Duration::from_secs(60) {
        let since = now_ns();
        sleep(scale.fault);
        let second_minute = watched.watch.most_changes(&watched.all, since)?.views as f64;
        figures.push(Figure::strict(
            "chain: views in the second minute",
            second_minute,
            "views",
            2.0,
        ));
    }
    Ok(figures)
}

/// Returns the numbers of changes after `since`, with a limit of zero. Prints the logs if there
/// were any.
fn change_figures(watched: &WatchedCluster, since: u64, what: &str) -> Result<Vec<Figure>> {
    let Changes { views, quorum } = watched.watch.most_changes(&watched.all, since)?;
    if views + quorum > 0 {
        println!("{what}:\n{}", watched.watch.timeline());
    }
    Ok(vec![
        Figure::strict("views", views as f64, "views", 0.0).of(what),
        Figure::strict("quorum changes", quorum as f64, "changes", 0.0).of(what),
    ])
}
