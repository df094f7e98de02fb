//! Collects facts about the machine for `cman report`, from the kernel and from a few programs.

use cman_io::child::{self, Capture, Group};
use cman_types::Span;
use std::{
    fs::File,
    io::{self, Read},
    process::{Command, Stdio},
    time::Duration,
};

/// The largest part of a file or an output that is included, in bytes.
const BYTES_MAX: usize = 4 << 20;
/// A program that takes longer is killed. A report is often needed on a machine on which something
/// hangs.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(120);

/// Files of the kernel and the system. None of them contains secrets.
const FILES: [&str; 14] = [
    "/etc/os-release",
    "/proc/version",
    "/proc/uptime",
    "/proc/loadavg",
    "/proc/meminfo",
    "/proc/pressure/cpu",
    "/proc/net/dev",
    "/proc/net/igmp",
    "/proc/net/if_inet6",
    "/proc/net/snmp",
    "/proc/net/udp",
    "/proc/net/udp6",
    "/proc/sys/net/core/rmem_max",
    "/sys/devices/system/clocksource/clocksource0/current_clocksource",
];

/// Programs that change nothing.
const PROGRAMS: [&[&str]; 5] = [
    &["ip", "-details", "-statistics", "address"],
    &["ip", "route", "show", "table", "all"],
    &["ip", "maddress"],
    &["systemctl", "status", "--no-pager", "--lines=0", "cman"],
    &["systemctl", "list-units", "--no-pager", "--all", "cman*"],
];
const JOURNAL: &[&str] = &["journalctl", "--no-pager", "--lines=5000", "--unit=cman*"];
const UNIT_JOURNAL: &[&str] = &["journalctl", "--no-pager", "--lines=1000", "_PID=1"];

/// Returns all files and outputs as one text, each under a title. A part that is not available is
/// replaced by its error. `censor` removes the secrets from the journal.
pub(crate) fn facts(units: &[String], censor: impl Fn(&str) -> String) -> String {
    let mut text = String::new();
    for path in FILES {
        push(&mut text, path, read(path));
    }
    for program in PROGRAMS {
        push(&mut text, &format!("$ {}", program.join(" ")), run(program));
    }
    let journal = run(JOURNAL).map(|journal| censor(&journal));
    push(&mut text, &format!("$ {}", JOURNAL.join(" ")), journal);

    // Only what systemd says about these units is included. Their own output may contain anything,
    // such as the statements of a database.
    if !units.is_empty() {
        let matches: Vec<_> = units.iter().map(|unit| format!("UNIT={unit}")).collect();
        let command: Vec<_> =
            UNIT_JOURNAL.iter().copied().chain(matches.iter().map(String::as_str)).collect();
        push(
            &mut text,
            "systemd on the units of services",
            run(&command).map(|journal| censor(&journal)),
        );
    }
    text
}

fn push(text: &mut String, title: &str, content: io::Result<String>) {
    let content = content.unwrap_or_else(|error| format!("(not available: {error})"));
    text.push_str(&format!("===== {title}\n{}\n\n", content.trim_end()));
}

fn read(path: &str) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn run(program: &[&str]) -> io::Result<String> {
    let Some((name, args)) = program.split_first() else { return Ok(String::new()) };
    let mut command = Command::new(name);
    command.args(args).stdin(Stdio::null()).stderr(Stdio::null());
    let capture = Capture::Output(BYTES_MAX);
    let finished = child::run(&mut command, Group::Callers, capture, PROGRAM_TIMEOUT)?;
    if finished.status.is_none() {
        return Err(io::Error::other(format!("no result within {}", Span(PROGRAM_TIMEOUT))));
    }
    Ok(String::from_utf8_lossy(&finished.output.bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_contains_facts_and_names_missing_ones() {
        let mut text = String::new();
        push(&mut text, "here", read("/proc/version"));
        push(&mut text, "gone", read("/nowhere"));
        push(&mut text, "$ program", run(&["echo", "hello"]));
        assert!(text.contains("===== here\nLinux version"), "{text}");
        assert!(text.contains("===== gone\n(not available: "), "{text}");
        assert!(text.contains("===== $ program\nhello\n"), "{text}");
    }
}
