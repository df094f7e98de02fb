//! Block devices, and the programs of util-linux that work on them.

use super::Result;
use crate::{
    child::{self, RunOptions, Stream},
    mounts::{self, Entry},
};
use cman_io::waker::Waker;
use cman_types::text::one_line;
use rustix::fs::{major, minor};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
    process::Command,
    time::Duration,
};

/// The numbers of the devices of DRBD begin with this.
const DRBD_MAJOR: &str = "147:";
/// The same as systemd's timeout for a mount. An unmount may have a lot of data to flush.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(90);
const OUTPUT_BYTES_MAX: usize = 1 << 16;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Device {
    /// Its path without symbolic links.
    pub(super) path: String,
    /// `MAJOR:MINOR`
    pub(super) number: String,
}

impl Device {
    /// `None` if the path does not exist.
    pub(super) fn find(path: &str) -> Result<Option<Self>> {
        let (metadata, real) =
            match fs::canonicalize(path).and_then(|target| Ok((target.metadata()?, target))) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                found => found.map_err(|error| format!("cannot read {path}: {error}"))?,
            };
        if !metadata.file_type().is_block_device() {
            return Err(format!("{path} is no block device"));
        }
        let number = format!("{}:{}", major(metadata.rdev()), minor(metadata.rdev()));
        Ok(Some(Self { path: real.to_string_lossy().into_owned(), number }))
    }

    pub(super) fn is_at(&self, path: &str) -> bool {
        Self::find(path).ok().flatten().is_some_and(|other| other.number == self.number)
    }

    /// Whether a mount shows this device's file system. btrfs reports a virtual device number, so
    /// its mounts are recognized by their source path.
    pub(super) fn is_source_of(&self, entry: &Entry) -> bool {
        let source = &entry.mount.device;
        entry.number == self.number
            || entry.number.starts_with("0:")
                && (*source == self.path || source.starts_with("/dev/") && self.is_at(source))
    }

    /// Its mounts in the namespace of a process.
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

    /// Whether it is a device of DRBD, or a volume on one.
    pub(super) fn is_on_drbd(&self) -> bool {
        is_on_drbd(&self.number)
    }
}

fn is_on_drbd(number: &str) -> bool {
    let lower = fs::read_dir(Path::new("/sys/dev/block").join(number).join("slaves"));
    let lower = lower.into_iter().flatten().flatten();
    let mut numbers = lower.filter_map(|entry| fs::read_to_string(entry.path().join("dev")).ok());
    number.starts_with(DRBD_MAJOR) || numbers.any(|number| is_on_drbd(number.trim()))
}

/// Runs a program for its effect. The error has the first line of its complaint.
pub(super) fn perform(program: &str, arguments: &[&str], cancel: &Waker) -> Result<()> {
    let (status, errors) = run(program, arguments, Stream::Errors, cancel)?;
    if status == 0 {
        return Ok(());
    }
    let errors = child::hide(&errors, [].into_iter());
    let complaint = errors.lines().next().map(|line| one_line(line.trim_end_matches('.')));
    Err(complaint.unwrap_or_else(|| format!("{program} returned {status}")))
}

/// Runs a program that prints nothing if it finds nothing.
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
