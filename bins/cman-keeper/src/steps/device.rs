//! Identifies the block device that a service mounts, and runs the programs of util-linux.
//!
//! Before another node may mount a device, every mount of it on this machine must be gone. So the
//! main task here is to recognize a device's mounts, in [`Device::is_source_of`]. For most file
//! systems the mount table shows the device's number. For btrfs and FUSE it shows a *virtual*
//! number, `0:N`, and other evidence is needed.

pub(super) mod layers;

use super::Result;
use crate::{
    child::{self, RunOptions, Stream},
    mounts::{self, Entry, btrfs},
};
use cman_io::{trusted_path::Pinned, waker::Waker};
use cman_types::text::one_line;
use layers::Layer;
use rustix::fs::{major, minor};
use serde::{Deserialize, Serialize};
use std::{
    io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
    process::Command,
    time::Duration,
};

/// The same as systemd's timeout for a mount. An unmount may have a lot of data to flush.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(90);
const OUTPUT_BYTES_MAX: usize = 1 << 16;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Device {
    /// The path of the device file, without symbolic links.
    pub(super) path: String,
    /// `MAJOR:MINOR`
    pub(super) number: String,
    /// Present once the service has mounted the device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mounted: Option<Mounted>,
}

/// How the kernel identified the file system right after the mount (KP-32). The path of the device
/// is not enough: for a btrfs on several devices, the mount table may name any of them, and may
/// name a different one later.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Mounted {
    /// The `MAJOR:MINOR`, the type and the source in the mount table.
    number: String,
    file_system: String,
    source: String,
    /// The `MAJOR:MINOR` that its files report. Each subvolume of a btrfs has its own.
    file_number: String,
    btrfs_uuid: Option<String>,
}

impl Device {
    /// `None` if the path does not exist.
    pub(super) fn find(path: &str) -> Result<Option<Self>> {
        let opened = Pinned::open(Path::new(path));
        let (metadata, file) = match opened.and_then(|file| Ok((file.path().metadata()?, file))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found.map_err(|error| format!("cannot read {path}: {error}"))?,
        };
        if !metadata.file_type().is_block_device() {
            return Err(format!("{path} is not a block device"));
        }
        let path = file.real_path().to_string_lossy().into_owned();
        Ok(Some(Self { path, number: number_text(metadata.rdev()), mounted: None }))
    }

    /// The same device, with the identity of the mount that has just been made of it.
    pub(super) fn mounted_as(&self, entry: &Entry) -> Self {
        let root = entry.directory().metadata();
        let mounted = Mounted {
            number: entry.number.clone(),
            file_system: entry.mount.file_system.clone(),
            source: entry.mount.device.clone(),
            file_number: root.map_or_else(|_| entry.number.clone(), |root| number_text(root.dev())),
            btrfs_uuid: btrfs::uuid_by_number(&self.number),
        };
        Self { mounted: Some(mounted), ..self.clone() }
    }

    /// Whether a path leads to this device.
    pub(super) fn is_at(&self, path: &str) -> bool {
        Self::find(path).ok().flatten().is_some_and(|other| other.number == self.number)
    }

    /// Whether a mount shows this device's file system.
    pub(super) fn is_source_of(&self, entry: &Entry) -> bool {
        if entry.number == self.number {
            return true;
        }

        // The record of the service's own mount, if the entry has the same number and type. That
        // match alone proves nothing, because the kernel soon reuses a virtual device number. It
        // needs a second piece of evidence, which differs between btrfs and other file systems.
        let matching_record = self.mounted.as_ref().filter(|mounted| {
            mounted.number == entry.number && mounted.file_system == entry.mount.file_system
        });
        let source = &entry.mount.device;

        // A btrfs can span several devices, so it is identified by its UUID.
        if entry.is_btrfs()
            && let Some(own_uuid) = self.btrfs_uuid()
        {
            return match entry.btrfs_uuid() {
                Some(uuid) => uuid == own_uuid,
                // The entry's UUID is unknown if the table names a device that no longer exists. A
                // matching number then counts while the btrfs is still mounted, because the kernel
                // cannot have reused that number yet.
                None if matching_record.is_some() => btrfs::is_mounted(&own_uuid),
                // Without a UUID or a matching number, only the path in the table is left to
                // compare.
                None => *source == self.path,
            };
        }

        // For other file systems, the source in the table decides. It must be the one that was
        // recorded or, if the entry's number is virtual, a path of this device.
        if matching_record.is_some_and(|record| record.source == *source) {
            return true;
        }
        let is_virtual = entry.number.starts_with("0:");
        is_virtual && (*source == self.path || (source.starts_with("/dev/") && self.is_at(source)))
    }

