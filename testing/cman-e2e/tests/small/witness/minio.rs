//! The witness in a bucket of MinIO, which a relay makes slow or faulty.

use super::{FAILURES, Failure, survives_each_failure, without_events};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{expect_words, refused},
    cluster::now_ns,
    command::run,
    conf::Conf,
    witness::{
        BOUND, Kind, Site,
        relay::Fault,
        servers::{KEY_ID, SECRET},
    },
};
use std::{fs, os::unix::fs::PermissionsExt, thread::sleep, time::Duration};

/// The others differ from these only in what the daemons see.
const SOME_FAILURES: [Failure; 3] = [Failure::Dies, Failure::CableIsCut, Failure::DaemonIsKilled];

fn set(site: &Site, fault: Fault) -> Result<()> {
    site.relay.as_ref().context("a bucket has a relay").map(|relay| relay.set(fault))
}

#[test]
fn one_of_two_nodes_continues() -> Result<()> {
    survives_each_failure(&mut Site::with_witness(&Conf::new(2), Kind::Minio)?, &FAILURES)
}

#[test]
fn a_slow_store_changes_nothing() -> Result<()> {
    let mut site = Site::new(&Conf::new(2), Kind::Minio)?;
    set(&site, Fault::Slow(Duration::from_millis(300)))?;
    println!("{}", site.add()?);
    survives_each_failure(&mut site, &SOME_FAILURES)
}

#[test]
fn lost_answers_change_nothing() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Minio)?;
    set(&site, Fault::LosesAnswers)?;
    survives_each_failure(&mut site, &SOME_FAILURES)
}

#[test]
fn errors_after_a_success_change_nothing() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Minio)?;
    set(&site, Fault::FailsAfterWriting)?;
    survives_each_failure(&mut site, &SOME_FAILURES)
}

#[test]
fn a_faulty_store_is_only_an_alarm() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Minio)?;
    without_events(&mut site, |site| {
        for (fault, alarm) in [
            (Fault::Away, "does not answer"),
            (Fault::Slow(Duration::from_millis(500)), "is slow"),
            (Fault::ReadOnly, "does not accept writes"),
            (Fault::Full, "no node could take over: the server answers 507"),
            (Fault::IgnoresCondition, "two nodes could both get its vote"),
        ] {
            set(site, fault)?;
            // A program that starts tests the writes at once, and not after a minute.
            site.start_program(2, "true")?;
            site.wait_for_alarm(1, alarm)?;
            set(site, Fault::None)?;
            site.recover()?;
        }
        Ok(())
    })
}

/// W-09
#[test]
fn wrong_keys_and_a_store_with_several_winners_are_refused() -> Result<()> {
    let site = Site::new(&Conf::new(2), Kind::Minio)?;
    let add = || site.cman(1, &format!("witness add {}", site.arguments));
    set(&site, Fault::IgnoresCondition)?;
    refused(&mut add()?, 1, &["several requests create the same object"])?;
    set(&site, Fault::None)?;
    let other = site.arguments.replace("s3://bucket", "s3://missing");
    refused(&mut site.cman(1, &format!("witness add {other}"))?, 1, &["NoSuchBucket"])?;
    let keys = site.cluster.lab().directory().join("keys.txt");
    fs::write(&keys, format!("access_key_id = {KEY_ID}\nsecret_access_key = wrong-secret\n"))?;
    let printed = refused(&mut add()?, 1, &["403", "check the keys"])?;
    ensure!(!printed.contains("wrong-secret") && !printed.contains(KEY_ID), "{printed}");
    ensure!(!site.run(1, "config show")?.contains("feature_level"), "nothing has changed");
    Ok(())
}

