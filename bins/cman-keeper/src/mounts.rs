//! Reads the kernel's mount table, and finds out which mounts show the same file system.
//!
//! Before another node may mount a disk, its file system must be gone from this machine, including
//! any bind mounts. So this program compares the table with the one from before a service's start.

pub(crate) mod btrfs;
pub(crate) mod remote;

use cman_io::trusted_path::Pinned;
pub(crate) use cman_service::mount_table::unescaped;
use cman_service::{
    mount_table::{self, MountLine, has_option},
    units::Mount,
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{Mode, OFlags, open},
    io::Errno,
};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};

const TABLE: &str = "/proc/self/mountinfo";
/// The types of file system that container engines mount, and remove by themselves.
const CONTAINER_FILE_SYSTEMS: [&str; 3] = ["overlay", "nsfs", "squashfs"];

/// A copy of this process's mount table, which is read again when the kernel reports a change.
#[derive(Debug)]
pub(crate) struct Mounts {
    /// The table is open twice, because the kernel reports a change only once to each open file.
    /// `for_waking` wakes the thread from its `poll`, and `for_reading` tells [`Self::refresh`]
    /// that it has to read the table.
    for_waking: File,
    for_reading: File,
    table: Vec<Entry>,
}

/// One mount in the table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) mount: Mount,
    /// The device number of its file system, as `MAJOR:MINOR`.
    pub(crate) number: String,
    /// The id of the mount itself. `parent` is the id of the mount that contains its directory.
    pub(crate) id: u64,
    pub(crate) parent: u64,
    /// Whether it shows the root of the file system, unlike most bind mounts and subvolumes.
    shows_root: bool,
    /// The directories of which an overlay consists.
    pub(crate) layers: Vec<PathBuf>,
    /// Whether it was mounted or remounted with the option `ro`.
    pub(crate) is_read_only: bool,
    /// Whether the file system refuses writes, whatever the options of this mount say.
    pub(crate) refuses_writes: bool,
}

impl Entry {
    /// Whether both mounts show the same file system. The device number alone does not prove that,
    /// because the kernel soon reuses it.
    pub(crate) fn has_file_system_of(&self, other: &Self) -> bool {
        self.number == other.number
            && (self.mount.device == other.mount.device
                || self.btrfs_uuid().is_some_and(|uuid| other.btrfs_uuid() == Some(uuid)))
    }

    /// The UUID of its file system, if that is a btrfs and its source still names one of its
    /// devices.
    pub(crate) fn btrfs_uuid(&self) -> Option<String> {
        if self.is_btrfs() { btrfs::uuid_by_path(&self.mount.device) } else { None }
    }

    pub(crate) fn is_btrfs(&self) -> bool {
        self.mount.file_system == btrfs::TYPE
    }

    pub(crate) fn directory(&self) -> &Path {
        Path::new(&self.mount.directory)
    }

    fn is_device_busy(&self) -> bool {
        self.mount.device.starts_with("/dev/") && is_device_busy(&self.mount.device)
    }
}

/// Whether a block device is in exclusive use. This also detects a file system that was unmounted
/// lazily, or is mounted in another namespace.
pub(crate) fn is_device_busy(device: &str) -> bool {
    let flags = OFlags::EXCL | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let Ok(device) = Pinned::open(Path::new(device)) else { return false };
    fs::metadata(device.path()).is_ok_and(|metadata| metadata.file_type().is_block_device())
        && open(device.path(), flags, Mode::empty()).err() == Some(Errno::BUSY)
}

impl Mounts {
    pub(crate) fn open() -> io::Result<Self> {
        let for_waking = File::open(TABLE)?;
        let for_reading = File::open(TABLE)?;
        Ok(Self { for_waking, for_reading, table: own_table()? })
    }

