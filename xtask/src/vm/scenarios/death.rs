//! A guest fails, is fenced, and comes back.

use super::Outcome;
use crate::vm::{
    cluster::{ALL, COMMAND_MAX, Cluster, Waited},
    guest::NETWORKS,
    load::{Load, MOUNT, seconds},
};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::lab::Network;
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// How long the answer of the fence device is held back, to see that the others wait for it.
const HELD: Duration = Duration::from_secs(8);

/// How long a guest is paused.
const PAUSE: Duration = Duration::from_secs(30);

/// After this time the others no longer work with locks that they had before.
const LAST_LOCKS: Duration = Duration::from_secs(2);

/// How a guest fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Killed,
    Disconnected,
    Paused,
}

/// One guest fails and comes back. `name` is new for each call.
pub(super) fn run(cluster: &mut Cluster<'_>, name: &str, victim: usize, way: Way) -> Outcome {
    let load = Load::start(cluster, name)?;
    let resumed = lose(cluster, &load, victim, way)?;
    let count = load.check(cluster, &others(victim))?;
    let back = come_back(cluster, &format!("after-{name}"), &[victim])?;
    if way == Way::Killed {
        cluster.resumed = Some(resumed);
    }
    Ok(format!(
        "writing resumed {} after the failure, without the fence device; {count} numbers are \
         there; back after {}",
        seconds(resumed.total()),
        seconds(back)
    ))
}

fn others(victim: usize) -> Vec<usize> {
    ALL.into_iter().filter(|&guest| guest != victim).collect()
}

/// Makes the victim fail, and waits until the others write again.
pub(super) fn lose(
    cluster: &mut Cluster<'_>,
    load: &Load,
    victim: usize,
    way: Way,
) -> Result<Waited> {
    let survivors = others(victim);
    cluster.run(&survivors, "dmesg --clear")?;
    cluster.power.hold(true);
    let failure = Instant::now();
    match way {
        Way::Killed => cluster.power.off(victim)?,
        // Both networks may connect the cluster.
        Way::Disconnected => Network::all(NETWORKS).try_for_each(|network| {
            cluster.lab.change_on(network, |faults| faults.partition(&[&survivors, &[victim]]))
        })?,
        Way::Paused => cluster.signal(victim, Signal::STOP)?,
    }
    let requested_at = wait_for_request(cluster, victim, failure)?;
    if way == Way::Paused {
        cluster.pass(PAUSE.saturating_sub(failure.elapsed()))?;
        cluster.signal(victim, Signal::CONT)?;
    }
    cluster.pass(HELD)?;
    for &guest in &survivors {
        let early = cluster.reports(guest, requested_at + LAST_LOCKS)?.len();
        ensure!(early == 0, "n{guest} wrote {early} times before n{victim} was fenced");
    }
    // It may still run, but it has lost the others, and with them the right to write.
    let alone = cluster.reports(victim, requested_at + LAST_LOCKS)?.len();
    ensure!(alone == 0, "n{victim} wrote {alone} times after it was separated");
    cluster.power.hold(false);
    let what = format!("n{victim} is off");
    cluster.wait(&what, COMMAND_MAX, |c| Ok(off_since(c, victim, failure).is_some()))?;
    let off = off_since(cluster, victim, failure).context("no answer")?;
    let resumed = load.wait_for_reports(cluster, &survivors, off)?;
    let late = cluster.reports(victim, off + LAST_LOCKS)?.len();
    ensure!(late == 0, "n{victim} wrote {late} times after it was fenced");
    let messages = cluster.run(&survivors, "dmesg")?.concat();
    ensure!(messages.contains("Journal replayed"), "no journal was replayed:\n{messages}");
    cluster.lab.heal_all()?;
    Ok(Waited { detection: requested_at - failure, recovery: resumed - off })
}

/// Waits until a guest is to be fenced. Returns when that was.
fn wait_for_request(cluster: &mut Cluster<'_>, victim: usize, start: Instant) -> Result<Instant> {
    let what = format!("n{victim} is to be fenced");
    cluster.wait(&what, COMMAND_MAX, |c| Ok(!c.power.requests(victim, start).is_empty()))?;
    let requests = cluster.power.requests(victim, start);
    Ok(requests.first().context("no request")?.requested_at)
}

fn off_since(cluster: &Cluster<'_>, victim: usize, start: Instant) -> Option<Instant> {
    cluster.power.requests(victim, start).iter().find_map(|request| request.done)
}

/// Boots these guests, and waits until they write to the file system. Nobody helps them.
pub(super) fn come_back(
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

/// The coordinator dies while the others recover from the death of another guest.
pub(super) fn coordinator(cluster: &mut Cluster<'_>) -> Outcome {
    let status = cluster.run_on(1, "cman_tool status --json")?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    let coordinator = status.pointer("/view/coordinator").and_then(serde_json::Value::as_u64);
    let coordinator = usize::try_from(coordinator.context("there is no coordinator")?)?;
    let others = others(coordinator);
    let [survivor, first] = others.as_slice() else { bail!("too few guests") };
    // So that the last one has quorum alone.
    cluster.run_on(*survivor, &format!("cman_tool votes -v 3 -n n{survivor}"))?;
    let load = Load::start(cluster, "coordinator")?;
    // The recovery of the first guest's locks waits for its fencing when the coordinator dies.
    cluster.power.hold(true);
    let failure = Instant::now();
    cluster.power.off(*first)?;
    wait_for_request(cluster, *first, failure)?;
    cluster.power.off(coordinator)?;
    // The lock manager fences one node after the other, so there is no second request yet.
    cluster.wait("the last guest has quorum alone", COMMAND_MAX, |cluster| {
        let alone = cluster.run_on(*survivor, "cman_tool status --json")?;
        let alone: serde_json::Value = serde_json::from_str(&alone)?;
        let members = alone.pointer("/view/members").and_then(serde_json::Value::as_array);
        Ok(members.is_some_and(|members| members.len() == 1)
            && alone.pointer("/quorum/quorate") == Some(&true.into()))
    })?;
    cluster.power.hold(false);
    let off = Instant::now();
    let resumed = load.wait_for_reports(cluster, &[*survivor], off)? - off;
    let count = load.check(cluster, &[*survivor])?;
    come_back(cluster, "after-coordinator", &[*first, coordinator])?;
    cluster.run_on(*survivor, "cman_tool votes -v 1 && cman_tool expected -e 3")?;
    Ok(format!("the last guest resumed after {}; {count} numbers are there", seconds(resumed)))
}
