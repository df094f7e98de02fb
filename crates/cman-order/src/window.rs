//! Flow control: limits how much of its own data a sender has in flight (R-55o).
//!
//! A sender sends its messages in *units*, one per frame, and the coordinator gives each unit a
//! sequence number. It also reports two positions in that sequence. All members have received
//! everything up to `stable`, and all except those that are stuck have received everything up to
//! the `flow_limit`. A unit is *in flight* until the flow limit has passed it.
//!
//! Three things can make a sender wait:
//!
//! - Its *share* of [`WINDOW_BYTES`], which is divided among the members that have sent recently.
//! - Its congestion window, which the [`Controller`] adapts to the network.
//! - The [`Pacer`], which spreads a window out over time.
//!
//! This module also measures the *rounds* from which the controller learns. A round begins when a
//! unit fills the window, and ends when that unit is stable.

use crate::{
    congestion::Controller,
    pacer::Pacer,
    records::Cursor,
    setup::Setup,
    store::{Store, memory_cost},
    stream_limits::{
        SENDER_ACTIVE_FOR, SENDER_COUNT_PERIOD, STRAGGLER_WAIT, WINDOW_BYTES, WINDOW_UNITS_MIN,
    },
};
use cman_types::Instant;
use core::time::Duration;

/// The window of this member, as a sender.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Window {
    me: u16,
    /// How far in the sequence the window has followed the flow limit.
    cursor: Cursor,
    /// The number of this member's last unit that is no longer in flight.
    passed_unit: u64,
    /// How many of this member's units are in flight, and how much memory they take.
    units: u64,
    bytes: usize,

    /// When each member has last sent a new unit, if ever.
    last_sent_at: Vec<Option<Instant>>,
    /// How many members have sent recently, and when they were last counted.
    active_senders: usize,
    counted_at: Instant,

    controller: Controller,
    round: Round,
    pacer: Pacer,
    /// The threshold for [`Self::is_under_pressure`]: half of the smallest congestion window.
    pressure_bytes: usize,
    /// Until this time, the sender follows `stable` instead of the flow limit, and so waits for
    /// stuck members too.
    waits_for_all_until: Instant,
}

/// The states through which the measurement of a round goes, in this order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Round {
    /// Nothing was sent since the last round ended.
    Idle,
    /// The window is not full yet, and `unit` is the last one sent. The sender has sent `bytes`
    /// since it last ran out of messages.
    Filling { unit: u64, sent_at: Instant, bytes: usize },
    /// This unit has filled the window.
    InFlight { unit: u64, sent_at: Instant },
    /// The flow limit has passed that unit, which has the sequence number `number`. It is not
    /// stable yet.
    Passed { number: u64, sent_at: Instant },
}

/// How far the members have come, as sequence numbers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Positions {
    pub(crate) stable: u64,
    pub(crate) flow_limit: u64,
}

impl Window {
    pub(crate) fn new(now: Instant, setup: &Setup) -> Self {
        Self {
            me: setup.me,
            cursor: Cursor::default(),
            units: 0,
            bytes: 0,
            last_sent_at: vec![None; setup.members],
            active_senders: 0,
            counted_at: now,
            controller: Controller::new(now, setup),
            round: Round::Idle,
            pressure_bytes: setup.window_bytes_min() / 2,
            pacer: Pacer::new(),
            passed_unit: 0,
            waits_for_all_until: Instant::ZERO,
        }
    }

    /// The window has processed the sequence up to this number. Units beyond it must not be freed.
    pub(crate) const fn passed(&self) -> u64 {
        self.cursor.at()
    }

    /// Notes that a new unit of `sender` was received or sent.
    pub(crate) fn on_unit(&mut self, now: Instant, sender: u16) {
        let Some(last_sent_at) = self.last_sent_at.get_mut(usize::from(sender)) else { return };
        let was_active = last_sent_at.is_some_and(|at| now - at < SENDER_ACTIVE_FOR);
        if !was_active {
            self.active_senders += 1;
        }
        *last_sent_at = Some(now);
    }

