//! Checks whether a block device of this node can hold the witness (DW-08, DW-09).
//!
//! The witness is a log on a shared disk that breaks ties between two halves of a cluster. That
//! works only if all nodes see the same bytes, and can still reach them after a split. So nothing
//! on a node may mirror or cache the device, and fencing must not cut a node off from it. The
//! layers below a device are read from sysfs.

use cman_io::direct_disk::device_number;
use cman_witness_log::{Problem, ProblemKind};
use rustix::{
    fs::{Mode, OFlags, major, minor},
    io::Errno,
};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// No real stack of devices is deeper.
const DEPTH_MAX: usize = 8;

/// The directory of a device in sysfs.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Device(PathBuf);

impl Device {
    fn at(link: impl AsRef<Path>) -> Option<Self> {
        fs::canonicalize(link).ok().map(Self)
    }

    fn with_number(number: u64) -> Option<Self> {
        Self::at(format!("/sys/dev/block/{}:{}", major(number), minor(number)))
    }

    /// The disk of a partition, or the devices from which the kernel has made this one.
    fn lower(&self) -> Vec<Self> {
        if self.0.join("partition").exists() {
            return self.0.parent().and_then(Self::at).into_iter().collect();
        }
        let slaves = fs::read_dir(self.0.join("slaves")).into_iter().flatten().flatten();
        slaves.filter_map(|entry| Self::at(entry.path())).collect()
    }

    /// This device and all below it.
    fn stack(self) -> Vec<Self> {
        let below = |layer: &Vec<Self>| Some(layer.iter().flat_map(Self::lower).collect());
        std::iter::successors(Some(vec![self]), below).take(DEPTH_MAX).flatten().collect()
    }

    /// Why two nodes that use this device may see different data, or cannot start it alone.
    fn obstacle(&self) -> Option<&'static str> {
        let name = self.0.file_name()?.to_str()?;
        // For a device of the device mapper, the prefix of the UUID shows who has created it.
        let uuid = fs::read_to_string(self.0.join("dm/uuid")).unwrap_or_default();
        if name.starts_with("drbd") {
            Some("DRBD, which splits into two disks when the nodes lose each other")
        } else if self.0.join("md").exists() {
            Some("a software RAID, of which each node may use another part")
        } else if name.starts_with("bcache") {
            Some("bcache, which hides the writes of other nodes")
        } else if uuid.starts_with("LVM-") {
            Some("LVM, which can share a volume only after the cluster has quorum")
        } else if self.lower().len() > 1 && !uuid.starts_with("mpath-") {
            Some("several devices, which this node may mirror or cache")
        } else {
            None
        }
    }
}

fn stack_of(number: u64) -> Vec<Device> {
    Device::with_number(number).map(Device::stack).unwrap_or_default()
}

/// Fails if a file system, a volume group, multipath or a program has claimed the device.
pub(super) fn check_unused(path: &Path) -> Result<(), Problem> {
    let flags = OFlags::RDONLY | OFlags::EXCL | OFlags::CLOEXEC;
    match rustix::fs::open(path, flags, Mode::empty()) {
        Err(Errno::BUSY) => Err(ProblemKind::Unusable.with(
            "it is in use, as `lsblk` may show. Choose an empty partition; of a disk with \
             several paths, name the device of multipath",
        )),
        // Other errors will be reported by the first access to the disk.
        _ => Ok(()),
    }
}

/// Fails if the node mirrors or caches the device.
pub(super) fn check_shared(number: u64) -> Result<(), Problem> {
    let Some(obstacle) = stack_of(number).iter().find_map(Device::obstacle) else { return Ok(()) };
    let advice = "Choose a partition or a LUN of the shared storage itself";
    Err(ProblemKind::Unusable.with(format!("it is on {obstacle}. {advice}")))
}

/// Fails if the device is on the same LUN as one of the disks that fencing takes from a node.
pub(super) fn check_unfenced(number: u64, fenced_disks: &[String]) -> Result<(), Problem> {
    let own = stack_of(number);
    let overlaps = |disk: &&String| {
        let Ok(other) = device_number(Path::new(disk)) else { return false };
        other == number || stack_of(other).iter().any(|device| own.contains(device))
    };
    let Some(disk) = fenced_disks.iter().find(overlaps) else { return Ok(()) };
    Err(ProblemKind::Unusable.with(format!(
        "it is on the same LUN as {disk}, which fencing takes from a node. Give the witness a LUN \
         of its own"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    /// A mock sysfs. Each device has a name, one file with its content, and the devices below it.
    const DEVICES: [(&str, (&str, &str), &[&str]); 11] = [
        ("sda", ("size", ""), &[]),
        ("sdb", ("size", ""), &[]),
        ("sda/sda1", ("partition", "1"), &[]),
        ("dm-0", ("dm/uuid", "mpath-36001"), &["sda", "sdb"]),
        ("dm-1", ("dm/uuid", "part1-mpath-36001"), &["dm-0"]),
        ("dm-2", ("dm/uuid", "LVM-abc"), &["dm-0"]),
        ("dm-3", ("dm/uuid", ""), &["sda", "sdb"]),
        ("md0", ("md/level", "raid1"), &["sda"]),
        ("md0/md0p1", ("partition", "1"), &[]),
        ("drbd0", ("size", ""), &[]),
        ("dm-4", ("dm/uuid", "CRYPT-x"), &["drbd0"]),
    ];

    /// Any other layer could let the nodes see different data, or needs quorum itself (DW-08).
    #[test]
    fn only_partitions_and_multipath_may_be_between_a_witness_and_its_storage() {
        let sysfs = tempfile::tempdir().unwrap();
        for (name, (file, content), slaves) in DEVICES {
            let directory = sysfs.path().join(name);
            fs::create_dir_all(directory.join(file).parent().unwrap()).unwrap();
            fs::write(directory.join(file), content).unwrap();
            fs::create_dir(directory.join("slaves")).unwrap();
            for slave in slaves {
                symlink(sysfs.path().join(slave), directory.join("slaves").join(slave)).unwrap();
            }
        }

        let stack = |name| Device::at(sysfs.path().join(name)).unwrap().stack();
        let obstacle = |name| stack(name).iter().find_map(Device::obstacle).unwrap_or_default();
        for name in ["sda", "sda/sda1", "dm-0", "dm-1"] {
            assert_eq!(obstacle(name), "", "{name}");
        }

        let refused =
            [("dm-2", "LVM"), ("dm-3", "several"), ("md0/md0p1", "RAID"), ("dm-4", "DRBD")];
        for (name, word) in refused {
            assert!(obstacle(name).contains(word), "{name}");
        }

        // Two partitions of one disk have that disk in common, even if one is reached by multipath.
        let disk_of_sda1 = &stack("sda/sda1")[1];
        assert!(stack("dm-1").contains(disk_of_sda1));
    }
}
