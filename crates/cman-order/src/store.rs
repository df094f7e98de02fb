//! The buffer in which a member keeps the messages of a view until all members have them.
//!
//! Two things arrive separately, and either may be lost. *Units* are the payloads of data frames,
//! and each sender numbers its own. *Order records* come from the coordinator, and give each unit
//! its sequence number in the total order. The records for consecutive units of one sender form a
//! *run*.
//!
//! A member *holds* the sequence as far as it has both the records and the units. Suppose that the
//! records put the units A, B and C at 1, 2 and 3, and that B was lost. The member then holds the
//! sequence up to 1, and up to 3 once B has been repaired.
//!
//! Units and records are freed only when they are *stable*, that is, held by all members. Until
//! then, another member may ask for them (R-53o).

use crate::{
    records::{Added, Cursor, OrderRecords, up_to},
    stream_limits::{
        RANGES_REPORTED_MAX, REPAIR_BYTES_MAX, REPAIR_RUNS_MAX, STORE_BYTES_MAX, UNIT_BYTES_MAX,
        UNIT_OVERHEAD,
    },
    units::{Inserted, Units},
};
use bytes::Bytes;
use cman_wire::frame::{Holdings, OrderRecord};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Store {
    /// The units of each member, by its index.
    units: Vec<Units>,
    records: OrderRecords,
    /// How far this member holds the sequence.
    held: Cursor,
    /// Memory that the units take, including their overhead.
    bytes: usize,
    /// The sum of [`Self::contiguous`] over all senders.
    contiguous_total: u64,
}

impl Store {
    pub(crate) fn new(members: usize) -> Self {
        Self {
            units: vec![Units::default(); members],
            records: OrderRecords::new(members),
            held: Cursor::default(),
            bytes: 0,
            contiguous_total: 0,
        }
    }

    pub(crate) const fn records(&self) -> &OrderRecords {
        &self.records
    }

