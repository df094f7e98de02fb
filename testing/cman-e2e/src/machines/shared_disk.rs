//! A disk with ext4 that several test machines can mount.
//!
//! It is a loop device of the host. The machines are containers on one kernel, so mounting it on
//! two of them damages nothing, unlike on real shared storage. A test has to look for such a double
//! mount itself, or use [`SharedDisk::separate`].

use super::Machines;
use crate::{command::run, loop_device::LoopDevice};
use anyhow::Result;
use std::path::{Path, PathBuf};

const SIZE_BYTES: u64 = 256 << 20;

/// The disk, which exists until this is dropped and no machine uses it.
#[derive(Debug)]
pub struct SharedDisk {
    device: LoopDevice,
    name: String,
    image: PathBuf,
}

impl SharedDisk {
    /// Creates a disk that all machines see as `/dev/shared`, also after a reboot. They also get
    /// the link `/shared-disk` to it, because in a container systemd ignores the lines of
    /// `/etc/fstab` that begin with `/dev`.
    pub fn attach(machines: &Machines) -> Result<Self> {
        Self::attach_as(machines, "shared")
    }

    /// Like [`Self::attach`], with the paths `/dev/NAME` and `/NAME-disk`.
    pub fn attach_as(machines: &Machines, name: &str) -> Result<Self> {
        Self::attach_to(machines, &machines.all(), name)
    }

    /// Like [`Self::attach_as`], but only for the machines in `owners`.
    pub fn attach_to(machines: &Machines, owners: &[usize], name: &str) -> Result<Self> {
        let image = machines.lab.directory().join(format!("{name}-disk"));
        let device = LoopDevice::create(&image, SIZE_BYTES)?;
        run("mkfs.ext4", &["-q", &image.to_string_lossy()])?;
        let disk = Self { device, name: name.to_owned(), image };
        disk.give_to(machines, owners)?;
        Ok(disk)
    }

    /// The file with its data.
    #[must_use]
    pub fn image(&self) -> &Path {
        &self.image
    }

    /// The number of bytes that have been written to it so far.
    pub fn bytes_written(&self) -> Result<u64> {
        self.device.bytes_written()
    }

    /// Gives it to further machines.
    pub fn give_to(&self, machines: &Machines, owners: &[usize]) -> Result<()> {
        let Self { device, name, .. } = self;
        let script =
            format!("{} && ln -s /dev/{name} /{name}-disk", device.script_for_machine(name)?);
        machines.run_on(owners, &script)?;
        Ok(())
    }

    /// Replaces the device of a machine by one of its own on the same data. As with separate
    /// kernels, the machine then cannot see a mount of the others, and a second mount does damage.
    pub fn separate(&self, machines: &Machines, machine: usize) -> Result<LoopDevice> {
        let name = &self.name;
        let device = LoopDevice::attach(&self.image, &[])?;
        let remove = format!("rm /dev/{name} $(grep -l '^b /dev/{name} ' /etc/tmpfiles.d/*)");
        machines.run(machine, &format!("{remove} && {}", device.script_for_machine(name)?))?;
        Ok(device)
    }
}
