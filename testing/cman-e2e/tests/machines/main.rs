//! Tests the installed package in containers that boot Debian with systemd. `cargo xtask machines
//! test` builds the package and runs these tests.
//!
//! The machines are called n1, n2 and so on, and the tests refer to them by number. `Machines::run`
//! runs a shell script on one of them, and fails if the script fails. `Machines::repeat` repeats a
//! script until it succeeds. This file has the setups that many tests share.

mod access;
mod alerts;
mod ansible;
mod bad_week;
mod boot;
mod checks;
mod compatibility;
mod database_pair;
mod defaults;
mod documents;
mod exactly_one;
mod formats;
mod from_source;
mod guard;
mod half_broken;
mod handbook;
mod haproxy;
mod idle_writes;
mod interruptions;
mod jobs;
mod local_users;
mod maintenance;
mod major_upgrade;
mod migration;
mod other_packages;
mod overlap;
mod pacemaker;
mod pcs;
mod portable;
mod postgresql;
mod quorum_device;
mod removal;
mod service;
mod setup;
mod shared_disk;
mod shutdown;
mod snapshots;
mod stable_output;
mod survivor;
mod takeover;
mod trial;
mod units;
mod upgrade;

use anyhow::Result;
use cman_e2e::{
    conf::Conf,
    lab::Lab,
    machines::{
        BASE, INSTALLED, Machines, PACKAGE,
        database::{Database, WAIT_MAX},
        from_environment,
    },
};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// Boots machines on which the package is installed, but not configured.
fn installed(count: usize) -> Result<Machines> {
    let machines = Machines::new(Lab::new(count)?, &from_environment(INSTALLED)?);
    machines.boot(&machines.all())?;
    Ok(machines)
}

/// Like [`installed`], but all machines have the same directory as `/mnt/shared`.
fn installed_with_shared_directory(count: usize) -> Result<Machines> {
    let machines = Machines::new(Lab::new(count)?, &from_environment(INSTALLED)?);
    machines.share_directory()?;
    machines.boot(&machines.all())?;
    Ok(machines)
}

/// Boots machines, and installs the package that this environment variable names. They do not boot
/// again after that.
fn installed_from(variable: &str, count: usize) -> Result<Machines> {
    let machines = Machines::boot_new(count)?;
    machines.install(&machines.all(), &from_environment(variable)?)?;
    Ok(machines)
}

/// Boots machines, and lets them form a cluster.
fn cluster(count: usize) -> Result<Machines> {
    let machines = installed(count)?;
    machines.configure(&Conf::new(count))?;
    machines.run_on(&machines.all(), "systemctl start cman")?;
    wait_for_members(&machines, count)?;
    Ok(machines)
}

/// Waits until the first `count` machines are the members of one cluster with quorum.
fn wait_for_members(machines: &Machines, count: usize) -> Result<()> {
    let script = format!(
        "cman_tool wait --quorum --timeout 60 && \
         for i in $(seq 600); do \
             test $(cman_tool nodes | grep -c ' M ') = {count} && exit; sleep 0.1; \
         done; cman_tool nodes; exit 1"
    );
    let members: Vec<_> = machines.all().into_iter().take(count).collect();
    machines.run_on(&members, &script).map(drop)
}

/// Returns the pid of the daemon that `cman.service` runs, or "0" if it runs none.
fn daemon(machines: &Machines, machine: usize) -> Result<String> {
    let pid = machines.run(machine, "systemctl show --property=MainPID --value cman")?;
    Ok(pid.trim().to_owned())
}

/// Boots a cluster that runs PostgreSQL as in the manual, and a client that keeps writing to it.
fn running_database(servers: usize) -> Result<Database> {
    let database = Database::prepare(&from_environment(BASE)?, servers)?;
    database.start_cman(&from_environment(PACKAGE)?)?;
    database.begin_writing()?;
    Ok(database)
}

/// Waits until `cman check` passes on all servers of the database.
fn wait_until_healthy(database: &Database) -> Result<()> {
    for &server in database.servers() {
        database.machines.repeat(server, "cman check", WAIT_MAX)?;
    }
    Ok(())
}

/// Takes the carrier of all machines away for at most this time, as a restart of their switch
/// would.
fn restart_switch(machines: &mut Machines, length: Duration) -> Result<()> {
    // The repair runs a program for each machine, which on a busy host would make the outage longer
    // than a test has announced.
    let repair_at = Instant::now() + length - Duration::from_millis(1500);
    let all = machines.all();
    let lab = machines.lab_mut();
    for &machine in &all {
        lab.plug(machine, false)?;
    }
    sleep(repair_at.saturating_duration_since(Instant::now()));
    for &machine in &all {
        lab.plug(machine, true)?;
    }
    Ok(())
}

/// Reads a number of seconds from an environment variable.
fn seconds_from_environment(variable: &str, default: u64) -> Result<Duration> {
    Ok(Duration::from_secs(std::env::var(variable).map_or(Ok(default), |text| text.parse())?))
}