    /// Notes that sequence numbers up to `end` exist, even if their records have not arrived.
    pub(crate) fn note_end(&mut self, end: u64) {
        self.records.note_end(end);
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The highest sequence number up to which all units and records are here.
    pub(crate) const fn held(&self) -> u64 {
        self.held.at()
    }

    /// The units of a sender; `None` if there is no such member.
    pub(crate) fn units(&self, sender: u16) -> Option<&Units> {
        self.units.get(usize::from(sender))
    }

    /// The number up to which the units of `sender` have arrived without a gap.
    pub(crate) fn contiguous(&self, sender: u16) -> u64 {
        self.units(sender).map_or(0, Units::contiguous)
    }

    pub(crate) fn get(&self, sender: u16, unit: u64) -> Option<&Bytes> {
        self.units(sender)?.get(unit)
    }

    /// Whether the *repair buffer*, which is what is kept for a slow member, is so large that the
    /// senders have to wait for that member (R-56o).
    pub(crate) fn is_repair_buffer_full(&self) -> bool {
        self.bytes >= REPAIR_BYTES_MAX || self.records.run_count() >= REPAIR_RUNS_MAX
    }

    /// Whether the hard limit on memory is reached, which is higher than that of the repair buffer.
    pub(crate) const fn is_full(&self) -> bool {
        self.bytes >= STORE_BYTES_MAX
    }

    /// Whether every record has its unit, and further units are waiting for a record.
    pub(crate) const fn has_unordered(&self) -> bool {
        // Each sequence number belongs to one unit, so the two counts can be compared.
        self.held() == self.records.end() && self.contiguous_total > self.records.end()
    }

    /// Whether every record has its unit, and no unit is waiting for a record. Units beyond a gap
    /// do not count, because they cannot be ordered yet.
    pub(crate) const fn has_all_ordered(&self) -> bool {
        self.held() == self.records.end() && self.contiguous_total == self.records.end()
    }

    /// Stores a unit, unless that would exceed a limit.
    pub(crate) fn insert(&mut self, sender: u16, unit: u64, payload: &Bytes) -> Inserted {
        // Even a full store takes a unit that has a record. Otherwise the held position could never
        // advance, and nothing would ever be freed.
        let is_unordered = unit > self.records.last_ordered(sender);
        if payload.len() > UNIT_BYTES_MAX || (is_unordered && self.is_full()) {
            return Inserted::Refused;
        }
        let Some(units) = self.units.get_mut(usize::from(sender)) else {
            // The sender is no member. The unit is dropped like a duplicate, and not requested
            // again.
            return Inserted::Duplicate;
        };

        let contiguous_before = units.contiguous();
        let outcome = units.insert(unit, payload.clone());
        if outcome == Inserted::New {
            self.contiguous_total += units.contiguous() - contiguous_before;
            self.bytes += memory_cost(payload.len());
        }
        outcome
    }

    /// Stores a run of order records.
    pub(crate) fn order(&mut self, ordered: OrderRecord) -> Added {
        self.records.add(ordered)
    }

    /// Advances the held position as far as possible, but not beyond `held_max`.
    pub(crate) fn advance(&mut self, held_max: u64) {
        while let Some(OrderRecord { run, .. }) = self.records.next_up_to(&mut self.held, held_max)
        {
            let first_missing_unit = self.contiguous(run.sender) + 1;
            let present = first_missing_unit.saturating_sub(run.from).min(run.count.into());
            if present == 0 {
                break;
            }
            self.held.pass(present);
        }
    }

    /// The memory that a unit takes; 0 if it is not here.
    pub(crate) fn memory_cost_of(&self, sender: u16, unit: u64) -> usize {
        self.get(sender, unit).map_or(0, |payload| memory_cost(payload.len()))
    }

    /// Frees all units and records up to the sequence number `to`, which must be held.
    pub(crate) fn free(&mut self, to: u64) {
        debug_assert!(to <= self.held(), "what is not held is not freed");
        while let Some(oldest) = self.records.first()
            && let Some(OrderRecord { run, .. }) = up_to(oldest, to)
        {
            let count = u64::from(run.count);
            if let Some(units) = self.units.get_mut(usize::from(run.sender)) {
                for _ in 0..count {
                    let payload_size = units.free();
                    self.bytes -= memory_cost(payload_size);
                }
            }
            self.records.free(count);
        }
    }

    /// Lists the stored units and records for a view change, in which the members agree on the last
    /// messages of the view.
    pub(crate) fn holdings(&self, delivered: u64, stable: u64) -> Holdings {
        let mut units = Vec::new();
        let mut extra_ranges_left = RANGES_REPORTED_MAX;
        for (sender, sender_units) in (0..).zip(&self.units) {
            // The list must fit a frame. The first range of each sender is always reported, because
            // this member may have delivered from it. Further ranges lie beyond a gap, and can be
            // left out as if they had been lost.
            let ranges = sender_units.ranges();
            let reported = ranges.len().min(1 + extra_ranges_left);
            extra_ranges_left -= reported.saturating_sub(1);
            let ranges = ranges.into_iter().take(reported);
            units.extend(ranges.map(|(first, last)| (sender, first, last)));
        }
        Holdings { delivered, stable, units, records: self.records.all().collect() }
    }
}

/// The memory that a unit with a payload of this size takes.
pub(crate) const fn memory_cost(size: usize) -> usize {
    size + UNIT_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream_limits::{RECEIVE_WINDOW, STORE_RUNS_MAX};
    use cman_types::{Epoch, Incarnation, MemberId, NodeId, Salt, ViewId, VoteState};
    use cman_wire::{
        FRAME_BODY_MAX, Frame, codec,
        frame::{FlushReply, Run},
    };

    const NO_LIMIT: u64 = u64::MAX;

    /// Gives `count` units of `sender`, starting at its unit `from`, the sequence numbers from
    /// `first` on.
    fn run(first: u64, sender: u16, from: u64, count: u32) -> OrderRecord {
        OrderRecord { first, run: Run { sender, from, count } }
    }

    /// A store without records. It has units 1 and 2 of member 0, and units 1 and 3 of member 1.
    fn store() -> Store {
        let mut store = Store::new(2);
        for (sender, unit) in [(0, 1), (0, 2), (1, 1), (1, 3)] {
            assert_eq!(store.insert(sender, unit, &Bytes::from_static(b"unit")), Inserted::New);
        }
        store
    }

    #[test]
    fn the_held_position_needs_both_the_unit_and_its_record() {
        let mut store = store();
        store.advance(NO_LIMIT);
        assert_eq!(store.held(), 0);

        store.order(run(1, 1, 1, 2));
        store.advance(NO_LIMIT);
        assert_eq!(store.held(), 1);

        // Unit 2 of member 1 is missing, so later records do not help.
        store.order(run(3, 0, 1, 2));
        store.advance(NO_LIMIT);
        assert_eq!(store.held(), 1);

        store.insert(1, 2, &Bytes::new());
        store.advance(NO_LIMIT);
        assert_eq!(store.held(), 4);
    }

    #[test]
    fn freeing_releases_the_memory_of_units() {
        let mut store = store();
        store.order(run(1, 0, 1, 2));
        store.order(run(3, 1, 1, 1));
        store.advance(NO_LIMIT);

        store.free(1);
        let delivered = 3;
        let stable = 1;
        let holdings = store.holdings(delivered, stable);
        // Each entry is (sender, first unit, last unit).
        assert_eq!(holdings.units, [(0, 2, 2), (1, 1, 1), (1, 3, 3)]);
        assert_eq!(holdings.records, [run(2, 0, 2, 1), run(3, 1, 1, 1)]);

        store.free(3);
        // Only unit 3 of member 1 is left, which has four bytes.
        assert_eq!(store.bytes(), memory_cost(4));
    }

    /// A receiver would reject a longer frame, and the view change could never finish.
    #[test]
    fn the_largest_possible_holdings_fit_a_frame() {
        let members = 32;
        let mut store = Store::new(members);
        let senders = || (0..).take(members);

        // Get as many runs as the store takes, by letting the senders take turns.
        let mut first = 0;
        'full: for unit in 1.. {
            for sender in senders() {
                first += 1;
                store.insert(sender, unit, &Bytes::new());
                if store.order(run(first, sender, unit, 1)) == Added::Rejected {
                    break 'full;
                }
            }
        }

        // Get as many ranges as possible, by leaving out every second unit after those.
        for sender in senders() {
            let contiguous = store.units(sender).unwrap().contiguous();
            for unit in (contiguous + 2..contiguous + RECEIVE_WINDOW).step_by(2) {
                store.insert(sender, unit, &Bytes::new());
            }
        }

        let holdings = store.holdings(0, 0);
        assert_eq!(holdings.records.len(), STORE_RUNS_MAX);
        assert_eq!(holdings.units.len(), members + RANGES_REPORTED_MAX);
        for sender in senders() {
            let contiguous = store.units(sender).unwrap().contiguous();
            assert!(
                holdings.units.contains(&(sender, 1, contiguous)),
                "{sender}: all that is contiguous"
            );
        }
        assert!(encoded_size(holdings) < FRAME_BODY_MAX * 3 / 4);
    }

