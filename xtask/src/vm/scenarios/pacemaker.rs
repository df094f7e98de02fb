//! Pacemaker runs on top of cman on two virtual machines, or *guests*, while a third one only
//! votes. Pacemaker manages an IP address, which must move when its guest fails, and must never be
//! on both guests.
//!
//! The power switch is made to fail, so fencing falls back on the *guard*, which lets the watchdog
//! reset a machine that has lost its quorum. A guest sends *reports* to the host while it has the
//! address.

use super::{Outcome, guard};
use crate::vm::{
    cluster::{ALL, COMMAND_MAX, Cluster, partner_of},
    load::{MOUNT, seconds},
};
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{
    lab::Lab,
    page::{Place, Section},
};
use std::time::{Duration, Instant};

/// These run Pacemaker.
const WORKERS: [usize; 2] = [1, 2];
const VOTER: usize = 3;

const ADDRESS: &str = "10.77.0.50";

const WAIT_UNTIL_HEALTHY: &str = "until cman_tool check >/dev/null; do sleep 1; done";

/// The file with the id of the process that reports the address.
const WATCHER: &str = "/run/address-watcher.pid";

/// In seconds. With this, both fence methods together take longer than Pacemaker waits by default.
const POWER_SWITCH_FAILS_AFTER: u32 = 30;

/// The timeout for anything that Pacemaker does on the slow guests.
const MOVE_MAX: Duration = Duration::from_secs(400);

/// Creates the resource for the address, with long timeouts.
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

/// Returns the commands that install Pacemaker into the image.
pub(in crate::vm) fn installation() -> Section {
    let script = "apt-get install --no-install-recommends pacemaker pacemaker-cli-utils pcs \
        resource-agents
        systemctl disable pacemaker corosync pcsd pcsd-ruby";
    Section { title: "Pacemaker".to_owned(), place: Place::Every, script: script.to_owned() }
}

pub(super) fn run(cluster: &mut Cluster<'_>) -> Outcome {
    guard::enable(cluster, POWER_SWITCH_FAILS_AFTER)?;
    cluster.run_on(VOTER, &format!("umount {MOUNT} && systemctl mask --now dlm"))?;
    let tested = test_watchdog(cluster)?;
    let only_votes = "votes_only=\\\"1\\\"";
    guard::edit_config(cluster, &format!("-e 's/nodeid=.{VOTER}./& {only_votes}/'"))?;

    cluster.run(&WORKERS, "systemctl enable --now pacemaker")?;
    cluster.run_for(&[1], RESOURCES, MOVE_MAX)?;
    for section in &guard::guide_step('4')? {
        cluster.follow(section)?;
    }

    let mut start = Instant::now();
    for guest in WORKERS {
        start_watcher(cluster, guest)?;
    }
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
    guard::edit_config(cluster, "-e 's/ votes_only=.1.//'")?;
    cluster
        .run(&[VOTER], &format!("systemctl unmask dlm && systemctl start dlm && mount {MOUNT}"))?;
    guard::disable(cluster)?;
    Ok(format!(
        "{tested} The address was never on two guests, and moved after: {}",
        times.join(", ")
    ))
}

/// Runs the guide's test of a watchdog on the third guest, and returns what it prints.
fn test_watchdog(cluster: &mut Cluster<'_>) -> Result<String> {
    let [fire, result] = &guard::guide_step('3')?[..] else { bail!("the test has two blocks") };
    cluster.let_watchdog_fire(fire)?;
    cluster.run_on(VOTER, WAIT_UNTIL_HEALTHY)?;
    Ok(cluster.run_on(VOTER, &result.typed(""))?.trim().to_owned())
}

/// Makes a guest send reports for as long as it has the address.
fn start_watcher(cluster: &mut Cluster<'_>, guest: usize) -> Result<()> {
    let script = format!(
        "echo $$ >{WATCHER}
         while true; do ! ip -4 address show | grep -q {ADDRESS} || echo 1; sleep 0.3; done \
         >/dev/virtio-ports/org.cman.reports"
    );
    cluster.guest(guest)?.agent()?.start(&script).map(drop)
}

/// Waits until a guest has reported the address after `start`, and returns that guest.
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

/// Lets the guest with the address fail, waits until the other one has taken it over, and boots the
/// victim again. Returns the time from the failure to the takeover.
fn fail(cluster: &mut Cluster<'_>, holder: usize, failure: Failure) -> Result<Duration> {
    let other = partner_of(holder);
    let start = Instant::now();
    if !matches!(failure, Failure::PowerCut) {
        cluster.partition(&[&[other, VOTER], &[holder]])?;
    }
    if !matches!(failure, Failure::CableCut) {
        cluster.power.off(holder)?;
    }

    let taken = format!("n{other} has the address of n{holder} after {failure:?}");
    cluster.wait(&taken, MOVE_MAX, |cluster| Ok(!cluster.reports(other, start)?.is_empty()))?;
    let first = cluster.reports(other, start)?.first().context("no report")?.at;
    let last = cluster.reports(holder, start)?.last().map_or(start, |report| report.at);
    ensure!(last < first, "both guests had the address after {failure:?}");
    let is_off = !cluster.is_on(holder);
    ensure!(is_off, "n{other} has the address, but n{holder} still runs after {failure:?}");

    cluster.lab.heal_all()?;
    cluster.boot(&[holder])?;
    let name = Lab::name(holder);
    let online = format!("until crm_mon -1 | grep -q 'Online:.* {name} '; do sleep 1; done");
    cluster.run_for(&[other], &online, MOVE_MAX)?;
    start_watcher(cluster, holder)?;
    cluster.run_for(&ALL, WAIT_UNTIL_HEALTHY, COMMAND_MAX)?;
    Ok(first - start)
}
