//! Tests one disk of a service: reads from its device, and examines its file system (KP-26).
//!
//! Each such *probe* has a thread of its own, because it does not return while the disk hangs. The
//! service's state machine applies the timeout, and starts no further probe of the disk meanwhile.

use crate::{
    freeze,
    inbox::{Message, Outbox},
    mounts::{self, Entry, btrfs},
    shortage,
    steps::is_on_drbd,
};
use cman_io::{
    direct_disk::{DirectDisk, device_number},
    trusted_path::real_path,
};
use cman_service::keeper::{Disk, DiskState, FileSystemState};
use rustix::{
    fs::{StatVfs, getxattr, major, minor, statvfs},
    io::Errno,
};
use std::{io, path::Path, thread};

/// The first block of a device, which also contains the superblock of ext2, ext3 and ext4.
const READ_BYTES: usize = 4096;
const EXT_MAGIC_OFFSET: usize = 1024 + 0x38;
const EXT_MAGIC: u16 = 0xef53;
const EXT_STATE_OFFSET: usize = 1024 + 0x3a;
const EXT_STATE_HAS_ERRORS: u16 = 2;

/// A file system counts as full when its free space is below this, and also below a twentieth of
/// its size. Programs fail before the last block is used: PostgreSQL, for example, needs 16 MiB at
/// a time.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// Starts a probe. `slot` is the number by which the main thread knows the service. The result
/// arrives as [`Message::DiskProbed`]. The file system is examined only if the service has the disk
/// in use on this node.
pub(crate) fn start(slot: u64, disk: Disk, is_in_use: bool, outbox: &Outbox) -> io::Result<()> {
    let outbox = outbox.clone();
    let report = move || {
        let result = match probe(&disk, is_in_use) {
            Ok(state) => Ok(Ok(state)),
            // The disk is not to blame if the node is short of threads or file descriptors.
            Err(error) => shortage::rule_out().map(|()| Err(error.to_string())),
        };
        outbox.send(Message::DiskProbed { slot, directory: disk.directory, result });
    };
    thread::Builder::new().spawn(report).map(drop)
}

fn probe(disk: &Disk, is_in_use: bool) -> io::Result<DiskState> {
    let mount = if is_in_use { mount_on(&disk.directory)? } else { None };

    // The device is read before the file system is examined. Unlike a call to the file system, that
    // read can be abandoned when this program exits, so a disk that hangs does not delay a restart
    // or a shutdown.
    let Some(device) = device_to_read(disk, mount.as_ref())? else {
        return Ok(DiskState::default());
    };
    let opened = DirectDisk::open_for_reading(Path::new(device));
    let first_block = match opened.and_then(|mut device| device.read_start(READ_BYTES)) {
        // An earlier step of the service may have yet to activate the device.
        Err(error) if disk.may_be_inactive && mount.is_none() && means_inactive(&error) => {
            return Ok(DiskState::default());
        }
        result => result?,
    };

    Ok(DiskState {
        was_read: true,
        file_system: mount.as_ref().map_or(Ok(FileSystemState::NotMounted), file_system_state)?,
        needs_repair: is_ext_with_errors(&first_block),
    })
}

/// Whether a read error only means that the device has not been activated. An unconnected nbd or
/// loop device is empty, and other inactive devices report a missing or wrong medium.
fn means_inactive(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
        || matches!(Errno::from_io_error(error), Some(Errno::NOMEDIUM | Errno::MEDIUMTYPE))
}

/// The topmost mount on a directory.
fn mount_on(directory: &str) -> io::Result<Option<Entry>> {
    let mut table = mounts::own_table()?;
    let mut take = |path: &Path| {
        let index = table.iter().rposition(|entry| entry.directory() == path)?;
        Some(table.swap_remove(index))
    };
    // The kernel lists the directory without symbolic links.
    Ok(take(Path::new(directory)).or_else(|| take(&real_path(Path::new(directory)))))
}

