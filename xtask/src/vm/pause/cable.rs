//! One machine is paused, and the other cannot reach the hypervisor. Both also have their watchdog
//! as a fence method, but it is paused along with its machine, and must not count (FR-21).

use super::pair::{HYPERVISOR, HostedPair};
use crate::vm::{cluster::partner_of, suite::Outcome};
use anyhow::{Context, Result, ensure};
use std::time::Duration;

const ROUNDS: usize = 5;

/// After the fencing has failed, the pause lasts for longer than cman would wait for a watchdog.
const WATCHDOG_WAIT: Duration = Duration::from_secs(30);

pub(super) fn run(pair: &mut HostedPair<'_, '_>) -> Outcome {
    pair.load_watchdog_driver()?;
    pair.cluster.run_on(1, "cman --yes fence watchdog --risk-data-loss=no --timeout 2m")?;

    let mut rows = 0;
    for round in 1..=ROUNDS {
        rows += pause_without_hypervisor(pair).with_context(|| format!("round {round}"))?;
        pair.prepare()?;
    }

    let holder = pair.holder()?;
    pair.stop_database(holder)?;
    pair.check_file_system(holder)?;
    pair.start_database(holder)?;
    Ok(format!("all {rows} rows have survived {ROUNDS} pauses, and the file system is clean"))
}

/// Returns the number of acknowledged rows.
fn pause_without_hypervisor(pair: &mut HostedPair<'_, '_>) -> Result<usize> {
    let paused = pair.holder()?;
    let other = partner_of(paused);
    pair.cluster.lab.cut(other, HYPERVISOR)?;
    pair.cluster.guest(paused)?.pause()?;

    pair.cluster.wait_for(&[other], "cman status --json | grep fencing-failed")?;
    pair.cluster.sleep(WATCHDOG_WAIT)?;
    let mounts = pair.cluster.run_on(other, "cat /proc/mounts")?;
    ensure!(!mounts.contains(" /srv/db "), "n{other} has mounted the disk of n{paused}");

    pair.cluster.guest(paused)?.resume()?;
    pair.cluster.lab.heal()?;
    // Either the resumed machine rejoins first, or the next attempt to fence it switches it off.
    pair.cluster.wait_for(&[other], "cman wait --fenced --timeout 10s")?;
    pair.wait_for_row()?;
    pair.cluster.boot_missing()?;
    pair.wait_until_ready()?;
    let holder = pair.holder()?;
    pair.check_rows(holder)
}
