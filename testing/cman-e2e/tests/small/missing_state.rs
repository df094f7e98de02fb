//! Checks that nodes which have lost their state cannot form a second cluster with quorum.
//!
//! The votes of a cluster can change at run time. For example, a node gives up its vote with
//! `cman_tool leave remove`, so that the remaining nodes need fewer votes. Each node stores these
//! changes in its state directory. Nodes that have lost them could count by the configuration file,
//! consider themselves a majority, and cause a split brain. So such a node has no vote until the
//! cluster admits it again.
//!
//! A *view* is the list of members on which a group of nodes has agreed, with or without quorum.

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{bounded, expect_words, printed},
    binaries,
    cluster::{Cluster, ids},
    conf::Conf,
    faults::Faults,
    timeout::TIMEOUT,
};
use std::{fs, thread::sleep, time::Duration};

/// How long a member may be silent before it counts as dead.
const TOKEN_MS: u64 = 500;

fn formed(nodes: usize) -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(nodes).token(TOKEN_MS))?;
    cluster.start_all()?;
    cluster.wait_formed(&(1..=nodes).collect::<Vec<_>>(), TIMEOUT)?;
    Ok(cluster)
}

fn start(cluster: &mut Cluster, numbers: &[usize]) -> Result<()> {
    numbers.iter().try_for_each(|&number| cluster.node_mut(number)?.start())
}

fn partition(cluster: &mut Cluster, sides: &[&[usize]]) -> Result<()> {
    cluster.lab_mut().change(|faults| faults.partition(sides))
}

fn wait_for_view(cluster: &Cluster, numbers: &[usize]) -> Result<()> {
    cluster.wait_until("a view of these nodes", TIMEOUT, |cluster| {
        let view = cluster.node(numbers[0])?.status()?.view;
        Ok(view.is_some_and(|view| view.members == ids(numbers)))
    })?;
    Ok(())
}

/// Waits until these nodes form a view, and checks that it stays without quorum for four times
/// `TOKEN_MS`, which is longer than any wait at a start.
fn expect_view_without_quorum(cluster: &Cluster, numbers: &[usize]) -> Result<()> {
    wait_for_view(cluster, numbers)?;
    for _ in 0..20 {
        let is_quorate = cluster.node(numbers[0])?.status()?.quorum.quorate;
        ensure!(!is_quorate, "{numbers:?} have quorum\n{}", cluster.log_tails());
        sleep(Duration::from_millis(TOKEN_MS / 5));
    }
    Ok(())
}

fn alarms(cluster: &Cluster, number: usize) -> Result<String> {
    Ok(cluster.node(number)?.status()?.raw["alarms"].to_string())
}

#[test]
fn new_nodes_do_not_found_a_second_cluster_with_the_file_of_the_first() -> Result<()> {
    // Nodes 1 and 2 found a cluster of three, and add nodes 4 and 5. Node 3 has never run.
    let mut cluster = binaries::cluster(&Conf::new(5).token(TOKEN_MS))?;
    for number in [1, 2] {
        cluster.node(number)?.configure(&Conf::new(3).token(TOKEN_MS))?;
    }
    start(&mut cluster, &[1, 2])?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    // The check of the output rules out a warning that the file is not the configuration in force.
    let first = cluster.node(1)?;
    for name in ["n4", "n5"] {
        let mut command = cluster.lab().command(1, first.program("ccs_tool"));
        command.env("CMAN_CONFIG", first.config()).env("CMAN_RUN_DIR", first.run_dir());
        let output = bounded(command.args(["addnode", name]), TIMEOUT)?;
        let printed = printed(&output);
        ensure!(output.status.success() && !printed.contains("is not the conf"), "{printed}");
    }

    // By the file alone, nodes 3, 4 and 5 would be a majority.
    for number in [3, 4, 5] {
        fs::copy(first.config(), cluster.node(number)?.config())?;
    }
    partition(&mut cluster, &[&[1, 2], &[3, 4, 5]])?;
    start(&mut cluster, &[3, 4, 5])?;
    expect_view_without_quorum(&cluster, &[3, 4, 5])?;
    expect_words(&alarms(&cluster, 4)?, &["has no vote"])?;

    // Once they have joined the cluster, their votes count.
    cluster.lab_mut().change(Faults::heal)?;
    cluster.wait_formed(&[1, 2, 3, 4, 5], TIMEOUT)?;
    cluster.kill_together(&[1, 2])?;
    cluster.wait_formed(&[3, 4, 5], TIMEOUT)?;
    ensure!(!alarms(&cluster, 4)?.contains("has no vote"), "it was admitted");
    Ok(())
}

