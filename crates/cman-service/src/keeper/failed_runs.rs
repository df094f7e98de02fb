//! Decides when the failures of a health check or of a readiness check count as lasting (KP-07).
//!
//! A check can exit with a special status to say that the program is *busy*, for example with a
//! recovery. A failover would not help then. So busy runs only count towards an alarm, whereas all
//! other failed runs are *suspicious*, and also count towards a failover.

use super::streak::{FAILURES_MAX, Streak};
use crate::check_result::FailureKind;
use cman_types::Instant;
use core::time::Duration;

/// The runs of a command that have failed since it last passed.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailedRuns {
    /// All of these runs. They decide on the alarm.
    pub(super) all: Streak,
    /// The runs that did not say that the program is busy. They decide on a failover.
    suspicious: Option<Streak>,
    /// How many of the latest runs have said that the program is busy.
    busy_in_a_row: u64,
    last_kind: FailureKind,
}

/// The conclusion about a check that has been failing for too long to be a glitch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct LastingFailure {
    pub(super) kind: FailureKind,
    /// For how long it has been failing in a way that a busy program does not explain.
    pub(super) suspicious_for: Duration,
}

impl FailedRuns {
    /// Adds a failed run to `runs`, which is `None` before the first one, and returns the result.
    pub(super) fn extend(
        runs: &mut Option<Self>,
        kind: FailureKind,
        began_at: Instant,
        ended_at: Instant,
    ) -> Self {
        // A `Streak` counts failures in a row, and remembers when they began and ended.
        let mut earlier = runs.map(|runs| runs.all);
        let all = Streak::extend(&mut earlier, began_at, ended_at);

        let mut suspicious = runs.and_then(|runs| runs.suspicious);
        let mut busy_in_a_row = 0;

        if kind.forbids_failover() {
            busy_in_a_row = runs.map_or(0, |runs| runs.busy_in_a_row) + 1;
        } else {
            Streak::extend(&mut suspicious, began_at, ended_at);
        }

        // A hung program may look busy now and then, so one such answer must not excuse the
        // timeouts before it. But a program that keeps saying so is believed. Otherwise a few stray
        // failures during a long recovery would add up to a failover.
        if busy_in_a_row >= FAILURES_MAX {
            suspicious = None;
        }

        *runs.insert(Self { all, suspicious, busy_in_a_row, last_kind: kind })
    }

    /// Returns `None` while the failures may still be a glitch, or an interruption of the network
    /// that is no longer than `tolerance`. If the suspicious runs alone would not count as lasting,
    /// the result has the kind `Busy`, which raises an alarm but moves nothing.
    pub(super) fn lasting(self, tolerance: Duration) -> Option<LastingFailure> {
        if !self.all.is_lasting(tolerance) {
            return None;
        }
        Some(match self.suspicious {
            _ if self.last_kind == FailureKind::WrongInstance => {
                LastingFailure { kind: self.last_kind, suspicious_for: Duration::ZERO }
            }
            Some(streak) if streak.is_lasting(tolerance) => {
                LastingFailure { kind: self.last_kind, suspicious_for: streak.length() }
            }
            _ => LastingFailure { kind: FailureKind::Busy, suspicious_for: Duration::ZERO },
        })
    }
}
