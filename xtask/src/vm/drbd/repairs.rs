//! A disk or a whole machine fails, and is replaced as the guide says.

use super::{guide, site::Site};
use crate::vm::{cluster::COMMAND_MAX, load::seconds, scenarios::Outcome};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

pub(super) fn replace_disk_of_standby(site: &mut Site<'_, '_>) -> Outcome {
    let pause = break_disk(site, 1, "after the standby's disk has failed")?;
    site.cluster.guest(2)?.agent()?.start("systemctl poweroff")?;
    site.cluster
        .wait("n2 is off", COMMAND_MAX, |cluster| Ok(cluster.power.process(2).is_none()))?;
    site.cluster.guest(2)?.renew_local_disk()?;
    site.cluster.boot(&[2])?;
    site.wait_for(2, "cman wait --quorum --timeout 5 && systemctl is-active cman-services")?;
    site.show_status(2, "after a boot with an empty disk")?;

    let took = fill_new_disk(site)?;
    site.move_to(2)?;
    Ok(format!("the client paused for {}; the new disk took {}", seconds(pause), seconds(took)))
}

pub(super) fn replace_disk_of_primary(site: &mut Site<'_, '_>) -> Outcome {
    site.move_to(2)?;
    let promotions = site.promotions(2)?;
    let pause = break_disk(site, 2, "after the primary's disk has failed")?;
    swap_disk(site)?;
    let took = fill_new_disk(site)?;
    site.expect_primary(2)?;
    ensure!(site.promotions(2)? == promotions, "the database was restarted");
    site.check_rows()?;
    // The rows that n2 has written without a disk are on n1.
    site.move_to(1)?;
    Ok(format!("the client paused for {}; the new disk took {}", seconds(pause), seconds(took)))
}

/// The primary depends on the standby's disk, which must stay available while cman restarts there.
pub(super) fn restart_node_with_last_disk(site: &mut Site<'_, '_>) -> Outcome {
    site.move_to(2)?;
    break_disk(site, 2, "after the primary's disk has failed")?;
    let began = Instant::now();
    site.cluster.run_on(1, "systemctl restart cman")?;
    let pause = site.pause_since(began)?;
    site.wait_for(1, "cman service show db | grep 'is current on n1'")?;
    site.show_status(1, "after the node with the last disk has restarted cman")?;
    site.move_to(1)?;
    swap_disk(site)?;
    fill_new_disk(site)?;
    Ok(format!("the restart paused the client for {}", seconds(pause)))
}

pub(super) fn replace_machine(site: &mut Site<'_, '_>) -> Outcome {
    site.cluster.power.off(2)?;
    site.wait_for_row()?;
    site.cluster.renew(2)?;
    site.cluster.boot(&[2])?;
    let booted = Instant::now();
    site.furnish(&[2])?;
    for step in site.guide.steps_for_new_machine(2) {
        site.cluster.follow(&step)?;
    }
    site.follow(guide::NEW_MACHINE)?;
    site.recover()?;
    let (took, pause) = (seconds(booted.elapsed()), seconds(site.pause_since(booted)?));
    site.move_to(2)?;
    Ok(format!("it was a standby {took} after its boot; the client paused for {pause}"))
}

/// Breaks the disk of n2. The database must stay on `primary`. Returns the pause of the client.
fn break_disk(site: &mut Site<'_, '_>, primary: usize, situation: &str) -> Result<Duration> {
    let (began, promotions) = (Instant::now(), site.promotions(primary)?);
    site.cluster.guest(2)?.break_local_disk()?;
    site.wait_for(2, "grep ds:Diskless/ /proc/drbd")?;
    site.wait_for(1, "! cman check")?;
    // A keeper that mistook this for a failure of the service would act within that time.
    site.cluster.pass(Duration::from_secs(20))?;
    site.expect_status(1, situation, "on n2 has failed")?;
    site.expect_primary(primary)?;
    ensure!(site.promotions(primary)? == promotions, "the database was restarted");
    site.pause_since(began)
}

/// Replaces the broken disk of n2 while that machine runs.
fn swap_disk(site: &mut Site<'_, '_>) -> Result<()> {
    site.cluster.guest(2)?.unplug_local_disk()?;
    site.cluster.wait("the disk is unplugged", COMMAND_MAX, |cluster| {
        Ok(!cluster.guest(2)?.has_local_disk()?)
    })?;
    site.cluster.guest(2)?.plug_in_new_disk()?;
    site.wait_for(2, "test -b /dev/vdb")
}

/// Returns the time until n2 could take over again.
fn fill_new_disk(site: &mut Site<'_, '_>) -> Result<Duration> {
    let began = Instant::now();
    site.follow(guide::NEW_DISK)?;
    site.wait_for(2, "grep -E 'cs:SyncTarget|ds:UpToDate/' /proc/drbd")?;
    site.cluster.pass(Duration::from_secs(2))?;
    site.show_status(1, "while the new disk is filled")?;
    site.recover()?;
    Ok(began.elapsed())
}
