//! Whether this node is ready for a service (KP-21).
//!
//! Unlike the health check, the readiness check runs on every node that could get the service. It
//! might ask, for example, whether the local database is the primary. A node that is not ready is
//! not a *candidate*, which means that it cannot win the service's lock. What happens when no node
//! is ready depends on the service:
//!
//! - If readiness is *required*, the service runs nowhere (KP-23).
//! - Otherwise the holder of the lock keeps the service. If there is no holder, the nodes become
//!   candidates as a *last resort*, because a check that fails everywhere may itself be broken
//!   (KP-22).
//!
//! A standby stops being a candidate after two failed runs, because that costs nothing. A holder
//! waits for as many failures as with its health check, because stopping the service cuts all
//! sessions.

use super::{
    Action, Peers,
    failed_runs::{FailedRuns, LastingFailure},
    shortage,
};
use crate::{
    check_result::{CheckResult, FailureKind},
    times::FIRST_READY_RESULT_WAIT,
};
use cman_config::ReadyCheck;
use cman_reports::Reason;
use cman_types::Instant;
use core::time::Duration;

/// The pause before a ready node repeats a failed run.
const REPEAT_AFTER: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct Readiness {
    check: Option<ReadyCheck>,
    /// When the run that is in progress began.
    running_since: Option<Instant>,
    next_run_at: Instant,
    state: ReadyState,
    /// Whether the service was seen to have neither a holder nor a ready candidate.
    is_service_vacant: bool,
    failures: Option<FailedRuns>,
}

#[derive(PartialEq, Eq, Debug, Default)]
enum ReadyState {
    /// The last run has passed, or there is no check.
    #[default]
    Ready,
    /// One failure may be a glitch, so the node counts as ready unless the next run fails too.
    FailedOnce,
    /// There is no usable result, because the check is new, or because the node has just been
    /// granted the lock and needs a fresh result.
    Pending,
    /// With the reason that this node reports for not being a candidate.
    NotReady(FailureKind, Reason),
}

impl ReadyState {
    const fn without_result() -> Self {
        Self::NotReady(FailureKind::Unexplained, Reason::AwaitsReadiness)
    }
}

impl Readiness {
    pub(super) fn set_check(&mut self, check: Option<&ReadyCheck>, actions: &mut Vec<Action>) {
        if self.check.as_ref() != check {
            self.check = check.cloned();
            let state = if check.is_some() { ReadyState::Pending } else { ReadyState::Ready };
            self.start_over(state, actions);
        }
    }

    pub(super) fn on_grant(&mut self, actions: &mut Vec<Action>) {
        self.is_service_vacant = false;
        // A primary may have become a replica since the last run, so the start waits for a run
        // that began after the grant (KP-23).
        if self.is_required() {
            self.start_over(ReadyState::Pending, actions);
        }
    }

    /// Lets a node that is not ready count as ready until a new run has decided.
    pub(super) fn forget_failures(&mut self, actions: &mut Vec<Action>) {
        if self.problem().is_some() {
            self.start_over(ReadyState::FailedOnce, actions);
        }
    }

    /// Cancels the run that is in progress, and makes a new one due.
    fn start_over(&mut self, state: ReadyState, actions: &mut Vec<Action>) {
        if self.running_since.take().is_some() {
            actions.push(Action::CancelReadyCheck);
        }
        self.state = state;
        self.failures = None;
        self.next_run_at = Instant::ZERO;
    }

    pub(super) fn advance(&mut self, now: Instant, is_holder: bool, actions: &mut Vec<Action>) {
        let Some(check) = &self.check else {
            debug_assert_eq!(self.state, ReadyState::Ready, "only a check makes a node unready");
            return;
        };
        if let Some(since) = self.running_since {
            // A standby makes its lock request only once it has a result. If it waited too long for
            // a slow first run, the missing request would be reported as `cman-services` not
            // running. So it counts as not ready until the result arrives.
            if !is_holder && self.is_pending() && now >= since + FIRST_READY_RESULT_WAIT {
                self.state = ReadyState::without_result();
            }
        } else if now >= self.next_run_at {
            self.running_since = Some(now);
            actions.push(Action::RunReadyCheck(check.clone()));
        }
    }

