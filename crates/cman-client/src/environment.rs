//! Finds the daemon's run directory and the name of this program, for libraries whose callers pass
//! neither.

use cman_io::privileges;
use cman_ipc::paths;
use std::{env, fs, path::PathBuf};

/// The directory with the daemon's sockets: the value of `CMAN_RUN_DIR`, or else the default.
/// Programs with more privileges than their user, such as setuid programs, ignore the variable.
#[must_use]
pub fn run_dir() -> PathBuf {
    match env::var_os(paths::RUN_DIR_ENV) {
        Some(directory) if !privileges::exceed_those_of_user() && !directory.is_empty() => {
            directory.into()
        }
        _ => paths::RUN_DIR.into(),
    }
}

/// The name of this program, for the daemon's log.
#[must_use]
pub fn program_name() -> String {
    let name = fs::read("/proc/self/comm").unwrap_or_default();
    String::from_utf8_lossy(&name).trim_end().to_owned()
}
