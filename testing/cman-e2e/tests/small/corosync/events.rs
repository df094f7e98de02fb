//! Tests the order of events that a client of the corosync interface sees when members come and go.
//! The same scenario also runs against the real corosync.
//!
//! The client is `capi/libcorosync/tests/member.c`, which imitates `dlm_controld` and prints each
//! event. A *ring* is corosync's word for a numbered list of members. In a line such as
//! `group members 1/0 left 3/3 joined`, each entry is a node id and a reason: 0 for none, 1 for a
//! join, 2 for a leave, and 3 for a lost node.

use super::{BOUND, formed};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    c_programs::{Program, Running, Watched},
    cluster::Cluster,
    corosync::Corosync,
};
use std::collections::BTreeSet;

/// Splits a program's output into the events of groups and those of quorum, which arrive on
/// separate descriptors and so have no common order. Returns the ring's number, and the two lists
/// with `R` in place of that number.
fn by_descriptor(lines: &[String]) -> Result<(u64, [Vec<String>; 2])> {
    let rings: BTreeSet<u64> = lines.iter().filter_map(|line| ring_of(line)).collect();
    let ring = *rings.last().context("no ring")?;
    ensure!(rings.len() == 1, "more than one ring: {lines:?}");
    let lists = [["group", "ring"], ["nodes", "quorum"]].map(|kinds| {
        let lines = lines.iter().filter(|line| kinds.iter().any(|kind| line.starts_with(kind)));
        lines.map(|line| line.trim_end().replace(&ring.to_string(), "R")).collect()
    });
    Ok((ring, lists))
}

/// The number of the ring in a line such as `quorum 1 ring 17 members 1 2`.
fn ring_of(line: &str) -> Option<u64> {
    line.split("ring ").nth(1)?.split(' ').next()?.parse().ok()
}

/// Reads a program's output until it prints `settled`, which means that its groups and its quorum
/// are in the same ring, compares it with the expected events, and returns the number of the ring.
fn expect_events(running: &mut Running, groups: &[&str], quorum: &[&str]) -> Result<u64> {
    let lines = running.lines_up_to(|line| line.starts_with("settled"))?;
    let (ring, seen) = by_descriptor(&lines)?;
    ensure!(seen[0] == groups && seen[1] == quorum, "{seen:#?}");
    Ok(ring)
}

/// Three nodes that run either cman's daemon or corosync.
pub(crate) trait Nodes {
    /// Starts the program of these tests at the daemon of a node.
    fn start_program(&self, program: &Program, node: usize) -> Result<Running>;
    fn kill(&mut self, node: usize) -> Result<()>;
    fn restart(&mut self, node: usize) -> Result<()>;
}

impl Nodes for Cluster {
    fn start_program(&self, program: &Program, node: usize) -> Result<Running> {
        program.start(self.node(node)?, &[])
    }

    fn kill(&mut self, node: usize) -> Result<()> {
        self.kill_together(&[node])
    }

    fn restart(&mut self, node: usize) -> Result<()> {
        self.node_mut(node)?.start()
    }
}

impl Nodes for Corosync {
    fn start_program(&self, program: &Program, node: usize) -> Result<Running> {
        program.start_command(self.client(node, program.path())?, node)
    }

    fn kill(&mut self, node: usize) -> Result<()> {
        Self::kill(self, node);
        Ok(())
    }

    fn restart(&mut self, node: usize) -> Result<()> {
        self.start(node)
    }
}

/// Checks the order of events that `dlm_controld` relies on. Returns the programs of nodes 1 and 2.
pub(crate) fn members_come_and_go(
    nodes: &mut impl Nodes,
    program: &Program,
) -> Result<[Running; 2]> {
    let all = ["nodes ring R members 1 2 3 joined left", "quorum 1 ring R members 1 2 3"];
    let ring = "ring R members 1 2 3";

    // The programs join the group one after the other, within one ring.
    let mut one = nodes.start_program(program, 1)?;
    let first = expect_events(&mut one, &["group members 1/0 left joined 1/1", ring], &all)?;
    let mut two = nodes.start_program(program, 2)?;
    let joined = ["group members 1/0 2/0 left joined 2/1", ring];
    ensure!(
        expect_events(&mut two, &joined, &all)? == first,
        "the ring has another number on node 2"
    );
    let mut three = nodes.start_program(program, 3)?;
    three.wait_for("settled")?;
    two.type_in("send hello\n")?;
    for member in [&mut one, &mut two, &mut three] {
        member.wait_for("message 2 hello")?;
    }

    // Node 3 dies.
    nodes.kill(3)?;
    three.wait_for("the daemon has ended")?;
    three.finish(BOUND)?;
    let lost = ["group members 1/0 2/0 left 3/3 joined", "ring R members 1 2"];
    let fewer = ["nodes ring R members 1 2 joined left 3", "quorum 1 ring R members 1 2"];
    for member in [&mut one, &mut two] {
        ensure!(expect_events(member, &lost, &fewer)? > first, "the numbers of rings do not grow");
    }

    // Node 3 returns without its program, so only the ring changes.
    nodes.restart(3)?;
    let more = ["nodes ring R members 1 2 3 joined 3 left", "quorum 1 ring R members 1 2 3"];
    for member in [&mut one, &mut two] {
        expect_events(member, &[ring], &more)?;
    }

    two.type_in("leave\n")?;
    one.wait_for("group members 1/0 left 2/2 joined")?;
    Ok([one, two])
}

#[test]
fn a_lock_manager_sees_members_come_and_go() -> Result<()> {
    let mut cluster = formed(3)?;
    let program = Program::compile_corosync(&cluster, "tests/member", Watched::No)?;
    let [mut one, two] = members_come_and_go(&mut cluster, &program)?;
    two.finish(BOUND)?;

    // The program has node 3 killed, and gives "a test" as the reason, which all nodes must log.
    one.type_in("kill 3\n")?;
    one.wait_for("nodes ring")?;
    cluster.node_mut(3)?.wait_exit(BOUND)?;
    for node in [1, 2, 3] {
        let log = cluster.node(node)?.log();
        ensure!(log.contains("kills n3: a test"), "node {node} does not know why: {log}");
    }
    Ok(())
}

/// cman installs a new view, its own kind of member list, for each change of votes. The members are
/// the same, so clients must not see a new ring.
#[test]
fn ring_stays_when_votes_change() -> Result<()> {
    let cluster = formed(3)?;
    let program = Program::compile_corosync(&cluster, "tests/member", Watched::No)?;
    let mut one = program.start(cluster.node(1)?, &[])?;
    one.wait_for("settled")?;

    let epoch = || Ok::<_, anyhow::Error>(cluster.node(1)?.status()?.view.map(|view| view.epoch));
    let before = epoch()?;
    cluster.node(1)?.tool_prints(&["votes", "-v", "3"])?;
    ensure!(epoch()? != before, "votes did not change in a view of their own");

    // The next event of the first program is the join of the second.
    let mut two = program.start(cluster.node(2)?, &[])?;
    let lines = one.lines_up_to(|line| line.starts_with("group"))?;
    ensure!(lines == ["group members 1/0 2/0 left joined 2/1\n"], "{lines:?}");
    two.wait_for("settled")?;
    Ok(())
}