#[test]
fn a_state_of_a_later_release_is_kept_and_gives_no_vote() -> Result<()> {
    /// A state file in a format that this release does not know.
    const LATER: &str = "# cman state, written by cmand\nversion 99\nchecksum 00000000\n";

    // Nodes 2 and 3 give up their votes, but can no longer read the file that records this.
    let mut cluster = formed(3)?;
    for number in [3, 2] {
        cluster.node(number)?.tool_prints(&["leave", "remove"])?;
        cluster.node_mut(number)?.wait_exit(TIMEOUT)?;
        fs::write(cluster.node(number)?.state_dir().join("state"), LATER)?;
    }
    cluster.wait_formed(&[1], TIMEOUT)?;
    partition(&mut cluster, &[&[1], &[2, 3]])?;

    // The first start sets the file aside and writes a new one. The second start can read that, and
    // must still have no vote.
    for _ in 0..2 {
        start(&mut cluster, &[2, 3])?;
        expect_view_without_quorum(&cluster, &[2, 3])?;
        expect_words(&alarms(&cluster, 2)?, &["has no vote", "certainly off"])?;
        cluster.kill_together(&[2, 3])?;
    }
    let node = cluster.node(2)?;
    ensure!(fs::read_to_string(node.state_dir().join("state.unreadable"))? == LATER);
    expect_words(&node.log(), &["format 99 of a later release", ".unreadable"])?;

    // Once node 1 is off, the operator can force quorum by lowering the expected votes.
    cluster.kill_together(&[1])?;
    start(&mut cluster, &[2, 3])?;
    wait_for_view(&cluster, &[2, 3])?;
    cluster.node(2)?.tool_prints(&["expected", "-e", "2"])?;
    cluster.wait_formed(&[2, 3], TIMEOUT).map(drop)
}

#[test]
fn a_start_in_another_cluster_does_not_bring_back_a_vote() -> Result<()> {
    let mut cluster = formed(3)?;
    let ours = Conf::new(3).token(TOKEN_MS);

    // Nodes 2 and 3 give up their votes. A start in the cluster `beta` then overwrites the state
    // that records this.
    for number in [3, 2] {
        let node = cluster.node_mut(number)?;
        node.tool_prints(&["leave", "remove"])?;
        node.wait_exit(TIMEOUT)?;
        node.configure(&Conf { cluster: "beta".into(), ..ours.clone() })?;
        node.start()?;
        wait_for_view(&cluster, &[number])?;
        cluster.node_mut(number)?.stop(TIMEOUT)?;
        cluster.node(number)?.configure(&ours)?;
    }

    partition(&mut cluster, &[&[1], &[2, 3]])?;

    // An operator can force quorum by lowering the expected votes. This option repeats the
    // configured 3, so it must have no such effect.
    cluster.node_mut(2)?.arguments.extend(["--expected-votes".into(), "3".into()]);
    start(&mut cluster, &[2, 3])?;
    expect_view_without_quorum(&cluster, &[2, 3])
}

/// Nodes 2 and 3 lose their whole state directory. They keep the configuration file with which they
/// once founded the cluster.
#[test]
fn reinstalled_nodes_do_not_found_their_cluster_again() -> Result<()> {
    let mut cluster = formed(3)?;
    for number in [3, 2] {
        let node = cluster.node_mut(number)?;
        node.tool_prints(&["leave", "remove"])?;
        node.wait_exit(TIMEOUT)?;
        fs::remove_dir_all(node.state_dir())?;
    }

    partition(&mut cluster, &[&[1], &[2, 3]])?;
    start(&mut cluster, &[2, 3])?;
    expect_view_without_quorum(&cluster, &[2, 3])
}

/// By lowering the expected votes on a node without quorum, the operator *declares* that the absent
/// nodes are off. That may no longer be true after a restart, so it must not be reused.
#[test]
fn a_declaration_is_an_alarm_and_ends_with_the_daemon_that_made_it() -> Result<()> {
    let mut cluster = formed(3)?;
    cluster.kill_together(&[2, 3])?;
    wait_for_view(&cluster, &[1])?;
    cluster.node(1)?.tool_prints(&["expected", "-e", "1"])?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    let alarms_after_declaration = alarms(&cluster, 1)?;

    // Nodes 2 and 3 return and get quorum. Node 1 restarts, cut off from them.
    cluster.node_mut(1)?.stop(TIMEOUT)?;
    partition(&mut cluster, &[&[1], &[2, 3]])?;
    start(&mut cluster, &[2, 3])?;
    cluster.wait_formed(&[2, 3], TIMEOUT)?;
    start(&mut cluster, &[1])?;
    expect_view_without_quorum(&cluster, &[1])?;
    expect_words(&alarms_after_declaration, &["declaration", "n2, n3"])?;

    // Node 1 has its ordinary vote again, so it has quorum together with node 2.
    cluster.kill_together(&[3])?;
    cluster.lab_mut().change(Faults::heal)?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    ensure!(!alarms(&cluster, 1)?.contains("declaration"), "it has ended");
    Ok(())
}
