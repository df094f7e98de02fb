//! The old C library at real daemons: `docs/spec/classic.md`.

mod bad_clients;
mod calls;
mod client;
mod together;

use anyhow::Result;
use client::{Notice, OldClient, SocketKind, int, ints, message, text};
use cman_e2e::{binaries, cluster::Cluster, conf::Conf, timeout::TIMEOUT};

/// A cluster of this number of nodes, all running.
fn formed(nodes: usize) -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(nodes))?;
    cluster.start_all()?;
    let all: Vec<_> = (1..=nodes).collect();
    cluster.wait_formed(&all, TIMEOUT)?;
    Ok(cluster)
}
