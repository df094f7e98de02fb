//! The element `guard`.
//!
//! The guard is a program on each node that keeps renewing the machine's watchdog. When the node
//! loses quorum, the guard stops the protected programs. If that fails, it lets the watchdog reset
//! the machine.

use crate::{
    cluster_settings::{GUARD_STOP_TIME, GUARD_TIMEOUT, WATCHDOG_TIMEOUT_MAX_SECONDS},
    code::Code,
    diagnostic::Findings,
    services::ServiceConfig,
    text::shown,
    value::{self, child, span_of},
};
use core::time::Duration;
use roxmltree::Node;
use std::path::PathBuf;

const STOP_TIME_DEFAULT: Duration = Duration::from_secs(2);
/// The watchdog's timeout must exceed a tolerated pause by this margin. When the pause begins, half
/// of the margin may already have passed since the last renewal. The other half allows for the
/// error of the watchdog's clock, and for the next renewal.
const PAUSE_MARGIN: Duration = Duration::from_secs(1);

/// The attribute that lets a watchdog count as fencing without evidence.
pub const RISK_DATA_LOSS: &str = "risk_data_loss";
/// The program that is protected unless the configuration names others.
const DEFAULT_PROGRAM: &str = "pacemakerd";

/// What a watchdog has to show before the other nodes count on it (FR-21).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Evidence {
    /// Data may be shared, so the watchdog must be a tested device of a physical machine.
    Required,
    /// The configured data is all on DRBD, where a lost node cannot write even if it keeps running
    /// (DR-07). Evidence is required only while other protected work runs.
    OnlyForOtherWork,
    /// The operator has accepted the risk.
    Waived,
}

/// What the guard knows about the watchdog of its machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchdogFacts {
    pub is_in_virtual_machine: bool,
    /// Whether the kernel only emulates it, with the driver `softdog`.
    pub is_software: bool,
    pub has_passed_test: bool,
}

/// Why a watchdog does not count as fencing, although it has failed no test.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchdogDoubt {
    VirtualMachine,
    Software,
    Untested,
}

/// The settings of the guard: see `cman-guard(8)`.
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
    pub evidence: Evidence,
}

impl GuardConfig {
    /// The timeout of a `guard` without that attribute.
    pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

    /// The timeout with which the watchdog outlasts a pause of its machine that is as long as
    /// `tolerance`, the longest interruption that must have no effect. It has whole
    /// seconds, and is at most 30 s, so it is too short for a tolerance of more than 29 s.
    ///
    /// The result is never below the default. Some drivers refuse less, and the guard needs that
    /// time to stop programs before it lets the machine be reset.
    #[must_use]
    pub fn timeout_for(tolerance: Duration) -> Duration {
        let needed = tolerance.saturating_add(PAUSE_MARGIN);
        let seconds = needed.as_secs().saturating_add(u64::from(needed.subsec_nanos() > 0));
        Duration::from_secs(
            seconds.clamp(Self::TIMEOUT_DEFAULT.as_secs(), WATCHDOG_TIMEOUT_MAX_SECONDS),
        )
    }

    /// Why the guard must not promise a reset by this watchdog (FR-21). `has_other_work` is whether
    /// any protected work is running besides the services, such as Pacemaker or GFS2.
    #[must_use]
    pub const fn doubt(&self, facts: WatchdogFacts, has_other_work: bool) -> Option<WatchdogDoubt> {
        match self.evidence {
            Evidence::Waived => None,
            Evidence::OnlyForOtherWork if !has_other_work => None,
            _ if facts.is_in_virtual_machine => Some(WatchdogDoubt::VirtualMachine),
            _ if facts.is_software => Some(WatchdogDoubt::Software),
            _ if !facts.has_passed_test => Some(WatchdogDoubt::Untested),
            _ => None,
        }
    }

    /// Returns a hash of all settings. Nodes compare it, so it must be the same in every release.
    /// A promise counts only with the hash of the settings in force, so one that was made without
    /// evidence ends as soon as the configuration requires some.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let Self { watchdog, timeout, stop_time, programs, evidence } = self;
        let timeout = timeout.as_secs();
        let stop_time = stop_time.as_secs();
        let programs = programs.join(" ");
        let evidence = match evidence {
            Evidence::Required => ";required",
            Evidence::OnlyForOtherWork => ";replicated",
            Evidence::Waived => "",
        };
        let text = format!("{} {timeout} {stop_time} {programs}{evidence}", watchdog.display());
        cman_types::hash::fnv_1a(text.as_bytes())
    }
}

