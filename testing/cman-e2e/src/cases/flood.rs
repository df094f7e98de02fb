//! Floods a daemon with datagrams from a machine that does not have the cluster's key.
//!
//! The members and the quorum must not change, and the daemon's memory must not grow.

use super::{Scale, WatchedCluster, foreign_nodes::garbage_sender};
use crate::{
    binaries,
    cluster::{Cluster, now_ns},
    cost::{processor_ns, resident_mib},
    figure::Figure,
    lab::Lab,
};
use anyhow::{Context, Result, ensure};
use std::time::Duration;

/// How many datagrams are sent per second.
pub const RATE: u64 = 100_000;
/// The machine that sends them. It is on the network of nodes 1 to 3, but not in their cluster.
const STRANGER: usize = 4;
/// The node that receives them.
const TARGET: usize = 1;
/// How long the flood runs before the measurement, because its first datagrams fill the daemon's
/// buffers.
const WARM_UP: Duration = Duration::from_secs(1);
const GROWTH_MAX_MIB: f64 = 1.0;

/// Sends random bytes, and damaged or replayed datagrams of the cluster, for `length`.
pub fn flood(scale: &Scale, length: Duration) -> Result<Vec<Figure>> {
    let lab = Lab::new(STRANGER)?;
    let cluster = Cluster::in_lab(lab, &scale.conf(3).to_xml(), &binaries::programs()?)?;
    let watched = WatchedCluster::started(cluster, &[1, 2, 3])?;
    let node = watched.cluster.node(TARGET)?;
    let pid = node.pid().context("the daemon does not run")?;

    let multicast = node.status()?.raw["links"][0]["multicast"].clone();
    let multicast = multicast.as_str().context("no multicast address")?;
    let targets = [Lab::address(TARGET)];
    let send = |length: Duration| {
        let count = format!("{}/{}", RATE * length.as_secs(), length.as_secs());
        garbage_sender(&watched.cluster, STRANGER, multicast, &count, &targets)
    };

    send(WARM_UP)?;
    let memory_before = resident_mib(pid)?;
    let cpu_before = processor_ns(pid)?;
    let since = now_ns();
    let rejected = || Ok::<_, anyhow::Error>(node.status()?.rejected_datagrams.all());
    let rejected_before = rejected()?;

    let wanted = RATE * length.as_secs();
    let sent = send(length)?["sent"].as_u64().unwrap_or(0);
    ensure!(sent * 2 >= wanted, "only {sent} datagrams were sent, not {wanted}");

    let counted = rejected()? - rejected_before;
    let changes = watched.watch.most_changes(&[1, 2, 3], since)?;
    let cost_ns = (processor_ns(pid)? - cpu_before) as f64 / counted.max(1) as f64;
    let figures = [
        Figure::strict("views", changes.views as f64, "views", 0.0),
        Figure::strict("changes of quorum", changes.quorum as f64, "changes", 0.0),
        Figure::strict("more memory", resident_mib(pid)? - memory_before, "MiB", GROWTH_MAX_MIB),
        Figure::information("datagrams sent", sent as f64, "datagrams"),
        Figure::information("datagrams rejected", counted as f64, "datagrams"),
        Figure::information("processor time for a rejected datagram", cost_ns, "ns"),
    ];
    Ok(figures.into_iter().map(|figure| figure.of("flood")).collect())
}
