//! Tells a lasting problem from a glitch, or from a short interruption of the network (KP-07).
//!
//! A *test* here is a run of a health check, or a reading of a network interface.

use cman_types::Instant;
use core::time::Duration;

/// After this many failed tests or crashes in a row, a service counts as working badly.
pub(super) const FAILURES_MAX: u64 = 3;

/// Tests that have failed in a row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Streak {
    pub(super) count: u64,
    first: Test,
    last: Test,
}

#[derive(Clone, Copy, Debug)]
struct Test {
    began_at: Instant,
    ended_at: Instant,
}

impl Streak {
    /// Adds a failed test to `streak`, which is `None` before the first one, and returns the
    /// result.
    pub(super) fn extend(streak: &mut Option<Self>, began_at: Instant, ended_at: Instant) -> Self {
        let last = Test { began_at, ended_at };
        *streak.insert(match *streak {
            Some(Self { count, first, .. }) => Self { count: count + 1, first, last },
            None => Self { count: 1, first: last, last },
        })
    }

    pub(super) const fn began_at(self) -> Instant {
        self.first.began_at
    }

    /// The time from the beginning of the first test to the end of the last one.
    pub(super) fn length(self) -> Duration {
        self.last.ended_at.since(self.first.began_at)
    }

    /// Whether enough tests have failed, and for longer than `tolerance`, which is the longest
    /// interruption of the network that must have no effect.
    pub(super) fn is_lasting(self, tolerance: Duration) -> bool {
        // The fault is only certain from the end of the first test to the beginning of the last
        // one. The clock that has measured this may be 1 % fast.
        let certain_length = self.last.began_at.since(self.first.ended_at);
        let clock_error = tolerance / 100;
        self.count >= FAILURES_MAX && certain_length >= tolerance + clock_error
    }
}
