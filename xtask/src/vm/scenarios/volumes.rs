//! A logical volume that is active on one guest is taken over after the death of that guest.

use super::{Outcome, death, formation};
use crate::vm::{
    cluster::{COMMAND_MAX, Cluster},
    load::seconds,
};
use anyhow::ensure;
use std::time::Instant;

/// The guest on which the page activates the volume.
const OWNER: usize = 1;

/// The guest that takes it over.
const HEIR: usize = 2;

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    formation::follow(cluster, "Volumes for one machine at a time")?;
    cluster.run_on(OWNER, "echo written >/dev/data/one && sync /dev/data/one")?;
    let refused = cluster.run_on(HEIR, ACTIVATE);
    ensure!(refused.is_err(), "two guests have activated the volume");
    let start = Instant::now();
    cluster.power.off(OWNER)?;
    let what = "another guest activates the volume";
    cluster.wait(what, COMMAND_MAX, |c| Ok(c.run_on(HEIR, ACTIVATE).is_ok()))?;
    let taken = start.elapsed();
    let content = cluster.run_on(HEIR, "head -c 7 /dev/data/one")?;
    ensure!(content == "written", "the volume contains {content:?}");
    cluster.run_on(HEIR, "lvchange --activate n data/one")?;
    death::come_back(cluster, "after-volumes", &[OWNER])?;
    Ok(format!("taken over {} after the death", seconds(taken)))
}

/// Activates the volume on one machine only.
const ACTIVATE: &str = "lvchange --activate ey data/one";
