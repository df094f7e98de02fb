//! Tests the *tolerance*, the longest network outage or pause of a machine that must have no effect
//! on the cluster.
//!
//! The timeouts are derived from it, so a longer tolerance slows failover down. An interruption
//! that uses up more than half of it is recorded as a *near miss* (R-268).

use crate::cman::{cman, done, fresh_machines, guard};
use anyhow::{Result, ensure};
use cman_client::{Connection, Socket};
use cman_e2e::{
    attempt::{bounded, expect_words, printed},
    binaries,
    cases::{Scale, WatchedCluster},
    conf::Conf,
    timeout::TIMEOUT,
};
use serde_json::Value;
use std::{fs, os::unix::fs::symlink, thread::sleep, time::Duration};

#[test]
fn a_new_cluster_tolerates_five_seconds_unless_it_is_told_otherwise() -> Result<()> {
    for (options, expected_ms) in [("", 5000), ("--tolerate 1s", 1000)] {
        let cluster = fresh_machines(1)?;
        done(&cluster, 1, &format!("init alpha n1 {options}"))?;
        let shown: Value = done(&cluster, 1, "config tolerate --json")?.parse()?;
        ensure!(shown["tolerance_ms"] == expected_ms, "{options}: {shown}");
    }
    Ok(())
}

/// The tolerance is long, so that a busy machine cannot stretch the pause beyond it.
#[test]
fn a_running_cluster_gets_a_tolerance_and_reports_a_near_miss() -> Result<()> {
    let mut cluster = binaries::cluster(&Scale::short().conf(3))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    done(&cluster, 1, "config tolerate 10s")?;
    expect_words(&done(&cluster, 2, "config explain")?, &["Interruptions of up to 10 s"])?;
    // The leases, the times for which nodes may act without a renewal, become long with the next
    // heartbeats.
    sleep(Duration::from_secs(2));

    // A pause of 6 s is a near miss. It must not change the membership, which the epoch numbers.
    let mut daemon = Connection::open(&cluster.node(1)?.run_dir(), Socket::Public, "watcher")?;
    let mut epoch = || anyhow::Ok(daemon.status()?.view.map(|view| view.epoch));
    let before = epoch()?;
    cluster.node(3)?.pause()?;
    sleep(Duration::from_secs(6));
    cluster.node(3)?.resume()?;
    cluster.wait_until("the near miss is in the history", TIMEOUT, |cluster| {
        Ok(done(cluster, 1, "log")?.contains("near miss: n3 was paused for"))
    })?;
    expect_words(&done(&cluster, 3, "metrics")?, &["cman_near_miss_ratio 0."])?;
    ensure!(epoch()? == before, "the view has changed");

    let lowered = cman(&cluster, 1, "config tolerate 2s")?.output()?;
    expect_words(&printed(&lowered), &["earlier, longer timeouts still slow down a failover"])
}

/// A *guard* is the program that feeds a node's watchdog, and promises the cluster that the node
/// stops within a certain time after it has lost quorum (FR-09). The
/// watchdog's timeout must outlast a tolerated pause, so it changes with the tolerance.
#[test]
fn the_watchdogs_follow_the_tolerance() -> Result<()> {
    let cluster = &WatchedCluster::of(&Conf::new(3))?.cluster;
    let directory = cluster.lab().directory();
    let watchdog = directory.join("watchdog");
    fs::write(&watchdog, "")?;
    symlink(cluster.node(1)?.program("cman-guard"), directory.join("fence_cman"))?;
    let run = |line: &str| anyhow::Ok(printed(&bounded(&mut cman(cluster, 1, line)?, TIMEOUT)?));

    done(cluster, 1, "config tolerate 5s")?;
    // A guard exits if the configuration has no `<guard>`. So the command first adds that element,
    // and gives up waiting for the guards. The test then starts them, and repeats the command.
    let set_up = format!(
        "fence watchdog /no/program --risk-data-loss --yes --device {}",
        watchdog.display()
    );
    let words = ["is now 6 s", "takes about 15 s"];
    expect_words(&run(&format!("{set_up} --timeout 1"))?, &words)?;
    cluster.wait_until("all files have the guard", TIMEOUT, |cluster| {
        let mut files = cluster.nodes().map(|node| fs::read_to_string(node.config()));
        Ok(files.all(|file| file.is_ok_and(|text| text.contains("<guard"))))
    })?;
    let mut guards =
        cluster.nodes().map(|node| guard(node, &watchdog)).collect::<Result<Vec<_>>>()?;
    expect_words(&run(&format!("{set_up} --timeout 50"))?, &["n1, n2, n3 are armed"])?;
    expect_words(&run("config explain")?, &["6 s of the watchdog"])?;

    // The watchdog's timeout stays one second above the tolerance.
    expect_words(&run("config tolerate 10s")?, &["is now 11 s", "5 s slower"])?;
    expect_words(&run(&format!("{set_up} --timeout 50"))?, &["n1, n2, n3 are armed"])?;

    // The guard of n3 dies, so its promise still has the old timeout. The same would happen if its
    // driver refused the new one.
    guards.pop();
    expect_words(&run("config tolerate 5s")?, &["5 s faster", "no longer counts as fencing for"])
}
