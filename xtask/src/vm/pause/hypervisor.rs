//! A paused virtual machine cannot be reset by its watchdog, and would write again when it resumes.
//! So the guide fences it through the hypervisor.
//!
//! This scenario checks that the successor does not mount the disk until the paused machine is off,
//! even if the hypervisor is slow. `cargo xtask trial hypervisor` checks that the disk stays
//! intact.

use super::pair::{HYPERVISOR, HostedPair};
use crate::vm::{
    cluster::{COMMAND_MAX, partner_of},
    load::seconds,
    suite::Outcome,
};
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

/// How long the hypervisor takes to switch the machine off. Together with the start of the fence
/// agent, this is longer than cman would wait for a watchdog. It stays below the 20 s after which
/// the agent gives up.
const SLOW_ANSWER: Duration = Duration::from_secs(12);

pub(super) fn run(pair: &mut HostedPair<'_, '_>) -> Outcome {
    // The scenario `watchdog` removes the fence devices. If it has run before, add them again.
    if !pair.cluster.run_on(1, "cman fence list")?.contains("fence_virsh") {
        let step = pair.steps.iter().find(|step| step.script.contains("cman fence add"));
        pair.cluster.follow(step.context("the guide adds no fence device")?)?;
    }
    let paused = pair.holder()?;
    let successor = partner_of(paused);

    let began = Instant::now();
    pair.cluster.power.hold_requests();
    let waited = pause_until_fencing_is_overdue(pair, paused, began);
    pair.cluster.power.release_requests();
    waited?;
    pair.wait_for_row()?;
    let takeover = seconds(began.elapsed());
    ensure!(
        !pair.cluster.is_on(paused),
        "n{successor} has taken over, but n{paused} could still resume"
    );

    let rows = pair.check_rows(successor)?;

    // The fence agent must never start a machine: that could resume it from saved memory.
    let calls = pair.cluster.run_on(HYPERVISOR, "cat /var/log/virsh")?;
    ensure!(!calls.contains("start"), "the agent has tried to start a machine:\n{calls}");
    Ok(format!("n{successor} wrote {takeover} after the pause, and has all {rows} rows"))
}

/// Pauses a guest while the hypervisor holds its answers back. Fails if the other guest relies on
/// the watchdog in the meantime, and mounts the disk.
fn pause_until_fencing_is_overdue(
    pair: &mut HostedPair<'_, '_>,
    paused: usize,
    began: Instant,
) -> Result<()> {
    pair.cluster.guest(paused)?.pause()?;
    pair.cluster.wait("the agent asks to switch the machine off", COMMAND_MAX, |cluster| {
        Ok(!cluster.power.requests(paused, began).is_empty())
    })?;
    pair.cluster.sleep(SLOW_ANSWER)?;

    let mounts = pair.cluster.run_on(partner_of(paused), "cat /proc/mounts")?;
    ensure!(!mounts.contains(" /srv/db "), "the disk is mounted before n{paused} is off");
    Ok(())
}
