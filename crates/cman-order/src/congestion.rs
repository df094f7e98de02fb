//! Congestion control: finds the window that keeps the slowest member busy without building a long
//! queue in front of it.
//!
//! The signal is delay, because loss says little: a long queue ends leases before it drops
//! anything, and a bad cable drops datagrams without any queue.
//!
//! The window follows Swift (Kumar et al., 2020): it grows while the delay is below a target, and
//! otherwise shrinks in proportion to the excess. Far below the target, it doubles.
//! The target is relative to the lowest delay seen, as in LEDBAT (RFC 6817). A loss counts as
//! congestion only on a path that has a queue, as in TCP Veno (Fu and Liew, 2003).
//!
//! The controller works in *rounds*. A round lasts from the sending of a unit that fills the window
//! until all members hold that unit.

use crate::{pacer::Pace, setup::Setup, stream_limits::WINDOW_BYTES};
use cman_types::Instant;
use core::time::Duration;

/// How long units may wait in queues. Heartbeats share these queues.
const QUEUE_TARGET: Duration = Duration::from_millis(25);

/// The target while datagrams are lost at random. Rounds then wait for repairs, and not in queues.
const REPAIR_TARGET: Duration = Duration::from_millis(250);

/// A loss on a path with less queueing delay than this is random.
const EMPTY_QUEUE: Duration = Duration::from_micros(1500);

/// A loss on a path with at least this queueing delay is an overflow of the queue.
const STANDING_QUEUE: Duration = Duration::from_millis(5);

/// How long a loss of either kind affects the window.
const LOSS_EFFECT: Duration = Duration::from_millis(300);

/// The additive increase per round: two full units.
const INCREASE_BYTES: usize = 2800;

/// The base delay is measured anew this often, because routes change.
const BASE_PERIOD: Duration = Duration::from_secs(5);

/// A window that is not filled for this long is halved, because nothing confirms it (RFC 2861).
const IDLE_HALF_LIFE: Duration = Duration::from_millis(500);

/// The length of a round that is assumed until one has been measured.
const INITIAL_ROUND: Duration = Duration::from_millis(10);

/// The congestion window of one sender.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Controller {
    window_bytes: usize,
    window_bytes_min: usize,
    /// The shortest round of this period. `None` while it is being measured.
    base_delay: Option<Duration>,
    period_end: Instant,
    /// The time in which the members have lately taken one window.
    round_time: Duration,
    round_ended_at: Option<Instant>,
    /// The time from which the window decays.
    confirmed_at: Instant,
    random_loss_until: Instant,
    overflow_until: Instant,
    has_round_overflowed: bool,
}

impl Controller {
    pub(crate) fn new(now: Instant, setup: &Setup) -> Self {
        Self {
            window_bytes: setup.window_bytes_min(),
            window_bytes_min: setup.window_bytes_min(),
            base_delay: None,
            period_end: now + BASE_PERIOD,
            round_time: INITIAL_ROUND,
            round_ended_at: None,
            confirmed_at: now,
            random_loss_until: Instant::ZERO,
            overflow_until: Instant::ZERO,
            has_round_overflowed: false,
        }
    }

    /// How much may be in flight. The base delay is measured with the smallest window, so that it
    /// does not include a queue of our own making.
    pub(crate) const fn window_bytes(&self) -> usize {
        if self.base_delay.is_some() { self.window_bytes } else { self.window_bytes_min }
    }

    /// The rate at which to send: a little more than one window per round, so that the window
    /// stays full. A sender that has not filled its window lately needs no pace.
    ///
    /// While the senders leave a stuck member behind, they keep the last rate. That member may have
    /// been the slowest, and would be flooded as soon as it continues (R-55o).
    pub(crate) fn pace(&self, now: Instant, is_member_stuck: bool) -> Option<Pace> {
        let (bytes, time) = (self.window_bytes, self.round_time);
        if is_member_stuck {
            Some(Pace { bytes, time })
        } else if self.round_ended_at.is_some_and(|at| now - at < IDLE_HALF_LIFE) {
            Some(Pace { bytes: bytes + bytes / 4, time })
        } else {
            None
        }
    }

    /// Whether a queue has overflowed a moment ago.
    fn is_overflowing(&self, now: Instant) -> bool {
        now < self.overflow_until
    }