    /// The UUID of the btrfs on this device. The one recorded at the mount is preferred, because
    /// `btrfs replace` may have taken this device out of the file system since.
    fn btrfs_uuid(&self) -> Option<String> {
        let recorded = self.recorded_btrfs_uuid().map(str::to_owned);
        recorded.or_else(|| btrfs::uuid_by_number(&self.number))
    }

    fn recorded_btrfs_uuid(&self) -> Option<&str> {
        self.mounted.as_ref()?.btrfs_uuid.as_deref()
    }

    /// Whether the kernel still has the btrfs that was mounted, on whichever devices.
    pub(super) fn has_live_btrfs(&self) -> bool {
        self.recorded_btrfs_uuid().is_some_and(btrfs::is_mounted)
    }

    /// The values of `MAJOR:MINOR` by which the files on this device can be recognized even without
    /// a mount. The virtual numbers of a btrfs count only while it is mounted somewhere, because
    /// the kernel reuses them afterwards.
    pub(super) fn file_numbers(&self) -> Vec<String> {
        let mut numbers = vec![self.number.clone()];
        if let Some(mounted) = &self.mounted
            && self.has_live_btrfs()
        {
            numbers.extend([mounted.number.clone(), mounted.file_number.clone()]);
        }
        numbers
    }

    /// The mounts of this device in the namespace of a process, given by its directory in `/proc`.
    pub(super) fn mounts_of(&self, process: &Path) -> impl Iterator<Item = Entry> {
        let table = mounts::table_of(process).unwrap_or_default();
        table.into_iter().filter(|entry| self.is_source_of(entry))
    }

    pub(super) fn is_seen_by(&self, process: &Path) -> bool {
        self.mounts_of(process).next().is_some()
    }

    pub(super) fn is_busy(&self) -> bool {
        mounts::is_device_busy(&self.path)
    }

    /// The storage layers of this device that may be active on only one node, such as an md array.
    /// The lowest one comes first.
    pub(super) fn exclusive_layers(&self) -> Vec<Layer> {
        layers::exclusive_layers(Path::new("/sys"), &self.number)
    }

    /// The minor number of the DRBD device that it is, or that lies below it.
    pub(super) fn drbd_minor(&self) -> Option<u32> {
        self.exclusive_layers().into_iter().find_map(|layer| match layer {
            Layer::Drbd { minor } => Some(minor),
            _ => None,
        })
    }
}

/// Whether a path leads to DRBD. A node that is not running the service must not open such a
/// device: DRBD 8.4 refuses that, and with DRBD 9 it keeps the other node from becoming primary
/// (DR-03).
pub(crate) fn is_on_drbd(path: &str) -> bool {
    Device::find(path)
        .is_ok_and(|device| device.is_some_and(|device| device.drbd_minor().is_some()))
}

fn number_text(number: u64) -> String {
    format!("{}:{}", major(number), minor(number))
}

/// Runs a program that changes something. If it fails, the error is the first line of its stderr.
pub(super) fn perform(program: &str, arguments: &[&str], cancel: &Waker) -> Result<()> {
    let (status, errors) = run(program, arguments, Stream::Errors, cancel)?;
    if status == 0 {
        return Ok(());
    }
    // No secrets are known here, but `hide` also masks whatever looks like a password.
    let errors = child::hide(&errors, [].into_iter());
    let first_line = errors.lines().next().map(|line| one_line(line.trim_end_matches('.')));
    Err(first_line.unwrap_or_else(|| format!("{program} returned {status}")))
}

/// Runs a program and returns its output. The exit status is ignored, because programs such as
/// `findmnt` fail when they find nothing.
pub(super) fn query(program: &str, arguments: &[&str], cancel: &Waker) -> Result<String> {
    run(program, arguments, Stream::Output, cancel).map(|(_, output)| output)
}

fn run(program: &str, arguments: &[&str], stream: Stream, cancel: &Waker) -> Result<(i32, String)> {
    let timeout = PROGRAM_TIMEOUT;
    let output_bytes_max = OUTPUT_BYTES_MAX;
    // Mounting can start a daemon, as with FUSE.
    let options = RunOptions { timeout, cancel, stream, output_bytes_max, starts_daemons: true };
    let (status, output) = child::run(Command::new(program).args(arguments), options);
    Ok((status.map_err(|error| format!("{program}: {error}"))?, output))
}
