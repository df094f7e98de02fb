//! `libcman` as C programs use it, with real daemons.
//!
//! The programs are in `capi/libcman/tests`; these tests run them. Each function is called with
//! success and with each documented error, plain, under AddressSanitizer and under valgrind.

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

/// A cluster of this number of nodes, all running.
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

fn raise_level(cluster: &Cluster) -> Result<()> {
    crate::run::succeeds(&mut crate::run::cman(cluster, 1, "config level 2")?).map(drop)
}

/// Runs a test program at the first node.
fn at_first(cluster: &Cluster, watched: Watched, program: &str, arguments: &[&str]) -> Result<()> {
    let program = Program::compile(cluster, &format!("tests/{program}"), watched)?;
    program.succeeds(cluster.node(1)?, arguments, BOUND).map(drop)
}
