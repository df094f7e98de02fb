//! Pacemaker on two guests, while the third one only votes: an address moves when its guest fails.
//! The first fence method fails, and the watchdogs of the guests are the second one.

use super::{Outcome, guard};
use crate::vm::{
    cluster::{ALL, COMMAND_MAX, Cluster},
    guest::NETWORKS,
    load::{MOUNT, seconds},
};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    lab::{Lab, Network},
    page::{Place, Section},
};
use std::time::{Duration, Instant};

/// These run Pacemaker.
const WORKERS: [usize; 2] = [1, 2];
const VOTER: usize = 3;

const ADDRESS: &str = "10.77.0.50";

const HEALTHY: &str = "until cman_tool check >/dev/null; do sleep 1; done";

/// The file with the id of the process that reports the address.
const WATCHER: &str = "/run/address-watcher.pid";

/// The guests are slow.
const MOVE_MAX: Duration = Duration::from_secs(400);

/// The address, and patient times.
const RESOURCES: &str = r#"set -e
    until crm_mon -1 | grep -q "partition with quorum"; do sleep 1; done
    crm_attribute --type op_defaults --name timeout --update 200s
    cibadmin -C -o resources -X '<primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2">
      <instance_attributes id="ip0"><nvpair id="ip1" name="ip" value="10.77.0.50"/>
        <nvpair id="ip2" name="cidr_netmask" value="24"/></instance_attributes>
      <operations><op id="ip3" name="start" interval="0" timeout="200s"/>
        <op id="ip4" name="monitor" interval="10s" timeout="200s"/></operations></primitive>'"#;

/// What happens to the guest that has the address.
#[derive(Clone, Copy, Debug)]
enum Failure {
    CableCut,
    PowerCut,
    Both,
}

/// What the image needs.
pub(in crate::vm) fn installation() -> Section {
    let script = "apt-get install --no-install-recommends pacemaker pacemaker-cli-utils pcs \
        resource-agents
        systemctl disable pacemaker corosync pcsd pcsd-ruby";
    Section { title: "Pacemaker".to_owned(), place: Place::Every, script: script.to_owned() }
}

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    // Both methods together take longer than Pacemaker waits by default.
    guard::protect(cluster, 30)?;
    cluster.run_on(VOTER, &format!("umount {MOUNT} && systemctl mask --now dlm"))?;
    let tested = test_watchdog(cluster)?;
    let only_votes = "votes_only=\\\"1\\\"";
    guard::edit(cluster, &format!("-e 's/nodeid=.{VOTER}./& {only_votes}/'"))?;
    cluster.run(&WORKERS, "systemctl enable --now pacemaker")?;
    cluster.run_for(&[1], RESOURCES, MOVE_MAX)?;
    guard::step('4')?.iter().try_for_each(|section| cluster.follow(section))?;
    let mut start = Instant::now();
    WORKERS.into_iter().try_for_each(|guest| watch(cluster, guest))?;
    let mut times = Vec::new();
    for failure in [Failure::CableCut, Failure::PowerCut, Failure::Both] {
        let holder = holder_since(cluster, start)?;
        let moved = fail(cluster, holder, failure)?;
        times.push(format!("{failure:?} {}", seconds(moved)));
        start = Instant::now();
    }
    // Only one process can open the port for reports, and the next scenario needs it.
    cluster.run(&WORKERS, &format!("kill $(cat {WATCHER})"))?;
    cluster.run(&WORKERS, "systemctl disable --now pacemaker")?;
    guard::edit(cluster, "-e 's/ votes_only=.1.//'")?;
    cluster
        .run(&[VOTER], &format!("systemctl unmask dlm && systemctl start dlm && mount {MOUNT}"))?;
    guard::unprotect(cluster)?;
    Ok(format!(
        "{tested} The address was never on two guests, and moved after: {}",
        times.join(", ")
    ))
}

/// Lets the watchdog of the third guest fire. Returns the result.
fn test_watchdog(cluster: &mut Cluster<'_>) -> Result<String> {
    let [fire, result] = &guard::step('3')?[..] else { bail!("the test has two blocks") };
    cluster.guest(VOTER)?.agent()?.start(&fire.typed(""))?;
    cluster.wait("the watchdog fires", COMMAND_MAX, |it| Ok(it.power.process(VOTER).is_none()))?;
    cluster.boot(&[VOTER])?;
    cluster.run_on(VOTER, HEALTHY)?;
    Ok(cluster.run_on(VOTER, &result.typed(""))?.trim().to_owned())
}

/// A guest reports all the time while it has the address.
fn watch(cluster: &mut Cluster<'_>, guest: usize) -> Result<()> {
    let script = format!(
        "echo $$ >{WATCHER}
         while true; do ! ip -4 address show | grep -q {ADDRESS} || echo 1; sleep 0.3; done \
         >/dev/virtio-ports/org.cman.reports"
    );
    cluster.guest(guest)?.agent()?.start(&script).map(drop)
}

/// The guest that has had the address since this moment.
fn holder_since(cluster: &mut Cluster<'_>, start: Instant) -> Result<usize> {
    let mut holder = None;
    cluster.wait("a guest has the address", MOVE_MAX, |cluster| {
        for guest in WORKERS {
            if !cluster.reports(guest, start)?.is_empty() {
                holder = Some(guest);
            }
        }
        Ok(holder.is_some())
    })?;
    holder.context("no guest has the address")
}

/// The guest with the address fails, and returns when the other one has the address. Returns how
/// long nobody had it.
fn fail(cluster: &mut Cluster<'_>, holder: usize, failure: Failure) -> Result<Duration> {
    let other = 3 - holder;
    let start = Instant::now();
    if !matches!(failure, Failure::PowerCut) {
        Network::all(NETWORKS).try_for_each(|network| {
            cluster.lab.change_on(network, |faults| faults.partition(&[&[other, VOTER], &[holder]]))
        })?;
    }
    if !matches!(failure, Failure::CableCut) {
        cluster.power.off(holder)?;
    }
    let taken = format!("n{other} has the address of n{holder} after {failure:?}");
    cluster.wait(&taken, MOVE_MAX, |cluster| Ok(!cluster.reports(other, start)?.is_empty()))?;
    let first = cluster.reports(other, start)?.first().context("no report")?.at;
    let last = cluster.reports(holder, start)?.last().map_or(start, |report| report.at);
    ensure!(last < first, "both guests had the address after {failure:?}");
    let is_off = cluster.power.process(holder).is_none();
    ensure!(is_off, "n{other} has the address, but n{holder} still runs after {failure:?}");
    cluster.lab.heal_all()?;
    cluster.boot(&[holder])?;
    let name = Lab::name(holder);
    let online = format!("until crm_mon -1 | grep -q 'Online:.* {name} '; do sleep 1; done");
    cluster.run_for(&[other], &online, MOVE_MAX)?;
    watch(cluster, holder)?;
    cluster.run_for(&ALL, HEALTHY, COMMAND_MAX)?;
    Ok(first - start)
}
