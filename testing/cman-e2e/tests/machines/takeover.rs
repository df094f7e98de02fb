//! Measures how long a failover takes with slow and dead fence devices, as a client of PostgreSQL
//! sees it (FR-09, FR-11, FR-19).
//!
//! Each node has a fence device, and a watchdog as the fallback. If the device fails, the others
//! assume after a fixed time that the watchdog has reset the lost node. That time already runs
//! while the fence agent, the program that drives the device, is still trying, but the service must
//! not start before the agent has finished.

use crate::{running_database, wait_until_healthy};
use anyhow::{Result, ensure};
use cman_e2e::machines::{
    database::{Database, FenceDevice, SERVERS, TRACES},
    overlaps::OverlapWatch,
};
use std::time::Duration;

/// The time in which a dead node is detected with the default settings.
const DETECTION: Duration = Duration::from_millis(6284);
/// How long the others wait for the watchdog with the default settings.
const WATCHDOG_WAIT: Duration = Duration::from_millis(7600);

/// Cuts the power of the node with the database, and returns how long the client could not write.
fn cut_power_of_holder(database: &Database, device: FenceDevice) -> Result<Duration> {
    wait_until_healthy(database)?;
    database.set_fence_devices(device)?;
    let holder = database.holder()?;
    let outage = database.outage(|| database.cut_power(holder))?;
    println!("{device:?}: {outage:.1?}");
    database.restore_power(holder)?;
    Ok(outage)
}

#[test]
#[ignore = "it waits for slow fence agents, and compares times"]
fn the_watchdog_has_its_time_while_the_agent_runs_but_does_not_overtake_it() -> Result<()> {
    let database = running_database(SERVERS.len())?;
    database.add_watchdogs()?;
    let watch = OverlapWatch::start(&database.machines, &SERVERS);

    // The agent fails after a time that is longer, or shorter, than the wait for the watchdog. The
    // outage must last for the longer of the two, but less than their sum plus the detection.
    for agent_time in [20, 6].map(Duration::from_secs) {
        let outage = cut_power_of_holder(&database, FenceDevice::Dead(agent_time))?;
        ensure!(outage >= agent_time.max(WATCHDOG_WAIT), "the database has started too early");
        ensure!(
            outage < DETECTION + agent_time + WATCHDOG_WAIT,
            "the two waits have not overlapped"
        );
    }

    // The agent succeeds, but slowly.
    let agent_time = Duration::from_secs(15);
    let outage = cut_power_of_holder(&database, FenceDevice::Confirms(agent_time))?;
    ensure!(outage >= agent_time, "the watchdog has overtaken a device that works");
    database.machines.ensure_no_reset()?;
    watch.ensure_none(TRACES)
}

/// n2 has left in order, so n1 has no reason to fence it, even after n1 has restarted. The fake
/// fence device refuses to confirm a machine that is on, so a needless fencing would keep the
/// database down.
#[test]
#[ignore = "the scenarios `waits-*` of the simulator cover the same decisions"]
fn a_restart_of_the_survivor_does_not_hit_a_partner_that_was_stopped() -> Result<()> {
    let database = running_database(2)?;
    wait_until_healthy(&database)?;
    database.machines.run(2, "systemctl stop cman")?;
    for _ in 0..2 {
        let outage =
            database.outage(|| database.machines.run(1, "systemctl restart cman").map(drop))?;
        println!("restart: {outage:.1?}");
    }
    // The fake fence device would have created this file.
    database.machines.run(1, "! cat /mnt/shared/fence-attempts").map(drop)
}
