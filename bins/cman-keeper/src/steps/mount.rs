//! Checks that a service's file system is safe to mount, and mounts it (KP-32).
//!
//! A service is a list of *steps* that start in order: mounts, OCF agents, systemd units and a DRBD
//! resource. A mount step is safe only if nothing else mounts or activates its device, because a
//! file system that is used by two nodes at once is destroyed.

use super::{
    Result,
    device::{Device, is_on_drbd, layers::Layer, query},
    mount_point,
};
use crate::mounts::{self, Entry, btrfs};
use cman_config::{Mount, Step};
use cman_io::{
    clock,
    direct_disk::DirectDisk,
    trusted_path::{self, Pinned},
    waker::Waker,
};
use cman_service::{
    mount_table::has_option,
    steps::{Finding, StepList},
    units::is_system_directory,
};
use std::{
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

/// How long to wait for a device to appear and be free. After an earlier step has created it, udev
/// needs time to add its links, and other programs open it briefly to inspect it.
const DEVICE_TIMEOUT: Duration = Duration::from_secs(5);
const DEVICE_POLL: Duration = Duration::from_millis(20);
/// The time for another program to release a device that it has opened only to inspect it.
const SECOND_ATTEMPT_PAUSE: Duration = Duration::from_millis(200);

/// Examines and mounts `mount`, which is the step at `index` in `list`.
#[derive(Debug)]
pub(super) struct Mounter<'a> {
    pub(super) mount: &'a Mount,
    pub(super) list: &'a StepList,
    pub(super) index: usize,
    /// The steps of the other services.
    pub(super) others: &'a [StepList],
    pub(super) cancel: &'a Waker,
}

/// The mounts of this machine.
pub(super) fn table() -> Result<Vec<Entry>> {
    mounts::own_table().map_err(|error| format!("cannot list the mounts: {error}"))
}

pub(super) fn real_directory(mount: &Mount) -> PathBuf {
    real_path(&mount.directory)
}

/// Resolves the symbolic links in a path, as the mount table does. The last components need not
/// exist yet. A link that does not belong to root is not followed.
pub(super) fn real_path(given: &str) -> PathBuf {
    trusted_path::real_path(Path::new(given))
}

pub(super) fn is_mounted(mount: &Mount, device: &Device) -> Result<bool> {
    let directory = real_directory(mount);
    Ok(table()?.iter().any(|entry| entry.directory() == directory && device.is_source_of(entry)))
}

/// Checks the mount step at `index` for a storage layer that may be active on only one node, such
/// as an md array. If such a layer is active although no earlier step activates it, it is probably
/// active on the other nodes too. Returns a message about it (KP-32).
///
/// While the service is running on this node, nothing is reported if any earlier step could have
/// activated the layer, because the effect of a unit or an unknown agent cannot be told apart then.
pub(crate) fn unsafe_storage(list: &StepList, index: usize, is_running: bool) -> Option<String> {
    let Step::Mount(Mount { device: name, .. }) = &list.steps[index] else { return None };
    let has_earlier_activator = list.is_prepared(index);
    if is_running && has_earlier_activator {
        return None;
    }

    let has_agent = |layer: &Layer| {
        let mut earlier = list.steps[..index].iter();
        earlier.any(|step| matches!(step, Step::Agent(agent) if layer.is_activated_by(agent)))
    };
    let layers = Device::find(name).ok()??.exclusive_layers();
    // DRBD is exempt here, because `Mounter::examine` refuses it unless a DRBD step comes first.
    let is_unsafe = |layer: &&Layer| !matches!(layer, Layer::Drbd { .. }) && !has_agent(layer);
    let layer = layers.iter().find(is_unsafe)?;
    Some(format!(
        "{name} uses {layer}, which may be active on only one node; deactivate it, and put {} \
         before the mount",
        layer.activation()
    ))
}

/// Whether a file system of this type needs a repair after its node has died.
fn lacks_journal(file_system: &str, device: &str) -> bool {
    /// The place of the flag "has a journal" in the superblock of ext4.
    const FLAGS_OFFSET: usize = 1024 + 0x5c;
    const HAS_JOURNAL: u8 = 4;

    match file_system {
        "ext2" | "vfat" | "exfat" => true,
        "ext4" => {
            let start = DirectDisk::open_for_reading(Path::new(device))
                .and_then(|mut disk| disk.read_start(4096));
            start.is_ok_and(|start| {
                start.get(FLAGS_OFFSET).is_some_and(|flags| flags & HAS_JOURNAL == 0)
            })
        }
        _ => false,
    }
}

