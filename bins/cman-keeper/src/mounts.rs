//! The mounts of the kernel.

use cman_service::units::Mount;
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
/// Containers have such mounts, and their daemons remove them.
const OF_CONTAINERS: [&str; 3] = ["overlay", "nsfs", "squashfs"];

#[derive(Debug)]
pub(crate) struct Mounts {
    /// The kernel reports each change once to each open file.
    for_waking: File,
    for_reading: File,
    table: Vec<Entry>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) mount: Mount,
    /// The number of its file system, as `MAJOR:MINOR`.
    pub(crate) number: String,
    /// The number of the mount itself, and that of the mount on which it is.
    pub(crate) id: u64,
    pub(crate) parent: u64,
    /// Whether it shows the whole file system, unlike most bind mounts and subvolumes.
    is_whole: bool,
    /// The directories of which an overlay consists.
    pub(crate) layers: Vec<PathBuf>,
}

impl Entry {
    /// The kernel soon gives a free number to another file system.
    pub(crate) fn has_file_system_of(&self, other: &Self) -> bool {
        (&self.number, &self.mount.device) == (&other.number, &other.mount.device)
    }

    pub(crate) fn directory(&self) -> &Path {
        Path::new(&self.mount.directory)
    }

    fn is_device_busy(&self) -> bool {
        self.mount.device.starts_with("/dev/") && is_device_busy(&self.mount.device)
    }
}

/// Whether a mount holds a disk, also a lazily unmounted one, or one in another namespace.
pub(crate) fn is_device_busy(device: &str) -> bool {
    let flags = OFlags::EXCL | OFlags::NONBLOCK | OFlags::CLOEXEC;
    fs::metadata(device).is_ok_and(|it| it.file_type().is_block_device())
        && open(device, flags, Mode::empty()).err() == Some(Errno::BUSY)
}

impl Mounts {
    pub(crate) fn open() -> io::Result<Self> {
        let (for_waking, for_reading) = (File::open(TABLE)?, File::open(TABLE)?);
        Ok(Self { for_waking, for_reading, table: own_table()? })
    }

    pub(crate) fn poll_fd(&self) -> PollFd<'_> {
        PollFd::new(&self.for_waking, PollFlags::PRI)
    }

    /// Reads the table again if it has changed.
    pub(crate) fn refresh(&mut self) -> io::Result<()> {
        let file = PollFd::new(&self.for_reading, PollFlags::PRI);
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

    /// The mounts that a service could have made for itself since the table was `before`.
    pub(crate) fn added(&self, before: &[Entry]) -> impl Iterator<Item = &Entry> {
        let own = self.table.iter().filter(|it| it.mount.can_move() && !before.contains(it));
        own.filter(|it| !OF_CONTAINERS.contains(&it.mount.file_system.as_str()))
    }

    /// Those of them that have brought a file system to this machine.
    pub(crate) fn new_file_systems(&self, before: &[Entry]) -> impl Iterator<Item = &Entry> {
        self.added(before)
            .filter(|it| it.is_whole && !before.iter().any(|old| old.has_file_system_of(it)))
    }

    /// The directories that show the file system of a former mount.
    pub(crate) fn places(&self, former: &Entry) -> impl Iterator<Item = &str> {
        let same = self.table.iter().filter(|it| it.has_file_system_of(former));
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

/// A column of a table in `/proc`.
pub(crate) fn unescaped(text: &str) -> String {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    escapes.into_iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
}

/// An automount point alone is no mount.
fn parse(table: &[u8]) -> Vec<Entry> {
    let entry = |line: &str| {
        let (of_mount, of_source) = line.split_once(" - ")?;
        let mut columns = of_mount.split(' ').take(5).chain(of_source.split(' '));
        let mut next = || columns.next().map(unescaped);
        let (id, parent) = (next()?.parse().ok()?, next()?.parse().ok()?);
        let (number, is_whole) = (next()?, next()? == "/");
        let mount = Mount { directory: next()?, file_system: next()?, device: next()? };
        let layers = layers(&next().unwrap_or_default());
        (mount.file_system != "autofs").then_some(Entry {
            mount,
            number,
            id,
            parent,
            is_whole,
            layers,
        })
    };
    String::from_utf8_lossy(table).lines().filter_map(entry).collect()
}

fn layers(options: &str) -> Vec<PathBuf> {
    let options = options.split(',').filter_map(|option| option.split_once('='));
    let lists = options.filter(|(name, _)| ["lowerdir", "lowerdir+", "upperdir"].contains(name));
    lists.flat_map(|(_, list)| list.split(':')).map(PathBuf::from).collect()
}

/// The numbers of the file systems that leave the table together with these mounts.
pub(crate) fn leaving_with(mounts: &[Entry], table: &[Entry]) -> Vec<String> {
    let stays = |number| table.iter().any(|it| it.number == number && !mounts.contains(it));
    mounts
        .iter()
        .filter(|it| it.is_whole && !stays(it.number.as_str()))
        .map(|it| it.number.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_read_as_systemd_names_them() {
        let table = parse(
            b"7 1 8:1 / /srv/my\\040data rw shared:4 - ext4 /dev/a rw\n\
              8 1 0:9 / /srv/b rw - autofs systemd-1 rw\n\
              9 1 8:1 /sub /mnt rw - ext4 /dev/a rw\n",
        );
        let mounts = Mounts { table, ..Mounts::open().unwrap() };
        assert_eq!(Vec::from_iter(mounts.places(&mounts.table[0])), ["/srv/my data", "/mnt"]);
        assert_eq!(Vec::from_iter(mounts.new_file_systems(&[])), [&mounts.table[0]]);
        assert_eq!(mounts.new_file_systems(&mounts.table[1..]).count(), 0);
    }
}
