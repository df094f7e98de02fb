//! Tests clients of the corosync interface that make mistakes, or that end at a bad moment. The C
//! programs are in `capi/libcorosync/tests`, and their argument selects the scenario.

use super::{BOUND, formed};
use anyhow::{Context, Result, ensure};
use cman_client::{Connection, Socket};
use cman_e2e::{
    c_programs::{Program, Watched},
    node::Node,
};
use rustix::process::{Signal, kill_process};
use std::{fs, thread::sleep, time::Duration};

#[test]
fn mistakes_are_refused() -> Result<()> {
    let cluster = formed(1)?;
    let program = Program::compile_corosync(&cluster, "tests/misuse", Watched::Sanitized)?;
    for mistake in ["null", "fork"] {
        program.succeeds(cluster.node(1)?, &[mistake], BOUND)?;
    }
    Ok(())
}

#[test]
fn calls_in_any_order_return_a_documented_result() -> Result<()> {
    let cluster = formed(1)?;
    let program = Program::compile_corosync(&cluster, "tests/sequences", Watched::Sanitized)?;
    // The arguments are the first random seed and the number of seeds.
    program.succeeds(cluster.node(1)?, &["1", "100"], BOUND)?;
    let status = cluster.node(1)?.status()?;
    ensure!(status.view.is_some(), "the daemon is disturbed");
    Ok(())
}

#[test]
fn calls_fail_after_the_daemon_has_died() -> Result<()> {
    let mut cluster = formed(1)?;
    let program = Program::compile_corosync(&cluster, "tests/misuse", Watched::No)?;
    let mut running = program.start(cluster.node(1)?, &["dead"])?;
    running.wait_for("ready")?;
    cluster.kill_together(&[1])?;
    running.wait_for("done")?;
    running.finish(BOUND)?;
    Ok(())
}

/// The resources of a daemon that a client could leak.
#[derive(Clone, Copy, Debug)]
struct Resources {
    descriptors: usize,
    groups: usize,
    /// The entries of the run directory.
    files: usize,
}

fn count_resources(node: &Node) -> Result<Resources> {
    // An idle daemon closes the last connections with its next check, once a second.
    sleep(Duration::from_millis(1500));
    let pid = node.pid().context("there is no daemon")?;
    let entries = |directory: &str| Ok::<_, anyhow::Error>(fs::read_dir(directory)?.count());
    let run_dir = node.run_dir();

    // Count these first, because the connection below adds descriptors.
    let descriptors = entries(&format!("/proc/{pid}/fd"))?;
    let groups = Connection::open(&run_dir, Socket::Users, "traces")?.groups()?.len();
    Ok(Resources { descriptors, groups, files: entries(&run_dir.to_string_lossy())? })
}

#[test]
fn killed_programs_of_corosync_leave_nothing_behind() -> Result<()> {
    let cluster = formed(1)?;
    let node = cluster.node(1)?;
    let program = Program::compile_corosync(&cluster, "tests/misuse", Watched::No)?;
    let before = count_resources(node)?;

    // Each round kills the program a millisecond later in its life than the round before.
    for round in 0..40 {
        let running = program.start(node, &["churn"])?;
        sleep(Duration::from_millis(round));
        kill_process(running.pid().context("no such process")?, Signal::KILL)?;
    }

    // Count repeatedly, because the daemon may be in the middle of writing a file.
    let mut now = before;
    let same = cluster.wait_until("nothing more than before", BOUND, |_| {
        now = count_resources(node)?;
        Ok(now.descriptors <= before.descriptors
            && now.groups == before.groups
            && now.files == before.files)
    });
    same.map(drop).with_context(|| format!("descriptors, groups, files: {before:?}, then {now:?}"))
}

/// A node does not leave while the kernel's lock manager has a *lockspace*, a set of locks, in use.
/// The program joins the process group of a lockspace, and prints `refused` when its own request
/// for a shutdown has failed.
#[test]
fn a_node_with_a_lockspace_stays() -> Result<()> {
    let mut cluster = formed(1)?;
    let program = Program::compile_corosync(&cluster, "tests/misuse", Watched::No)?;
    let mut running = program.start(cluster.node(1)?, &["lockspace"])?;
    running.wait_for("refused")?;
    let refused = cluster.node(1)?.tool(&["leave"])?;
    let text = String::from_utf8_lossy(&refused.stderr);
    ensure!(!refused.status.success() && text.contains("the lockspace data is in use"), "{text}");
    cluster.node(1)?.tool_prints(&["leave", "force"])?;
    cluster.node_mut(1)?.wait_exit(BOUND)?;
    running.finish(BOUND)?;
    Ok(())
}
