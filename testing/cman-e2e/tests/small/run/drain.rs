//! Tests how `cman node drain` treats jobs, the commands that `cman run` runs under a cluster-wide
//! lock.
//!
//! An operator drains a node before working on it. The drain waits for the jobs that are running
//! there, and the node starts no new ones until `cman node resume`.

use super::{
    Background, NOT_OBTAINED, cman, command::script, ends_with, formed, run, succeeds,
    wait_for_requests,
};
use anyhow::{Result, ensure};
use cman_e2e::attempt::{EXIT_TIMED_OUT, expect_words, printed};

#[test]
fn a_drain_waits_for_a_job_and_lets_it_take_further_locks() -> Result<()> {
    let cluster = formed(2)?;
    let text = "exec cman run backup -- sh -c 'echo holds; read x; cman run step -- true'";
    let mut job = Background::start(&cluster, script(&cluster, text)?)?;
    job.wait_for(&cluster, "holds")?;

    // The drain cannot finish while the job runs.
    let timed_out =
        ends_with(&mut cman(&cluster, 2, "node drain n1 --timeout 1")?, EXIT_TIMED_OUT)?;
    expect_words(&printed(&timed_out), &["still running on n1: backup (sh, process"])?;
    let mut drain = Background::start(&cluster, cman(&cluster, 2, "node drain n1")?)?;
    drain.wait_for(&cluster, "Waiting for the jobs on n1: backup")?;

    // The job goes on, and takes a second lock although its node is being drained.
    job.type_in("\n")?;
    job.ends_with(&cluster, 0)?;
    drain.ends_with(&cluster, 0)
}

#[test]
fn a_drained_node_starts_neither_new_nor_waiting_jobs() -> Result<()> {
    let cluster = formed(2)?;

    // n2 runs two jobs, and n1 waits for both locks.
    let start =
        |node, name| Background::start(&cluster, run(&cluster, node, name, "echo ran; cat")?);
    let mut short = start(2, "short")?;
    let long = start(2, "long")?;
    short.wait_for(&cluster, "ran")?;
    long.wait_for(&cluster, "ran")?;
    let waiters = [start(1, "short")?, start(1, "long")?];
    wait_for_requests(&cluster, 4)?;

    succeeds(&mut cman(&cluster, 1, "node drain n1")?)?;
    // Closing its input ends the job `short`, so one lock becomes free, while the other stays
    // taken. Neither waiter may run, and nor may a new job.
    drop(short.child.stdin.take());
    for mut job in waiters.into_iter().chain([start(1, "new --try")?]) {
        job.ends_with(&cluster, NOT_OBTAINED)?;
        expect_words(&job.output(), &["n1 is drained", "cman node resume n1"])?;
        ensure!(!job.output().contains("ran"), "{}", job.output());
    }

    // n2 is not affected, and n1 runs jobs again after `node resume`.
    succeeds(&mut run(&cluster, 2, "new --try", "true")?)?;
    succeeds(&mut cman(&cluster, 1, "node resume n1")?)?;
    succeeds(&mut run(&cluster, 1, "new", "true")?).map(drop)
}

/// Three locks are held on n1: the one that Samba's CTDB keeps for as long as it leads, one that
/// `--hold-for` keeps after its job has ended, and that of the job which runs the drain.
#[test]
fn a_drain_does_not_wait_for_ctdb_an_ended_job_or_its_own_job() -> Result<()> {
    let cluster = formed(1)?;
    let ctdb = Background::start(&cluster, cman(&cluster, 1, "lock ctdb")?)?;
    let ended = Background::start(&cluster, run(&cluster, 1, "daily --hold-for 1h", "echo ran")?)?;
    // `cman lock ctdb` prints 0 when it holds its lock.
    ctdb.wait_for(&cluster, "0")?;
    ended.wait_for(&cluster, "ran")?;

    let drain = ends_with(&mut script(&cluster, "cman run upgrade -- cman node drain n1")?, 0)?;
    expect_words(&printed(&drain), &["does not wait for", "(CTDB, ", "daily (", "upgrade ("])
}
