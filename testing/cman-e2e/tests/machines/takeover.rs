//! The times of a failover with slow and dead fence devices, as a client of PostgreSQL sees them
//! (FR-09, FR-11, FR-19).

use anyhow::{Result, ensure};
use cman_e2e::machines::{
    BASE, PACKAGE,
    database::{Database, FenceDevice, SERVERS, TRACES, WAIT_MAX},
    from_environment,
    overlaps::OverlapWatch,
};
use std::time::Duration;

/// With the default settings.
const DETECTION: Duration = Duration::from_millis(6284);
const GUARD: Duration = Duration::from_millis(7600);

pub(crate) fn started(servers: usize) -> Result<Database> {
    let database = Database::prepare(&from_environment(BASE)?, servers)?;
    database.start_cman(&from_environment(PACKAGE)?)?;
    database.begin_writing()?;
    Ok(database)
}

pub(crate) fn wait_until_healthy(database: &Database) -> Result<()> {
    let mut servers = database.servers().iter();
    servers.try_for_each(|&server| database.machines.repeat(server, "cman check", WAIT_MAX))
}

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
    let database = started(SERVERS.len())?;
    database.add_watchdogs()?;
    let watch = OverlapWatch::start(&database.machines, &SERVERS);
    for agent in [20, 6].map(Duration::from_secs) {
        let outage = cut_power_of_holder(&database, FenceDevice::Dead(agent))?;
        ensure!(outage >= agent.max(GUARD), "the database has started too early");
        ensure!(outage < DETECTION + agent + GUARD, "the two waits have not overlapped");
    }
    let agent = Duration::from_secs(15);
    let outage = cut_power_of_holder(&database, FenceDevice::Confirms(agent))?;
    ensure!(outage >= agent, "the watchdog has overtaken a device that works");
    database.machines.ensure_no_reset()?;
    watch.ensure_none(TRACES)
}

/// The switch of a machine that runs refuses, so a needless fencing would keep the database down.
#[test]
#[ignore = "the scenarios `waits-*` of the simulator cover the same decisions"]
fn a_restart_of_the_survivor_does_not_hit_a_partner_that_was_stopped() -> Result<()> {
    let database = started(2)?;
    wait_until_healthy(&database)?;
    database.machines.run(2, "systemctl stop cman")?;
    for _ in 0..2 {
        let outage =
            database.outage(|| database.machines.run(1, "systemctl restart cman").map(drop))?;
        println!("restart: {outage:.1?}");
    }
    database.machines.run(1, "! cat /mnt/shared/fence-attempts").map(drop)
}
