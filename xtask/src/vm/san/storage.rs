//! Faults of the storage, and fencing by SCSI reservations.

use super::site::{ARRAY, DISK, FILE_SYSTEM_MB, PORTALS, Site};
use crate::vm::{
    cluster::{COMMAND_MAX, PAIR},
    load::seconds,
    scenarios::Outcome,
};
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

const COUNTER_PROCESS: &str = "pidof shared_counter";

pub(super) fn lose_one_path(site: &mut Site<'_, '_>) -> Outcome {
    let (start, process) = (Instant::now(), site.cluster.run_on(1, COUNTER_PROCESS)?);
    for portal in PORTALS {
        site.block_portals(1, &[portal])?;
        let are_failed = "test $(multipathd show paths format %t | grep -c failed) = 2";
        site.cluster.wait_for(&[1], are_failed)?;
        site.first_write(1, Instant::now())?;
        site.block_portals(1, &[])?;
        site.wait_for_paths()?;
    }
    ensure!(site.cluster.run_on(1, COUNTER_PROCESS)? == process, "the service was restarted");
    let pause = site.cluster.longest_gap(1, start)?.context("nothing was written")?;
    Ok(format!("writes paused for up to {}", seconds(pause)))
}

pub(super) fn lose_all_paths(site: &mut Site<'_, '_>) -> Outcome {
    site.block_portals(1, &PORTALS)?;
    let resumed = site.wait_for_failover(Instant::now())?;
    // Writes that multipath has queued must not reach the disk when the paths return.
    site.block_portals(1, &[])?;
    site.wait_for_paths()?;
    if is_locked_out(site, 1)? {
        restart(site, 1)?;
    }
    Ok(format!("n2 wrote after {}", seconds(resumed)))
}

pub(super) fn reboot(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.run_on(2, "dmesg --clear")?;
    let start = Instant::now();
    restart(site, 1)?;
    let resumed = site.wait_for_failover(start)?;
    let kernel_log = site.cluster.run_on(2, "dmesg | grep EXT4")?;
    ensure!(kernel_log.contains("mounted"), "the kernel of n2 has logged no mount: {kernel_log}");
    ensure!(!kernel_log.contains("recovery"), "n1 did not unmount cleanly: {kernel_log}");
    // Its sessions with the array are new, and need their keys.
    site.prepare()?;
    Ok(format!("n2 wrote after {}, and n1 after its boot", seconds(resumed)))
}

pub(super) fn cut_off(site: &mut Site<'_, '_>) -> Outcome {
    ensure!(!is_locked_out(site, 1)?, "n1 cannot write before it is fenced");
    // The cluster uses only this network, so n1 keeps one path to the array.
    site.cluster.guest(1)?.set_carrier_of(0, false)?;
    let resumed = site.wait_for_failover(Instant::now())?;
    ensure!(is_locked_out(site, 1)?, "n1 can still write after the failover");
    restart(site, 1)?;
    site.prepare()?;
    Ok(format!("n2 wrote after {}; n1 was locked out until its reboot", seconds(resumed)))
}

pub(super) fn restart_array(site: &mut Site<'_, '_>) -> Outcome {
    // A node repairs its key only if it has seen the key since it last joined. An emulated one may
    // still be waiting for that answer.
    site.cluster.pass(Duration::from_secs(30))?;
    site.cluster.power.off(ARRAY)?;
    let failed = Instant::now();
    site.cluster.boot(&[ARRAY])?;
    site.start_array()?;
    let outage = failed.elapsed();
    site.wait_for_paths()?;
    // A node that registers its key locks the other one out, until that one has done the same. The
    // guests need their processors for the agents, so they are asked rarely.
    let has_keys = format!(
        "until test $(mpathpersist -i -k -d {DISK} | grep -c '^ *0x[12]$') = 4; do sleep 10; done
        mpathpersist -i -r -d {DISK} | grep Key"
    );
    site.cluster.run_for(&[2], &has_keys, 2 * COMMAND_MAX)?;
    site.writer()?;
    let mut times = Vec::new();
    for guest in PAIR {
        times.extend(site.cluster.reports(guest, failed)?.iter().map(|report| report.at));
    }
    times.push(failed);
    times.sort();
    let pause = times.iter().zip(&times[1..]).map(|(one, next)| *next - *one).max();
    let pause = pause.context("nothing was written")?;
    Ok(format!("the array was away for {}, and writes for {}", seconds(outage), seconds(pause)))
}

/// Whether the array rejects a write of this guest. Any other error fails the scenario.
pub(super) fn is_locked_out(site: &mut Site<'_, '_>, guest: usize) -> Result<bool> {
    let write = format!(
        "dd if=/dev/zero of={DISK} bs=1M seek={FILE_SYSTEM_MB} count=1 oflag=direct 2>&1 || true"
    );
    let printed = site.cluster.run_on(guest, &write)?;
    // This is the message for the error number of a reservation conflict.
    let is_rejected = printed.contains("Invalid exchange");
    ensure!(is_rejected || printed.contains("1+0 records out"), "n{guest}: {printed}");
    Ok(is_rejected)
}

/// Shuts a guest down as an operator does, and boots it again.
pub(super) fn restart(site: &mut Site<'_, '_>, guest: usize) -> Result<()> {
    site.cluster.guest(guest)?.agent()?.start("systemctl reboot")?;
    site.cluster.wait("the guest has shut down", 2 * COMMAND_MAX, |cluster| {
        Ok(cluster.power.process(guest).is_none())
    })?;
    site.cluster.boot(&[guest])
}
