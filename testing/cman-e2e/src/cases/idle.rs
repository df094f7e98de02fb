//! Measures the network traffic, memory and CPU time of the daemons of an idle cluster.
//!
//! The limits are for *ordinary* members. The coordinator has more to do, and is left out.

use super::{Scale, WatchedCluster};
use crate::{cost::Cost, figure::Figure};
use anyhow::{Context, Result};
use std::thread::sleep;

const DATAGRAMS_PER_S_MAX: f64 = 6.0;
const RESIDENT_MIB_MAX: f64 = 16.0;
const CORE_PERCENT_MAX: f64 = 0.3;

/// Returns the median cost of the ordinary members of a cluster of `nodes` nodes.
pub fn idle(scale: &Scale, nodes: usize) -> Result<Vec<Figure>> {
    let watched = WatchedCluster::new(scale, nodes)?;
    // Let the cluster settle, so that neither its forming nor the test's own requests count.
    sleep(scale.tokens(3.0));

    let ordinary = watched.ordinary()?;
    let pids: Result<Vec<_>> = ordinary
        .iter()
        .map(|&number| watched.cluster.node(number)?.pid().context("no daemon"))
        .collect();
    let cost = Cost::over(&pids?, scale.idle)?;

    let prefix = format!("{nodes} nodes, ordinary member");
    Ok(vec![
        Figure::amount("datagrams sent a second", cost.datagrams_per_s, "1/s", DATAGRAMS_PER_S_MAX)
            .of(&prefix),
        Figure::amount("resident", cost.resident_mib, "MiB", RESIDENT_MIB_MAX).of(&prefix),
        Figure::amount("of one core", cost.core_percent, "%", CORE_PERCENT_MAX).of(&prefix),
    ])
}
