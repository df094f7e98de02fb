//! Finds out whether a fence method that uses SCSI reservations covers all shared disks (FR-15).
//!
//! Such a method leaves its victim running, and locks it out only from the disks that its option
//! `devices` lists. So it counts only if those include every disk that the victim may be writing
//! to. The disks are compared as this machine sees them, after following partitions, multipath maps
//! and volumes down to the physical devices.

use super::{options_file, target::Target};
use crate::service::unblock;
use cman_config::{FenceDevice, FenceMethod, ServiceConfig, Step};
use cman_io::{
    child::{self, Capture, Group},
    direct_disk::device_number,
};
use cman_service::{mount_table, units::Block};
use rustix::fs::{major, minor};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

/// The file systems that several nodes mount at once, without being part of a service.
const CLUSTER_FILE_SYSTEMS: [&str; 2] = ["gfs2", "ocfs2"];
const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Coverage {
    Complete,
    /// No gap is visible, but some disk does not exist on this node at present. It may be a volume
    /// that is active only where its service runs.
    Unknown,
    /// The method cannot count, for this reason.
    Incomplete(String),
}

/// How far a method keeps its node from the shared disks. Returns `None` unless all devices of the
/// method use reservations, because any other device stops the whole node.
pub(super) fn of(target: &Target, method: &FenceMethod) -> Option<Coverage> {
    let devices = method.devices.as_ref().ok()?;
    if !devices.iter().all(FenceDevice::has_storage_agent) {
        return None;
    }

    let mut covered = BTreeSet::new();
    for device in devices.iter().map(options_file::merged) {
        if device.disks().is_empty() {
            return Some(Coverage::Incomplete(format!("{} lists no `devices`", device.name())));
        }
        covered.extend(device.disks().into_iter().filter_map(physical_disks).flatten());
    }

    let mut coverage = Coverage::Complete;
    for (disk, user) in shared_disks(&target.fenced_services) {
        match physical_disks(&disk) {
            Some(physical) if physical.is_subset(&covered) => {}
            Some(_) => {
                return Some(Coverage::Incomplete(format!("its `devices` lack {disk} of {user}")));
            }
            None => coverage = Coverage::Unknown,
        }
    }
    Some(coverage)
}

/// The path of each shared disk, with what uses it.
fn shared_disks(services: &[ServiceConfig]) -> Vec<(String, String)> {
    let blocks = unblock::read().current;
    let mut disks = Vec::new();
    for service in services {
        let mut paths: Vec<_> = service.shared_disks().map(str::to_owned).collect();
        for step in &service.steps {
            if let Step::Agent(agent) = step
                && agent.name == "Filesystem"
            {
                paths.extend(agent.value("device").map(str::to_owned));
            }
        }

        // The service's units may need mounts that only systemd knows.
        for Block { unit, owner } in &blocks {
            if unit.ends_with(".mount") && service.unit().as_ref() == Some(owner) {
                paths.push(device_of_mount_unit(unit));
            }
        }
        disks.extend(paths.into_iter().map(|path| (path, format!("the service {}", service.name))));
    }

    for line in mount_table::parse(&fs::read("/proc/self/mountinfo").unwrap_or_default()) {
        if CLUSTER_FILE_SYSTEMS.contains(&line.mount.file_system.as_str()) {
            disks.push((line.mount.device, line.mount.directory));
        }
    }
    disks
}

/// What a unit mounts. The result is empty, which is no disk, if systemd does not answer.
fn device_of_mount_unit(unit: &str) -> String {
    let mut show = Command::new("systemctl");
    show.args(["show", "--value", "--property=What", "--", unit]).stderr(Stdio::null());
    let finished = child::run(&mut show, Group::Own, Capture::Output(4096), SYSTEMD_TIMEOUT);
    let output = finished.map(|finished| finished.output.bytes).unwrap_or_default();
    String::from_utf8_lossy(&output).trim().to_owned()
}

/// The directories in sysfs of the whole disks that hold the data of a block device. Returns `None`
/// if there is no such device.
fn physical_disks(path: &str) -> Option<BTreeSet<PathBuf>> {
    let number = device_number(Path::new(path)).ok()?;
    let sysfs = Path::new("/sys");
    let device = sysfs.join(format!("dev/block/{}:{}", major(number), minor(number)));
    let device = device.canonicalize().ok()?;

    // A btrfs may span further devices, which the kernel lists while it is mounted.
    let mut members = entries(&sysfs.join("fs/btrfs")).map(|btrfs| {
        let members: Vec<_> = entries(&btrfs.join("devices")).collect();
        members
    });
    let members = members.find(|members| members.contains(&device)).unwrap_or(vec![device]);
    Some(members.iter().flat_map(|member| lowest_devices(member)).collect())
}

/// Follows a device in sysfs down to the disks below it. A reservation always covers a whole disk.
fn lowest_devices(device: &Path) -> Vec<PathBuf> {
    if device.join("partition").exists() {
        return device.parent().map(lowest_devices).unwrap_or_default();
    }
    let lower: Vec<_> = entries(&device.join("slaves")).collect();
    if lower.is_empty() {
        return vec![device.to_owned()];
    }
    lower.iter().flat_map(|lower| lowest_devices(lower)).collect()
}

/// The entries of a directory, with their symbolic links resolved.
fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.path().canonicalize().ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn a_volume_is_followed_through_partitions_and_multipath_to_its_disks() {
        let sysfs = tempfile::tempdir().unwrap();
        let at = |name| sysfs.path().canonicalize().unwrap().join(name);
        for directory in ["sda", "sdb", "sdc/sdc1", "multipath/slaves", "volume/slaves"] {
            fs::create_dir_all(at(directory)).unwrap();
        }
        fs::write(at("sdc/sdc1/partition"), "1").unwrap();
        for (lower, link) in [
            ("sda", "multipath/slaves/sda"),
            ("sdb", "multipath/slaves/sdb"),
            ("multipath", "volume/slaves/multipath"),
            ("sdc/sdc1", "volume/slaves/sdc1"),
        ] {
            symlink(at(lower), at(link)).unwrap();
        }

        let disks = BTreeSet::from_iter(lowest_devices(&at("volume")));
        assert_eq!(disks, ["sda", "sdb", "sdc"].map(at).into());
    }
}
