//! Tests the commands with which an operator recovers from the loss of machines.
//!
//! - `node confirm-off` states that absent nodes are off, so that the rest may have quorum. If that
//!   needs more than the vote of the witness, the status shows it as a *declaration*.
//! - `node replace` and `invite` print an *invitation*, the command with which a machine joins.
//! - `reset` makes a machine forget its cluster, and `restore` sets it up from a backup.
//!
//! A *witness* is a log on shared storage that gives one half of a pair an extra vote. Its last
//! record names the nodes that have this vote, and only those may write the next one (W-05).
//!
//! `fixture.survive(&[&[1]], fault)` causes the fault, and waits until n1 continues alone without a
//! loss of quorum. A node *acts* while it has quorum.

use crate::cman::{cman, done, fresh_machines, join_arguments};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, EXIT_TIMED_OUT, expect_words, printed, refused},
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::Cluster,
    conf::Conf,
    fake_agent,
    lab::Lab,
    timeout::TIMEOUT,
    witness::{Kind, WitnessCluster},
};
use std::{fs, process::Stdio};

/// Runs a command that prints an invitation, and returns the arguments that accept it.
fn join_line(cluster: &Cluster, node: usize, line: &str) -> Result<String> {
    let printed = done(cluster, node, line)?;
    join_arguments(&printed).context("no invitation")
}

fn expect_no_quorum(cluster: &Cluster, node: usize) -> Result<()> {
    refused(&mut cman(cluster, node, "wait --quorum --timeout 10")?, EXIT_TIMED_OUT, &[]).map(drop)
}

/// `confirm-off` both forces quorum, and reports the nodes as fenced (FR-02).
#[test]
fn one_command_gives_the_last_node_quorum_and_ends_the_fencings() -> Result<()> {
    let mut cluster = WatchedCluster::new(&Scale::short(), 3)?.cluster;
    refused(&mut cman(&cluster, 1, "node confirm-off n2 -y")?, EXIT_ERROR, &["n2 is a member"])?;

    // The command must name all absent nodes, and needs a confirmation.
    cluster.kill_together(&[2, 3])?;
    refused(
        &mut cman(&cluster, 1, "node confirm-off n2 -y")?,
        EXIT_ERROR,
        &["confirm-off n2 n3`"],
    )?;
    refused(
        &mut cman(&cluster, 1, "node confirm-off n2 n3")?,
        EXIT_ERROR,
        &["off: n2, n3", "--yes"],
    )?;
    expect_words(&done(&cluster, 1, "status")?, &["silent"])?;

    // A node can be given by its id, or by its name in any case. A repetition changes nothing.
    expect_words(&done(&cluster, 1, "node confirm-off N2 3 -y")?, &["has quorum"])?;
    done(&cluster, 1, "wait --fenced --timeout 30")?;
    expect_words(&done(&cluster, 1, "node confirm-off n2 --json")?, &["\"changed\":false"])?;
    refused(&mut cman(&cluster, 1, "node replace n2 -y")?, EXIT_ERROR, &["cman invite n2"])
        .map(drop)
}

#[test]
fn a_half_takes_the_witness_and_continues_without_it_if_the_store_is_gone() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;

    // The witness names only n1, which dies. After `confirm-off`, n2 may take its vote (W-08).
    fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    fixture.power_off(1)?;
    fixture.start(2)?;
    fixture.wait_for_alarm(2, "went on with n1")?;
    fixture.run(2, "node confirm-off n1 -y")?;
    ensure!(fixture.acts(2)?, "the command ends with quorum");
    ensure!(!fixture.run(2, "status")?.contains("declaration"), "the witness was enough");

    // Once the witness's storage is gone too, n2 needs a declaration.
    fixture.power_off(2)?;
    fs::remove_dir_all(fixture.directory())?;
    fixture.start(2)?;
    fixture.wait_for_alarm(2, "mounted")?;
    fixture.run(2, "node confirm-off n1 -y")?;
    ensure!(fixture.acts(2)?, "the command ends with quorum");
    expect_words(&fixture.run(2, "status")?, &["declaration"])?;

    // Removing n1 needs `--force`, because the unreachable witness might still vote for it.
    refused(
        &mut fixture.cman(2, "node remove n1 -y")?,
        EXIT_ERROR,
        &["could still vote", "--force"],
    )?;
    fixture.run(2, "node remove n1 --force -y")?;
    fixture.run(2, "witness remove -y").map(drop)
}