/// The path of the block device behind a disk, or `None` if there is no device to test.
///
/// A missing device is not an error while the disk is not mounted: an earlier step of the service
/// may have yet to create it, and otherwise it is reported elsewhere. An unmounted DRBD device is
/// skipped, because a standby must not open it.
fn device_to_read<'a>(disk: &'a Disk, mount: Option<&'a Entry>) -> io::Result<Option<&'a str>> {
    let number_of = |path: &str| {
        let number = device_number(Path::new(path)).ok()?;
        Some(format!("{}:{}", major(number), minor(number)))
    };

    let configured = disk.device.as_deref();
    let Some(mount) = mount else {
        return Ok(configured.filter(|path| number_of(path).is_some() && !is_on_drbd(path)));
    };

    // A disk that returns after an outage may get a new device, to which the configured path then
    // leads, while the file system still depends on the old device. So a path is used only if it
    // leads to the mounted device. A file system such as btrfs has a virtual device number, with
    // the major number 0, which cannot be compared with that of a device.
    let is_virtual = mount.number.starts_with("0:");
    let leads_to_mounted_device = |path: &&str| match number_of(path) {
        // The device must still be part of a mounted btrfs, because the configured one may be a
        // broken one that `btrfs replace` has taken out.
        Some(number) if mount.is_btrfs() => btrfs::uuid_by_number(&number).is_some(),
        Some(number) => is_virtual || number == mount.number,
        None => false,
    };
    let found =
        configured.into_iter().chain([mount.mount.device.as_str()]).find(leads_to_mounted_device);

    // Finding no path is an error only if the mounted device is gone. With a virtual number, that
    // is assumed if the mount names a device at all, as NFS and tmpfs do not.
    let has_vanished = if is_virtual {
        mount.mount.device.starts_with("/dev/")
    } else {
        !Path::new("/sys/dev/block").join(&mount.number).exists()
    };
    if found.is_none() && has_vanished {
        return Err(io::Error::other("the device has disappeared"));
    }
    Ok(found)
}

/// Examines a mounted file system without writing to it, so that an idle disk stays idle.
fn file_system_state(mount: &Entry) -> io::Result<FileSystemState> {
    // The attribute need not exist: only the kind of error matters. The kernel answers from its
    // cache, but XFS and ext4 return EIO once they have shut down.
    let answer = getxattr(mount.directory(), "user.cman-probe", &mut [0_u8; 0]);
    Ok(if answer == Err(Errno::IO) {
        FileSystemState::ShutDown
    } else if mount.is_read_only {
        FileSystemState::ReadOnly
    } else if mount.refuses_writes {
        FileSystemState::ForcedReadOnly
    } else if freeze::is_frozen(&mount.mount.directory)? {
        FileSystemState::Frozen
    } else if statvfs(mount.directory()).is_ok_and(|usage| is_full(&usage)) {
        FileSystemState::Full
    } else {
        FileSystemState::Writable
    })
}

/// The space that is reserved for root does not count, because few services run as root.
fn is_full(usage: &StatVfs) -> bool {
    let bytes = |blocks: u64| blocks.saturating_mul(usage.f_frsize);
    // btrfs has no fixed number of inodes, and reports none.
    let lacks_inodes = usage.f_files > 0 && usage.f_favail == 0;
    lacks_inodes || bytes(usage.f_bavail) < FREE_BYTES_MIN.min(bytes(usage.f_blocks) / 20)
}

/// Whether the block has an ext superblock that records errors. XFS and btrfs have no such flag:
/// they shut down or become read-only when they find damage.
fn is_ext_with_errors(first_block: &[u8]) -> bool {
    let field = |offset| Some(u16::from_le_bytes(*first_block.get(offset..)?.first_chunk()?));
    field(EXT_MAGIC_OFFSET) == Some(EXT_MAGIC)
        && field(EXT_STATE_OFFSET).is_some_and(|state| state & EXT_STATE_HAS_ERRORS != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes are the magic number and the state, in which 1 means clean and 2 errors (KP-26).
    #[test]
    fn only_an_ext_superblock_with_the_error_flag_needs_a_repair() {
        let block = |magic_and_state: [u8; 4]| {
            let mut block = vec![0; READ_BYTES];
            block[EXT_MAGIC_OFFSET..EXT_MAGIC_OFFSET + 4].copy_from_slice(&magic_and_state);
            block
        };
        assert!(is_ext_with_errors(&block([0x53, 0xef, 3, 0])));
        assert!(!is_ext_with_errors(&block([0x53, 0xef, 1, 0])));
        assert!(!is_ext_with_errors(&block([0, 0, 3, 0])));
    }

    /// Such a path gives an empty result instead of a failure of the disk (KP-26).
    #[test]
    fn a_path_that_is_not_a_block_device_is_not_opened() {
        for device in ["/dev/null", "/", "/dev/missing"] {
            let disk = Disk {
                device: Some(device.to_owned()),
                directory: "/missing".to_owned(),
                may_be_inactive: false,
            };
            let is_in_use = true;
            assert_eq!(probe(&disk, is_in_use).unwrap(), DiskState::default());
        }
    }
}
