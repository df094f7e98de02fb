//! The services of systemd in which protected programs run.

use crate::log;
use std::{fs, process::Command, thread};

/// The service of the system to which a process belongs.
pub(crate) fn of(pid: i32) -> Option<String> {
    unit_in(&fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?).map(str::to_owned)
}

fn unit_in(control_groups: &str) -> Option<&str> {
    let of_systemd =
        control_groups.lines().filter(|it| it.starts_with("0::") || it.contains("systemd:"));
    let mut groups =
        of_systemd.filter_map(|it| it.split('/').skip(1).find(|it| !it.ends_with(".slice")));
    groups.find(|name| name.ends_with(".service") && !name.starts_with("user@"))
}

/// Starts those of these services that a boot would start, and does not wait for that. Others may
/// belong to a resource manager, which has moved them meanwhile.
pub(crate) fn start_again(units: Vec<String>) {
    for unit in units {
        let start = move || {
            let systemctl = |verb| Command::new("systemctl").args([verb, "--", &unit]).output();
            if systemctl("is-enabled").is_ok_and(|it| it.stdout.starts_with(b"enabled")) {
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

/// Whether systemd has stopped all services, and ends the remaining processes now.
pub(crate) fn is_last_moment() -> bool {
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
        for other in ["0::/", "0::/user.slice/user@0.service/a.service", "0::/c.scope/db.service"] {
            assert_eq!(unit_in(other), None, "{other}");
        }
    }
}
