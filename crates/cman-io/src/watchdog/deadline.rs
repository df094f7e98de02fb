//! The file in which `cman-guard` publishes when its watchdog will reset the machine. A program
//! that is still running after that time knows that the watchdog does not work (KP-42).
//!
//! The file contains the nanoseconds of boot time, as a decimal number.

use crate::regular_file::{self, if_exists};
use cman_types::Instant;
use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::Path,
};

const FILE: &str = "reset-due";
/// Every time is written with this many digits, so that it replaces the previous one in place.
const DIGITS: usize = 20;

/// The guard's handle of the file.
#[derive(Debug)]
pub struct DeadlineWriter(File);

impl DeadlineWriter {
    /// Creates the file in the guard's directory, with no deadline in it yet.
    ///
    /// # Errors
    /// The error of the system.
    pub fn create(directory: &Path) -> io::Result<Self> {
        File::create(directory.join(FILE)).map(Self)
    }

    /// Replaces the deadline.
    pub fn publish(&self, deadline: Instant) {
        let text = format!("{:0DIGITS$}", deadline.as_nanos());
        if self.0.write_all_at(text.as_bytes(), 0).is_err() {
            // An outdated deadline would make a working watchdog look broken.
            let _nothing_else_helps = self.0.set_len(0);
        }
    }
}

/// The deadline in the guard's directory, if there is one.
#[must_use]
pub fn read(directory: &Path) -> Option<Instant> {
    let mut digits = [0; DIGITS];
    regular_file::open(&directory.join(FILE)).ok()?.read_exact_at(&mut digits, 0).ok()?;
    str::from_utf8(&digits).ok()?.parse().ok().map(Instant::from_nanos)
}

/// Removes the file, because no reset is expected any more.
///
/// # Errors
/// The file exists, and cannot be removed.
pub fn remove(directory: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(directory.join(FILE))).map(drop)
}
