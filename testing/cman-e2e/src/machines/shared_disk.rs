//! A disk with ext4 that several machines can mount.

use super::Machines;
use crate::command::run;
use anyhow::Result;
use rustix::fs::{major, minor};
use std::{fs::File, os::unix::fs::MetadataExt};

const SIZE_BYTES: u64 = 256 << 20;

/// A loop device. The kernel removes it when this is dropped and no machine has it mounted, also
/// after this process was killed.
///
/// The machines have one kernel, so a second mount damages nothing. A test must look for it.
#[derive(Debug)]
pub struct SharedDisk {
    _device: File,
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
        File::create(&image)?.set_len(SIZE_BYTES)?;
        let image = image.to_string_lossy();
        run("mkfs.ext4", &["-q", &image])?;
        let path = run("losetup", &["--find", "--show", &image])?;
        let device = File::open(path.trim());
        // The kernel postpones this until the last user has closed the device.
        run("losetup", &["--detach", path.trim()])?;
        let device = device?;
        let number = device.metadata()?.rdev();
        let script = format!(
            "echo b /dev/{name} 0600 - - - {}:{} >/etc/tmpfiles.d/{name}.conf && \
             systemd-tmpfiles --create {name}.conf && ln -s /dev/{name} /{name}-disk",
            major(number),
            minor(number)
        );
        machines.run_on(&machines.all(), &script)?;
        Ok(Self { _device: device })
    }
}
