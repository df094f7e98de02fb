//! Spreads a sender's data frames out over time.
//!
//! If a sender sent all that it may have in flight (its *window*) at once, it would overflow short
//! queues in the network. Its other frames, such as acknowledgements, would also wait behind the
//! burst on its own link.

use cman_types::Instant;
use core::time::Duration;

/// A sender may get this far ahead of its pace. On a fast network that covers the whole window, so
/// pacing needs no timers there.
const BURST_TIME: Duration = Duration::from_millis(4);

/// A rate: so many bytes in so much time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Pace {
    pub(crate) bytes: usize,
    pub(crate) time: Duration,
}

/// A token bucket that counts in time: each frame uses up the time that it takes at the current
/// pace.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Pacer {
    pace: Option<Pace>,
    /// The time at which the frames sent so far would all have left at the pace.
    used_until: Instant,
}

impl Pacer {
    pub(crate) const fn new() -> Self {
        Self { pace: None, used_until: Instant::ZERO }
    }

    /// Sets the pace for the next frames. `None` means no limit.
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

    /// When a sender that has to wait should continue, or [`Instant::FAR`] if it need not wait. It
    /// waits until it may send half a burst, which saves wake-ups.
    pub(crate) fn due(&self, now: Instant) -> Instant {
        if self.allows(now) { Instant::FAR } else { self.used_until.before(BURST_TIME / 2) }
    }
}
