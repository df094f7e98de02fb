//! A shared LVM volume is active exclusively on one virtual machine, or *guest*, under a lock of
//! the kernel's lock manager. Another guest must be able to activate it after the death of the
//! first one, but not before.

use super::{Outcome, death, formation};
use crate::vm::{
    cluster::{COMMAND_MAX, Cluster},
    load::seconds,
};
use anyhow::ensure;
use std::time::Instant;

/// The guest on which the guide activates the volume.
const OWNER: usize = 1;

/// The guest that takes it over.
const SUCCESSOR: usize = 2;

/// Activates the volume exclusively.
const ACTIVATE: &str = "lvchange --activate ey data/one";

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    formation::follow(cluster, "Volumes for one machine at a time")?;
    cluster.run_on(OWNER, "echo written >/dev/data/one && sync /dev/data/one")?;
    let refused = cluster.run_on(SUCCESSOR, ACTIVATE);
    ensure!(refused.is_err(), "two guests have activated the volume");

    let start = Instant::now();
    cluster.power.off(OWNER)?;
    let what = "another guest activates the volume";
    cluster.wait(what, COMMAND_MAX, |cluster| Ok(cluster.run_on(SUCCESSOR, ACTIVATE).is_ok()))?;
    let taken = start.elapsed();
    let content = cluster.run_on(SUCCESSOR, "head -c 7 /dev/data/one")?;
    ensure!(content == "written", "the volume contains {content:?}");

    cluster.run_on(SUCCESSOR, "lvchange --activate n data/one")?;
    death::boot_and_verify(cluster, "after-volumes", &[OWNER])?;
    Ok(format!("taken over {} after the death", seconds(taken)))
}
