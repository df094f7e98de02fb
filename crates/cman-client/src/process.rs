//! Finds out whether a daemon process is running, without connecting to it.
//!
//! When a connection fails, the advice to the user depends on whether there is no daemon, or one
//! that is not listening. The daemon writes its process id into a lock file and a pid file in its
//! run directory, and `/proc` shows whether that process is still alive.

use cman_io::process_stat::ProcessStat;
use cman_ipc::paths::{LOCK_FILE, PID_FILE};
use std::{fs, path::Path};

/// The largest lock file that is read, in bytes.
const PID_LEN_MAX: u64 = 20;

/// Returns whether `pid` is a running daemon. In another process namespace the number may belong to
/// no process.
#[must_use]
pub fn is_daemon(pid: u32) -> bool {
    ProcessStat::read(pid.cast_signed()).is_some_and(|stat| is_living_daemon(&stat))
}

/// Returns the process that has locked this run directory, if it is a running daemon. The lock is
/// not tested, because that could disturb a starting daemon. Users who cannot read the lock file
/// have only the pid file, which disappears a moment before the process.
pub(crate) fn daemon_of(run_dir: &Path) -> Option<u32> {
    [LOCK_FILE, PID_FILE].into_iter().find_map(|name| daemon_named_in(&run_dir.join(name)))
}

fn daemon_named_in(path: &Path) -> Option<u32> {
    let file = path.symlink_metadata().ok()?;
    if !file.is_file() || file.len() > PID_LEN_MAX {
        return None;
    }
    let pid = fs::read_to_string(path).ok()?.trim().parse().ok()?;
    is_daemon(pid).then_some(pid)
}

fn is_living_daemon(stat: &ProcessStat) -> bool {
    stat.name == "cmand" && !stat.is_zombie
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zombies_and_other_programs_are_not_daemons() {
        let stat = |name: &str, is_zombie| ProcessStat {
            name: name.to_owned(),
            is_zombie,
            parent: 1,
            threads: 1,
            start_ticks: 0,
        };
        assert!(is_living_daemon(&stat("cmand", false)));
        assert!(!is_living_daemon(&stat("cmand", true)));
        assert!(!is_living_daemon(&stat("a (cmand", false)));
        assert!(!is_daemon(0));
    }

    #[test]
    fn lock_file_without_the_pid_of_a_daemon_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(daemon_of(dir.path()), None);

        // This process is running and is not a daemon.
        let own = std::process::id().to_string();
        for text in ["", "-1", "none", own.as_str(), "1".repeat(30).as_str()] {
            fs::write(dir.path().join(LOCK_FILE), text).unwrap();
            assert_eq!(daemon_of(dir.path()), None, "{text}");
        }
    }
}
