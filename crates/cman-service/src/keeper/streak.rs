//! Tells a lasting problem from a glitch or a tolerated interruption (KP-07).

use cman_types::Instant;
use core::time::Duration;

/// This many failed checks, crashes or bad readings of the interface in a row impair a service.
pub(super) const FAILURES_MAX: u64 = 3;

/// Tests that have failed in a row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Streak {
    pub(super) count: u64,
    /// When the first and the last of them began and ended.
    first: (Instant, Instant),
    last: (Instant, Instant),
}

impl Streak {
    /// Adds a test that has failed.
    pub(super) fn extend(streak: &mut Option<Self>, began_at: Instant, ended_at: Instant) -> Self {
        let last = (began_at, ended_at);
        *streak.insert(match *streak {
            Some(Self { count, first, .. }) => Self { count: count + 1, first, last },
            None => Self { count: 1, first: last, last },
        })
    }

    pub(super) const fn began_at(self) -> Instant {
        self.first.0
    }

    /// The time from the beginning of the first test to the end of the last one.
    pub(super) fn length(self) -> Duration {
        self.last.1.since(self.first.0)
    }

    /// Whether the problem is more than an interruption that is tolerated.
    pub(super) fn is_lasting(self, tolerance: Duration) -> bool {
        // The fault is only certain from the end of the first test to the beginning of the last
        // one. The clock that has measured this may be 1 % fast.
        let certain = self.last.0.since(self.first.1);
        self.count >= FAILURES_MAX && certain >= tolerance + tolerance / 100
    }
}
