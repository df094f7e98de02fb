//! The package on machines with systemd. `cargo xtask machines test` builds it and runs these.

mod access;
mod alerts;
mod ansible;
mod bad_week;
mod boot;
mod checks;
mod compatibility;
mod documents;
mod exactly_one;
mod formats;
mod from_source;
mod guard;
mod half_broken;
mod handbook;
mod haproxy;
mod interruptions;
mod jobs;
mod local_users;
mod maintenance;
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
    machines::{INSTALLED, Machines, from_environment},
};

/// Machines on which the package is installed, and nothing more.
fn installed(count: usize) -> Result<Machines> {
    let machines = Machines::new(Lab::new(count)?, &from_environment(INSTALLED)?);
    machines.boot(&machines.all())?;
    Ok(machines)
}

/// Machines that have just installed the package that this variable names, without a boot since.
fn installed_from(variable: &str, count: usize) -> Result<Machines> {
    let machines = Machines::boot_new(count)?;
    machines.install(&machines.all(), &from_environment(variable)?)?;
    Ok(machines)
}

/// Machines that form a cluster.
fn cluster(count: usize) -> Result<Machines> {
    let machines = installed(count)?;
    machines.configure(&Conf::new(count))?;
    machines.run_on(&machines.all(), "systemctl start cman")?;
    wait_for_members(&machines, count)?;
    Ok(machines)
}

/// Waits until these machines are one cluster with quorum.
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

/// The process of the daemon of a machine.
fn daemon(machines: &Machines, machine: usize) -> Result<String> {
    let pid = machines.run(machine, "systemctl show --property=MainPID --value cman")?;
    Ok(pid.trim().to_owned())
}
