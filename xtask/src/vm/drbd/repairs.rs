//! Scenarios for PostgreSQL on DRBD in which a disk or a whole machine fails, and is replaced by
//! the commands of the guide.
//!
//! Each begins with n1 as the *primary*, which runs the database, n2 as the *standby*, and a client
//! that writes rows. The guide repairs n2, so a scenario for the primary's disk first moves the
//! database there.

use super::{guide, pair::DrbdPair};
use crate::vm::{cluster::COMMAND_MAX, load::seconds, suite::Outcome};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

pub(super) fn replace_disk_of_standby(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    let pause = break_disk(pair, 1, "after the standby's disk has failed")?;

    pair.cluster.guest(2)?.agent()?.start("systemctl poweroff")?;
    pair.cluster.wait("n2 is off", COMMAND_MAX, |cluster| Ok(!cluster.is_on(2)))?;
    pair.cluster.guest(2)?.renew_local_disk()?;
    pair.cluster.boot(&[2])?;
    pair.wait_for(2, "cman wait --quorum --timeout 5 && systemctl is-active cman-services")?;
    pair.show_status(2, "after a boot with an empty disk")?;

    let took = fill_new_disk(pair)?;
    pair.move_to(2)?;
    Ok(format!("the client paused for {}; the new disk took {}", seconds(pause), seconds(took)))
}

pub(super) fn replace_disk_of_primary(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    pair.move_to(2)?;
    let promotions = pair.promotions(2)?;
    let pause = break_disk(pair, 2, "after the primary's disk has failed")?;

    swap_disk(pair)?;
    let took = fill_new_disk(pair)?;
    pair.expect_primary(2)?;
    ensure!(pair.promotions(2)? == promotions, "the database was restarted");
    pair.check_rows()?;
    // The rows that n2 has written without a disk are on n1.
    pair.move_to(1)?;
    Ok(format!("the client paused for {}; the new disk took {}", seconds(pause), seconds(took)))
}

/// The primary depends on the standby's disk, which must stay available while cman restarts there.
pub(super) fn restart_node_with_last_disk(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    pair.move_to(2)?;
    break_disk(pair, 2, "after the primary's disk has failed")?;
    let began = Instant::now();
    pair.cluster.run_on(1, "systemctl restart cman")?;
    let pause = pair.pause_since(began)?;

    pair.wait_for(1, "cman service show db | grep 'is current on n1'")?;
    pair.show_status(1, "after the node with the last disk has restarted cman")?;
    pair.move_to(1)?;
    swap_disk(pair)?;
    fill_new_disk(pair)?;
    Ok(format!("the restart paused the client for {}", seconds(pause)))
}

pub(super) fn replace_machine(pair: &mut DrbdPair<'_, '_>) -> Outcome {
    pair.cluster.power.off(2)?;
    pair.wait_for_row()?;
    pair.cluster.renew(2)?;
    pair.cluster.boot(&[2])?;
    let booted = Instant::now();

    pair.provision(&[2])?;
    for step in pair.guide.steps_for_new_machine(2) {
        pair.cluster.follow(&step)?;
    }
    pair.follow(guide::NEW_MACHINE)?;
    pair.recover()?;
    let took = seconds(booted.elapsed());
    let pause = seconds(pair.pause_since(booted)?);
    pair.move_to(2)?;
    Ok(format!("it was a standby {took} after its boot; the client paused for {pause}"))
}

/// Breaks the disk of n2. The database must stay on `primary`. Returns the pause of the client.
fn break_disk(pair: &mut DrbdPair<'_, '_>, primary: usize, situation: &str) -> Result<Duration> {
    let began = Instant::now();
    let promotions = pair.promotions(primary)?;
    pair.cluster.guest(2)?.break_local_disk()?;
    pair.wait_for(2, "grep ds:Diskless/ /proc/drbd")?;
    pair.wait_for(1, "! cman check")?;
    // If cman mistook this for a failure of the service, it would act within this time.
    pair.cluster.sleep(Duration::from_secs(20))?;
    pair.expect_status(1, situation, "on n2 has failed")?;
    pair.expect_primary(primary)?;
    ensure!(pair.promotions(primary)? == promotions, "the database was restarted");
    pair.pause_since(began)
}

/// Replaces the broken disk of n2 while that machine runs.
fn swap_disk(pair: &mut DrbdPair<'_, '_>) -> Result<()> {
    pair.cluster.guest(2)?.unplug_local_disk()?;
    pair.cluster.wait("the disk is unplugged", COMMAND_MAX, |cluster| {
        Ok(!cluster.guest(2)?.has_local_disk()?)
    })?;
    pair.cluster.guest(2)?.plug_in_new_disk()?;
    pair.wait_for(2, "test -b /dev/vdb")
}

/// Runs the guide's commands for a new disk. Returns the time until n2 could take over again.
fn fill_new_disk(pair: &mut DrbdPair<'_, '_>) -> Result<Duration> {
    let began = Instant::now();
    pair.follow(guide::NEW_DISK)?;
    pair.wait_for(2, "grep -E 'cs:SyncTarget|ds:UpToDate/' /proc/drbd")?;
    pair.cluster.sleep(Duration::from_secs(2))?;
    pair.show_status(1, "while the new disk is filled")?;
    pair.recover()?;
    Ok(began.elapsed())
}