    /// Counts a unit that this member has just sent as in flight.
    pub(crate) fn add(&mut self, now: Instant, unit: u64, size: usize) {
        self.units += 1;
        self.bytes += memory_cost(size);
        self.pacer.on_sent(now, memory_cost(size));

        let before = match self.round {
            Round::Idle => 0,
            Round::Filling { bytes, .. } => bytes,
            Round::InFlight { .. } | Round::Passed { .. } => return,
        };
        self.round = Round::Filling { unit, sent_at: now, bytes: before + memory_cost(size) };
    }

    /// Notes that the sender has run out of messages. It is then not the pacer that holds it back,
    /// so what it has sent so far must not start a round.
    pub(crate) const fn on_queue_empty(&mut self) {
        if let Round::Filling { bytes, .. } = &mut self.round {
            *bytes = 0;
        }
    }

    /// Moves the window to new positions. Returns whether a round has ended.
    pub(crate) fn advance(&mut self, now: Instant, store: &Store, positions: Positions) -> bool {
        let Positions { stable, mut flow_limit } = positions;
        if now < self.waits_for_all_until {
            flow_limit = stable;
        }
        self.pass(store, flow_limit);

        let has_round_ended = match self.round {
            Round::Passed { number, sent_at } if number <= stable => {
                self.controller.on_round(now, now - sent_at);
                self.round = Round::Idle;
                true
            }
            _ => false,
        };

        let is_member_stuck = flow_limit > stable;
        self.pacer.set_pace(self.controller.pace(now, is_member_stuck));
        has_round_ended
    }

    /// Follows the sequence up to `flow_limit`, and takes this member's units in it out of flight.
    fn pass(&mut self, store: &Store, flow_limit: u64) {
        while let Some(next) = store.records().next_up_to(&mut self.cursor, flow_limit) {
            let count = u64::from(next.run.count);
            if next.run.sender == self.me {
                let units = next.run.from..next.run.from + count;
                if let Round::InFlight { unit, sent_at } = self.round
                    && units.contains(&unit)
                {
                    self.round =
                        Round::Passed { number: next.first + (unit - units.start), sent_at };
                }
                self.passed_unit = units.end - 1;
                self.units = self.units.saturating_sub(count);
                self.bytes -= units.map(|unit| store.memory_cost_of(self.me, unit)).sum::<usize>();
            }
            self.cursor.pass(count);
        }
    }

    /// Whether another unit may be sent. If not, this may start a round.
    pub(crate) fn has_room(&mut self, now: Instant) -> bool {
        let size = self.size(now);
        let is_full = self.units >= WINDOW_UNITS_MIN && self.bytes >= size;
        let is_paced = !self.pacer.allows(now);

        if let Round::Filling { unit, sent_at, bytes } = self.round {
            // If the network is faster than the pacer, the window never fills, and without rounds
            // the pace would never rise. So half a window at full pace also starts a round.
            let is_limited_by_pace = is_paced && bytes >= size / 2;
            // A round with a unit that the flow limit has already passed would never end.
            let is_in_flight = unit > self.passed_unit;
            if is_in_flight && (is_full || is_limited_by_pace) {
                self.round = Round::InFlight { unit, sent_at };
            }
        }
        !is_full && !is_paced
    }

    /// When the pacer lets the sender continue.
    pub(crate) fn due(&self, now: Instant) -> Instant {
        self.pacer.due(now)
    }

    /// Whether the window was filled, and not all members hold its contents yet.
    pub(crate) const fn is_in_round(&self) -> bool {
        matches!(self.round, Round::InFlight { .. } | Round::Passed { .. })
    }

    /// Notes that a member has lost this `unit`, on a path with the given `queueing` delay. The
    /// member has recently answered a probe, so it is alive.
    pub(crate) fn on_loss(&mut self, now: Instant, unit: u64, queueing: Duration) {
        // If the flow limit has passed the unit, the member has been left behind as stuck. But it
        // may only look stuck because its repairs are lost in an overloaded network, and more data
        // would keep it that way. So wait for it (R-55o).
        if unit <= self.passed_unit {
            self.waits_for_all_until = now + STRAGGLER_WAIT;
        }
        self.controller.on_loss(now, queueing);
    }

    /// Whether so much is not stable yet that a sender may soon have to wait for acknowledgements.
    /// They must then not be delayed for long (R-54o).
    pub(crate) fn is_under_pressure(&self, store: &Store) -> bool {
        store.bytes() >= self.pressure_bytes
    }

