//! The result of `cman-guard --test-reset`, which measures whether the watchdog resets the machine
//! in time.
//!
//! The test stops renewing the watchdog, and keeps appending the elapsed time to a file until the
//! reset ends it. After the reboot, the highest time in the file shows how long the machine kept
//! running.
//!
//! The first line of the file is the boot id. A line that names the hardware follows, then the
//! shortest and the longest acceptable time, and then the elapsed times, all in milliseconds.

use crate::{clock, regular_file};
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};

/// The name of the file in the state directory.
pub const FILE: &str = "watchdog-test";
/// The last line of a test that gave up.
pub const NO_RESET: &str = "no reset";
/// This line follows the boot id if an earlier test has failed. That failure then remains the
/// result until the new test has passed.
pub const FAILED_BEFORE: &str = "failed before";

const HARDWARE_PREFIX: &str = "hardware ";
/// The firmware's id of the machine. Unlike `/etc/machine-id`, it is not copied with the disk.
const MACHINE_UUID: &str = "/sys/class/dmi/id/product_uuid";

/// The line that says which watchdog was tested: the one with this driver, on this machine. It has
/// no version of the kernel, so that a test stays valid after an update.
#[must_use]
pub fn hardware_line(driver: &str) -> String {
    let machine = fs::read_to_string(MACHINE_UUID).unwrap_or_default();
    format!("{HARDWARE_PREFIX}{driver} {}", machine.trim())
}

/// Whether the content of the file shows that the watchdog of this [`hardware_line`] has reset the
/// machine on time. `boot_id` is that of the running system.
#[must_use]
pub fn has_passed(text: &str, boot_id: &str, hardware: &str) -> bool {
    // Release 0.7.0 did not name the hardware.
    let mut named = text.lines().filter(|line| line.starts_with(HARDWARE_PREFIX));
    let is_on_time = match Outcome::parse(text) {
        Outcome::Ran { time, earliest, latest } => (earliest..=latest).contains(&time),
        Outcome::NotBegun | Outcome::NoReset => false,
    };
    is_on_time && !text.starts_with(boot_id) && named.all(|line| line == hardware)
}

/// What a test has shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The test has measured nothing.
    NotBegun,
    /// The watchdog did not reset the machine at all.
    NoReset,
    /// The machine ran for this long after the last renewal of the watchdog.
    Ran {
        /// The measured time.
        time: Duration,
        /// The shortest acceptable time. An earlier reset could hit a healthy machine between two
        /// renewals.
        earliest: Duration,
        /// The longest acceptable time. After it, the other nodes assume that the machine is off.
        latest: Duration,
    },
}

impl Outcome {
    /// Reads the content of the file.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        if text.contains(NO_RESET) {
            return Self::NoReset;
        }
        let numbers = text.lines().skip(1).filter_map(|line| line.parse().ok());
        let mut times = numbers.map(Duration::from_millis);
        let has_failed_before = text.contains(FAILED_BEFORE);
        match (times.next(), times.next(), times.max()) {
            (Some(earliest), Some(latest), Some(time))
                if time >= earliest || !has_failed_before =>
            {
                Self::Ran { time, earliest, latest }
            }
            _ if has_failed_before => Self::NoReset,
            _ => Self::NotBegun,
        }
    }

    /// Why no node may rely on this watchdog, as a clause (FR-21). An early reset or an interrupted
    /// test is not such a reason, because neither shows that the machine keeps running for longer
    /// than the other nodes wait.
    #[must_use]
    pub fn failure(self) -> Option<String> {
        match self {
            Self::NoReset => Some("the watchdog did not reset this machine".to_owned()),
            Self::Ran { time, latest, .. } if time > latest => Some(format!(
                "the watchdog reset this machine after {:.1} s, but the others wait {:.1} s for it",
                time.as_secs_f32(),
                latest.as_secs_f32()
            )),
            Self::Ran { .. } | Self::NotBegun => None,
        }
    }
}

/// The state directory, for the programs that have no option for it.
#[must_use]
pub fn state_dir() -> PathBuf {
    std::env::var_os("CMAN_STATE_DIR").unwrap_or_else(|| "/var/lib/cman".into()).into()
}

/// Records a failed test, for when a reset was due in normal operation and did not come.
///
/// # Errors
/// The error of the system.
pub fn store_missed_reset(state_dir: &Path) -> io::Result<()> {
    let text = format!("{}\n{NO_RESET}\n", clock::boot_id()?);
    // The file is not truncated first, because a reader would take an empty one for no failure.
    let mut file =
        File::options().write(true).create(true).truncate(false).open(state_dir.join(FILE))?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    File::open(state_dir)?.sync_all()
}

/// The content of the file, which is empty if the watchdog was never tested. This blocks while the
/// disk hangs.
///
/// # Errors
/// The file cannot be read.
pub fn read(state_dir: &Path) -> io::Result<String> {
    let bytes = regular_file::if_exists(fs::read(state_dir.join(FILE)))?;
    Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned())
}

/// The [failure](Outcome::failure) of the last test on this machine.
///
/// # Errors
/// As for [`read`].
pub fn last_failure(state_dir: &Path) -> io::Result<Option<String>> {
    Ok(Outcome::parse(&read(state_dir)?).failure())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// FR-21
    #[test]
    fn a_failure_stands_until_a_test_has_passed() {
        let has_failed =
            |times| Outcome::parse(&format!("boot\n{FAILED_BEFORE}\n{times}")).failure().is_some();
        assert!(has_failed(""), "the device could not be opened");
        assert!(has_failed("3750\n5600\n900\n"), "the test was interrupted");
        assert!(!has_failed("3750\n5600\n4900\n"));
    }

    /// FR-21
    #[test]
    fn only_a_reset_on_time_by_this_watchdog_is_a_pass() {
        let passes = |text| has_passed(text, "now", "hardware a");
        assert!(passes("before\nhardware a\n3750\n5600\n4900\n"));
        assert!(passes("before\n3750\n5600\n4900\n"), "the file names no hardware");

        assert!(!passes(""), "there was no test");
        assert!(!passes("before\nhardware b\n3750\n5600\n4900\n"), "the disk was copied");
        assert!(!passes("before\nhardware a\n3750\n5600\n900\n"), "it was interrupted");
        assert!(!passes("now\nhardware a\n3750\n5600\n4900\n"), "no reset has followed");
    }
}
