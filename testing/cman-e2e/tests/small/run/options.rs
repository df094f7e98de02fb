//! Tests the options of `cman run`, which runs a command under a cluster-wide lock, and the output
//! of `cman lock list`.

use super::{
    Background, NOT_OBTAINED, cman, ends_with, formed, requests, run, succeeds, wait_for_requests,
};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, printed},
    timeout::TIMEOUT,
};
use rustix::process::Signal;
use std::time::{Duration, Instant};

#[test]
fn a_try_and_a_timeout_do_not_run_the_command() -> Result<()> {
    let mut cluster = formed(3)?;
    let mut holder = Background::start(&cluster, run(&cluster, 1, "job", "echo holds; read x")?)?;
    holder.wait_for(&cluster, "holds")?;

    // Runs a job that must not get its lock, and returns its standard error.
    let missed = |cluster: &_, node, options| -> Result<String> {
        let output = ends_with(&mut run(cluster, node, options, "echo ran")?, NOT_OBTAINED)?;
        ensure!(output.stdout.is_empty(), "{}", printed(&output));
        Ok(String::from_utf8(output.stderr)?)
    };
    ensure!(missed(&cluster, 2, "job --try")?.is_empty(), "cron would mail this");
    expect_words(&missed(&cluster, 2, "job --try --verbose")?, &["n1 holds the lock"])?;
    let begun = Instant::now();
    expect_words(&missed(&cluster, 2, "job --timeout 0.5")?, &["job was not obtained in"])?;
    ensure!(begun.elapsed() >= Duration::from_millis(500));
    succeeds(&mut run(&cluster, 2, "other --try", "true")?)?;

    // Once the holder has finished, a try succeeds.
    holder.type_in("\n")?;
    holder.ends_with(&cluster, 0)?;
    succeeds(&mut run(&cluster, 2, "job --try", "true")?)?;

    // A missing quorum is reported even without `--verbose`.
    cluster.lab_mut().partition(&[&[1, 2], &[3]])?;
    cluster.wait_until("n3 has no quorum", TIMEOUT, |cluster| {
        Ok(!cluster.node(3)?.status()?.quorum.quorate)
    })?;
    expect_words(&missed(&cluster, 3, "job --try")?, &["no quorum"])
}

#[test]
fn a_short_job_keeps_its_lock_for_the_given_time() -> Result<()> {
    let cluster = formed(2)?;
    let job = "echo done; exit 3";
    let mut first = Background::start(&cluster, run(&cluster, 1, "job --try --hold-for 1h", job)?)?;
    first.wait_for(&cluster, "done")?;

    // The job has ended, but its lock is held until a signal cuts the hour short.
    ends_with(&mut run(&cluster, 2, "job --timeout 3", "true")?, NOT_OBTAINED)?;
    first.signal(Signal::TERM)?;
    first.ends_with(&cluster, 3)?;

    let begun = Instant::now();
    ends_with(&mut run(&cluster, 2, "job --try --hold-for 1s", job)?, 3)?;
    ensure!(begun.elapsed() >= Duration::from_secs(1));
    ensure!(requests(&cluster, 2)?.is_empty(), "the lock was not released");
    Ok(())
}

#[test]
fn the_list_has_the_holder_and_then_the_waiters() -> Result<()> {
    let mut cluster = formed(3)?;
    // `CMAN_LOCK_TOKEN` is the fencing token, the number that identifies this grant of the lock.
    let holds = "echo holds $CMAN_LOCK_TOKEN; read secret";
    let holder = Background::start(&cluster, run(&cluster, 2, "größe", holds)?)?;
    holder.wait_for(&cluster, "\n")?;
    let mut waiter = Background::start(&cluster, run(&cluster, 3, "größe", "true")?)?;
    wait_for_requests(&cluster, 2)?;

    let listed = requests(&cluster, 1)?;
    let first = &listed[0];
    let second = &listed[1];
    ensure!(holder.output() == format!("holds {}\n", first["token"]), "{first}");
    ensure!(first["lock"] == "größe" && first["state"] == "holds" && first["node_id"] == 2);
    ensure!(first["note"] == format!("sh, process {}", holder.child.id()), "{first}");
    ensure!(
        second["token"].is_null() && second["waits_because"] == "n2 holds the lock",
        "{second}"
    );

    // The columns stay aligned, although the name has characters of several bytes.
    let table = succeeds(&mut cman(&cluster, 1, "lock list")?)?;
    expect_words(
        &table,
        &["Lock   Node  State  Token", "größe  n2    holds", "größe  n3    waits"],
    )?;

    // A waiter gives up when its daemon stops.
    cluster.node_mut(3)?.stop(TIMEOUT)?;
    waiter.ends_with(&cluster, NOT_OBTAINED)?;
    expect_words(&waiter.output(), &["the cluster daemon has stopped"])
}

#[test]
fn invalid_arguments_are_refused() -> Result<()> {
    let cluster = formed(1)?;
    // The name of a lock may have 128 bytes.
    let long = "x".repeat(129);
    for (options, words) in [
        ("service/web", "belong to services"),
        (&long, "129 bytes"),
        ("job --try --timeout 1", "cannot be used with"),
        ("job --hold-for soon", "expected seconds"),
    ] {
        expect_words(
            &printed(&ends_with(&mut run(&cluster, 1, options, "true")?, EXIT_ERROR)?),
            &[words],
        )?;
    }
    expect_words(
        &printed(&ends_with(&mut cman(&cluster, 1, "run job")?, EXIT_ERROR)?),
        &["-- <COMMAND>"],
    )
}
