//! The format of *service records* (KP-09).
//!
//! A machine has one such file for each service that may be running on it, so that the service can
//! still be found and stopped after the program that started it has died. That program writes the
//! file, and the daemon and the program that feeds the watchdog read it too.
//!
//! systemd units read a record with `EnvironmentFile=`, and programs of different releases share
//! the records during an upgrade, so these names must not change.

/// The directory of the records, in the run directory.
pub const DIRECTORY: &str = "services";

/// The variable with the fencing token under which the service was started.
pub const TOKEN: &str = "CMAN_LOCK_TOKEN";

/// The variable that says whether the service has fencing: `on` or `off`.
pub const FENCING: &str = "CMAN_FENCING";

/// Returns the value of a variable in the text of a record, whose lines are `NAME='VALUE'`.
#[must_use]
pub fn value<'a>(record: &'a str, name: &str) -> Option<&'a str> {
    record.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix("='")?.strip_suffix('\''))
}
