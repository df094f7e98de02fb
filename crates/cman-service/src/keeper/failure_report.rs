//! Tells the other nodes the details of a failure, which the state of the service does not show
//! (KP-29):
//!
//! - What has *interrupted* the service, and when. The daemons keep a record of each outage, and
//!   need this to tell a failure from a planned restart, and to date its beginning.
//! - How long this node's *back-off* will last, during which it does not try the service again.
//! - Which systemd unit's log may explain the failure.

use super::{Action, Service, health::Health, phase::Phase, streak::Streak};
use crate::details::Interruption;
use cman_config::Step;
use cman_reports::{HolderState, ServiceReport};
use cman_types::Instant;
use core::time::Duration;

/// How long an interruption stays published. A short time is enough, because the daemons read it as
/// soon as they see that the state of the service has changed.
const INTERRUPTION_SHOWN_FOR: Duration = Duration::from_secs(10);

/// The unit whose log may explain why the service is not working.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct LogSource {
    unit: String,
    /// Each further crash makes this value differ, so that the log is read again.
    crashes: u64,
}

impl Service {
    /// Publishes why the service has stopped running, if it has. `state` is about to be reported.
    ///
    /// The state alone is not enough. "Starting" does not tell a crash from a restart by hand. And
    /// clients are affected from the first failed check, whereas the state changes only after
    /// several.
    pub(super) fn publish_interruption(&mut self, now: Instant, state: &HolderState) {
        let failing_since = self.failing_since.take();
        let mut has_crashed = false;
        let mut is_unit_restarting = false;
        if let Phase::Active(health) = &mut self.phase {
            has_crashed = std::mem::take(&mut health.has_new_crash);
            is_unit_restarting = health.is_restarting || !health.is_up();
        }

        // While the service is running, this only notes when a coming outage would have begun.
        // A failed readiness check does not mean that clients are affected.
        let is_only_unready =
            matches!(state, HolderState::Unhealthy(problem) if problem.is_about_readiness());
        if let Phase::Active(health) = &self.phase
            && (*state == HolderState::Running || is_only_unready)
        {
            self.failing_since = self.first_failed_test(now, health);
            self.withdraw_interruption();
            return;
        }

        let is_restart = self.reported == HolderState::Running && *state == HolderState::Starting;
        let interruption = match failing_since {
            // A restart by hand is not a failure even if a check has failed, because the check may
            // notice the restart before systemd reports it.
            _ if is_restart && is_unit_restarting && !has_crashed => Interruption::Requested,
            // A test was failing while the service still counted as running.
            Some(since) => Interruption::Failure { unnoticed: now.since(since) },
            // A crash must not replace a published failure, whose beginning may be earlier.
            None if has_crashed && !self.shows_failure() => {
                Interruption::Failure { unnoticed: Duration::ZERO }
            }
            // The service is starting again without a sign of a new failure.
            None if is_restart => Interruption::Requested,
            None => return,
        };
        if self.is_connected {
            self.interruption = Some((interruption, now + INTERRUPTION_SHOWN_FOR));
            self.actions.push(Action::ShowInterruption(Some(interruption)));
        }
    }

    /// The earliest time since which any test of the service has been failing, or could not be run.
    fn first_failed_test(&self, now: Instant, health: &Health) -> Option<Instant> {
        let bad_readings = self.network_problem.as_ref().and_then(|problem| problem.readings);
        let times = [
            health.checks.failing_since(),
            bad_readings.map(Streak::began_at),
            self.storage.failing_since(),
            self.shortage_since(now),
        ];
        times.into_iter().flatten().min()
    }

    const fn shows_failure(&self) -> bool {
        matches!(self.interruption, Some((Interruption::Failure { .. }, _)))
    }

    fn withdraw_interruption(&mut self) {
        if self.interruption.take().is_some() {
            self.actions.push(Action::ShowInterruption(None));
        }
    }

    /// Keeps the published details of a failure up to date, and withdraws them when they no longer
    /// apply.
    pub(super) fn publish_failure(&mut self, now: Instant) {
        let may_publish = self.is_connected && self.assignment.enabled_plan().is_some();
        if self.interruption.is_some_and(|(_, until)| now >= until || !may_publish) {
            self.withdraw_interruption();
        }

        // A failed start is recorded on disk, so that a reboot is not mistaken for a repair.
        self.back_off.store(&mut self.actions);

        // The countdown is shown only if the back-off is what keeps the service from this node.
        // If there is another reason too, the end of the back-off would change nothing.
        let mut pause = self.back_off.countdown(now);
        let is_only_obstacle =
            || self.refusal(now) == self.back_off.obstacle().cloned().map(ServiceReport::Obstacle);
        if pause.is_some() && !(may_publish && is_only_obstacle()) {
            pause = None;
        }
        if pause != self.shown_pause {
            self.shown_pause = pause;
            self.actions.push(Action::ShowPause(pause));
        }

        let log = if may_publish { self.log_source() } else { None };
        if log != self.shown_log {
            self.actions.push(Action::ShowLog(log.as_ref().map(|source| source.unit.clone())));
            self.shown_log = log;
        }
    }

    /// Returns `None` unless this node is reporting a failure that a log may explain.
    fn log_source(&self) -> Option<LogSource> {
        if let Phase::Active(health) = &self.phase {
            let is_crashing = self.reported == HolderState::Starting && health.crashes > 0;
            if !self.reported.is_down() && !is_crashing {
                return None;
            }
            // If no unit is known to have failed, the last one is usually the actual program.
            let last_unit = || self.work.steps.iter().rev().find_map(Step::unit);
            let unit = self.failed_unit.as_deref().or_else(last_unit)?;
            return Some(LogSource { unit: unit.to_owned(), crashes: health.crashes });
        }

        // The service is not active here. The log stays of interest during the back-off, and for as
        // long as the last start counts as failed.
        if self.back_off.obstacle().is_none() && self.back_off.failed_start.is_none() {
            return None;
        }
        Some(LogSource { unit: self.failed_unit.clone()?, crashes: 0 })
    }
}