    /// A member has lost units of this round, on a path with this queueing delay. Between the two
    /// thresholds the cause is unclear, and the length of the round decides alone.
    pub(crate) fn on_loss(&mut self, now: Instant, queueing: Duration) {
        if queueing >= STANDING_QUEUE {
            self.overflow_until = now + LOSS_EFFECT;
            self.has_round_overflowed = true;
        }
        self.random_loss_until = if queueing < EMPTY_QUEUE { now + LOSS_EFFECT } else { now };
    }

    /// A round has ended after `delay`.
    pub(crate) fn on_round(&mut self, now: Instant, delay: Duration) {
        let has_used_window = self.window_bytes() == self.window_bytes;
        let base = self.base_delay.map_or(delay, |base| base.min(delay));
        self.base_delay = Some(base);
        if has_used_window {
            self.adapt_window(now, base, delay);
        }
        self.has_round_overflowed = false;
        self.round_ended_at = Some(now);
        self.confirmed_at = now;
        // Periods count from the start of the view, so all senders drain the queues together.
        while self.period_end <= now {
            self.period_end += BASE_PERIOD;
            self.base_delay = None;
        }
    }

    fn adapt_window(&mut self, now: Instant, base: Duration, delay: Duration) {
        let is_loss_random = now < self.random_loss_until && !self.is_overflowing(now);
        let target = if is_loss_random { REPAIR_TARGET } else { QUEUE_TARGET };
        let window = self.window_bytes;
        let mut adapted = if delay > base + target {
            let scaled = window as u128 * (base + target).as_nanos() / delay.as_nanos();
            usize::try_from(scaled).unwrap_or(window)
        } else if delay < base + target / 2 && !self.is_overflowing(now) {
            window * 2
        } else {
            window + INCREASE_BYTES
        };
        if self.has_round_overflowed {
            adapted = adapted.min(window * 7 / 10);
        }
        self.window_bytes = adapted.clamp(self.window_bytes_min, WINDOW_BYTES);
        // One quick round does not prove that the path can take a whole window in that time.
        let shortest = if self.round_ended_at.is_some() { self.round_time * 3 / 4 } else { base };
        self.round_time = delay.max(shortest).min(base + target);
    }

    /// The sender has something to send, and no round is in progress.
    pub(crate) fn decay(&mut self, now: Instant) {
        while now - self.confirmed_at >= IDLE_HALF_LIFE && self.window_bytes > self.window_bytes_min
        {
            self.window_bytes = self.window_bytes_min.max(self.window_bytes / 2);
            self.confirmed_at += IDLE_HALF_LIFE;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::tests::setup;

    const MS: Duration = Duration::from_millis(1);
    const START: Instant = Instant::ZERO;
    const MIB: usize = 1 << 20;

    /// A controller with a base delay of 5 ms, whose window has doubled from 32 KiB to 1 MiB.
    fn grown() -> Controller {
        let mut controller = Controller::new(START, &setup(1, 3));
        (0..5).for_each(|_| controller.on_round(START, 5 * MS));
        assert_eq!(controller.window_bytes(), MIB);
        controller
    }

    ///
    #[test]
    fn the_window_follows_the_delay_and_the_cause_of_a_loss() {
        for (delay_ms, queue_at_loss_ms, expected) in [
            (20, None, MIB + INCREASE_BYTES),
            (60, None, MIB / 2),
            (9000, None, 32 << 10),
            (60, Some(0), 2 * MIB),
            (60, Some(3), MIB / 2),
            (10, Some(8), MIB * 7 / 10),
        ] {
            let mut controller = grown();
            if let Some(queue_ms) = queue_at_loss_ms {
                controller.on_loss(START, queue_ms * MS);
            }
            controller.on_round(START, delay_ms * MS);
            assert_eq!(controller.window_bytes(), expected, "{delay_ms} {queue_at_loss_ms:?}");
        }
    }

    ///
    #[test]
    fn a_longer_route_becomes_the_base_in_the_next_period() {
        let (mut controller, later) = (grown(), START + BASE_PERIOD);
        let windows = [(); 3].map(|()| {
            controller.on_round(later, 120 * MS);
            controller.window_bytes()
        });
        assert_eq!(windows, [32 << 10, MIB / 4, MIB / 2]);
    }

    ///
    #[test]
    fn an_unused_window_shrinks() {
        let mut controller = grown();
        controller.decay(START + IDLE_HALF_LIFE * 2);
        assert_eq!(controller.window_bytes(), MIB / 4);
    }
}
