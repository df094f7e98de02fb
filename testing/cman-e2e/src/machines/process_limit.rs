//! Keeps the programs of cman on one test machine from starting any process or thread, as if the
//! machine had run out of them.
//!
//! The limit is set with systemd's `TasksMax=`. But the machines are containers, and if the host
//! has the hybrid layout of control groups, they cannot use the `pids` controller. In that case the
//! programs are also moved into a limited control group of the host.

use super::Machines;
use anyhow::{Context, Result};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The `pids` controller of the host. This path exists only in the hybrid layout.
const HOST_CONTROLLER: &str = "/sys/fs/cgroup/pids";

/// The limit lasts until this is dropped.
#[derive(Debug)]
pub struct ProcessLimit<'a> {
    machines: &'a Machines,
    machine: usize,
    units: &'a str,
    host_group: Option<PathBuf>,
}

impl<'a> ProcessLimit<'a> {
    /// Sets the limit. `units` lists the systemd units of the programs, separated by spaces.
    pub fn impose(machines: &'a Machines, machine: usize, units: &'a str) -> Result<Self> {
        let mut limit = Self { machines, machine, units, host_group: None };
        limit.set_tasks_max("1")?;
        if !Path::new(HOST_CONTROLLER).exists() {
            return Ok(limit);
        }

        let memberships = fs::read_to_string("/proc/self/cgroup")?;
        let own = memberships.lines().find_map(|line| Some(line.split_once(":pids:")?.1));
        let own = own.context("this process is in no group of the controller pids")?;
        let group = PathBuf::from(format!("{HOST_CONTROLLER}{own}/cman-{}", std::process::id()));
        fs::create_dir(&group)?;
        let group = limit.host_group.insert(group);
        fs::write(group.join("pids.max"), "1")?;

        for process in machines.lab().processes(machine)? {
            let pid = process.as_raw_pid().to_string();
            if fs::read_to_string(format!("/proc/{pid}/comm"))
                .is_ok_and(|name| name.starts_with("cman"))
            {
                fs::write(group.join("cgroup.procs"), pid)?;
            }
        }
        Ok(limit)
    }

    fn set_tasks_max(&self, limit: &str) -> Result<()> {
        let command = format!("systemctl set-property --runtime $unit TasksMax={limit}");
        let script = format!("for unit in {}; do {command}; done", self.units);
        self.machines.run(self.machine, &script)?;
        Ok(())
    }
}

impl Drop for ProcessLimit<'_> {
    fn drop(&mut self) {
        let _machine_is_off = self.set_tasks_max("infinity");

        // A group must be empty to be removed, so move its processes to the parent group.
        let Some(group) = &self.host_group else { return };
        for pid in fs::read_to_string(group.join("cgroup.procs")).unwrap_or_default().lines() {
            let _has_ended = fs::write(group.with_file_name("cgroup.procs"), pid);
        }
        let _is_gone = fs::remove_dir(group);
    }
}
