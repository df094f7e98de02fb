//! GFS2 bears the outages of the whole network that a maintenance has announced.

use super::{
    Outcome,
    silence::{LOSSES, RING, drop_packets},
};
use crate::vm::{
    cluster::{ALL, Cluster},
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
    ALL.into_iter().try_for_each(|guest| cluster.guest(guest)?.set_carrier(false))?;
    cluster.run(&ALL, "while grep 1 /sys/class/net/eth*/carrier; do sleep 0.5; done")?;
    cluster.pass(end.saturating_duration_since(Instant::now()))?;
    ALL.into_iter().try_for_each(|guest| cluster.guest(guest)?.set_carrier(true))
}
