//! Tests a witness that keeps its log in an S3 bucket, served by MinIO.
//!
//! A *witness* is the tie-breaker of a pair: the node that first creates the next record of the log
//! gets its vote. The program `cman-witness` does that on each node. Its requests pass through a
//! relay, with which the tests make the store slow or faulty. The rules W-nn are in
//! `docs/spec/witness.md`.
//!
//! The *store* is the S3 server. `fixture.survive(sides, fault)` causes the fault, and waits until
//! one of the listed sides continues alone without a loss of quorum. `recover` repairs the network
//! and restarts the nodes. `start_program(node, setup)` restarts `cman-witness` after the shell
//! command `setup`, where `true` does nothing.

use super::{FAILURES, Failure, survives_each_failure, without_events};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, refused},
    cluster::now_ns,
    command::run,
    conf::Conf,
    witness::{
        BOUND, Kind, WitnessCluster,
        relay::Fault,
        servers::{KEY_ID, SECRET},
    },
};
use std::{fs, os::unix::fs::PermissionsExt, thread::sleep, time::Duration};

/// These are enough to test a faulty store. The other failures look the same to the store.
const SOME_FAILURES: [Failure; 3] = [Failure::Dies, Failure::CableIsCut, Failure::DaemonIsKilled];

fn set_store_fault(fixture: &WitnessCluster, fault: Fault) -> Result<()> {
    fixture.relay.as_ref().context("a bucket has a relay").map(|relay| relay.set(fault))
}

/// `survives_each_failure` checks that exactly one node keeps quorum after each failure.
#[test]
fn one_of_two_nodes_continues() -> Result<()> {
    survives_each_failure(&mut WitnessCluster::with_witness(&Conf::new(2), Kind::Minio)?, &FAILURES)
}

#[test]
fn a_slow_store_changes_nothing() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Minio)?;
    set_store_fault(&fixture, Fault::Slow(Duration::from_millis(300)))?;
    println!("{}", fixture.add()?);
    survives_each_failure(&mut fixture, &SOME_FAILURES)
}

#[test]
fn lost_answers_change_nothing() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Minio)?;
    set_store_fault(&fixture, Fault::LosesAnswers)?;
    survives_each_failure(&mut fixture, &SOME_FAILURES)
}

#[test]
fn errors_after_a_success_change_nothing() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Minio)?;
    set_store_fault(&fixture, Fault::FailsAfterWriting)?;
    survives_each_failure(&mut fixture, &SOME_FAILURES)
}

#[test]
fn a_faulty_store_is_only_an_alarm() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Minio)?;
    without_events(&mut fixture, |fixture| {
        for (fault, alarm) in [
            (Fault::Away, "does not answer"),
            (Fault::Slow(Duration::from_millis(500)), "is slow"),
            (Fault::ReadOnly, "does not accept writes"),
            (Fault::Full, "no node could take over: the server answers 507"),
            (Fault::IgnoresCondition, "two nodes could both get its vote"),
        ] {
            set_store_fault(fixture, fault)?;
            // A restarted `cman-witness` tests writing at once, instead of after a minute.
            fixture.start_program(2, "true")?;
            fixture.wait_for_alarm(1, alarm)?;
            set_store_fault(fixture, Fault::None)?;
            fixture.recover()?;
        }
        Ok(())
    })
}

/// `cman witness add` tests the store before it changes anything (W-09).
#[test]
fn wrong_keys_and_a_store_with_several_winners_are_refused() -> Result<()> {
    let fixture = WitnessCluster::new(&Conf::new(2), Kind::Minio)?;
    let add = || fixture.cman(1, &format!("witness add {}", fixture.arguments));

    // A store that lets two requests create the same object would give both nodes the vote.
    set_store_fault(&fixture, Fault::IgnoresCondition)?;
    refused(&mut add()?, EXIT_ERROR, &["several requests create the same object"])?;
    set_store_fault(&fixture, Fault::None)?;

    let other = fixture.arguments.replace("s3://bucket", "s3://missing");
    refused(&mut fixture.cman(1, &format!("witness add {other}"))?, EXIT_ERROR, &["NoSuchBucket"])?;

    // Wrong access keys are reported, but not printed.
    let keys = fixture.cluster.lab().directory().join("keys.txt");
    fs::write(&keys, format!("access_key_id = {KEY_ID}\nsecret_access_key = wrong-secret\n"))?;
    let printed = refused(&mut add()?, EXIT_ERROR, &["403", "check the keys"])?;
    ensure!(!printed.contains("wrong-secret") && !printed.contains(KEY_ID), "{printed}");
    ensure!(!fixture.run(1, "config show")?.contains("<witness"), "nothing has changed");
    Ok(())
}

