//! What commands say about the timeout of the watchdog.
//!
//! The *guard* is the program that holds a node's watchdog. It renews the watchdog at short
//! intervals, which it cannot do while the machine is paused. So the timeout has to exceed the
//! *tolerance*, which is the longest pause that must do no harm. But a longer timeout also
//! delays every failover that waits for the watchdog.

use crate::{
    config::failover_times::{takeover_times, timing},
    ui::{Common, deadline::Deadline},
};
use cman_client::ipc::fencing::{FencingStatus, Standing};
use cman_config::{Config, GuardConfig, Parsed};
use cman_quorum::guard;
use cman_types::{NodeSet, Span};
use cman_verdict::words::listed;
use core::time::Duration;

/// A guard needs about two seconds to apply new settings, and more on a busy machine.
const REARM_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The shortest pause after which the watchdog may reset its machine, if the clock keeps running.
/// The last renewal can be one interval old when the pause begins.
pub(super) fn pause_limit(settings: &GuardConfig) -> Duration {
    settings.timeout.saturating_sub(guard::INTERVAL)
}

/// Says how long a failover takes if it waits for the watchdog.
pub(crate) fn failover_time(parsed: &Parsed) -> Option<String> {
    let times = takeover_times(parsed);
    // If there are fence devices, the watchdog is their fallback. Otherwise it is the first method.
    let time = Span(times.guard_fallback.or(times.fencing)?);
    Some(format!("After a power cut, a failover that waits for the watchdog takes about {time}."))
}

/// Says what to do if the watchdog can reset a machine during a pause within the tolerance.
pub(crate) fn shortfall(config: &Config) -> Option<String> {
    let settings = config.guard.as_ref()?;
    // A maintenance raises the tolerance too briefly to be worth a change of the watchdog.
    let tolerance = timing(&Config { maintenance: None, ..config.clone() }).tolerance;
    if pause_limit(settings) >= tolerance {
        return None;
    }

    let problem = format!(
        "The watchdog timeout of {} does not cover a pause of {}",
        Span(settings.timeout),
        Span(tolerance)
    );
    let fitting = GuardConfig::timeout_for(tolerance);
    if fitting <= settings.timeout {
        return Some(format!("{problem}, but it cannot be set any higher."));
    }
    Some(format!(
        "{problem}. To raise it, run `cman fence watchdog --watchdog-timeout {}s`, which makes a \
         failover that waits for the watchdog {} slower.",
        fitting.as_secs(),
        Span(fitting.saturating_sub(settings.timeout))
    ))
}

/// The nodes whose watchdogs counted as a fence method when this value was created.
///
/// A watchdog counts only while it uses the configured settings (FR-09). So after a change of the
/// timeout, it no longer counts on a node whose driver refuses the new value, nor on a lost node
/// that has not been fenced yet.
#[derive(Debug)]
pub(super) struct ArmedNodes(NodeSet);

impl ArmedNodes {
    /// There are none if no daemon answers on this machine.
    pub(super) fn now(common: &Common) -> Self {
        let nodes = fencing_status(common).map(|status| status.nodes).unwrap_or_default();
        Self(nodes.iter().filter(|node| node.guard_ms.is_some()).map(|node| node.node).collect())
    }

    /// Waits until these nodes have the new timeout in `config`, and warns of those that do not.
    pub(super) fn warning_after_change(
        &self,
        common: &Common,
        config: &Config,
        old_timeout: Duration,
    ) -> Option<String> {
        let read = || fencing_status(common).map(|status| self.unarmed(&status, config)).ok_or(());
        let deadline = Deadline::after(Some(REARM_TIMEOUT));
        let unarmed = deadline.poll(POLL_INTERVAL, read, Vec::is_empty).ok()?;
        if unarmed.is_empty() {
            return None;
        }

        Some(format!(
            "warning: the watchdog no longer counts as fencing for {}, where the new timeout is \
             not in use.\n  \
             The node may be down, or its driver may refuse the timeout: see `journalctl -u \
             cman-guard` there.\n  \
             help: to go back, run `cman fence watchdog --watchdog-timeout {}s`.",
            listed(&unarmed),
            old_timeout.as_secs()
        ))
    }

    /// The names of the nodes in `self` that may need fencing, and have no armed watchdog now. A
    /// node has `guard_ms`, the time within which its guard stops it, only while it is armed.
    fn unarmed(&self, status: &FencingStatus, config: &Config) -> Vec<String> {
        let mut names = Vec::new();
        for node in status.nodes.iter().filter(|node| self.0.contains(node.node)) {
            let has_stopped = matches!(node.standing, Standing::Fenced | Standing::Left);
            if node.guard_ms.is_none() && !has_stopped {
                names.extend(config.node(node.node).map(|configured| configured.name.clone()));
            }
        }
        names
    }
}

fn fencing_status(common: &Common) -> Option<FencingStatus> {
    common.connect_if_responsive()?.fencing_status().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_quorum::{
        Guard, Timing,
        guard::{Decision, INTERVAL},
    };
    use cman_service::keeper::{GuardSigns, GuardWatch};
    use cman_types::Instant;

    /// A tolerated pause must neither reset the machine nor stop its services. The *keeper*
    /// runs the services, and gives them up if it sees that the guard no longer renews the
    /// watchdog.
    ///
    /// This is the worst case: the pause begins just before a renewal is due, the clock of the
    /// machine is as fast as the protocol allows, and afterwards the keeper runs before the guard
    /// does.
    #[test]
    fn the_watchdog_the_guard_and_the_keeper_outlast_a_tolerated_pause() {
        const STOP_TIME: Duration = Duration::from_secs(2);
        for tolerance in (1000..=29_000).step_by(100).map(Duration::from_millis) {
            let timeout = GuardConfig::timeout_for(tolerance);
            let pause = tolerance + tolerance * Timing::CLOCK_ERROR_PPM / 1_000_000;
            let renewed_at = Instant::ZERO + Duration::from_secs(100);
            let resumed_at = renewed_at + INTERVAL + pause;
            assert!(resumed_at < renewed_at + timeout, "{tolerance:?}");

            // The keeper wakes up first, and still sees the renewal from before the pause.
            let signs =
                |renewal| GuardSigns { has_died: false, reset_due_at: Some(renewal + timeout) };
            let mut watch = GuardWatch::default();
            watch.observe(renewed_at, signs(renewed_at));
            watch.observe(resumed_at, signs(renewed_at));
            assert!(!watch.begin_due_withdrawal(resumed_at) && !watch.awaits_reset());

            // The node keeps its quorum during a tolerated pause, so the guard renews the watchdog
            // both before and after it.
            let mut guard = Guard::new(Instant::ZERO, STOP_TIME, timeout);
            for now in [renewed_at, resumed_at] {
                let quorate_at = now;
                let programs_run = || true;
                assert_eq!(guard.decide(now, quorate_at, programs_run), Decision::Renew);
            }

            // The keeper sees the new renewal.
            watch.observe(resumed_at, signs(resumed_at));
            assert!(!watch.is_reset_impending(resumed_at));
        }
    }
}