    /// The size of the frame that reports these holdings in a view change.
    fn encoded_size(holdings: Holdings) -> usize {
        let id = MemberId {
            node: NodeId::new(1).unwrap(),
            incarnation: Incarnation(1),
            salt: Salt::default(),
        };
        let flush = FlushReply {
            ballot: ViewId { epoch: Epoch(1), coordinator: id },
            origin: None,
            pending: Vec::new(),
            epoch_seen: Epoch(1),
            vote_state: VoteState::default(),
            abstains: false,
            declaration: None,
            had_quorum: false,
            dirty: false,
            given_leases: Vec::new(),
            promises: Vec::new(),
            grants_after: Default::default(),
            acts_early: false,
            member_index: 0,
            holdings,
        };
        let mut bytes = Vec::new();
        codec::encode(&Frame::FlushReply(flush.into()), &mut bytes);
        bytes.len()
    }

    #[test]
    fn a_full_store_takes_only_units_that_have_a_record() {
        let mut store = Store::new(2);
        let payload = Bytes::from(vec![0; UNIT_BYTES_MAX]);
        let mut unit = 0;
        while store.bytes() < STORE_BYTES_MAX {
            unit += 1;
            assert_eq!(store.insert(0, unit, &payload), Inserted::New);
        }
        assert!(store.is_repair_buffer_full());

        assert_eq!(store.insert(1, 1, &payload), Inserted::Refused);
        store.order(run(1, 1, 1, 1));
        assert_eq!(store.insert(1, 1, &payload), Inserted::New);

        let not_a_member = 5;
        assert_ne!(store.insert(not_a_member, 1, &payload), Inserted::New);
    }
}
