//! Scenarios in which the machines hear nothing from each other for a few seconds, so that all of
//! them lose their quorum. Nobody has quorum to exclude anybody, so they must all continue
//! afterwards, without fencing and without a recovery of the lock manager.
//!
//! The virtual machines, or *guests*, share a GFS2 file system. Each runs a workload that
//! increments a counter under a file lock, and *reports* every stored number to the host.

use super::{
    Outcome,
    death::{self, Failure},
    formation::PATIENT_TOLERANCE,
};
use crate::vm::{
    cluster::{ALL, Cluster},
    load::{Load, seconds},
};
use anyhow::{Result, ensure};
use rustix::process::Signal;
use std::time::{Duration, Instant};

const SILENCE: Duration = Duration::from_secs(5);
const LEAST_TOLERANCE: Duration = Duration::from_secs(1);

const DEAD: usize = 3;
const SURVIVORS: [usize; 2] = [1, 2];

/// Prints the id of the membership as the lock manager knows it. It changes when a member comes or
/// goes.
pub(super) const RING: &str = "dlm_tool status | grep -o 'ring seq.*'";

/// Prints how often the node has lost its quorum.
pub(super) const LOSSES: &str = "journalctl --no-pager -b -u cman | grep -c 'quorum lost' || true";

#[derive(Clone, Copy, Debug)]
enum Silence {
    Pause(usize),
    NoNetwork,
}

/// One guest dies, so that each of the other two is needed for quorum. Each is then paused in turn,
/// which covers both the coordinator of the membership and an ordinary member. Finally their
/// network fails.
pub(super) fn among_survivors(cluster: &mut Cluster<'_>) -> Outcome {
    let load = Load::start(cluster, "survivors")?;
    death::fail_and_recover(cluster, &load, DEAD, Failure::Killed)?;
    let silences = [&SURVIVORS.map(Silence::Pause)[..], &[Silence::NoNetwork]].concat();
    let longest = survive_all(cluster, &load, &SURVIVORS, &silences)?;
    let count = load.check(cluster, &SURVIVORS)?;
    death::boot_and_verify(cluster, "after-survivors", &[DEAD])?;
    Ok(format!("writing resumed within {}; {count} numbers are there", seconds(longest)))
}

/// No guest reaches another one.
pub(super) fn without_network(cluster: &mut Cluster<'_>) -> Outcome {
    let load = Load::start(cluster, "outage")?;
    let resumed = survive_all(cluster, &load, &ALL, &[Silence::NoNetwork])?;
    let count = load.check(cluster, &ALL)?;
    Ok(format!("writing resumed after {}; {count} numbers are there", seconds(resumed)))
}

/// Causes the silences one after another, and returns the longest time until writing resumed. The
/// cluster's tolerance for interruptions is lowered meanwhile, because otherwise no guest would
/// lose its quorum.
fn survive_all(
    cluster: &mut Cluster<'_>,
    load: &Load,
    guests: &[usize],
    silences: &[Silence],
) -> Result<Duration> {
    set_tolerance(cluster, LEAST_TOLERANCE)?;
    // Quorum rests on leases. Wait until those that were granted with the long tolerance have
    // expired.
    cluster.sleep(2 * PATIENT_TOLERANCE)?;

    let mut longest = Duration::ZERO;
    for &silence in silences {
        longest = longest.max(survive(cluster, load, guests, silence)?);
    }

    set_tolerance(cluster, PATIENT_TOLERANCE)?;
    Ok(longest)
}

fn set_tolerance(cluster: &mut Cluster<'_>, tolerance: Duration) -> Result<()> {
    cluster.run_on(1, &format!("cman --yes config tolerate {}s", tolerance.as_secs())).map(drop)
}

/// Causes the silence. Returns the time from its end until all of these guests write again.
fn survive(
    cluster: &mut Cluster<'_>,
    load: &Load,
    guests: &[usize],
    silence: Silence,
) -> Result<Duration> {
    let rings = cluster.run(guests, RING)?;
    let losses = cluster.run(guests, LOSSES)?;

    let began = Instant::now();
    cause(cluster, silence)?;
    let ended = Instant::now();
    let resumed = load.wait_for_reports(cluster, guests, ended)? - ended;
    // The kernel writes as soon as its own connections work, which may be before cman has
    // recovered.
    cluster.run(guests, "cman wait --fenced")?;
    load.wait_for_reports(cluster, guests, Instant::now())?;

    ensure!(cluster.run(guests, LOSSES)? != losses, "{silence:?} has cost no guest its quorum");
    let now = cluster.run(guests, RING)?;
    ensure!(now == rings, "{silence:?} has changed the ring from {rings:?} to {now:?}");
    for &guest in guests {
        ensure!(cluster.power.requests(guest, began).is_empty(), "{silence:?}: n{guest} is fenced");
    }
    Ok(resumed)
}

fn cause(cluster: &mut Cluster<'_>, silence: Silence) -> Result<()> {
    match silence {
        Silence::Pause(guest) => {
            cluster.signal(guest, Signal::STOP)?;
            cluster.sleep(SILENCE)?;
            cluster.signal(guest, Signal::CONT)
        }
        Silence::NoNetwork => drop_packets(cluster, SILENCE),
    }
}

/// No guest reaches another one for this time.
pub(super) fn drop_packets(cluster: &mut Cluster<'_>, time: Duration) -> Result<()> {
    cluster.partition(&[&[1], &[2], &[3]])?;
    cluster.sleep(time)?;
    cluster.lab.heal_all()
}