#[test]
fn the_credentials_reach_the_other_node_and_no_output() -> Result<()> {
    let mut site = Site::new(&Conf::new(2), Kind::Minio)?;
    let mut texts = site.add()?;
    // A repetition replaces the keys, and keeps the log.
    let id = site.run(1, "config get //witness/@id")?;
    texts += &site.add()?;
    ensure!(site.run(2, "config get //witness/@id")? == id, "the witness is the same");
    let file = site.cluster.node(2)?.config();
    ensure!(fs::metadata(&file)?.permissions().mode() & 0o007 == 0, "others may read the file");
    let config = fs::read_to_string(&file)?;
    let encoded = config.split("credentials=\"").nth(1).and_then(|it| it.split('"').next());
    let encoded = encoded.context("the other node has the credentials")?;
    set(&site, Fault::ReadOnly)?;
    site.start_program(2, "true")?;
    site.wait_for_alarm(2, "403")?;
    let archive = site.cluster.lab().directory().join("report.tar.gz").display().to_string();
    texts += &site.run(2, &format!("report --output {archive}"))?;
    texts += &run("tar", &["--extract", "--to-stdout", "--file", &archive])?;
    texts += &refused(&mut site.cman(2, "witness status --json")?, 1, &["403"])?;
    set(&site, Fault::None)?;
    site.recover()?;
    for line in ["status", "status --json", "log", "metrics", "config explain", "witness remove -y"]
    {
        texts += &site.run(2, line)?;
    }
    texts += &site.logs();
    texts.extend(site.cluster.nodes().map(|node| node.log()));
    expect_words(&texts, &["credentials=\"***\""])?;
    for secret in [SECRET, KEY_ID, encoded] {
        ensure!(!texts.contains(secret), "{secret} is shown");
    }
    Ok(())
}

/// W-11, W-13
#[test]
fn a_survivor_needs_neither_the_store_nor_the_program_nor_its_old_keys() -> Result<()> {
    // Twice as long as an ordinary vote lasts.
    let outlast_the_vote = || sleep(Duration::from_secs(4));
    let mut site = Site::with_witness(&Conf::new(2), Kind::Minio)?;
    site.run(1, "config level 3 --yes")?;
    site.recover()?;
    let (events, since) = (site.cluster.node(1)?.events()?, now_ns());
    site.survive(&[&[1]], |site| site.power_off(2))?;
    set(&site, Fault::Away)?;
    site.wait_for_alarm(1, "does not answer")?;
    site.end_program(1);
    site.wait_for_alarm(1, "is not using the witness")?;
    outlast_the_vote();
    site.start(1)?;
    site.wait_for_alarm(1, "does not answer")?;
    refused(&mut site.cman(1, "witness status")?, 1, &["keeps it without the store"])?;
    site.start(2)?;
    site.cluster.wait_formed(&[1, 2], BOUND)?;
    site.survive(&[&[1]], |site| site.power_off(2))?;
    site.run(1, "key rotate")?;
    outlast_the_vote();
    let keys = site.replace_keys("second-secret")?;
    set(&site, Fault::None)?;
    site.wait_for_alarm(1, "refuses the keys")?;
    site.run(1, &format!("witness keys {}", keys.display()))?;
    outlast_the_vote();
    site.run(1, "witness status")?;
    let quorum = events.of_kind_since("quorum", since)?;
    ensure!(quorum.iter().all(|it| it.quorate() == Some(true)), "{quorum:?}\n{}", site.logs());
    Ok(())
}

/// W-13
#[test]
fn keys_are_replaced_without_quorum() -> Result<()> {
    let mut site = Site::with_witness(&Conf::new(2), Kind::Minio)?;
    let keys = site.replace_keys("second-secret")?;
    site.power_off(2)?;
    site.wait_for_alarm(1, "refuses the keys")?;
    site.cluster.wait_until("n1 stops", BOUND, |_| Ok(!site.acts(1)?))?;
    refused(&mut site.cman(1, "witness keys")?, 1, &["were not replaced", "403"])?;
    site.run(1, &format!("witness keys {}", keys.display()))?;
    ensure!(site.acts(1)?, "the command ends with quorum");
    site.recover()?;
    ensure!(!site.cluster.node(1)?.run_dir().join("witness-keys").exists(), "the copy remains");
    Ok(())
}
