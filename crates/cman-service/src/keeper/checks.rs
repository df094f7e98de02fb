//! Schedules the health check of an active service, and keeps track of its results (KP-07).
//!
//! A single failed run means little. When the runs have kept failing for long enough, the service
//! is *impaired*: it is still active, but raises an alarm, and may be moved to another node.

use super::{
    Action,
    failed_runs::{FailedRuns, LastingFailure},
    shortage,
};
use crate::check_result::{CheckFailure, CheckResult};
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
    /// Whether failed runs were discarded because a disk problem explained them, and no run has
    /// passed since.
    pub(super) is_recovering: bool,
    failures: Option<FailedRuns>,
    /// Present once the check has failed for long enough to impair the service.
    impairment: Option<CheckImpairment>,
}

/// A check that keeps failing.
#[derive(Debug)]
pub(super) struct CheckImpairment {
    pub(super) failure: LastingFailure,
    /// The description that operators see.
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

    /// Records the result of a run. `tolerance` is the longest interruption of the network that
    /// must have no effect, and `uptime` is the time since the service last came up.
    pub(super) fn on_result(
        &mut self,
        now: Instant,
        result: CheckResult,
        check: &ServiceCheck,
        tolerance: Duration,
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
            // Failures are therefore ignored during the grace time, until the first pass.
            Err(_) if !self.has_passed && uptime < check.grace => return,
            Err(failure) => failure,
        };

        // Once the service is impaired, further failures would only fill the log.
        if self.impairment.is_none() {
            actions.push(Action::Log(format!("the check failed: {text}")));
        }
        let runs = FailedRuns::extend(&mut self.failures, kind, began_at, now);
        let Some(failure) = runs.lasting(tolerance) else { return };

        let text = match self.impairment.take() {
            // The text is kept if possible, because each change is a message to all nodes.
            Some(former) if former.failure.kind == failure.kind => former.text,
            _ => {
                let seconds = runs.all.length().as_secs();
                format!("the check failed {} times in {seconds} s: {text}", runs.all.count)
            }
        };
        self.impairment = Some(CheckImpairment { failure, text });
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
        self.failures.map(|runs| runs.all.began_at())
    }

    pub(super) const fn impairment(&self) -> Option<&CheckImpairment> {
        self.impairment.as_ref()
    }
}
