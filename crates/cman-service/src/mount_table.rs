//! Parses tables of mounts, in the formats of `/proc/PID/mountinfo` and of `/etc/fstab`.
//!
//! Any user can put arbitrary names into the kernel's tables, for example by mounting a FUSE file
//! system. So the parsers accept any bytes, and skip a malformed line instead of failing.

use crate::units::Mount;

/// A line of `mountinfo` has this many columns, then optional ones, then ` - `, and then the
/// columns that describe the file system.
const FIXED_COLUMNS: usize = 6;

/// The characters that the kernel escapes. The backslash is last, so that decoding it cannot form
/// another escape.
const ESCAPES: [(&str, &str); 4] =
    [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];

/// One line of `mountinfo`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MountLine {
    /// The number of the mount.
    pub id: u64,
    /// The number of the mount that contains its mount point.
    pub parent: u64,
    /// The device number of its file system, as `MAJOR:MINOR`.
    pub number: String,
    /// Which directory of the file system is mounted: `/`, except for a bind mount or a subvolume.
    pub root: String,
    /// What is mounted, and where.
    pub mount: Mount,
    /// The options of this mount, separated by commas.
    pub mount_options: String,
    /// The options of the file system, which all its mounts share.
    pub file_system_options: String,
}

impl MountLine {
    fn parse(line: &str) -> Option<Self> {
        let (of_mount, of_source) = line.split_once(" - ")?;
        let mut columns = of_mount.split(' ').take(FIXED_COLUMNS).chain(of_source.split(' '));
        let mut next = || columns.next().map(unescaped);
        let id = next()?.parse().ok()?;
        let parent = next()?.parse().ok()?;
        let number = next()?;
        let root = next()?;
        let directory = next()?;
        let mount_options = next()?;
        let mount = Mount { directory, file_system: next()?, device: next()? };
        let file_system_options = next().unwrap_or_default();
        Some(Self { id, parent, number, root, mount, mount_options, file_system_options })
    }
}

/// Parses `mountinfo`, and skips the lines that are malformed.
#[must_use]
pub fn parse(table: &[u8]) -> Vec<MountLine> {
    String::from_utf8_lossy(table).lines().filter_map(MountLine::parse).collect()
}

/// One line of `/etc/fstab` or of `/proc/mounts`, which have the same format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FstabLine {
    pub mount: Mount,
    /// The options, separated by commas.
    pub options: String,
}

impl FstabLine {
    fn parse(line: &str) -> Option<Self> {
        let mut columns = line.split_whitespace().map(unescaped);
        let device = columns.next().filter(|first| !first.starts_with('#'))?;
        let mount = Mount { device, directory: columns.next()?, file_system: columns.next()? };
        Some(Self { mount, options: columns.next().unwrap_or_default() })
    }
}

/// Parses `/etc/fstab` or `/proc/mounts`, and skips comments and incomplete lines.
#[must_use]
pub fn parse_fstab(table: &str) -> Vec<FstabLine> {
    table.lines().filter_map(FstabLine::parse).collect()
}

/// Decodes the octal escapes in a column of a table in `/proc`.
#[must_use]
pub fn unescaped(text: &str) -> String {
    // This shortcut matters, because the whole table is parsed every few seconds, and hardly any
    // column has an escape.
    if !text.contains('\\') {
        return text.to_owned();
    }
    ESCAPES.into_iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
}

/// Whether a list of options contains this one.
#[must_use]
pub fn has_option(options: &str, name: &str) -> bool {
    options.split(',').any(|option| option == name)
}