    /// How many bytes may be in flight: the congestion window, but at most this sender's share.
    pub(crate) fn size(&mut self, now: Instant) -> usize {
        self.count_active(now);
        if !self.is_in_round() {
            self.controller.decay(now);
        }
        let share = WINDOW_BYTES / self.active_senders.max(1);
        self.controller.window_bytes().min(share)
    }

    fn count_active(&mut self, now: Instant) {
        if now - self.counted_at < SENDER_COUNT_PERIOD {
            return;
        }
        self.counted_at = now;
        let times = self.last_sent_at.iter().flatten();
        self.active_senders = times.filter(|at| now - **at < SENDER_ACTIVE_FOR).count();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::tests::setup;
    use bytes::Bytes;
    use cman_wire::frame::{OrderRecord, Run};

    const START: Instant = Instant::ZERO;

    /// With three members, the first window is 32 KiB.
    const FIRST_WINDOW_UNITS: u64 = 32;

    /// Member 0, whose units are ordered at once and cost 1 KiB each.
    struct Sender {
        window: Window,
        store: Store,
        sent: u64,
    }

    impl Sender {
        fn new(members: usize) -> Self {
            let window = Window::new(START, &setup(0, members));
            Self { window, store: Store::new(members), sent: 0 }
        }

        /// Sends as many units as the window allows, and returns how many.
        fn fill(&mut self, now: Instant) -> u64 {
            let payload = Bytes::from(vec![0; 1024 - memory_cost(0)]);
            let before = self.sent;
            while self.window.has_room(now) {
                self.sent += 1;
                self.store.insert(0, self.sent, &payload);
                let run = Run { sender: 0, from: self.sent, count: 1 };
                self.store.order(OrderRecord { first: self.sent, run });
                self.window.on_unit(now, 0);
                self.window.add(now, self.sent, payload.len());
            }
            self.sent - before
        }

        /// Returns whether a round has ended.
        fn advance(&mut self, now: Instant, stable: u64, flow_limit: u64) -> bool {
            self.window.advance(now, &self.store, Positions { stable, flow_limit })
        }
    }

    #[test]
    fn acknowledgements_open_the_window_and_end_the_round() {
        let mut sender = Sender::new(3);
        assert_eq!(sender.fill(START), FIRST_WINDOW_UNITS);

        // A part of the window becomes stable, which makes room but does not end the round.
        let stable = 10;
        assert!(!sender.advance(START, stable, stable));
        assert_eq!(sender.fill(START), stable);

        // Everything becomes stable. The round took no time, so the window doubles.
        assert!(sender.advance(START, sender.sent, sender.sent));
        assert_eq!(sender.fill(START), 2 * FIRST_WINDOW_UNITS);
    }

    #[test]
    fn the_window_grows_up_to_the_share_of_the_sender() {
        let mut sender = Sender::new(3);
        // Eight rounds would double the window beyond any share. Member 1 sends too, so each gets
        // half until member 1 has been quiet for a while.
        sender.window.on_unit(START, 1);
        for _ in 0..8 {
            sender.fill(START);
            sender.advance(START, sender.sent, sender.sent);
        }
        assert_eq!(sender.window.size(START), WINDOW_BYTES / 2);
        assert_eq!(sender.window.size(START + SENDER_ACTIVE_FOR), WINDOW_BYTES);
    }

    /// Nothing becomes stable, so no round ends. After its first window, the sender then sends one
    /// more every 10 ms (R-55o).
    #[test]
    fn a_sender_does_not_speed_up_when_it_leaves_a_member_behind() {
        let mut sender = Sender::new(3);
        for now in (0..=100).map(|ms| START + Duration::from_millis(ms)) {
            sender.fill(now);
            let stable = 0;
            sender.advance(now, stable, sender.sent);
        }
        // The first window, and ten more in 100 ms.
        assert_eq!(sender.sent / FIRST_WINDOW_UNITS, 11);
    }

    /// With 4096 active senders, the share of each is only one unit (R-55o).
    #[test]
    fn two_units_always_fit() {
        let mut sender = Sender::new(4096);
        for member in 0..4096 {
            sender.window.on_unit(START, member);
        }
        assert_eq!(sender.fill(START), 2);
    }
}
