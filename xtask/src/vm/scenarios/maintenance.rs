//! An operator announces an outage of the whole network with `cman maintenance begin`. The cluster
//! must then tolerate it: no change of membership, no loss of quorum, no restart, no recovery of
//! GFS2, and no fencing.
//!
//! The virtual machines, or *guests*, share a GFS2 file system. Each runs a workload that
//! increments a counter under a file lock, and *reports* every stored number to the host.

use super::{
    Outcome,
    silence::{LOSSES, RING, drop_packets},
};
use crate::vm::{
    cluster::{ALL, Cluster},
    guest::Carrier,
    load::{Load, seconds},
};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

const OUTAGE: Duration = Duration::from_secs(30);

/// Prints how many lines the lock manager and GFS2 have logged about recoveries.
const RECOVERIES: &str = "dmesg | grep -cE 'dlm_recover|jid='";

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    let start = Instant::now();
    let load = Load::start(cluster, "maintenance")?;

    // The output of this script must be the same before and after the outages.
    let history = format!("{RING}; {LOSSES}; pidof cmand dlm_controld; {RECOVERIES}");
    let before = cluster.run(&ALL, &history)?;

    cluster.run_on(1, &format!("cman maintenance begin --outage {}", OUTAGE.as_secs()))?;
    drop_packets(cluster, OUTAGE)?;
    let after_drop = time_until_writing(cluster, &load)?;
    remove_carrier(cluster)?;
    let after_carrier = time_until_writing(cluster, &load)?;
    let count = load.check(cluster, &ALL)?;
    cluster.run_on(1, "cman maintenance end")?;

    let after = cluster.run(&ALL, &history)?;
    ensure!(after == before, "`{history}` printed {before:?} before, and now {after:?}");
    cluster.ensure_nobody_fenced(start)?;
    Ok(format!(
        "writing resumed {} after dropped packets, and {} after no carrier; {count} numbers are \
         there",
        seconds(after_drop),
        seconds(after_carrier)
    ))
}

fn time_until_writing(cluster: &mut Cluster<'_>, load: &Load) -> Result<Duration> {
    let repaired = Instant::now();
    Ok(load.wait_for_reports(cluster, &ALL, repaired)? - repaired)
}

fn remove_carrier(cluster: &mut Cluster<'_>) -> Result<()> {
    let end = Instant::now() + OUTAGE;
    for guest in ALL {
        cluster.guest(guest)?.set_carrier(Carrier::Off)?;
    }
    cluster.run(&ALL, "while grep 1 /sys/class/net/eth*/carrier; do sleep 0.5; done")?;
    cluster.sleep(end.saturating_duration_since(Instant::now()))?;
    for guest in ALL {
        cluster.guest(guest)?.set_carrier(Carrier::On)?;
    }
    Ok(())
}
