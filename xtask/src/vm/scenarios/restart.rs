//! Scenarios in which an administrator restarts the daemon, or shuts machines down. An orderly
//! departure needs no fencing, and must hardly delay the others.
//!
//! The virtual machines, or *guests*, share a GFS2 file system. Each runs a workload that
//! increments a counter under a file lock, and *reports* every stored number to the host.

use super::{
    Outcome,
    death::{boot_and_verify, wait_until_mounted},
    formation::{DELAY_OF_GUIDE, LATE, SHORT_DELAY},
};
use crate::vm::{
    cluster::{ALL, COMMAND_MAX, Cluster},
    load::{Load, seconds},
};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

const RESTART: &str =
    "systemctl restart cman && until mountpoint -q /srv/shared; do sleep 0.2; done";

/// The longest time for which the others may wait for a lock.
const GAP_MAX: Duration = Duration::from_secs(20);

/// After this time a guest that did not leave would have been fenced.
const WATCHED: Duration = Duration::from_secs(10);

/// Starts a program that keeps a file open, and ignores SIGTERM. Its unit does not declare that it
/// needs the file system, which makes an orderly shutdown hard.
const OPEN_FILE: &str = "systemd-run --working-directory /srv/shared \
    sh -c 'trap \"\" TERM; exec 3>>open-file; exec sleep infinity'";

/// A guest is switched off in the usual way. Nobody fences it, and the others continue.
pub(super) fn power_off(cluster: &mut Cluster<'_>) -> Outcome {
    const VICTIM: usize = 2;
    let load = Load::start(cluster, "poweroff")?;
    let start = Instant::now();
    let off = shut_down(cluster, &[VICTIM])?;
    cluster.sleep(WATCHED)?;
    cluster.ensure_nobody_fenced(start)?;

    let others = [1, 3];
    let longest = longest_gap(cluster, &others, start)?;
    load.check(cluster, &others)?;
    boot_and_verify(cluster, "after-poweroff", &[VICTIM])?;
    Ok(format!("off after {}, the others waited for at most {}", seconds(off), seconds(longest)))
}

/// All guests shut down at once. One boots alone, and the others follow much later.
pub(super) fn power_off_all(cluster: &mut Cluster<'_>) -> Outcome {
    let load = Load::start(cluster, "shutdown")?;
    cluster.run(&ALL, DELAY_OF_GUIDE)?;
    let start = Instant::now();
    let off = shut_down(cluster, &ALL)?;

    for guest in [3, 2] {
        cluster.boot(&[guest])?;
        cluster.sleep(LATE)?;
    }
    cluster.boot(&[1])?;
    wait_until_mounted(cluster, &ALL)?;
    cluster.ensure_nobody_fenced(start)?;

    let count = load.check(cluster, &ALL)?;
    // GFS2 replays a journal only if its owner did not unmount cleanly.
    let messages = cluster.run(&ALL, "dmesg")?.concat();
    ensure!(!messages.contains("Replaying journal"), "a guest had not unmounted:\n{messages}");
    cluster.run(&ALL, SHORT_DELAY)?;
    Ok(format!("all were off after {}; {count} numbers are there", seconds(off)))
}

/// Shuts guests down while they have a file open. Returns how long that took.
fn shut_down(cluster: &mut Cluster<'_>, guests: &[usize]) -> Result<Duration> {
    cluster.run(guests, OPEN_FILE)?;
    let start = Instant::now();
    for &guest in guests {
        cluster.guest(guest)?.agent()?.start("systemctl poweroff")?;
    }
    cluster.wait("the guests are off", COMMAND_MAX, |cluster| {
        Ok(guests.iter().all(|guest| !cluster.is_on(*guest)))
    })?;
    Ok(start.elapsed())
}

/// Returns the longest time since `start` in which one of these guests did not write. Fails if that
/// reaches [`GAP_MAX`].
pub(super) fn longest_gap(
    cluster: &mut Cluster<'_>,
    guests: &[usize],
    start: Instant,
) -> Result<Duration> {
    let mut longest = Duration::ZERO;
    for &guest in guests {
        longest = longest.max(cluster.longest_gap(guest, start)?.unwrap_or(GAP_MAX));
    }
    ensure!(longest < GAP_MAX, "another guest waited for {}", seconds(longest));
    Ok(longest)
}

/// Restarts cman on one guest after another, while the others keep writing.
pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    let load = Load::start(cluster, "restart")?;
    let mut longest = Duration::ZERO;
    for guest in ALL {
        let start = Instant::now();
        // The program that uses the file system is stopped first.
        cluster.run_on(
            guest,
            "pkill -x shared_counter || true; while pidof shared_counter; do sleep 0.1; done",
        )?;
        // The command returns when the daemon works, and systemd restarts what needs it.
        cluster.run_on(guest, RESTART)?;

        let end = Instant::now();
        load.start_on(cluster, guest)?;
        load.wait_for_reports(cluster, &ALL, end)?;
        let others: Vec<usize> = ALL.into_iter().filter(|&other| other != guest).collect();
        longest = longest.max(longest_gap(cluster, &others, start)?);
    }
    load.check(cluster, &ALL)?;
    Ok(format!("the others waited for at most {}", seconds(longest)))
}
