//! Scenarios in which a machine fails, is fenced, and comes back.
//!
//! The virtual machines, or *guests*, share a GFS2 file system. Each runs a workload that
//! increments a counter under a file lock, and *reports* every stored number to the host. The
//! survivors must not write until the victim is off, because it may still hold locks.

use super::Outcome;
use crate::vm::{
    cluster::{ALL, COMMAND_MAX, Cluster, RecoveryTimes},
    load::{Load, MOUNT, seconds},
};
use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// How long the answer of the fence device is held back, to see that the others wait for it.
const FENCING_DELAY: Duration = Duration::from_secs(8);

/// How long a guest is paused.
const PAUSE: Duration = Duration::from_secs(30);

/// For this long, a guest may still report writes under locks that it already had.
const LOCK_GRACE: Duration = Duration::from_secs(2);

/// How a guest fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Killed,
    Disconnected,
    Paused,
}

/// One guest fails and comes back. `name` is the directory of the workload, and must not have been
/// used before.
pub(super) fn run(
    cluster: &mut Cluster<'_>,
    name: &str,
    victim: usize,
    failure: Failure,
) -> Outcome {
    let load = Load::start(cluster, name)?;
    let times = fail_and_recover(cluster, &load, victim, failure)?;
    let count = load.check(cluster, &others(victim))?;
    let back = boot_and_verify(cluster, &format!("after-{name}"), &[victim])?;
    if failure == Failure::Killed {
        cluster.last_recovery = Some(times);
    }
    Ok(format!(
        "writing resumed {} after the failure, without the fence device; {count} numbers are \
         there; back after {}",
        seconds(times.total()),
        seconds(back)
    ))
}

fn others(victim: usize) -> Vec<usize> {
    ALL.into_iter().filter(|&guest| guest != victim).collect()
}

/// Makes the victim fail, and waits until the others write again.
pub(super) fn fail_and_recover(
    cluster: &mut Cluster<'_>,
    load: &Load,
    victim: usize,
    failure: Failure,
) -> Result<RecoveryTimes> {
    let survivors = others(victim);
    cluster.run(&survivors, "dmesg --clear")?;

    cluster.power.hold_requests();
    let failed_at = Instant::now();
    match failure {
        Failure::Killed => cluster.power.off(victim)?,
        Failure::Disconnected => cluster.partition(&[&survivors, &[victim]])?,
        Failure::Paused => cluster.signal(victim, Signal::STOP)?,
    }
    let requested_at = wait_for_request(cluster, victim, failed_at)?;
    if failure == Failure::Paused {
        cluster.sleep(PAUSE.saturating_sub(failed_at.elapsed()))?;
        cluster.signal(victim, Signal::CONT)?;
    }

    // While the fencing is held back, nobody may write.
    cluster.sleep(FENCING_DELAY)?;
    for &guest in &survivors {
        let early = cluster.reports(guest, requested_at + LOCK_GRACE)?.len();
        ensure!(early == 0, "n{guest} wrote {early} times before n{victim} was fenced");
    }
    // It may still run, but it has lost the others, and with them the right to write.
    let alone = cluster.reports(victim, requested_at + LOCK_GRACE)?.len();
    ensure!(alone == 0, "n{victim} wrote {alone} times after it was separated");

    // After the fencing, the survivors must replay the victim's journal and continue.
    cluster.power.release_requests();
    let what = format!("n{victim} is off");
    cluster.wait(&what, COMMAND_MAX, |cluster| {
        Ok(switched_off_at(cluster, victim, failed_at).is_some())
    })?;
    let off = switched_off_at(cluster, victim, failed_at).context("no answer")?;
    let resumed = load.wait_for_reports(cluster, &survivors, off)?;
    let late = cluster.reports(victim, off + LOCK_GRACE)?.len();
    ensure!(late == 0, "n{victim} wrote {late} times after it was fenced");
    let messages = cluster.run(&survivors, "dmesg")?.concat();
    ensure!(messages.contains("Journal replayed"), "no journal was replayed:\n{messages}");
    cluster.lab.heal_all()?;
    Ok(RecoveryTimes { detection: requested_at - failed_at, recovery: resumed - off })
}

