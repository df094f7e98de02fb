//! Scenarios with faults of the iSCSI storage, and with fencing by SCSI reservations.
//!
//! Each of the two nodes has two paths to the array, and registers a key on each. A node is fenced
//! by removing its key, after which the array rejects its writes: it is *locked out* until it
//! reboots. At the start of each scenario, n1 runs the service, which keeps writing to the disk.

use super::pair::{ARRAY, DISK, FILE_SYSTEM_MB, PORTALS, SanPair};
use crate::vm::{
    cluster::{COMMAND_MAX, PAIR},
    guest::Carrier,
    load::seconds,
    suite::Outcome,
};
use anyhow::{Context, Result, ensure};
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

pub(super) fn lose_all_paths(pair: &mut SanPair<'_, '_>) -> Outcome {
    pair.block_portals(1, &PORTALS)?;
    let resumed = pair.wait_for_failover(Instant::now())?;
    // Writes that multipath has queued must not reach the disk when the paths return.
    pair.block_portals(1, &[])?;
    pair.wait_for_paths()?;
    if is_locked_out(pair, 1)? {
        restart(pair, 1)?;
    }
    Ok(format!("n2 wrote after {}", seconds(resumed)))
}

pub(super) fn reboot(pair: &mut SanPair<'_, '_>) -> Outcome {
    pair.cluster.run_on(2, "dmesg --clear")?;
    let start = Instant::now();
    restart(pair, 1)?;
    let resumed = pair.wait_for_failover(start)?;

    let kernel_log = pair.cluster.run_on(2, "dmesg | grep EXT4")?;
    ensure!(kernel_log.contains("mounted"), "the kernel of n2 has logged no mount: {kernel_log}");
    ensure!(!kernel_log.contains("recovery"), "n1 did not unmount cleanly: {kernel_log}");
    // n1 has new iSCSI sessions, which need its key. `prepare` moves the service back to n1,
    // which proves that it can write through them.
    pair.prepare()?;
    Ok(format!("n2 wrote after {}, and n1 after its boot", seconds(resumed)))
}

pub(super) fn cut_off(pair: &mut SanPair<'_, '_>) -> Outcome {
    ensure!(!is_locked_out(pair, 1)?, "n1 cannot write before it is fenced");
    // The cluster uses only this network, so n1 keeps one path to the array.
    pair.cluster.guest(1)?.set_carrier_of(0, Carrier::Off)?;
    let resumed = pair.wait_for_failover(Instant::now())?;
    ensure!(is_locked_out(pair, 1)?, "n1 can still write after the failover");
    restart(pair, 1)?;
    pair.prepare()?;
    Ok(format!("n2 wrote after {}; n1 was locked out until its reboot", seconds(resumed)))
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

/// Whether the array rejects a write of this guest. Any other error fails the scenario.
pub(super) fn is_locked_out(pair: &mut SanPair<'_, '_>, guest: usize) -> Result<bool> {
    let write = format!(
        "dd if=/dev/zero of={DISK} bs=1M seek={FILE_SYSTEM_MB} count=1 oflag=direct 2>&1 || true"
    );
    let printed = pair.cluster.run_on(guest, &write)?;
    // This is the message for the error number of a reservation conflict.
    let is_rejected = printed.contains("Invalid exchange");
    ensure!(is_rejected || printed.contains("1+0 records out"), "n{guest}: {printed}");
    Ok(is_rejected)
}

/// Shuts a guest down as an operator does, and boots it again.
pub(super) fn restart(pair: &mut SanPair<'_, '_>, guest: usize) -> Result<()> {
    pair.cluster.guest(guest)?.agent()?.start("systemctl reboot")?;
    pair.cluster
        .wait("the guest has shut down", 2 * COMMAND_MAX, |cluster| Ok(!cluster.is_on(guest)))?;
    pair.cluster.boot(&[guest])
}
