//! Congestion control: finds out how much a sender may have in flight, so that it keeps the slowest
//! member busy without building a long queue in front of it.
//!
//! The signal is delay, because loss says little. A long queue delays the heartbeats, and so makes
//! leases expire, before it drops anything. A bad cable drops datagrams without any queue.
//!
//! That amount is the *window*. It follows Swift (Kumar et al., 2020): it grows while the delay is
//! below a target, and otherwise shrinks in proportion to the excess. Far below the target, it
//! doubles. The target is relative to the lowest delay seen, as in LEDBAT (RFC 6817). A loss counts
//! as congestion only on a path that has a queue, as in TCP Veno (Fu and Liew, 2003).
//!
//! The controller works in *rounds*. A round begins when a *unit*, which is the payload of one data
//! frame, fills the window. It ends when all members have acknowledged that unit. The length of a
//! round is its *delay*, and the shortest one is the *base delay*.

use crate::{pacer::Pace, setup::Setup, stream_limits::WINDOW_BYTES};
use cman_types::Instant;
use core::time::Duration;

/// How long units may wait in queues. Heartbeats share these queues.
const QUEUE_TARGET: Duration = Duration::from_millis(25);

/// The target while datagrams are lost at random. Rounds are then long because they wait for
/// repairs, and a smaller window would not help.
const REPAIR_TARGET: Duration = Duration::from_millis(250);

/// A loss on a path with less queueing delay than this is random.
const EMPTY_QUEUE: Duration = Duration::from_micros(1500);

/// A loss on a path with at least this queueing delay is an overflow of the queue.
const STANDING_QUEUE: Duration = Duration::from_millis(5);

/// How long a loss of either kind affects the window.
const LOSS_EFFECT: Duration = Duration::from_millis(300);

/// The additive increase per round: two full units.
const INCREASE_BYTES: usize = 2 * 1400;

/// A round in which a queue has overflowed leaves at most this percentage of the window.
const OVERFLOW_DECREASE_PERCENT: usize = 70;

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
    /// The shortest round of the current [`BASE_PERIOD`]. It is `None` while it is being measured
    /// anew.
    base_delay: Option<Duration>,
    period_end: Instant,
    /// The estimated time in which the network carries one window. It sets the pace.
    round_time: Duration,
    round_ended_at: Option<Instant>,
    /// The time from which an unused window decays.
    confirmed_at: Instant,
    /// Until when the last loss of each kind affects the window.
    random_loss_until: Instant,
    overflow_until: Instant,
    /// Whether a queue has overflowed during the current round.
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

    /// The rate at which to send, or `None` for no limit. It is normally 1.25 windows per round, so
    /// that the window stays full. A sender that has not filled its window recently needs no limit.
    ///
    /// While a member is stuck, the senders do not wait for it, and no round ends. They then keep
    /// their last rate. The stuck member may have been the slowest, and a higher rate would flood
    /// it as soon as it continues (R-55o).
    pub(crate) fn pace(&self, now: Instant, is_member_stuck: bool) -> Option<Pace> {
        let bytes = self.window_bytes;
        let time = self.round_time;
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

    /// Notes that a member has lost units of this round, on a path with the given `queueing` delay.
    /// Between [`EMPTY_QUEUE`] and [`STANDING_QUEUE`] the cause is unclear, so the loss counts as
    /// neither kind.
    pub(crate) fn on_loss(&mut self, now: Instant, queueing: Duration) {
        if queueing >= STANDING_QUEUE {
            self.overflow_until = now + LOSS_EFFECT;
            self.has_round_overflowed = true;
        }
        // Any other kind of loss ends the effect of earlier random ones.
        self.random_loss_until = if queueing < EMPTY_QUEUE { now + LOSS_EFFECT } else { now };
    }

    /// Adapts the window after a round that has taken `delay`.
    pub(crate) fn on_round(&mut self, now: Instant, delay: Duration) {
        // A round that was run with the smallest window, to measure the base delay, says nothing
        // about the real window.
        let has_used_window = self.window_bytes() == self.window_bytes;
        let base = self.base_delay.map_or(delay, |base| base.min(delay));
        self.base_delay = Some(base);
        if has_used_window {
            self.adapt_window(now, base, delay);
        }

        self.has_round_overflowed = false;
        self.round_ended_at = Some(now);
        self.confirmed_at = now;

        // The periods count from the start of the view. So all senders fall back to the smallest
        // window at the same time, and the queues really drain.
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
            adapted = adapted.min(window * OVERFLOW_DECREASE_PERCENT / 100);
        }
        self.window_bytes = adapted.clamp(self.window_bytes_min, WINDOW_BYTES);

        // One quick round does not prove that the network can carry a whole window in that time, so
        // the estimate falls by at most a quarter per round.
        let shortest = if self.round_ended_at.is_some() { self.round_time * 3 / 4 } else { base };
        // Nor does it rise above the delay at which the window aims.
        self.round_time = delay.max(shortest).min(base + target);
    }

    /// Halves the window for each [`IDLE_HALF_LIFE`] without a round. Call it only between rounds.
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
    const SMALLEST_WINDOW: usize = 32 << 10;

    /// A controller with a base delay of 5 ms, whose window has doubled from 32 KiB to 1 MiB.
    fn grown() -> Controller {
        let mut controller = Controller::new(START, &setup(1, 3));
        for _ in 0..5 {
            controller.on_round(START, 5 * MS);
        }
        assert_eq!(controller.window_bytes(), MIB);
        controller
    }

    /// The base delay and the target add up to 30 ms.
    #[test]
    fn the_window_follows_the_delay_and_the_cause_of_a_loss() {
        for (delay_ms, queue_at_loss_ms, expected) in [
            // A little below the target, the window grows slowly.
            (20, None, MIB + INCREASE_BYTES),
            // Above the target, it shrinks in proportion, down to its minimum.
            (60, None, MIB / 2),
            (9000, None, SMALLEST_WINDOW),
            // A random loss explains the delay, but a loss with an unclear cause does not.
            (60, Some(0), 2 * MIB),
            (60, Some(3), MIB / 2),
            // An overflow shrinks the window even if the round was short.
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

    /// The first slow round cuts the window to a quarter, and ends the period. The second one
    /// measures the new base delay with the smallest window. After that, 120 ms counts as fast
    ///
    #[test]
    fn a_longer_route_becomes_the_base_in_the_next_period() {
        let mut controller = grown();
        let later = START + BASE_PERIOD;
        let windows = [(); 3].map(|()| {
            controller.on_round(later, 120 * MS);
            controller.window_bytes()
        });
        assert_eq!(windows, [SMALLEST_WINDOW, MIB / 4, MIB / 2]);
    }

    #[test]
    fn an_unused_window_shrinks() {
        let mut controller = grown();
        controller.decay(START + IDLE_HALF_LIFE * 2);
        assert_eq!(controller.window_bytes(), MIB / 4);
    }
}
