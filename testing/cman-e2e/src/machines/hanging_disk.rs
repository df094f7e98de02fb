//! A small disk for a witness, which can hang.

use super::Machines;
use crate::{loop_device::LoopDevice, witness::Process};
use anyhow::Result;
use rustix::process::Signal;
use std::{fs, path::PathBuf, time::Duration};

/// Its name in `/dev`, as in the guide.
const NAME: &str = "disk/by-partlabel/witness";
const SERVED_MAX: Duration = Duration::from_secs(60);

/// A file behind FUSE, whose server can be stopped. Each machine has a loop device on it.
#[derive(Debug)]
pub struct HangingDisk {
    server: Process,
    file: PathBuf,
    devices: Vec<LoopDevice>,
}

impl HangingDisk {
    /// Makes a disk that no machine has yet.
    ///
    /// # Errors
    /// Fails without `bindfs`.
    pub fn new(machines: &Machines) -> Result<Self> {
        let lab = &machines.lab;
        let [real, served] = ["real", "served"].map(|name| lab.directory().join(name));
        [&real, &served].into_iter().try_for_each(fs::create_dir)?;
        fs::File::create(real.join("disk"))?.set_len(1 << 20)?;
        // The mount ends with its namespace, and the server with the lab.
        let mut command = lab.command(1, "unshare");
        command.args(["--mount", "bindfs", "-f"]).args([&real, &served]);
        let server = Process::start(lab, "bindfs.log", &mut command)?;
        let file = PathBuf::from(format!("/proc/{}/root{}/disk", server.id(), served.display()));
        machines.wait("the file is served", SERVED_MAX, || Ok(file.exists()))?;
        Ok(Self { server, file, devices: Vec::new() })
    }

    /// Gives it to a machine, also for later boots.
    ///
    /// # Errors
    /// Fails without loop devices, or when the machine is off.
    pub fn attach(&mut self, machines: &Machines, machine: usize) -> Result<()> {
        let device = LoopDevice::attach(&self.file, &["--direct-io=on"])?;
        machines.run(machine, &device.script_for_machine(NAME)?)?;
        self.devices.push(device);
        Ok(())
    }

    /// Lets all requests hang, or continue.
    ///
    /// # Errors
    /// Fails when the server has ended.
    pub fn set_hanging(&self, hangs: bool) -> Result<()> {
        self.server.signal(if hangs { Signal::STOP } else { Signal::CONT })
    }
}
