//! Finds out from sysfs which mounted btrfs a block device belongs to.
//!
//! A btrfs can span several devices, and the mount table does not list them. It shows only a
//! virtual device number and the name of one device, and that name changes when a device is added,
//! replaced or found under another path.

use rustix::fs::{major, minor};
use std::{
    fs,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
};

/// The type of the file system in the mount table.
pub(crate) const TYPE: &str = "btrfs";
/// The kernel has a directory here for each mounted btrfs, named after its UUID.
const MOUNTED: &str = "/sys/fs/btrfs";

/// Whether this file system is mounted anywhere, including lazily or in another namespace.
pub(crate) fn is_mounted(uuid: &str) -> bool {
    Path::new(MOUNTED).join(uuid).exists()
}

/// The UUID of the mounted btrfs that has the device with this `MAJOR:MINOR`.
pub(crate) fn uuid_by_number(number: &str) -> Option<String> {
    let device = fs::read_link(Path::new("/sys/dev/block").join(number)).ok()?;
    let member = Path::new("devices").join(device.file_name()?);
    let mut file_systems = fs::read_dir(MOUNTED).ok()?.flatten();
    let found = file_systems.find(|file_system| file_system.path().join(&member).exists())?;
    found.file_name().into_string().ok()
}

/// The UUID of the mounted btrfs that has the device at this path.
pub(crate) fn uuid_by_path(path: &str) -> Option<String> {
    let metadata = fs::metadata(path).ok().filter(|found| found.file_type().is_block_device())?;
    uuid_by_number(&format!("{}:{}", major(metadata.rdev()), minor(metadata.rdev())))
}
