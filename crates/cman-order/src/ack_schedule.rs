//! Decides when a member acknowledges to the coordinator what it holds. R-54o.

use crate::{backoff::Backoff, setup::Setup, stream_limits::WINDOW_BYTES, waits::Waits};
use cman_types::Instant;
use core::time::Duration;

/// What a member holds, and what waits for its acknowledgement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) held: u64,
    pub(crate) stable: u64,
    /// The sequence number of a safe message that waits until all members hold it.
    pub(crate) safe: Option<u64>,
    pub(crate) is_window_pressed: bool,
}

/// The acknowledgements of one member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct AckSchedule {
    /// How long an acknowledgement may be delayed. The delays differ, so that the members do not
    /// all send at once.
    delay: Duration,
    /// The same if nothing waits for it.
    quiet_delay: Duration,
    /// Least time between two acknowledgements.
    spacing: Duration,
    /// The sequence number acknowledged last, and when.
    acknowledged: u64,
    acknowledged_at: Option<Instant>,
    /// The coordinator waits for the acknowledgement of this sequence number.
    reminded_of: u64,
    /// When progress beyond `acknowledged` began.
    since: Option<Instant>,
    /// Bytes received since the last acknowledgement.
    bytes: usize,
    /// Repeats the last acknowledgement until everything is stable.
    repeat: Backoff,
    due: Instant,
}

impl AckSchedule {
    pub(crate) fn new(setup: &Setup) -> Self {
        let members = u32::try_from(setup.members).unwrap_or(u32::MAX).max(1);
        let spread = |longest: Duration| longest / 2 + longest / 2 * u32::from(setup.me) / members;
        Self {
            delay: spread(setup.ack_interval()),
            quiet_delay: spread(setup.ack_delay_max()),
            spacing: setup.ack_spacing(),
            acknowledged: 0,
            acknowledged_at: None,
            reminded_of: 0,
            since: None,
            bytes: 0,
            repeat: Backoff::new(setup.heartbeat_interval),
            due: Instant::FAR,
        }
    }

    /// Counts a received unit.
    pub(crate) fn on_unit(&mut self, size: usize) {
        self.bytes += size;
    }

    /// How often the last acknowledgement was repeated without effect.
    pub(crate) const fn repeated(&self) -> u32 {
        self.repeat.tries()
    }

    /// The coordinator has reported that not all members hold the sequence up to `end`.
    pub(crate) fn on_reminder(&mut self, end: u64) {
        self.reminded_of = self.reminded_of.max(end);
    }

    /// Updates the due time.
    pub(crate) fn update(&mut self, now: Instant, demand: Demand, waits: &Waits) {
        let Demand { held, stable, safe, is_window_pressed } = demand;
        let is_needed = safe.is_some() || is_window_pressed;
        self.due = if held > self.acknowledged {
            let since = *self.since.get_or_insert(now);
            let is_urgent = safe.is_some_and(|safe| self.acknowledged < safe && safe <= held);
            if is_urgent || self.bytes >= WINDOW_BYTES / 4 {
                self.acknowledged_at.map_or(now, |at| at + self.spacing).min(since + self.delay)
            } else if is_needed || self.reminded_of > self.acknowledged {
                since + self.delay
            } else {
                since + self.quiet_delay
            }
        } else if held > stable {
            self.repeat.start(now, || waits.stability(is_needed));
            self.repeat.due()
        } else {
            self.repeat.stop();
            Instant::FAR
        };
    }

    /// Whether an acknowledgement has waited long enough to leave with a unit, which saves its own
    /// datagram and wake-up.
    pub(crate) fn may_ride(&self, now: Instant) -> bool {
        self.since.is_some_and(|since| now - since >= self.quiet_delay / 2)
    }

    /// When the next acknowledgement is due.
    pub(crate) const fn due(&self) -> Instant {
        self.due
    }

    /// Records that an acknowledgement was sent.
    pub(crate) fn sent(&mut self, now: Instant, held: u64) {
        if held > self.acknowledged {
            self.repeat.stop();
        } else {
            self.repeat.is_due(now);
        }
        (self.acknowledged, self.acknowledged_at, self.since, self.bytes) =
            (held, Some(now), None, 0);
        self.due = Instant::FAR;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    struct Member(AckSchedule, Waits);

    impl Member {
        fn new() -> Self {
            let setup = Setup { heartbeat_interval: 100 * MS, ..crate::stream::tests::setup(1, 4) };
            Self(AckSchedule::new(&setup), Waits::new(setup))
        }

        /// When the next acknowledgement is due, in microseconds.
        fn due_us(&mut self, now: Instant, demand: Demand) -> u128 {
            self.0.update(now, demand, &self.1);
            self.0.due().since(Instant::ZERO).as_micros()
        }
    }

    const fn quiet(held: u64, stable: u64) -> Demand {
        Demand { held, stable, safe: None, is_window_pressed: false }
    }

    const fn pressed(held: u64, stable: u64) -> Demand {
        Demand { is_window_pressed: true, ..quiet(held, stable) }
    }

    /// R-54o: put off a little under load, at once after a quarter of the window.
    #[test]
    fn put_off_but_not_for_long() {
        let mut member = Member::new();
        assert_eq!(member.due_us(Instant::ZERO, pressed(5, 0)), 1250);
        assert_eq!(member.due_us(Instant::ZERO + MS, pressed(9, 0)), 1250);
        member.0.on_unit(WINDOW_BYTES / 4);
        assert_eq!(member.due_us(Instant::ZERO + MS, pressed(9, 0)), 1000);
    }

    /// R-54o.
    #[test]
    fn a_quiet_stream_is_acknowledged_late_unless_the_coordinator_asks() {
        let mut member = Member::new();
        assert_eq!(member.due_us(Instant::ZERO, quiet(5, 0)), 15_625);
        assert!(!member.0.may_ride(Instant::ZERO + 7 * MS));
        assert!(member.0.may_ride(Instant::ZERO + 8 * MS));
        member.0.on_reminder(5);
        assert_eq!(member.due_us(Instant::ZERO, quiet(5, 0)), 1250);
        member.0.sent(Instant::ZERO, 5);
        assert_eq!(member.due_us(Instant::ZERO, quiet(6, 0)), 15_625);
    }

    #[test]
    fn what_is_safe_is_urgent_but_not_twice() {
        let mut member = Member::new();
        let safe = |held, safe| Demand { safe: Some(safe), ..quiet(held, 0) };
        assert_eq!(member.due_us(Instant::ZERO, safe(5, 5)), 0);
        member.0.sent(Instant::ZERO, 5);
        assert_eq!(member.due_us(Instant::ZERO, safe(6, 5)), 1250);
        assert_eq!(member.due_us(Instant::ZERO, safe(6, 6)), 200);
    }

    #[test]
    fn repeated_until_all_is_stable() {
        for (demand, expected) in [(pressed(5, 4), [4, 12, 28]), (quiet(5, 4), [54, 154, 254])] {
            let mut member = Member::new();
            member.0.sent(Instant::ZERO, 5);
            let times = [(); 3].map(|()| {
                let due_ms = member.due_us(Instant::ZERO, demand) / 1000;
                member.0.sent(member.0.due(), 5);
                due_ms
            });
            assert_eq!((times, member.0.repeated()), (expected, 3));
            member.due_us(Instant::ZERO, quiet(5, 5));
            assert_eq!((member.0.due(), member.0.repeated()), (Instant::FAR, 0));
        }
    }
}
