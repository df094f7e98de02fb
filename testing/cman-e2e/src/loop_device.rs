//! Loop devices that the kernel removes by itself.

use crate::command::run;
use anyhow::Result;
use rustix::fs::{major, minor};
use std::{
    fs::File,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The kernel removes it when this is dropped and nothing else has it open, also after this process
/// was killed.
#[derive(Debug)]
pub struct LoopDevice {
    /// Its file in `/dev`.
    pub path: PathBuf,
    device: File,
}

impl LoopDevice {
    /// Makes a file of zeros, and a device on it.
    ///
    /// # Errors
    /// As for [`Self::attach`].
    pub fn create(image: &Path, size_bytes: u64) -> Result<Self> {
        File::create(image)?.set_len(size_bytes)?;
        Self::attach(image, &[])
    }

    /// Makes a device on a file, with these options of `losetup`.
    ///
    /// # Errors
    /// Fails without root, or without loop devices.
    pub fn attach(image: &Path, options: &[&str]) -> Result<Self> {
        let image = image.to_string_lossy();
        let path = run("losetup", &[options, &["--find", "--show", &image]].concat())?;
        Self::adopt(path.trim())
    }

    /// Takes over a device that `losetup` has made.
    ///
    /// # Errors
    /// Fails when there is no such device.
    pub fn adopt(path: &str) -> Result<Self> {
        let device = File::open(path);
        // The kernel postpones this until the last user has closed the device.
        run("losetup", &["--detach", path])?;
        Ok(Self { path: path.into(), device: device? })
    }

    /// A script that gives a machine this device as `/dev/NAME`, also after a reboot.
    ///
    /// # Errors
    /// The device is gone.
    pub fn script_for_machine(&self, name: &str) -> Result<String> {
        let number = self.device.metadata()?.rdev();
        Ok(format!(
            "echo b /dev/{name} 0600 - - - {}:{} >/etc/tmpfiles.d/disk-{}.conf && \
             systemd-tmpfiles --create --prefix /dev/{name}",
            major(number),
            minor(number),
            minor(number)
        ))
    }
}