/// Reads the element `guard`, if the file has one.
pub(crate) fn read(
    root: Node<'_, '_>,
    services: &[ServiceConfig],
    findings: &mut Findings<'_>,
) -> Option<GuardConfig> {
    let element = child(root, "guard")?;
    let timeout = GUARD_TIMEOUT.read(element, findings);
    let timeout = timeout.map_or(GuardConfig::TIMEOUT_DEFAULT, Duration::from_secs);
    let stop_time = GUARD_STOP_TIME.read(element, findings);
    let stop_time = stop_time.map_or(STOP_TIME_DEFAULT, Duration::from_secs);

    let text = |name| value::attribute(element, name).map(|found| found.value().trim());
    let watchdog = text("watchdog").filter(|path| !path.is_empty()).unwrap_or("/dev/watchdog");
    if !watchdog.starts_with('/') {
        let message = "`watchdog` is not an absolute path";
        let help = "write the path of the device, such as watchdog=\"/dev/watchdog\"";
        findings.report(Code::UnknownChoice, span_of(element, "watchdog"), message, help);
        return None;
    }

    let programs = names(text("programs").unwrap_or(DEFAULT_PROGRAM));
    // These look like an option, a systemd unit or a pattern, and would match no process.
    let is_invalid = |name: &&String| {
        name.starts_with('-')
            || name.ends_with(".service")
            || name.contains(['*', '?', '|', '"', '\''])
    };
    if let Some(name) = programs.iter().find(is_invalid) {
        let message =
            format!("\"{}\" is not a valid process name, so it protects nothing", shown(name));
        let help = "write names as `ps -e` shows them, such as programs=\"postgres nginx\"";
        findings.report(Code::FencingUnfit, span_of(element, "programs"), message, help);
    }

    let evidence = if value::switch(element, RISK_DATA_LOSS, findings) {
        Evidence::Waived
    } else if has_only_replicated_data(services, &programs) {
        Evidence::OnlyForOtherWork
    } else {
        Evidence::Required
    };
    Some(GuardConfig { watchdog: watchdog.into(), timeout, stop_time, programs, evidence })
}

/// Whether the guard is there only for services on DRBD. A cluster in which no service needs
/// fencing has its guard for something that the configuration does not show, such as GFS2.
fn has_only_replicated_data(services: &[ServiceConfig], programs: &[String]) -> bool {
    let mut fenced = services.iter().filter(|service| service.fencing).peekable();
    fenced.peek().is_some()
        && fenced.all(ServiceConfig::has_only_replicated_data)
        && programs.iter().all(|program| program == DEFAULT_PROGRAM)
}

/// Splits a list of programs into process names, which have no directory.
fn names(list: &str) -> Vec<String> {
    let paths = list.split(|c: char| c.is_whitespace() || matches!(c, ',' | ';'));
    paths
        .filter_map(|path| path.rsplit('/').find(|name| !name.is_empty()))
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The watchdog must not reset a machine during a tolerated pause.
    #[test]
    fn the_timeout_for_a_tolerance_is_a_second_longer_within_its_limits() {
        // Up to 4 s the default of 5 s is enough. Above that, a second is added and the sum is
        // rounded up, until the limit of 30 s is reached.
        let cases =
            [(0, 5), (1000, 5), (4000, 5), (4001, 6), (5000, 6), (29_000, 30), (300_000, 30)];
        for (tolerance_ms, seconds) in cases {
            let timeout = GuardConfig::timeout_for(Duration::from_millis(tolerance_ms));
            assert_eq!(timeout, Duration::from_secs(seconds), "{tolerance_ms} ms");
        }
    }

    fn read(guard: &str) -> Option<GuardConfig> {
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\">{guard}<clusternodes>\
             <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>"
        );
        crate::parse("cluster.conf", text.as_bytes()).unwrap().config.guard
    }

    #[test]
    fn a_guard_has_defaults() {
        assert_eq!(read(""), None);
        let guard = read("<guard/>").unwrap();
        assert_eq!((guard.timeout.as_secs(), guard.stop_time.as_secs()), (5, 2));
        assert_eq!(guard.programs, ["pacemakerd"]);
    }

    #[test]
    fn programs_are_split_into_process_names_and_hashed() {
        let guard = read("<guard timeout=\"10\" programs=\"mysqld  nginx\"/>").unwrap();
        assert_eq!((guard.timeout.as_secs(), guard.programs.len()), (10, 2));

        let listed = read("<guard timeout=\"10\" programs=\"/usr/sbin/db, nginx;a\"/>").unwrap();
        assert_eq!(listed.programs, ["db", "nginx", "a"]);
        assert_ne!(listed.digest(), guard.digest());
        assert_eq!(
            listed.digest(),
            cman_types::hash::fnv_1a(b"/dev/watchdog 10 2 db nginx a;required")
        );
    }

    /// FR-21
    #[test]
    fn a_watchdog_counts_for_shared_data_only_with_evidence() {
        let proven = WatchdogFacts {
            is_in_virtual_machine: false,
            is_software: false,
            has_passed_test: true,
        };
        let guard = read("<guard/>").unwrap();
        let replicated = GuardConfig { evidence: Evidence::OnlyForOtherWork, ..guard.clone() };
        let risky = read("<guard risk_data_loss=\"1\"/>").unwrap();

        assert_eq!(guard.doubt(proven, true), None);
        for (facts, doubt) in [
            (
                WatchdogFacts { is_in_virtual_machine: true, ..proven },
                WatchdogDoubt::VirtualMachine,
            ),
            (WatchdogFacts { is_software: true, ..proven }, WatchdogDoubt::Software),
            (WatchdogFacts { has_passed_test: false, ..proven }, WatchdogDoubt::Untested),
        ] {
            assert_eq!(guard.doubt(facts, false), Some(doubt));
            assert_eq!(replicated.doubt(facts, false), None);
            assert_eq!(replicated.doubt(facts, true), Some(doubt));
            assert_eq!(risky.doubt(facts, true), None);
        }
    }
}