#[test]
fn a_replaced_machine_that_returns_gets_no_vote_of_the_witness() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;

    // n1 dies. The cluster's key is changed, and the third machine takes its place.
    fixture.survive(&[&[2]], |fixture| fixture.power_off(1))?;
    fixture.run(2, "key rotate")?;
    fixture.run(3, &join_line(&fixture.cluster, 2, "node replace n1 n3 -y")?)?;
    // Start `cman-witness` on n3. The argument is a shell command that runs first, and does nothing
    // here.
    fixture.start_program(3, "true")?;
    fixture.cluster.wait_until("the old key is refused", TIMEOUT, |cluster| {
        Ok(cluster.node(2)?.log().contains("earlier ones are refused"))
    })?;

    // The old n1 returns. No member accepts its key, and the witness does not vote for it.
    fixture.start(1)?;
    fixture.wait_for_alarm(1, "went on with")?;
    expect_no_quorum(&fixture.cluster, 1)?;

    // The replacement can take over with the witness.
    fixture.survive(&[&[3]], |fixture| fixture.power_off(2))?;
    fixture.run(3, "node remove n2 -y")?;
    fixture.run(3, "wait --quorum --timeout 30").map(drop)
}

#[test]
fn the_survivor_of_two_node_starts_alone_and_replaces_its_partner() -> Result<()> {
    let conf = Conf { cman: "two_node=\"1\" expected_votes=\"1\"".to_owned(), ..Conf::new(2) };
    let mut cluster = Cluster::in_lab(Lab::new(2)?, &conf.to_xml(), &binaries::programs()?)?;
    [1, 2].into_iter().try_for_each(|node| cluster.node_mut(node)?.start())?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    let agent = fake_agent::install(cluster.lab().directory())?;
    for node in ["n1", "n2"] {
        done(&cluster, 1, &format!("fence add {node} {agent} fails=1"))?;
    }

    // Both nodes die, and only n2 comes back.
    cluster.kill_together(&[1, 2])?;
    done(&cluster, 2, "start")?;
    done(&cluster, 2, "node confirm-off n1 -y")?;
    done(&cluster, 2, "key rotate")?;
    let join = join_line(&cluster, 2, "node replace n1 -y")?;

    // The old n1 is told to reset itself. It then joins as the replacement, and n1's fence method
    // is still there.
    refused(&mut cman(&cluster, 1, "start --quorum --timeout 30")?, EXIT_ERROR, &[])?;
    refused(&mut cman(&cluster, 1, "status")?, EXIT_ERROR, &["removed", "cman reset"])?;
    done(&cluster, 1, "reset -y")?;
    expect_words(&done(&cluster, 1, &join)?, &["Members: n2, n1"])?;
    expect_words(&done(&cluster, 1, "fence list")?, &["fake-n1"])
}

/// The two restored nodes would be a majority by their configured votes. But a restored node has no
/// vote until the cluster admits it.
#[test]
fn restored_nodes_get_no_quorum_beside_the_running_cluster() -> Result<()> {
    let mut cluster = WatchedCluster::new(&Scale::short(), 3)?.cluster;
    let file = cluster.lab().directory().join("backup").display().to_string();
    done(&cluster, 1, &format!("backup {file}"))?;
    cluster.kill_together(&[2, 3])?;
    done(&cluster, 1, "node confirm-off n2 n3 -y")?;

    cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    for node in [2, 3] {
        done(&cluster, node, "reset -y")?;
        done(&cluster, node, &format!("restore {file} -y"))?;
    }
    expect_no_quorum(&cluster, 2)?;

    cluster.lab_mut().heal()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT).map(drop)
}