#[test]
fn the_credentials_reach_the_other_node_and_no_output() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Minio)?;
    let mut all_output = fixture.add()?;

    // Repeating the command replaces the access keys, and keeps the log.
    let id = fixture.run(1, "config get //witness/@id")?;
    all_output += &fixture.add()?;
    ensure!(fixture.run(2, "config get //witness/@id")? == id, "the witness is the same");

    // The configuration carries the credentials to n2, where other users cannot read it.
    let file = fixture.cluster.node(2)?.config();
    ensure!(fs::metadata(&file)?.permissions().mode() & 0o007 == 0, "others may read the file");
    let config = fs::read_to_string(&file)?;
    let encoded = config.split("credentials=\"").nth(1).and_then(|rest| rest.split('"').next());
    let encoded = encoded.context("the other node has the credentials")?;

    // Collect the output of many commands, both while the store refuses writes and afterwards.
    set_store_fault(&fixture, Fault::ReadOnly)?;
    fixture.start_program(2, "true")?;
    fixture.wait_for_alarm(2, "403")?;
    let archive = fixture.cluster.lab().directory().join("report.tar.gz").display().to_string();
    all_output += &fixture.run(2, &format!("report --output {archive}"))?;
    all_output += &run("tar", &["--extract", "--to-stdout", "--file", &archive])?;
    all_output += &refused(&mut fixture.cman(2, "witness status --json")?, EXIT_ERROR, &["403"])?;
    set_store_fault(&fixture, Fault::None)?;
    fixture.recover()?;
    for line in ["status", "status --json", "log", "metrics", "config explain", "witness remove -y"]
    {
        all_output += &fixture.run(2, line)?;
    }
    all_output += &fixture.logs();
    all_output.extend(fixture.cluster.nodes().map(|node| node.log()));

    expect_words(&all_output, &["credentials=\"***\""])?;
    for secret in [SECRET, KEY_ID, encoded] {
        ensure!(!all_output.contains(secret), "{secret} is shown");
    }
    Ok(())
}

/// If the last record names only one node, no other may write the next one. So that node keeps the
/// vote without checking the log (W-11), and across a change of the access keys (W-13).
#[test]
fn a_survivor_needs_neither_the_store_nor_the_program_nor_its_old_keys() -> Result<()> {
    // Twice as long as an ordinary vote lasts.
    let outlast_the_vote = || sleep(Duration::from_secs(4));
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Minio)?;
    fixture.recover()?;
    let events = fixture.cluster.node(1)?.events()?;
    let since = now_ns();

    // n2 dies. Then the store fails, and n1's `cman-witness` is killed and restarted.
    fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    set_store_fault(&fixture, Fault::Away)?;
    fixture.wait_for_alarm(1, "does not answer")?;
    fixture.end_program(1);
    fixture.wait_for_alarm(1, "is not using the witness")?;
    outlast_the_vote();
    // The daemon of n1 still runs, so this starts only `cman-witness`.
    fixture.start(1)?;
    fixture.wait_for_alarm(1, "does not answer")?;
    refused(&mut fixture.cman(1, "witness status")?, EXIT_ERROR, &["keeps it without the store"])?;

    // n2 joins and dies again, and the cluster's key is rotated, all without the store.
    fixture.start(2)?;
    fixture.cluster.wait_formed(&[1, 2], BOUND)?;
    fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    fixture.run(1, "key rotate")?;
    outlast_the_vote();

    // The store returns with other access keys.
    let keys = fixture.replace_keys("second-secret")?;
    set_store_fault(&fixture, Fault::None)?;
    fixture.wait_for_alarm(1, "refuses the keys")?;
    fixture.run(1, &format!("witness keys {}", keys.display()))?;
    outlast_the_vote();
    fixture.run(1, "witness status")?;

    // n1 has had quorum throughout.
    let quorum = events.of_kind_since("quorum", since)?;
    ensure!(
        quorum.iter().all(|event| event.quorate() == Some(true)),
        "{quorum:?}\n{}",
        fixture.logs()
    );
    Ok(())
}

/// A node without quorum cannot change the configuration. So `cman witness keys` keeps a local copy
/// of the new access keys, until the configuration has them (W-13).
#[test]
fn keys_are_replaced_without_quorum() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Minio)?;
    let keys = fixture.replace_keys("second-secret")?;
    fixture.power_off(2)?;
    fixture.wait_for_alarm(1, "refuses the keys")?;
    fixture.cluster.wait_until("n1 stops", BOUND, |_| Ok(!fixture.acts(1)?))?;

    // Without a file of new keys, the command fails.
    refused(&mut fixture.cman(1, "witness keys")?, EXIT_ERROR, &["were not replaced", "403"])?;
    fixture.run(1, &format!("witness keys {}", keys.display()))?;
    ensure!(fixture.acts(1)?, "the command ends with quorum");

    fixture.recover()?;
    ensure!(!fixture.cluster.node(1)?.run_dir().join("witness-keys").exists(), "the copy remains");
    Ok(())
}
