//! A deadline on the wall clock that a jump of that clock cannot bring forward.
//!
//! The end of a maintenance is configured as a date and time. If the clock is set forward, the
//! maintenance must not end early. So the remaining time is also measured with the monotonic clock.

use cman_types::Instant;
use core::time::Duration;

/// The monotonic clock delays a deadline by at most this time, counted from when the deadline
/// became known. Otherwise a machine that has booted with a date far in the past would wait for
/// years, even after its clock has been corrected.
const DISTRUST_MAX: Duration = Duration::from_secs(24 * 3600);

/// The end of a maintenance, on both clocks (KP-25, MT-03).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WallDeadline {
    /// In seconds since 1970.
    until: u64,
    /// The same moment on the monotonic clock, as of the time when the deadline became known.
    earliest: Instant,
}

impl WallDeadline {
    /// The deadline `until`, which becomes known while the wall clock shows `wall_seconds`.
    pub fn new(until: u64, now: Instant, wall_seconds: u64) -> Self {
        // The present second has already begun, so only those after it are certain to remain.
        let remaining = Duration::from_secs(until.saturating_sub(wall_seconds).saturating_sub(1));
        Self { until, earliest: now + remaining.min(DISTRUST_MAX) }
    }

    /// The deadline, in seconds since 1970.
    pub const fn until(self) -> u64 {
        self.until
    }

    /// Whether both clocks have reached the deadline.
    pub fn has_passed(self, now: Instant, wall_seconds: u64) -> bool {
        wall_seconds >= self.until && now >= self.earliest
    }
}
