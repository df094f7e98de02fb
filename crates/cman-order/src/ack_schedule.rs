//! Decides when a member tells the coordinator how far it *holds* the sequence of messages, that
//! is, up to which sequence number it has received everything (R-54o).
//!
//! From these acknowledgements, the coordinator works out how far the sequence is *stable*, or held
//! by all, and reports that back. An acknowledgement costs about half as much as a message, so it
//! is delayed for as long as nobody suffers:
//!
//! - It is sent at once if a *safe* message needs it, because such a message is delivered only when
//!   it is stable. The same goes if a lot of data has arrived since the last one.
//! - It has a short delay if anything else is waiting for stability.
//! - Otherwise it has a long delay.
//!
//! An acknowledgement may be lost, so the last one is repeated until it is reported as stable.

use crate::{backoff::Backoff, setup::Setup, stream_limits::WINDOW_BYTES, waits::Waits};
use cman_types::Instant;
use core::time::Duration;

/// The *window* is how much the senders may send before they must wait for acknowledgements. After
/// a quarter of it, an acknowledgement is urgent. Senders can then use the rest while it travels.
const URGENT_AFTER_BYTES: usize = WINDOW_BYTES / 4;

/// What a member holds, and what is waiting for its acknowledgement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) held: u64,
    pub(crate) stable: u64,
    /// The sequence number of a safe message that waits until all members hold it.
    pub(crate) safe: Option<u64>,
    /// Whether so much is not stable yet that a sender may soon run out of window.
    pub(crate) is_window_pressed: bool,
}

impl Demand {
    const fn needs_stability(self) -> bool {
        self.safe.is_some() || self.is_window_pressed
    }
}

/// The acknowledgements of one member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct AckSchedule {
    /// The delay of an acknowledgement if something is waiting for it.
    delay: Duration,
    /// The delay if nothing is waiting.
    quiet_delay: Duration,
    /// The shortest time between two urgent acknowledgements.
    spacing: Duration,
    /// The sequence number acknowledged last, and when.
    acknowledged: u64,
    acknowledged_at: Option<Instant>,
    /// The highest sequence number whose acknowledgement the coordinator has asked for.
    reminded_of: u64,
    /// Since when this member has held more than it has acknowledged.
    unacknowledged_since: Option<Instant>,
    /// Bytes received since the last acknowledgement.
    bytes: usize,
    /// Repeats the last acknowledgement until everything is stable.
    repeat: Backoff,
    due: Instant,
}

impl AckSchedule {
    pub(crate) fn new(setup: &Setup) -> Self {
        let members = u32::try_from(setup.members).unwrap_or(u32::MAX).max(1);
        // Each member uses between half and all of the longest delay, depending on its index, so
        // that the acknowledgements do not all arrive at once.
        let spread = |longest: Duration| longest / 2 + longest / 2 * u32::from(setup.me) / members;
        Self {
            delay: spread(setup.ack_interval()),
            quiet_delay: spread(setup.ack_delay_max()),
            spacing: setup.ack_spacing(),
            acknowledged: 0,
            acknowledged_at: None,
            reminded_of: 0,
            unacknowledged_since: None,
            bytes: 0,
            repeat: Backoff::new(setup.heartbeat_interval),
            due: Instant::FAR,
        }
    }

    /// Counts the payload of a data frame.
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

    /// Works out when the next acknowledgement is due.
    pub(crate) fn update(&mut self, now: Instant, demand: Demand, waits: &Waits) {
        self.due = if demand.held > self.acknowledged {
            self.due_for_progress(now, demand)
        } else if demand.held > demand.stable {
            self.repeat.start(now, || waits.stability(demand.needs_stability()));
            self.repeat.due()
        } else {
            self.repeat.stop();
            Instant::FAR
        };
    }

    /// When to acknowledge that this member holds more than before.
    fn due_for_progress(&mut self, now: Instant, demand: Demand) -> Instant {
        let since = *self.unacknowledged_since.get_or_insert(now);
        let covers_safe_message =
            demand.safe.is_some_and(|safe| self.acknowledged < safe && safe <= demand.held);
        let is_coordinator_waiting = self.reminded_of > self.acknowledged;

        if covers_safe_message || self.bytes >= URGENT_AFTER_BYTES {
            // Even urgent acknowledgements keep their spacing, but never wait longer than others.
            let earliest = self.acknowledged_at.map_or(now, |at| at + self.spacing);
            earliest.min(since + self.delay)
        } else if demand.needs_stability() || is_coordinator_waiting {
            since + self.delay
        } else {
            since + self.quiet_delay
        }
    }

    /// Whether an acknowledgement has waited long enough to leave together with a data frame, which
    /// saves a datagram and a wake-up.
    pub(crate) fn may_piggyback(&self, now: Instant) -> bool {
        self.unacknowledged_since.is_some_and(|since| now - since >= self.quiet_delay / 2)
    }