    pub(super) fn on_result(
        &mut self,
        now: Instant,
        result: CheckResult,
        actions: &mut Vec<Action>,
    ) {
        // The result of a cancelled run may still arrive.
        let Some(began_at) = self.running_since.take() else { return };
        let Some(check) = &self.check else { return };

        if let Err(failure) = &result {
            FailedRuns::extend(&mut self.failures, failure.kind, began_at, now);
        } else {
            self.failures = None;
        }

        let had_problem = self.problem().is_some();
        self.state = match result {
            Ok(()) => ReadyState::Ready,
            Err(_) if self.state == ReadyState::Ready => ReadyState::FailedOnce,
            Err(failure) => ReadyState::NotReady(failure.kind, Reason::NotReady(failure.text)),
        };
        self.next_run_at = match self.state {
            ReadyState::FailedOnce => now + REPEAT_AFTER,
            _ => now + check.interval,
        };

        // The node has become ready or unready. Any vacancy has to be observed anew.
        if had_problem != self.problem().is_some() {
            self.is_service_vacant = false;
            let state = self.problem().map_or_else(|| "ready".to_owned(), Reason::to_string);
            actions.push(Action::Log(format!("this node is {state}")));
        }
    }

    /// A run that could not be started leaves the last result in force (KP-46).
    pub(super) fn on_no_result(&mut self, now: Instant) {
        if self.running_since.take().is_some() {
            self.next_run_at = now + shortage::RETRY_INTERVAL;
            if self.is_pending() {
                self.state = ReadyState::without_result();
            }
        }
    }

    /// Whether a new request and a start have to wait for a result.
    pub(super) fn is_pending(&self) -> bool {
        self.state == ReadyState::Pending
    }

    /// Whether a failed run is about to be repeated.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.state == ReadyState::FailedOnce
    }

    /// Whether the service may run only on a ready node.
    pub(super) fn is_required(&self) -> bool {
        self.check.as_ref().is_some_and(|check| check.is_required)
    }

    /// Why the node is not ready.
    pub(super) const fn problem(&self) -> Option<&Reason> {
        match &self.state {
            ReadyState::NotReady(_, reason) => Some(reason),
            _ => None,
        }
    }

    /// What the failed runs show, once they are reason enough for a holder to give its service up.
    pub(super) fn lasting_failure(&self, tolerance: Duration) -> Option<LastingFailure> {
        match self.state {
            // The check has said that this node is at fault, for example because its primary has
            // become a replica. That is believed without waiting for further failures.
            ReadyState::NotReady(kind @ FailureKind::NodeFault, _) => {
                Some(LastingFailure { kind, suspicious_for: Duration::ZERO })
            }
            _ => self.failures?.lasting(tolerance),
        }
    }

    /// Whether the reports of the other nodes are needed. That is so if this node is not ready, but
    /// may still run the service if no other node does.
    pub(super) fn needs_peers(&self) -> bool {
        self.problem().is_some() && !self.is_required()
    }

    /// Tracks whether the service is vacant. Only a holder ends a vacancy. Another candidate does
    /// not, because it may be a last resort too, and both nodes would then withdraw in favour of
    /// each other.
    pub(super) fn on_peers(&mut self, peers: &Peers) {
        if peers.holder.is_some() {
            self.is_service_vacant = false;
        } else if !peers.has_candidate {
            self.is_service_vacant = true;
        }
    }

    /// Whether the node is a candidate although it is not ready.
    pub(super) fn is_last_resort(&self) -> bool {
        self.is_service_vacant && self.needs_peers()
    }
}
