//! The element `guard`: who resets a machine that has lost its quorum.

use crate::{
    code::Code,
    diagnostic::Findings,
    value::{self, Number, Outside, child, span_of},
};
use core::time::Duration;
use roxmltree::Node;
use std::path::PathBuf;

/// What a guard does: see `cman-guard(8)`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GuardConfig {
    /// The watchdog device.
    pub watchdog: PathBuf,
    /// After this time without renewal the watchdog resets the machine.
    pub timeout: Duration,
    /// How long programs have to stop when quorum is lost.
    pub stop_time: Duration,
    /// The names of the processes that must not run without quorum.
    pub programs: Vec<String>,
}

const TIMEOUT_HELP: &str = "write the seconds after which the watchdog resets the machine, such as \
                            timeout=\"5\", or leave it out for that default";
const STOP_HELP: &str = "write the seconds that programs have to stop when quorum is lost, such as \
                         stop_time=\"2\", or leave it out for that default";

/// The guard in a file, if there is one.
pub(crate) fn read(root: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<GuardConfig> {
    let element = child(root, "guard")?;
    let mut seconds = |name, range, default, help| {
        let number = Number { range, outside: Outside::Refused, unit: " s", help };
        Duration::from_secs(number.of(element, name, findings).unwrap_or(default))
    };
    let timeout = seconds("timeout", 2..=30, 5, TIMEOUT_HELP);
    let stop_time = seconds("stop_time", 1..=20, 2, STOP_HELP);
    let text = |name| value::attribute(element, name).map(|found| found.value().trim());
    let watchdog = text("watchdog").filter(|path| !path.is_empty()).unwrap_or("/dev/watchdog");
    if !watchdog.starts_with('/') {
        let message = "`watchdog` is no absolute path";
        let help = "write the path of the device, such as watchdog=\"/dev/watchdog\"";
        findings.report(Code::UnknownChoice, span_of(element, "watchdog"), message, help);
        return None;
    }
    let programs = text("programs").unwrap_or("pacemakerd").split_whitespace();
    Some(GuardConfig {
        watchdog: watchdog.into(),
        timeout,
        stop_time,
        programs: programs.map(str::to_owned).collect(),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_guard_has_defaults() {
        let read = |guard: &str| {
            let text = format!(
                "<cluster name=\"a\" config_version=\"1\">{guard}<clusternodes>\
                 <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>"
            );
            crate::parse("cluster.conf", text.as_bytes()).unwrap().config.guard
        };
        assert_eq!(read(""), None);
        let guard = read("<guard/>").unwrap();
        assert_eq!((guard.timeout.as_secs(), guard.stop_time.as_secs()), (5, 2));
        assert_eq!(guard.programs, ["pacemakerd"]);
        let guard = read("<guard timeout=\"10\" programs=\"mysqld  nginx\"/>").unwrap();
        assert_eq!((guard.timeout.as_secs(), guard.programs.len()), (10, 2));
    }
}