impl Mounter<'_> {
    /// Finds out whether `table` shows the file system as mounted. Returns an error if mounting it
    /// would be unsafe or impossible.
    pub(super) fn examine(&self, table: &[Entry]) -> Result<Finding> {
        let name = &self.mount.device;
        let directory = real_directory(self.mount);
        let device = Device::find(name)?;
        trusted_path::check_links(&directory).map_err(|link| link.to_string())?;
        self.refuse_system_directory(&directory)?;
        if self.list.drbd_before(self.index).is_none() && is_on_drbd(name) {
            return Err(format!("{name} belongs to DRBD; name its resource with `--drbd` first"));
        }
        self.check_owners(device.as_ref(), &directory)?;

        let is_own =
            |entry: &&Entry| device.as_ref().is_some_and(|device| device.is_source_of(entry));
        // Later mounts of the device are bind mounts of the first one.
        match table.iter().find(is_own) {
            Some(first) if first.directory() == directory => return Ok(Finding::Running),
            Some(Entry { mount, .. }) => {
                return Err(format!("{name} is mounted on {}; unmount it", mount.directory));
            }
            None => {}
        }

        self.check_fstab()?;
        if let Some(other) = table.iter().find(|entry| entry.directory().starts_with(&directory)) {
            return Err(format!("another file system is mounted on {}", other.mount.directory));
        }
        match directory.ancestors().find(|path| path.exists()) {
            Some(file) if !file.is_dir() => Err(format!("{} is not a directory", file.display())),
            _ => Ok(Finding::Stopped),
        }
    }

    /// Fails if a symbolic link leads to a system directory. The configuration already refuses such
    /// directories by name, but cannot see links.
    fn refuse_system_directory(&self, real: &Path) -> Result<()> {
        let real = real.to_string_lossy();
        if real != self.mount.directory && is_system_directory(&real) {
            return Err(format!("it leads to {real}, which the node itself needs"));
        }
        Ok(())
    }

    /// Fails if the device or the directory conflicts with an earlier step or another service.
    fn check_owners(&self, device: Option<&Device>, directory: &Path) -> Result<()> {
        let name = &self.mount.device;
        let has_device = |other: &Mount| device.is_some_and(|device| device.is_at(&other.device));
        for earlier in self.list.mounts_before(self.index) {
            if has_device(earlier) {
                return Err(format!("{name} is {}, which an earlier step mounts", earlier.device));
            } else if real_directory(earlier).starts_with(directory) {
                return Err(format!("it would hide {}; change their order", earlier.directory));
            }
        }

        let others =
            self.others.iter().flat_map(|list| list.mounts().map(|mount| (&list.service, mount)));
        for (service, other) in others {
            let other_directory = real_directory(other);
            if has_device(other) {
                return Err(format!(
                    "{name} belongs to the service {service}, as {}",
                    other.device
                ));
            } else if other_directory.starts_with(directory)
                || directory.starts_with(other_directory)
            {
                return Err(format!("it overlaps {} of the service {service}", other.directory));
            }
        }
        Ok(())
    }

    /// Fails if `/etc/fstab` lists the device or the directory, because a boot or a unit could then
    /// mount it while another node is running the service. `findmnt` also recognizes a device by
    /// its label.
    fn check_fstab(&self) -> Result<()> {
        let Mount { device, directory, .. } = self.mount;
        for (option, path) in [("--source", device), ("--mountpoint", directory)] {
            if !query("findmnt", &["--fstab", option, path], self.cancel)?.is_empty() {
                return Err(format!("{path} is in /etc/fstab; remove that line"));
            }
        }
        Ok(())
    }

    /// Fails unless the device contains the configured type of file system. A device that does not
    /// exist yet is not checked, nor is a DRBD device, which only the node that runs the service
    /// may open.
    pub(super) fn check_content(&self) -> Result<()> {
        let name = &self.mount.device;
        let Some(device) = Device::find(name)? else { return Ok(()) };
        if is_on_drbd(name) {
            return Ok(());
        }

        let tags = self.tags(&device.path)?;
        let tag = |name| tags.lines().find_map(|line| line.strip_prefix(name));
        if tag("TYPE=") == Some(btrfs::TYPE)
            && let Some(uuid) = tag("UUID=")
        {
            self.check_btrfs_owners(uuid)?;
        }

        let is_read_only =
            self.mount.options.as_ref().is_some_and(|options| has_option(options, "ro"));
        // Trailing digits are ignored, because the driver ext4 also mounts ext3, and ntfs3 mounts
        // ntfs.
        let family = |name: &str| name.trim_end_matches(char::is_numeric).to_owned();
        match (tag("TYPE="), self.mount.file_system.as_deref()) {
            (None, _) => Err(format!("{name} has no file system, or cannot be read")),
            (Some(found), _) if tag("USAGE=") != Some("filesystem") => {
                Err(format!("{name} contains {found}, expected a file system"))
            }
            (Some(found), Some(given)) if given != "auto" && family(given) != family(found) => {
                Err(format!("{name} contains {found}, expected {given}"))
            }
            (Some(found), _) if !is_read_only && lacks_journal(found, &device.path) => {
                Err(format!(
                    "{name} contains {found} without a journal, which a failover would corrupt; \
                     use ext4 or XFS with one, or mount it with `ro`"
                ))
            }
            _ => Ok(()),
        }
    }

    /// What `blkid` finds on a device, as lines of `NAME=VALUE`.
    fn tags(&self, path: &str) -> Result<String> {
        query("blkid", &["--probe", "--output", "export", path], self.cancel)
    }

    /// Fails if another step mounts the same btrfs through another one of its devices.
    fn check_btrfs_owners(&self, uuid: &str) -> Result<()> {
        let earlier = self.list.mounts_before(self.index).map(|mount| (&self.list.service, mount));
        let others =
            self.others.iter().flat_map(|list| list.mounts().map(|mount| (&list.service, mount)));
        for (service, other) in earlier.chain(others) {
            let tags = self.tags(&other.device)?;
            if tags.lines().any(|line| line.strip_prefix("UUID=") == Some(uuid)) {
                return Err(format!(
                    "{} has the same btrfs as {}, which the service {service} mounts",
                    self.mount.device, other.device
                ));
            }
        }
        Ok(())
    }

    /// Waits until the device exists and is not in use. The stop will be verified by the device
    /// being free again, which is possible only if it was free before the mount.
    pub(super) fn free_device(&self) -> Result<Device> {
        let name = &self.mount.device;
        let end = clock::now() + DEVICE_TIMEOUT;
        let device = loop {
            match Device::find(name)? {
                Some(device) if !device.is_busy() => break Ok(device),
                _ if clock::now() < end => thread::sleep(DEVICE_POLL),
                Some(_) => break Err(format!("{name} is in use")),
                None => break Err(format!("{name} does not exist")),
            }
        };
        // If the mount is unsafe, the examination fails. Its error is preferred to that of the
        // wait, because it is more specific: it names the directory on which a busy device is
        // mounted.
        self.examine(&table()?).and(device)
    }

    /// Mounts the device, and returns it with the identity of the new mount.
    pub(super) fn mount(&self, device: &Device) -> Result<Device> {
        let Mount { directory, file_system, options, .. } = self.mount;
        let target = Pinned::create_directory(Path::new(directory))
            .map_err(|error| format!("cannot create it: {error}"))?;
        self.refuse_system_directory(target.real_path())?;

        // Without `--rw`, `mount` silently falls back to read-only if the disk refuses writes. A
        // configured option `ro` still takes precedence.
        let mut arguments = vec!["--rw", "--source", &device.path];
        if let Some(file_system) = file_system {
            arguments.extend(["--types", file_system.as_str()]);
        }
        if let Some(options) = options {
            arguments.extend(["--options", options.as_str()]);
        }

        let began = clock::now();
        let mut result = mount_point::run_mount(&arguments, &target, self.cancel);
        // Try again after a quick failure. Another program, such as a rule of udev, may have opened
        // the device since it was found free, and `mount` has no exit code for that. A slow failure
        // has another cause, and repeating it would delay the failover.
        if result.is_err() && clock::now() < began + DEVICE_TIMEOUT {
            thread::sleep(SECOND_ATTEMPT_PAUSE);
            result = mount_point::run_mount(&arguments, &target, self.cancel).or(result);
        }
        result.and_then(|()| self.identify(device))
    }

    /// Returns the device together with how the mount table shows its mount. If no mount on the
    /// directory is recognized as the device's, the first one is taken, because nothing was mounted
    /// there before this step.
    pub(super) fn identify(&self, device: &Device) -> Result<Device> {
        let directory = real_directory(self.mount);
        let table = table()?;
        let mut mounts = table.iter().filter(|entry| entry.directory() == directory);
        let entry =
            mounts.clone().find(|entry| device.is_source_of(entry)).or_else(|| mounts.next());
        Ok(device.mounted_as(entry.ok_or("nothing was mounted")?))
    }
}
