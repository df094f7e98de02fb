//! Loop devices that serve as disks in tests, and that cannot be left behind.
//!
//! A device is detached right after it has been opened. The kernel postpones that until the last
//! user has closed it, so the device disappears even if the test is killed.

use crate::command::run;
use anyhow::Result;
use rustix::fs::{major, minor};
use std::{
    fs::File,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// A loop device that exists until this is dropped and nothing else has it open.
#[derive(Debug)]
pub struct LoopDevice {
    /// Its file in `/dev`.
    pub path: PathBuf,
    device: File,
}

impl LoopDevice {
    /// Creates a file of zeros, and attaches a device to it.
    pub fn create(image: &Path, size_bytes: u64) -> Result<Self> {
        File::create(image)?.set_len(size_bytes)?;
        Self::attach(image, &[])
    }

    /// Attaches a device to a file, with these options of `losetup`. This needs root.
    pub fn attach(image: &Path, options: &[&str]) -> Result<Self> {
        let image = image.to_string_lossy();
        let path = run("losetup", &[options, &["--find", "--show", &image]].concat())?;
        Self::adopt(path.trim())
    }

    /// Takes over a device that `losetup` has attached.
    pub fn adopt(path: &str) -> Result<Self> {
        let device = File::open(path);
        // The kernel postpones this until the last user has closed the device.
        run("losetup", &["--detach", path])?;
        Ok(Self { path: path.into(), device: device? })
    }

    /// Returns a shell script that makes this device appear as `/dev/NAME` in a container with
    /// systemd, also after a reboot.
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
