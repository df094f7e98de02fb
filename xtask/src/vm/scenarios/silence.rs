//! A silence of a few seconds leaves no side with quorum. No guest may be lost by it.

use super::{
    Outcome,
    death::{self, Way},
    formation::PATIENT_TOLERANCE,
};
use crate::vm::{
    cluster::{ALL, Cluster},
    guest::NETWORKS,
    load::{Load, seconds},
};
use anyhow::{Result, ensure};
use cman_e2e::lab::Network;
use rustix::process::Signal;
use std::time::{Duration, Instant};

const SILENCE: Duration = Duration::from_secs(5);
const LEAST_TOLERANCE: Duration = Duration::from_secs(1);

const DEAD: usize = 3;
const SURVIVORS: [usize; 2] = [1, 2];

/// Prints the ring that the lock manager knows. It changes when a member comes or goes.
pub(super) const RING: &str = "dlm_tool status | grep -o 'ring seq.*'";

/// Prints how often the node has lost its quorum.
pub(super) const LOSSES: &str = "journalctl --no-pager -b -u cman | grep -c 'quorum lost' || true";

#[derive(Clone, Copy, Debug)]
enum Silence {
    Pause(usize),
    NoNetwork,
}

/// One guest dies. Each survivor is paused, so the coordinator is too. Then their network fails.
pub(super) fn among_survivors(cluster: &mut Cluster<'_>) -> Outcome {
    let load = Load::start(cluster, "survivors")?;
    death::lose(cluster, &load, DEAD, Way::Killed)?;
    let silences = [&SURVIVORS.map(Silence::Pause)[..], &[Silence::NoNetwork]].concat();
    let longest = outlast_all(cluster, &load, &SURVIVORS, &silences)?;
    let count = load.check(cluster, &SURVIVORS)?;
    death::come_back(cluster, "after-survivors", &[DEAD])?;
    Ok(format!("writing resumed within {}; {count} numbers are there", seconds(longest)))
}

/// No guest reaches another one.
pub(super) fn without_network(cluster: &mut Cluster<'_>) -> Outcome {
    let load = Load::start(cluster, "outage")?;
    let resumed = outlast_all(cluster, &load, &ALL, &[Silence::NoNetwork])?;
    let count = load.check(cluster, &ALL)?;
    Ok(format!("writing resumed after {}; {count} numbers are there", seconds(resumed)))
}

/// Causes the silences with the least tolerance, because that of slow guests would
/// hide them. Returns the longest time until writing resumed.
fn outlast_all(
    cluster: &mut Cluster<'_>,
    load: &Load,
    guests: &[usize],
    silences: &[Silence],
) -> Result<Duration> {
    tolerate(cluster, LEAST_TOLERANCE)?;
    // The leases of the earlier tolerance run on.
    cluster.pass(2 * PATIENT_TOLERANCE)?;
    let mut longest = Duration::ZERO;
    for &silence in silences {
        longest = longest.max(outlast(cluster, load, guests, silence)?);
    }
    tolerate(cluster, PATIENT_TOLERANCE).map(|()| longest)
}

/// Changes nothing with optimized programs, whose configuration has no `token`.
fn tolerate(cluster: &mut Cluster<'_>, tolerance: Duration) -> Result<()> {
    cluster.run_on(1, &format!("cman --yes config tolerate {}s", tolerance.as_secs())).map(drop)
}

/// Causes the silence. Returns the time from its end until all of these guests write again.
fn outlast(
    cluster: &mut Cluster<'_>,
    load: &Load,
    guests: &[usize],
    silence: Silence,
) -> Result<Duration> {
    let (rings, losses) = (cluster.run(guests, RING)?, cluster.run(guests, LOSSES)?);
    let began = Instant::now();
    cause(cluster, silence)?;
    let ended = Instant::now();
    let resumed = load.wait_for_reports(cluster, guests, ended)? - ended;
    // The kernel writes as soon as its own connections work, which may be before the next view.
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
            cluster.pass(SILENCE)?;
            cluster.signal(guest, Signal::CONT)
        }
        Silence::NoNetwork => drop_packets(cluster, SILENCE),
    }
}

/// No guest reaches another one for this time.
pub(super) fn drop_packets(cluster: &mut Cluster<'_>, time: Duration) -> Result<()> {
    for network in Network::all(NETWORKS) {
        cluster.lab.change_on(network, |faults| faults.partition(&[&[1], &[2], &[3]]))?;
    }
    cluster.pass(time)?;
    cluster.lab.heal_all()
}
