//! With the fencing of the guide, a paused machine is off before its successor touches the disk.

use super::site::{HYPERVISOR, Site, partner_of};
use crate::vm::{cluster::COMMAND_MAX, load::seconds, scenarios::Outcome};
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};

/// How long the hypervisor takes to switch the machine off. Together with the start of the agent,
/// this outlasts the wait for the watchdog. The agent itself waits for 20 s.
const SLOW_ANSWER: Duration = Duration::from_secs(12);

pub(super) fn run(site: &mut Site<'_, '_>) -> Outcome {
    // The other scenario removes these methods.
    if !site.cluster.run_on(1, "cman fence list")?.contains("fence_virsh") {
        let step = site.steps.iter().find(|step| step.script.contains("cman fence add"));
        site.cluster.follow(step.context("the guide adds no fence device")?)?;
    }
    let paused = site.holder()?;
    let successor = partner_of(paused);

    let began = Instant::now();
    site.cluster.power.hold(true);
    let waited = pause_until_fencing_is_overdue(site, paused, began);
    site.cluster.power.hold(false);
    waited?;
    site.wait_for_row()?;
    let takeover = seconds(began.elapsed());
    ensure!(!site.is_on(paused), "n{successor} has taken over, but n{paused} could still resume");

    // The successor works from its memory, so damage shows only when the disk has to be read.
    site.cluster.boot(&[paused])?;
    site.wait_until_ready()?;
    site.cluster.power.off(successor)?;
    site.wait_for_database(paused)?;
    site.wait_for_row()?;
    let rows = site.check_rows(paused)?;
    site.stop_database(paused)?;
    site.check_file_system(paused)?;
    site.start_database(paused)?;

    // A start would resume a machine whose memory has been saved.
    let calls = site.cluster.run_on(HYPERVISOR, "cat /var/log/virsh")?;
    ensure!(!calls.contains("start"), "the agent has tried to start a machine:\n{calls}");
    Ok(format!(
        "n{successor} wrote {takeover} after the pause; after its power cut, all {rows} rows are \
         there, and fsck finds nothing"
    ))
}

/// Pauses a guest while the hypervisor holds its answers back. Fails if the other guest relies on
/// the watchdog in the meantime, and mounts the disk.
fn pause_until_fencing_is_overdue(
    site: &mut Site<'_, '_>,
    paused: usize,
    began: Instant,
) -> Result<()> {
    site.cluster.guest(paused)?.set_paused(true)?;
    site.cluster.wait("the agent asks to switch the machine off", COMMAND_MAX, |cluster| {
        Ok(!cluster.power.requests(paused, began).is_empty())
    })?;
    site.cluster.pass(SLOW_ANSWER)?;

    let mounts = site.cluster.run_on(partner_of(paused), "cat /proc/mounts")?;
    ensure!(!mounts.contains(" /srv/db "), "the disk is mounted before n{paused} is off");
    Ok(())
}
