//! Finds out whether a daemon process is running, without connecting to it.
//!
//! When a connection fails, the advice to the user depends on whether there is no daemon, or one
//! that is not listening. The daemon writes its process id into a lock file and a pid file in its
//! run directory, and `/proc` shows whether that process is still alive.

use cman_ipc::paths::{LOCK_FILE, PID_FILE};
use std::{fs, path::Path};

/// The largest lock file that is read, in bytes.
const PID_LEN_MAX: u64 = 20;

/// Returns whether `pid` is a running daemon. In another process namespace the number may belong to
/// no process.
#[must_use]
pub fn is_daemon(pid: u32) -> bool {
    let stat = fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
    is_living_daemon(&String::from_utf8_lossy(&stat))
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

/// Parses `/proc/PID/stat`, which begins with the pid, the name in parentheses, and the state. The
/// states `Z` and `X` mean zombie and dead.
fn is_living_daemon(stat: &str) -> bool {
    let Some((head, rest)) = stat.rsplit_once(')') else { return false };
    let is_dead = rest.trim_start().starts_with(['Z', 'X']);
    head.ends_with("(cmand") && !is_dead
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zombies_and_other_programs_are_not_daemons() {
        assert!(is_living_daemon("4711 (cmand) S 1 4711 4711 0 -1"));
        assert!(!is_living_daemon("4711 (cmand) Z 1 4711 4711 0 -1"));
        assert!(!is_living_daemon("4711 (a (cmand) S) S 1 4711"));
        assert!(!is_living_daemon(""));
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
