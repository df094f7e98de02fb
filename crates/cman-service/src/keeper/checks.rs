//! The runs of the health check of an active service (KP-07).

use super::{Action, shortage, streak::Streak};
use crate::check_result::{CheckFailure, CheckResult, FailureKind};
use cman_config::ServiceCheck;
use cman_types::Instant;
use core::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// When the run that is in progress began.
    running_since: Option<Instant>,
    next_run_at: Instant,
    /// Whether a run has passed since the service last came up.
    pub(super) has_passed: bool,
    /// Whether failures were forgiven, and no run has passed since.
    pub(super) is_recovering: bool,
    /// The runs that have not passed. They decide on the alarm.
    failures: Option<Streak>,
    /// Those since the program last said that it is busy. They decide on a failover, so that one
    /// failure at the end of a long recovery does not cause one.
    suspicious: Option<Streak>,
    /// Present once the check has failed for long enough to impair the service.
    impairment: Option<CheckImpairment>,
}

/// A check that keeps failing.
#[derive(Debug)]
pub(super) struct CheckImpairment {
    pub(super) kind: FailureKind,
    /// For how long it has been failing without saying that the program is busy.
    pub(super) suspicious_for: Duration,
    /// A clause for operators.
    pub(super) text: String,
}

impl Checks {
    pub(super) fn run_if_due(
        &mut self,
        now: Instant,
        check: &ServiceCheck,
        actions: &mut Vec<Action>,
    ) {
        if self.running_since.is_none() && now >= self.next_run_at {
            self.running_since = Some(now);
            actions.push(Action::RunCheck(check.clone()));
        }
    }

    /// `uptime` is the time since the service last came up.
    pub(super) fn on_result(
        &mut self,
        now: Instant,
        result: CheckResult,
        (check, tolerance): (&ServiceCheck, Duration),
        uptime: Duration,
        actions: &mut Vec<Action>,
    ) {
        // The result of a cancelled run may still arrive.
        let Some(began_at) = self.running_since.take() else { return };
        self.next_run_at = now + check.interval;
        let CheckFailure { kind, text } = match result {
            Ok(()) => {
                *self = Self { has_passed: true, next_run_at: self.next_run_at, ..Self::default() };
                return;
            }
            // A program may need a while after its start before it can answer.
            Err(_) if !self.has_passed && uptime < check.grace => return,
            Err(failure) => failure,
        };

        // Once the service is impaired, further failures would only fill the log.
        if self.impairment.is_none() {
            actions.push(Action::Log(format!("the check failed: {text}")));
        }
        let failures = Streak::extend(&mut self.failures, began_at, now);
        let suspicious = if kind == FailureKind::Busy {
            self.suspicious = None;
            None
        } else {
            Some(Streak::extend(&mut self.suspicious, began_at, now))
        };
        if !failures.is_lasting(tolerance) {
            return;
        }

        let suspicious = suspicious.filter(|streak| streak.is_lasting(tolerance));
        let kind = if suspicious.is_some() { kind } else { FailureKind::Busy };
        let text = match self.impairment.take() {
            // Each new text is a message to all nodes.
            Some(former) if former.kind == kind => former.text,
            _ => {
                let (count, seconds) = (failures.count, failures.length().as_secs());
                format!("the check failed {count} times in {seconds} s: {text}")
            }
        };
        let suspicious_for = suspicious.map_or(Duration::ZERO, Streak::length);
        self.impairment = Some(CheckImpairment { kind, suspicious_for, text });
    }

    /// A run that could not be started shows nothing about the service (KP-46).
    pub(super) fn on_no_result(&mut self, now: Instant) {
        if self.running_since.take().is_some() {
            self.next_run_at = now + shortage::RETRY_INTERVAL;
        }
    }

    pub(super) fn cancel(&mut self, actions: &mut Vec<Action>) {
        if self.running_since.take().is_some() {
            self.next_run_at = Instant::ZERO;
            actions.push(Action::CancelCheck);
        }
    }

    /// Forgets the failed runs, and begins the next one as soon as possible.
    pub(super) fn restart(&mut self, actions: &mut Vec<Action>) {
        self.cancel(actions);
        let Self { has_passed, is_recovering, .. } = *self;
        *self = Self { has_passed, is_recovering, ..Self::default() };
    }

    /// Whether the last run has failed.
    pub(super) const fn has_failed(&self) -> bool {
        self.failures.is_some()
    }

    /// When the first of the runs that have failed in a row began.
    pub(super) fn failing_since(&self) -> Option<Instant> {
        self.failures.map(Streak::began_at)
    }

    pub(super) const fn impairment(&self) -> Option<&CheckImpairment> {
        self.impairment.as_ref()
    }
}
