//! The array has the keys of the nodes but no reservation, and so accepts everybody's writes.
//!
//! A fencing is judged by whether the array rejects a write of its victim afterwards (FR-15).

use super::{
    site::{ARRAY, DISK, Site},
    storage::{is_locked_out, restart},
};
use crate::vm::{cluster::PAIR, load::seconds, scenarios::Outcome};
use anyhow::{Result, ensure};
use rustix::process::Signal;
use std::time::Instant;

/// The file in which the array shows who holds the reservation.
const HOLDER_FILE: &str = "/sys/kernel/config/target/core/iblock_0/db/pr/res_holder";

/// What the fence service logs when it has created a reservation for a fencing.
const RESERVED_FOR_FENCING: &str = "had no reservation";

pub(super) fn pause_active_node(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.run(&PAIR, &release())?;
    site.cluster.signal(1, Signal::STOP)?;
    judge_failover(site)
}

/// This is the state that an attempt of `fence_mpath` leaves on a disk without a reservation. The
/// next attempt reports "Already OFF".
pub(super) fn pause_node_without_key(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.signal(1, Signal::STOP)?;
    let remove_key = on_each_path("--preempt-abort --param-sark=1");
    site.cluster.run_on(2, &format!("{remove_key}\n{}", release()))?;
    judge_failover(site)
}

pub(super) fn wait_for_repair(site: &mut Site<'_, '_>) -> Outcome {
    let start = Instant::now();
    site.cluster.run(&PAIR, &release())?;
    ensure!(!is_reserved(site)?, "the reservation was not released");

    site.cluster.wait_for(&[ARRAY], &format!("grep Initiator {HOLDER_FILE}"))?;
    let restored = start.elapsed();
    site.cluster.wait_for(&[1], "cman check | grep 'lost its reservation'")?;
    for guest in PAIR {
        ensure!(!is_locked_out(site, guest)?, "the new reservation keeps n{guest} out");
    }
    Ok(format!("the reservation was back after {}, and `cman check` warned", seconds(restored)))
}

/// Waits until n2 has taken over from the paused n1, and then lets n1 try to write.
fn judge_failover(site: &mut Site<'_, '_>) -> Outcome {
    let paused = Instant::now();
    let count_repairs =
        format!("journalctl --boot -u cman-fence | grep -c '{RESERVED_FOR_FENCING}' || true");
    ensure!(!is_reserved(site)?, "the reservation was not released");
    let repairs_before = site.cluster.run_on(2, &count_repairs)?;

    let resumed = site.wait_for_failover(paused)?;
    site.cluster.signal(1, Signal::CONT)?;
    // The array has ended the sessions of n1, whose multipath does not know that yet. A write would
    // fail for lack of a path, which says nothing about the reservation.
    site.cluster.wait_for(&[1], &format!("dd if={DISK} of=/dev/null count=1 iflag=direct"))?;
    ensure!(is_locked_out(site, 1)?, "the array accepts the writes of n1 after the failover");

    // The regular check of the devices may have come just before the fencing.
    let is_by_fencing = site.cluster.run_on(2, &count_repairs)? != repairs_before;
    let reserver = if is_by_fencing { "the fencing" } else { "the regular check" };
    restart(site, 1)?;
    site.prepare()?;
    Ok(format!(
        "{reserver} reserved the disk, n2 wrote after {}, and n1 was locked out",
        seconds(resumed)
    ))
}

fn is_reserved(site: &mut Site<'_, '_>) -> Result<bool> {
    Ok(site.cluster.run_on(ARRAY, &format!("cat {HOLDER_FILE}"))?.contains("Initiator"))
}

/// A script that ends the reservation if one of the guest's paths holds it. All keys stay.
fn release() -> String {
    on_each_path("--release")
}

/// A script that sends a command with the guest's key over each of its paths. The key is the number
/// in the guest's name. `sg_turs` first collects any change that the array wants to announce.
fn on_each_path(action: &str) -> String {
    format!(
        "for path in $(ls /sys/block/$(basename $(realpath {DISK}))/slaves); do
            sg_turs --number=3 /dev/$path || true
            sg_persist --out {action} --prout-type=5 --param-rk=$(uname -n | tr -d n) \
                /dev/$path || true
        done"
    )
}
