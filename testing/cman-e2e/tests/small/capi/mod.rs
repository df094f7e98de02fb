//! Tests `libcman`, the C client library, with real daemons.
//!
//! The tests compile and run the C programs in `capi/libcman/tests`. `Watched` selects whether a
//! program runs plainly, under AddressSanitizer, or under valgrind.

mod clients;
mod examples;
mod functions;
mod states;
mod together;

use anyhow::Result;
use cman_e2e::{
    binaries,
    c_programs::{Program, Watched},
    cluster::Cluster,
    conf::Conf,
};
use std::time::Duration;

/// How long a program may take that mostly waits.
const BOUND: Duration = Duration::from_secs(120);

/// Starts a cluster of this many nodes, and waits until all are members.
fn formed(nodes: usize) -> Result<Cluster> {
    formed_as(&Conf::new(nodes))
}

fn formed_as(conf: &Conf) -> Result<Cluster> {
    let mut cluster = binaries::cluster(conf)?;
    cluster.start_all()?;
    let all: Vec<_> = (1..=conf.nodes).collect();
    cluster.wait_formed(&all, Duration::from_secs(20))?;
    Ok(cluster)
}

/// Compiles a test program and runs it on node 1. It must succeed.
fn at_first(cluster: &Cluster, watched: Watched, program: &str, arguments: &[&str]) -> Result<()> {
    let program = Program::compile(cluster, &format!("tests/{program}"), watched)?;
    program.succeeds(cluster.node(1)?, arguments, BOUND)?;
    Ok(())
}
