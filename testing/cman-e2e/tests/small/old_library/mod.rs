//! Tests the daemon's support for programs that contain their own copy of the original `libcman`.
//!
//! Such an *old library* connects to two sockets of its own, and exchanges C structures over them.
//! The tests write these bytes by hand, following `docs/spec/classic.md` and its rules CL-nn.

mod bad_clients;
mod calls;
mod client;
mod protocol;
mod together;

use anyhow::Result;
use client::{Notice, OldClient, SocketKind, int, ints, message, text};
use cman_e2e::{binaries, cluster::Cluster, conf::Conf, timeout::TIMEOUT};
use protocol::{command, errno, reason};

/// Starts this many nodes, and waits until they have formed a cluster.
fn formed(nodes: usize) -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(nodes))?;
    cluster.start_all()?;
    let all: Vec<_> = (1..=nodes).collect();
    cluster.wait_formed(&all, TIMEOUT)?;
    Ok(cluster)
}
