//! Loop devices that serve as disks in tests, and that cannot be left behind.
//!
//! A device is detached right after it has been opened. The kernel postpones that until the last
//! user has closed it, so the device disappears even if the test is killed.

use crate::command::run;
use anyhow::{Context, Result};
use rustix::fs::{major, minor};
use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The unit of the kernel's statistics, whatever the sector size of a device is.
const SECTOR_BYTES: u64 = 512;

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

    /// The number of bytes that have been written to the device so far.
    pub fn bytes_written(&self) -> Result<u64> {
        let number = self.device.metadata()?.rdev();
        let file = format!("/sys/dev/block/{}:{}/stat", major(number), minor(number));
        let statistics = fs::read_to_string(&file)?;
        // The seventh field counts the written sectors.
        let sectors = statistics.split_whitespace().nth(6);
        let sectors: u64 = sectors.with_context(|| format!("{file} is too short"))?.parse()?;
        Ok(sectors * SECTOR_BYTES)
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
