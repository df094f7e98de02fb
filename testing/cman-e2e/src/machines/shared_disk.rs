//! A disk with ext4 that several machines can mount.

use super::Machines;
use crate::{command::run, loop_device::LoopDevice};
use anyhow::Result;

const SIZE_BYTES: u64 = 256 << 20;

/// A loop device. The machines have one kernel, so a second mount damages nothing. A test must look
/// for it.
#[derive(Debug)]
pub struct SharedDisk {
    _device: LoopDevice,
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
        let image = machines.lab.directory().join(format!("{name}-disk"));
        let device = LoopDevice::create(&image, SIZE_BYTES)?;
        run("mkfs.ext4", &["-q", &image.to_string_lossy()])?;
        let script =
            format!("{} && ln -s /dev/{name} /{name}-disk", device.script_for_machine(name)?);
        machines.run_on(&machines.all(), &script)?;
        Ok(Self { _device: device })
    }
}
