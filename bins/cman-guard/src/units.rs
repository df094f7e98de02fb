//! Deals with the systemd services in which protected programs run.
//!
//! The guard kills these programs when its node loses quorum. It notes their services, so that it
//! can start them again when quorum returns.

use crate::log;
use std::{fs, process::Command, thread};

/// The system service to which a process belongs. Services of users do not count.
pub(crate) fn of(pid: i32) -> Option<String> {
    unit_in(&fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?).map(str::to_owned)
}

/// Finds the service in the text of `/proc/PID/cgroup`. It is the first component of the path that
/// is not a slice, in the unified hierarchy (`0::`) or in systemd's own one of cgroup v1.
fn unit_in(control_groups: &str) -> Option<&str> {
    let mut groups = control_groups
        .lines()
        .filter(|line| line.starts_with("0::") || line.contains("systemd:"))
        .filter_map(|line| line.split('/').skip(1).find(|name| !name.ends_with(".slice")));
    groups.find(|name| name.ends_with(".service") && !name.starts_with("user@"))
}

/// Starts these services in the background, if they are enabled. A service that is not enabled may
/// belong to a resource manager, which may have moved it to another node in the meantime.
pub(crate) fn start_again(units: Vec<String>) {
    for unit in units {
        let start = move || {
            let systemctl = |verb| Command::new("systemctl").args([verb, "--", &unit]).output();
            if systemctl("is-enabled").is_ok_and(|output| output.stdout.starts_with(b"enabled")) {
                // Repeated kills may have made the unit hit systemd's start limit.
                let started = systemctl("reset-failed").and_then(|_| systemctl("start"));
                let is_started = started.is_ok_and(|output| output.status.success());
                log(&format!(
                    "{unit} {}",
                    if is_started { "runs again" } else { "does not start" }
                ));
            }
        };
        if let Err(error) = thread::Builder::new().spawn(start) {
            log(&format!("cannot start a service again: {error}"));
        }
    }
}

/// Whether the machine is in the last phase of its shutdown, in which systemd has stopped all
/// services and kills the remaining processes. The kernel truncates the name `systemd-shutdown`.
pub(crate) fn is_final_shutdown() -> bool {
    fs::read_to_string("/proc/1/comm").is_ok_and(|name| name.starts_with("systemd-shutdow"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_of_the_system_count() {
        assert_eq!(unit_in("0::/system.slice/a.slice/db@1.service/x\n"), Some("db@1.service"));
        assert_eq!(
            unit_in("2:cpu:/\n1:name=systemd:/system.slice/db.service\n"),
            Some("db.service")
        );
        // The root group, the service of a user, and a service inside a container's scope.
        for other in ["0::/", "0::/user.slice/user@0.service/a.service", "0::/c.scope/db.service"] {
            assert_eq!(unit_in(other), None, "{other}");
        }
    }
}