    pub(crate) fn poll_fd(&self) -> PollFd<'_> {
        PollFd::new(&self.for_waking, PollFlags::PRI)
    }

    /// Reads the table again if it has changed.
    pub(crate) fn refresh(&mut self) -> io::Result<()> {
        let file = PollFd::new(&self.for_reading, PollFlags::PRI);
        // This poll does not wait. It returns 0 if the table has not changed.
        if poll(&mut [file], Some(&Timespec::default())) != Ok(0) {
            self.table = own_table()?;
        }
        Ok(())
    }

    pub(crate) fn has(&self, directory: &str) -> bool {
        self.table.iter().any(|entry| entry.mount.directory == directory)
    }

    pub(crate) fn entries(&self) -> &[Entry] {
        &self.table
    }

    /// The mounts that are not in the earlier table `before`, and that could belong to a service.
    pub(crate) fn added(&self, before: &[Entry]) -> impl Iterator<Item = &Entry> {
        // Entries are not compared as a whole, because a btrfs may be listed under another of its
        // devices by now.
        let is_old = |entry: &Entry| {
            before.iter().any(|old| {
                (old.id, old.directory()) == (entry.id, entry.directory())
                    && old.has_file_system_of(entry)
            })
        };
        let own = self.table.iter().filter(move |entry| entry.mount.can_move() && !is_old(entry));
        own.filter(|entry| !CONTAINER_FILE_SYSTEMS.contains(&entry.mount.file_system.as_str()))
    }

    /// The added mounts whose file system was not mounted anywhere before.
    pub(crate) fn new_file_systems(&self, before: &[Entry]) -> impl Iterator<Item = &Entry> {
        self.added(before).filter(|entry| {
            entry.shows_root && !before.iter().any(|old| old.has_file_system_of(entry))
        })
    }

    /// The directories on which the file system of the mount `former` is mounted now.
    pub(crate) fn places(&self, former: &Entry) -> impl Iterator<Item = &str> {
        let same = self.table.iter().filter(|entry| entry.has_file_system_of(former));
        same.map(|entry| entry.mount.directory.as_str())
    }

    /// Whether the kernel still has the file system of a former mount.
    pub(crate) fn still_has(&self, former: &Entry) -> bool {
        self.places(former).next().is_some() || former.is_device_busy()
    }
}

pub(crate) fn own_table() -> io::Result<Vec<Entry>> {
    Ok(parse(&fs::read(TABLE)?))
}

/// The mounts in the namespace of a process, by its directory in `/proc`.
pub(crate) fn table_of(process: &Path) -> io::Result<Vec<Entry>> {
    Ok(parse(&fs::read(process.join("mountinfo"))?))
}

/// Parses `mountinfo`. Automount points are left out, because they hold no file system themselves.
fn parse(table: &[u8]) -> Vec<Entry> {
    let lines = mount_table::parse(table).into_iter();
    lines.filter(|line| line.mount.file_system != "autofs").map(Entry::from).collect()
}

impl From<MountLine> for Entry {
    fn from(line: MountLine) -> Self {
        let options = &line.file_system_options;
        Self {
            mount: line.mount,
            number: line.number,
            id: line.id,
            parent: line.parent,
            shows_root: line.root == "/",
            layers: layers(options),
            is_read_only: has_option(&line.mount_options, "ro"),
            // Since Linux 6.15, ext4 has an option of its own for the state after an error.
            refuses_writes: has_option(options, "ro") || has_option(options, "emergency_ro"),
        }
    }
}

/// The directories that the options of an overlay mount name.
fn layers(options: &str) -> Vec<PathBuf> {
    let options = options.split(',').filter_map(|option| option.split_once('='));
    let lists = options.filter(|(name, _)| ["lowerdir", "lowerdir+", "upperdir"].contains(name));
    lists.flat_map(|(_, list)| list.split(':')).map(PathBuf::from).collect()
}

/// The device numbers of the file systems that would disappear from `table` if `mounts` were
/// unmounted. Only a mount that shows the root of its file system is considered.
pub(crate) fn leaving_with(mounts: &[Entry], table: &[Entry]) -> Vec<String> {
    let stays =
        |number| table.iter().any(|entry| entry.number == number && !mounts.contains(entry));
    mounts
        .iter()
        .filter(|entry| entry.shows_root && !stays(entry.number.as_str()))
        .map(|entry| entry.number.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk on a directory with a space, an automount point, and a bind mount of that disk.
    fn disk_with_bind_mount() -> Mounts {
        let table = parse(
            b"7 1 8:1 / /srv/my\\040data rw shared:4 - ext4 /dev/a rw\n\
              8 1 0:9 / /srv/b rw - autofs systemd-1 rw\n\
              9 1 8:1 /sub /mnt rw - ext4 /dev/a rw\n",
        );
        Mounts { table, ..Mounts::open().unwrap() }
    }

    #[test]
    fn all_directories_of_a_file_system_are_listed_without_escapes() {
        let mounts = disk_with_bind_mount();
        let disk = &mounts.table[0];
        assert_eq!(Vec::from_iter(mounts.places(disk)), ["/srv/my data", "/mnt"]);
    }

    #[test]
    fn a_file_system_is_new_only_if_no_part_of_it_was_mounted_before() {
        let mounts = disk_with_bind_mount();
        let disk = &mounts.table[0];
        assert_eq!(Vec::from_iter(mounts.new_file_systems(&[])), [disk]);

        let only_bind_mount = &mounts.table[1..];
        assert_eq!(mounts.new_file_systems(only_bind_mount).count(), 0);
    }
}
