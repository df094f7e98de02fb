//! Scenarios with faults of the iSCSI storage.
//!
//! Each of the two nodes has two paths to the array, and registers a key on each. At the start of
//! each scenario, n1 runs the service, which keeps writing to the disk.

use super::pair::{ARRAY, DISK, PORTALS, SanPair};
use crate::vm::{
    cluster::{COMMAND_MAX, PAIR},
    load::seconds,
    suite::Outcome,
};
use anyhow::{Context, ensure};
use std::time::{Duration, Instant};

const COUNTER_PROCESS: &str = "pidof shared_counter";

pub(super) fn lose_one_path(pair: &mut SanPair<'_, '_>) -> Outcome {
    let start = Instant::now();
    let process = pair.cluster.run_on(1, COUNTER_PROCESS)?;
    for portal in PORTALS {
        pair.block_portals(1, &[portal])?;

        // One path to each of the two disks fails.
        let are_failed = "test $(multipathd show paths format %t | grep -c failed) = 2";
        pair.cluster.wait_for(&[1], are_failed)?;
        pair.first_write(1, Instant::now())?;
        pair.block_portals(1, &[])?;
        pair.wait_for_paths()?;
    }

    ensure!(pair.cluster.run_on(1, COUNTER_PROCESS)? == process, "the service was restarted");
    let pause = pair.cluster.longest_gap(1, start)?.context("nothing was written")?;
    Ok(format!("writes paused for up to {}", seconds(pause)))
}

pub(super) fn restart_array(pair: &mut SanPair<'_, '_>) -> Outcome {
    // A node registers a lost key again only if it has seen that key on the array since it last
    // joined. A slow guest may still be waiting for that first check.
    pair.cluster.sleep(Duration::from_secs(30))?;

    pair.cluster.power.off(ARRAY)?;
    let failed = Instant::now();
    pair.cluster.boot(&[ARRAY])?;
    pair.start_array()?;
    let outage = failed.elapsed();
    pair.wait_for_paths()?;

    // A node that registers its key locks the other one out, until that one has done the same. Wait
    // for all four registrations, but poll rarely, because the fence agents need the processors.
    let has_keys = format!(
        "until test $(mpathpersist -i -k -d {DISK} | grep -c '^ *0x[12]$') = 4; do sleep 10; done
        mpathpersist -i -r -d {DISK} | grep Key"
    );
    pair.cluster.run_for(&[2], &has_keys, 2 * COMMAND_MAX)?;
    pair.wait_for_writer()?;

    // Find the longest time in which neither guest wrote.
    let mut times = Vec::new();
    for guest in PAIR {
        times.extend(pair.cluster.reports(guest, failed)?.iter().map(|report| report.at));
    }
    times.push(failed);
    times.sort();
    let pause = times.iter().zip(&times[1..]).map(|(one, next)| *next - *one).max();
    let pause = pause.context("nothing was written")?;
    Ok(format!("the array was away for {}, and writes for {}", seconds(outage), seconds(pause)))
}