    /// When the next acknowledgement is due.
    pub(crate) const fn due(&self) -> Instant {
        self.due
    }

    /// Notes that an acknowledgement was sent.
    pub(crate) fn sent(&mut self, now: Instant, held: u64) {
        if held > self.acknowledged {
            self.repeat.stop();
        } else {
            // This was a repetition. The call counts it, and starts the next, longer wait.
            self.repeat.is_due(now);
        }

        self.acknowledged = held;
        self.acknowledged_at = Some(now);
        self.unacknowledged_since = None;
        self.bytes = 0;
        self.due = Instant::FAR;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The delays of member 1 of 4 are five eighths of the longest ones, which are 2 ms and 25 ms.
    const SHORT_DELAY_US: u128 = 1250;
    const LONG_DELAY_US: u128 = 15_625;
    /// The spacing is 50 us for each member.
    const SPACING_US: u128 = 200;

    /// Member 1 of 4.
    struct Member {
        schedule: AckSchedule,
        waits: Waits,
    }

    impl Member {
        fn new() -> Self {
            let setup = Setup { heartbeat_interval: 100 * MS, ..crate::stream::tests::setup(1, 4) };
            Self { schedule: AckSchedule::new(&setup), waits: Waits::new(setup) }
        }

        /// When the next acknowledgement is due, in microseconds.
        fn due_us(&mut self, now: Instant, demand: Demand) -> u128 {
            self.schedule.update(now, demand, &self.waits);
            self.schedule.due().since(Instant::ZERO).as_micros()
        }
    }

    const fn quiet(held: u64, stable: u64) -> Demand {
        Demand { held, stable, safe: None, is_window_pressed: false }
    }

    const fn pressed(held: u64, stable: u64) -> Demand {
        Demand { is_window_pressed: true, ..quiet(held, stable) }
    }

    /// More progress does not restart the delay (R-54o).
    #[test]
    fn under_load_the_delay_is_short_and_ends_after_a_quarter_of_the_window() {
        let mut member = Member::new();
        assert_eq!(member.due_us(Instant::ZERO, pressed(5, 0)), SHORT_DELAY_US);
        assert_eq!(member.due_us(Instant::ZERO + MS, pressed(9, 0)), SHORT_DELAY_US);

        member.schedule.on_unit(WINDOW_BYTES / 4);
        assert_eq!(member.due_us(Instant::ZERO + MS, pressed(9, 0)), MS.as_micros());
    }

    /// After half of the long delay, the acknowledgement may leave with a data frame (R-54o).
    #[test]
    fn a_quiet_stream_is_acknowledged_late_unless_the_coordinator_asks() {
        let mut member = Member::new();
        assert_eq!(member.due_us(Instant::ZERO, quiet(5, 0)), LONG_DELAY_US);
        assert!(!member.schedule.may_piggyback(Instant::ZERO + 7 * MS));
        assert!(member.schedule.may_piggyback(Instant::ZERO + 8 * MS));

        member.schedule.on_reminder(5);
        assert_eq!(member.due_us(Instant::ZERO, quiet(5, 0)), SHORT_DELAY_US);

        member.schedule.sent(Instant::ZERO, 5);
        assert_eq!(member.due_us(Instant::ZERO, quiet(6, 0)), LONG_DELAY_US);
    }

    #[test]
    fn only_the_first_acknowledgement_of_a_safe_message_is_urgent() {
        let mut member = Member::new();
        let safe = |held, safe| Demand { safe: Some(safe), ..quiet(held, 0) };
        assert_eq!(member.due_us(Instant::ZERO, safe(5, 5)), 0);

        member.schedule.sent(Instant::ZERO, 5);
        assert_eq!(member.due_us(Instant::ZERO, safe(6, 5)), SHORT_DELAY_US);
        assert_eq!(member.due_us(Instant::ZERO, safe(6, 6)), SPACING_US);
    }

    #[test]
    fn an_acknowledgement_is_repeated_with_backoff_until_it_is_stable() {
        // The times are in milliseconds. No wait exceeds the heartbeat interval of 100 ms.
        for (demand, expected) in [
            // A sender is waiting, so the first wait is twice the limit of 2 ms for short delays.
            (pressed(5, 4), [4, 12, 28]),
            // Nothing is waiting, which adds twice the limit of 25 ms for long delays.
            (quiet(5, 4), [54, 154, 254]),
        ] {
            let mut member = Member::new();
            member.schedule.sent(Instant::ZERO, 5);
            let times = [(); 3].map(|()| {
                let due_ms = member.due_us(Instant::ZERO, demand) / 1000;
                member.schedule.sent(member.schedule.due(), 5);
                due_ms
            });
            assert_eq!((times, member.schedule.repeated()), (expected, 3));

            member.due_us(Instant::ZERO, quiet(5, 5));
            assert_eq!((member.schedule.due(), member.schedule.repeated()), (Instant::FAR, 0));
        }
    }
}
