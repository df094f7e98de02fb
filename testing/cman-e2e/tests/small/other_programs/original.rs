//! Runs the C test programs for cman's corosync interface against corosync itself.
//!
//! cman has replacements for corosync's client libraries, and the module `corosync` compares the
//! output of these programs with expected results. The tests here show that those results really
//! are what corosync does.

use super::{BOUND, difference, formed};
use crate::corosync::{CALLS, events::members_come_and_go, supervision::PROGRAMS};
use anyhow::{Result, ensure};
use cman_e2e::{
    c_programs::{Program, Watched},
    cluster::{Cluster, now_ns},
    corosync::Corosync,
};

/// Compiles a test program, runs it with a single corosync node, and returns its output. The cman
/// `cluster` is needed only for compiling and waiting.
fn run_with_corosync(cluster: &Cluster, program: &str, arguments: &[&str]) -> Result<String> {
    let program = Program::compile_corosync(cluster, program, Watched::No)?;
    let mut original = Corosync::new(1)?;
    original.start(1)?;
    cluster.wait_until("in a cluster of corosync", BOUND, |_| {
        // Whether node 1 has reported itself as the only member, at any time.
        Ok(original.when(1, &[1], 0).is_some())
    })?;

    let run = || anyhow::Ok(original.client(1, program.path())?.args(arguments).output()?);
    let mut output = run()?;
    // On a busy machine corosync may answer too late for the program. Its speed is not what is
    // tested, so a failed run is repeated up to twice.
    for _ in 0..2 {
        if !output.status.success() {
            output = run()?;
        }
    }

    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "with corosync: {}: {printed}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// As members join and leave, corosync must report the same events as cman, in the same order.
#[test]
fn corosync_reports_members_in_the_same_way() -> Result<()> {
    let cluster = formed(1)?;
    let program = Program::compile_corosync(&cluster, "tests/member", Watched::No)?;
    let mut nodes = Corosync::new(3)?;
    let start = now_ns();
    for node in 1..=3 {
        nodes.start(node)?;
    }
    nodes.wait(&[1, 2, 3], start)?;
    members_come_and_go(&mut nodes, &program)?;
    Ok(())
}

#[test]
fn corosync_keeps_the_same_contract() -> Result<()> {
    run_with_corosync(&formed(1)?, "tests/contract", &[]).map(drop)
}

#[test]
fn corosync_answers_calls_in_the_same_way() -> Result<()> {
    let printed = run_with_corosync(&formed(1)?, "tests/calls", &[])?;
    ensure!(printed == CALLS, "{}", difference(&printed, CALLS));
    Ok(())
}

#[test]
fn corosync_supervises_programs_in_the_same_way() -> Result<()> {
    let cluster = formed(1)?;
    for &(name, expected) in PROGRAMS {
        let printed = run_with_corosync(&cluster, "tests/supervised", &[name])?;
        ensure!(printed == expected, "{name} printed {printed}");
    }
    Ok(())
}
