//! Tests cman's replacements for the client libraries of corosync, with real daemons.
//!
//! The tests compile and run the C programs in `capi/libcorosync/tests`, which contain most of the
//! assertions. `Watched` selects whether a program runs under a sanitizer.

mod device;
pub(crate) mod events;
mod misuse;
pub(crate) mod supervision;

use anyhow::{Result, ensure};
use cman_e2e::{
    binaries,
    c_programs::{Program, Watched},
    cluster::Cluster,
    conf::Conf,
};
use std::{collections::BTreeSet, time::Duration};

/// How long a program may take to end.
pub(crate) const BOUND: Duration = Duration::from_secs(120);

/// What `calls.c` prints.
pub(crate) const CALLS: &str = include_str!("../../../../capi/libcorosync/tests/calls.txt");

pub(crate) fn formed(nodes: usize) -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(nodes))?;
    cluster.start_all()?;
    let all: Vec<_> = (1..=nodes).collect();
    cluster.wait_formed(&all, BOUND)?;
    Ok(cluster)
}

/// `expected.c` tries to set the expected votes, and checks the results.
#[test]
fn no_fewer_votes_are_expected_than_are_present() -> Result<()> {
    let cluster = formed(3)?;
    let program = Program::compile_corosync(&cluster, "tests/expected", Watched::No)?;
    program.start(cluster.node(2)?, &[])?.finish(BOUND)?;
    Ok(())
}

/// `contract.c` checks the behaviour that clients rely on. It also passes with the real corosync.
#[test]
fn programs_cannot_tell_which_daemon_serves_them() -> Result<()> {
    let cluster = formed(1)?;
    for watched in [Watched::No, Watched::Sanitized] {
        let program = Program::compile_corosync(&cluster, "tests/contract", watched)?;
        program.succeeds(cluster.node(1)?, &[], BOUND * 3)?;
    }
    Ok(())
}

/// Each function returns the same results as in corosync, for good and for bad arguments.
#[test]
fn calls_have_the_results_of_corosync() -> Result<()> {
    let cluster = formed(1)?;
    let program = Program::compile_corosync(&cluster, "tests/calls", Watched::Sanitized)?;
    let printed = program.succeeds(cluster.node(1)?, &[], BOUND * 3)?;
    ensure!(printed == CALLS, "{}", difference(&printed, CALLS));
    Ok(())
}

/// Lists the unexpected lines with `+`, and the missing ones with `-`.
pub(crate) fn difference(printed: &str, expected: &str) -> String {
    let only = |one: &str, other: &str, mark: char| -> String {
        let other: BTreeSet<_> = other.lines().collect();
        let lines = one.lines().filter(|line| !other.contains(line));
        lines.map(|line| format!("\n{mark}{line}")).collect()
    };
    only(printed, expected, '+') + &only(expected, printed, '-')
}
