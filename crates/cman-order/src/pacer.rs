//! Spreads the units of a window over the round. A whole window at once overflows short
//! queues, and makes acknowledgements and order records wait behind it on the sender's own link.

use cman_types::Instant;
use core::time::Duration;

/// A sender may use the allowance of this much time at once. On a fast network that is the whole
/// window, so pacing costs no timers there.
const BURST_TIME: Duration = Duration::from_millis(4);

/// A rate: so many bytes in so much time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Pace {
    pub(crate) bytes: usize,
    pub(crate) time: Duration,
}

/// A token bucket that counts in time.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Pacer {
    pace: Option<Pace>,
    /// The units sent so far have used up the allowance until this time.
    used_until: Instant,
}

impl Pacer {
    pub(crate) const fn new() -> Self {
        Self { pace: None, used_until: Instant::ZERO }
    }

    /// Sets the pace of the next units; `None` is no limit.
    pub(crate) const fn set_pace(&mut self, pace: Option<Pace>) {
        self.pace = pace;
    }

    pub(crate) fn on_sent(&mut self, now: Instant, bytes: usize) {
        let Some(pace) = self.pace else { return };
        let nanos = pace.time.as_nanos() * bytes as u128 / pace.bytes as u128;
        let time = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        self.used_until = self.used_until.max(now) + time;
    }

    pub(crate) fn allows(&self, now: Instant) -> bool {
        self.used_until <= now + BURST_TIME
    }

    /// When a sender that has to wait continues. It waits for half a burst, to save wake-ups.
    pub(crate) fn due(&self, now: Instant) -> Instant {
        if self.allows(now) { Instant::FAR } else { self.used_until.before(BURST_TIME / 2) }
    }
}
