//! A disk with ext4 that several machines can mount.

use super::Machines;
use crate::{command::run, loop_device::LoopDevice};
use anyhow::Result;
use std::path::{Path, PathBuf};

const SIZE_BYTES: u64 = 256 << 20;

/// A loop device. The machines have one kernel, so a second mount damages nothing. A test must look
/// for it.
#[derive(Debug)]
pub struct SharedDisk {
    device: LoopDevice,
    name: String,
    image: PathBuf,
}

impl SharedDisk {
    /// Makes a disk that is `/shared-disk` on all machines, also after a reboot. In a container,
    /// systemd ignores the lines of `/etc/fstab` that begin with `/dev`.
    ///
    /// # Errors
    /// Fails without loop devices, or when a machine is off.
    pub fn attach(machines: &Machines) -> Result<Self> {
        Self::attach_as(machines, "shared")
    }

    /// Makes a further disk, which is `/NAME-disk` and `/dev/NAME`.
    ///
    /// # Errors
    /// As for [`Self::attach`].
    pub fn attach_as(machines: &Machines, name: &str) -> Result<Self> {
        Self::attach_to(machines, &machines.all(), name)
    }

    /// Makes such a disk for some of the machines.
    ///
    /// # Errors
    /// As for [`Self::attach`].
    pub fn attach_to(machines: &Machines, owners: &[usize], name: &str) -> Result<Self> {
        let image = machines.lab.directory().join(format!("{name}-disk"));
        let device = LoopDevice::create(&image, SIZE_BYTES)?;
        run("mkfs.ext4", &["-q", &image.to_string_lossy()])?;
        let disk = Self { device, name: name.to_owned(), image };
        disk.give_to(machines, owners).map(|()| disk)
    }

    /// The file with its data.
    #[must_use]
    pub fn image(&self) -> &Path {
        &self.image
    }

    /// Gives it to further machines.
    ///
    /// # Errors
    /// Fails when a machine is off.
    pub fn give_to(&self, machines: &Machines, owners: &[usize]) -> Result<()> {
        let Self { device, name, .. } = self;
        let script =
            format!("{} && ln -s /dev/{name} /{name}-disk", device.script_for_machine(name)?);
        machines.run_on(owners, &script).map(drop)
    }

    /// Replaces the device of a machine by one of its own on the same data. As with separate
    /// kernels, the machine then cannot see a mount of the others, and a second mount does damage.
    ///
    /// # Errors
    /// Fails without loop devices, or when the machine is off.
    pub fn separate(&self, machines: &Machines, machine: usize) -> Result<LoopDevice> {
        let (name, device) = (&self.name, LoopDevice::attach(&self.image, &[])?);
        let remove = format!("rm /dev/{name} $(grep -l '^b /dev/{name} ' /etc/tmpfiles.d/*)");
        machines.run(machine, &format!("{remove} && {}", device.script_for_machine(name)?))?;
        Ok(device)
    }
}