/// Waits for a request to fence the victim, and returns when it arrived.
fn wait_for_request(cluster: &mut Cluster<'_>, victim: usize, start: Instant) -> Result<Instant> {
    let what = format!("n{victim} is to be fenced");
    cluster.wait(&what, COMMAND_MAX, |cluster| {
        Ok(!cluster.power.requests(victim, start).is_empty())
    })?;
    let requests = cluster.power.requests(victim, start);
    Ok(requests.first().context("no request")?.requested_at)
}

fn switched_off_at(cluster: &Cluster<'_>, victim: usize, start: Instant) -> Option<Instant> {
    cluster.power.requests(victim, start).iter().find_map(|request| request.done)
}

/// Boots these guests, which must mount the file system without any manual step, and checks with a
/// new workload that all guests can write. Returns the time until the mounts.
pub(super) fn boot_and_verify(
    cluster: &mut Cluster<'_>,
    name: &str,
    guests: &[usize],
) -> Result<Duration> {
    let start = Instant::now();
    cluster.boot(guests)?;
    wait_until_mounted(cluster, guests)?;
    let back = start.elapsed();
    let load = Load::start(cluster, name)?;
    load.check(cluster, &ALL)?;
    Ok(back)
}

pub(super) fn wait_until_mounted(cluster: &mut Cluster<'_>, guests: &[usize]) -> Result<()> {
    let mounted = format!("until mountpoint -q {MOUNT}; do sleep 0.5; done");
    cluster.run_for(guests, &mounted, 2 * COMMAND_MAX).map(drop)
}

/// The coordinator, which is the node that proposed the current membership, dies while the others
/// recover from the death of another guest.
pub(super) fn coordinator(cluster: &mut Cluster<'_>) -> Outcome {
    let status = cluster.run_on(1, "cman_tool status --json")?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    let coordinator = status.pointer("/view/coordinator").and_then(serde_json::Value::as_u64);
    let coordinator = usize::try_from(coordinator.context("there is no coordinator")?)?;
    let others = others(coordinator);
    let [survivor, first] = others.as_slice() else { bail!("too few guests") };

    // Give the survivor enough votes to have quorum alone.
    cluster.run_on(*survivor, &format!("cman_tool votes -v 3 -n n{survivor}"))?;
    let load = Load::start(cluster, "coordinator")?;

    // Hold the fencing of the first victim back, so that its recovery is still in progress when the
    // coordinator dies.
    cluster.power.hold_requests();
    let failed_at = Instant::now();
    cluster.power.off(*first)?;
    wait_for_request(cluster, *first, failed_at)?;
    cluster.power.off(coordinator)?;
    // The lock manager fences one node after the other, so there is no second request yet.
    cluster.wait("the last guest has quorum alone", COMMAND_MAX, |cluster| {
        let alone = cluster.run_on(*survivor, "cman_tool status --json")?;
        let alone: serde_json::Value = serde_json::from_str(&alone)?;
        let members = alone.pointer("/view/members").and_then(serde_json::Value::as_array);
        Ok(members.is_some_and(|members| members.len() == 1)
            && alone.pointer("/quorum/quorate") == Some(&true.into()))
    })?;

    cluster.power.release_requests();
    let off = Instant::now();
    let resumed = load.wait_for_reports(cluster, &[*survivor], off)? - off;
    let count = load.check(cluster, &[*survivor])?;

    boot_and_verify(cluster, "after-coordinator", &[*first, coordinator])?;
    cluster.run_on(*survivor, "cman_tool votes -v 1 && cman_tool expected -e 3")?;
    Ok(format!("the last guest resumed after {}; {count} numbers are there", seconds(resumed)))
}