/// A restored node has no vote, and does not get that of the witness either, although the
/// last record names it. `node replace` confirms that its partner is gone.
#[test]
fn a_restored_half_acts_only_after_a_confirmation() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    let file = fixture.cluster.lab().directory().join("backup").display().to_string();
    fixture.run(1, &format!("backup {file}"))?;
    fixture.cluster.kill_together(&[1, 2])?;
    for node in [1, 2] {
        fixture.run(node, "reset -y")?;
    }

    fixture.run(2, &format!("restore {file} -y"))?;
    expect_no_quorum(&fixture.cluster, 2)?;

    fixture.run(1, &join_line(&fixture.cluster, 2, "node replace n1 -y")?)?;
    // `witness status` succeeds only if the witness is healthy.
    let votes = |_: &Cluster| Ok(fixture.run(1, "witness status").is_ok());
    fixture.cluster.wait_until("the witness votes for both", TIMEOUT, votes).map(drop)
}

/// An announced maintenance is part of the configuration, but a restore must ignore it (MT-05).
#[test]
fn a_backup_does_not_bring_its_maintenance_back() -> Result<()> {
    let cluster = WatchedCluster::new(&Scale::short(), 1)?.cluster;
    let file = cluster.lab().directory().join("backup").display().to_string();
    for line in ["maintenance begin", &format!("backup {file}"), "reset -y"] {
        done(&cluster, 1, line)?;
    }

    done(&cluster, 1, &format!("restore {file} -y"))?;
    ensure!(!done(&cluster, 1, "config show")?.contains("<maintenance"));
    Ok(())
}

#[test]
fn error_messages_guide_the_recreation_of_a_cluster() -> Result<()> {
    let cluster = fresh_machines(2)?;
    done(&cluster, 2, &join_line(&cluster, 1, "init alpha n1 n2")?)?;
    done(&cluster, 1, "key rotate")?;
    done(&cluster, 2, "stop")?;

    refused(&mut cman(&cluster, 1, "init alpha n1 n2")?, EXIT_ERROR, &["cman reset"])?;
    done(&cluster, 1, "reset -y")?;

    // The new cluster gets the same name and key as the old one. n2 must still be told to reset.
    cluster.node(2)?.give_key(cluster.node(1)?)?;
    let join = join_line(&cluster, 1, "init alpha n1 n2")?;
    refused(&mut cman(&cluster, 2, &join)?, EXIT_ERROR, &["cman reset"])?;
    done(&cluster, 2, "reset -y")?;

    // An invitation works even if a terminal has wrapped its line.
    let mut wrapped = join_line(&cluster, 1, "invite n2")?;
    wrapped.insert(60, '\n');
    expect_words(&done(&cluster, 2, &wrapped)?, &["The cluster has quorum"])
}

#[test]
fn a_reset_ends_the_invitations() -> Result<()> {
    let cluster = fresh_machines(2)?;
    let init = "init alpha n1 n2 --valid-for 1m";
    let old = join_line(&cluster, 1, init)?;
    done(&cluster, 1, "reset -y")?;
    let new = join_line(&cluster, 1, init)?;
    refused(&mut cman(&cluster, 2, &old)?, EXIT_ERROR, &["cman invite n2"])?;
    done(&cluster, 2, &new).map(drop)
}

#[test]
fn rotations_of_the_key_at_the_same_time_all_succeed() -> Result<()> {
    let cluster = WatchedCluster::new(&Scale::short(), 3)?.cluster;
    let start = |node| Ok(cman(&cluster, node, "key rotate")?.stderr(Stdio::piped()).spawn()?);

    // Node 1 runs two of the four rotations.
    for rotation in [1, 1, 2, 3].into_iter().map(start).collect::<Result<Vec<_>>>()? {
        let output = rotation.wait_with_output()?;
        ensure!(output.status.success(), "{}", printed(&output));
    }
    Ok(())
}
