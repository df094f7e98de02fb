//! Flow control: how much a sender may have in flight. R-55o.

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

/// The own units beyond the flow limit, and this node's share of the window.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Window {
    me: u16,
    /// The own units up to this position are no longer in flight.
    cursor: Cursor,
    /// How many own units are in flight.
    units: u64,
    /// The memory that they take.
    bytes: usize,
    /// When the last new unit of each member came; `None` if none did.
    sent: Vec<Option<Instant>>,
    /// How many members sent lately, and when they were counted.
    active: usize,
    counted: Instant,
    controller: Controller,
    round: Round,
    /// From this many unstable bytes on, a sender may be waiting for acknowledgements.
    pressure_bytes: usize,
    pacer: Pacer,
    /// The last own unit that is no longer in flight.
    passed_unit: u64,
    /// Until then, this sender leaves no member behind.
    waits_for_all_until: Instant,
}

/// The measurement of a round for the congestion controller. R-263.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Round {
    /// Nothing was sent since the last round ended.
    Idle,
    /// This is the last unit sent. The sender has sent `bytes` without running out of messages.
    Filling { unit: u64, sent_at: Instant, bytes: usize },
    /// This unit has filled the window.
    InFlight { unit: u64, sent_at: Instant },
    /// The flow limit has passed that unit, whose sequence number is not stable yet.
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
            sent: vec![None; setup.members],
            active: 0,
            counted: now,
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

    /// Records that a new unit of `sender` was received or sent.
    pub(crate) fn on_unit(&mut self, now: Instant, sender: u16) {
        let Some(sent) = self.sent.get_mut(usize::from(sender)) else { return };
        if !sent.is_some_and(|sent| now - sent < SENDER_ACTIVE_FOR) {
            self.active += 1;
        }
        *sent = Some(now);
    }

    /// Adds an own unit that is sent.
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

    /// The sender has run out of messages, so it is not using all that the pacer allows.
    pub(crate) const fn on_queue_empty(&mut self) {
        if let Round::Filling { bytes, .. } = &mut self.round {
            *bytes = 0;
        }
    }

    /// Removes the own units that are no longer in flight. Returns whether a round has ended.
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
        self.pacer.set_pace(self.controller.pace(now, flow_limit > stable));
        has_round_ended
    }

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

    /// Whether another unit may be sent.
    pub(crate) fn has_room(&mut self, now: Instant) -> bool {
        let size = self.size(now);
        let is_full = self.units >= WINDOW_UNITS_MIN && self.bytes >= size;
        let is_paced = !self.pacer.allows(now);
        // If the path is faster than the pace, the window never fills. Half a window of paced
        // units then starts the round that raises the pace. A unit that has already been
        // acknowledged starts no round, because nothing would end it.
        if let Round::Filling { unit, sent_at, bytes } = self.round
            && unit > self.passed_unit
            && (is_full || is_paced && bytes >= size / 2)
        {
            self.round = Round::InFlight { unit, sent_at };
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

    /// A member that answers probes has lost this own unit; see [`Controller::on_loss`].
    pub(crate) fn on_loss(&mut self, now: Instant, unit: u64, queueing: Duration) {
        // The flow limit has left the member behind, but it only looks stuck because its repairs
        // are lost too. More data would keep it so (R-55o).
        if unit <= self.passed_unit {
            self.waits_for_all_until = now + STRAGGLER_WAIT;
        }
        self.controller.on_loss(now, queueing);
    }

    /// Whether so much is not stable that a sender may soon wait for acknowledgements. R-54o.
    pub(crate) fn is_under_pressure(&self, store: &Store) -> bool {
        store.bytes() >= self.pressure_bytes
    }

    /// How many bytes may be in flight: the congestion window, but at most this sender's share.
    pub(crate) fn size(&mut self, now: Instant) -> usize {
        self.count_active(now);
        if !self.is_in_round() {
            self.controller.decay(now);
        }
        self.controller.window_bytes().min(WINDOW_BYTES / self.active.max(1))
    }

    fn count_active(&mut self, now: Instant) {
        if now - self.counted < SENDER_COUNT_PERIOD {
            return;
        }
        self.counted = now;
        self.active =
            self.sent.iter().flatten().filter(|sent| now - **sent < SENDER_ACTIVE_FOR).count();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::tests::setup;
    use bytes::Bytes;
    use cman_wire::frame::{OrderRecord, Run};

    const START: Instant = Instant::ZERO;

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

        /// Returns how many units fit into the window.
        fn fill(&mut self, now: Instant) -> u64 {
            let (payload, before) = (Bytes::from(vec![0; 1024 - memory_cost(0)]), self.sent);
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

        fn advance(&mut self, now: Instant, stable: u64, flow_limit: u64) -> bool {
            self.window.advance(now, &self.store, Positions { stable, flow_limit })
        }
    }

    #[test]
    fn acknowledgements_open_the_window_and_end_the_round() {
        let mut sender = Sender::new(3);
        assert_eq!(sender.fill(START), 32);
        assert!(!sender.advance(START, 10, 10));
        assert_eq!(sender.fill(START), 10);
        assert!(sender.advance(START, 42, 42));
        assert_eq!(sender.fill(START), 64);
    }

    #[test]
    fn the_window_grows_up_to_the_share_of_the_sender() {
        let mut sender = Sender::new(3);
        sender.window.on_unit(START, 1);
        for _ in 0..8 {
            sender.fill(START);
            sender.advance(START, sender.sent, sender.sent);
        }
        assert_eq!(sender.window.size(START), WINDOW_BYTES / 2);
        assert_eq!(sender.window.size(START + SENDER_ACTIVE_FOR), WINDOW_BYTES);
    }

    /// R-55o: without a measurement, the pace is one window in 10 ms.
    #[test]
    fn a_sender_does_not_speed_up_when_it_leaves_a_member_behind() {
        let mut sender = Sender::new(3);
        for now in (0..=100).map(|ms| START + Duration::from_millis(ms)) {
            sender.fill(now);
            sender.advance(now, 0, sender.sent);
        }
        assert_eq!(sender.sent / 32, 11);
    }

    /// R-55o.
    #[test]
    fn two_units_always_fit() {
        let mut sender = Sender::new(4096);
        (0..4096).for_each(|member| sender.window.on_unit(START, member));
        assert_eq!(sender.fill(START), 2);
    }
}
