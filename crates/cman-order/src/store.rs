//! Stores the units of a view and their order records.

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

/// Units and records that are not freed. Only what is stable is ever freed. R-53o.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Store {
    units: Vec<Units>,
    records: OrderRecords,
    /// All units and records up to this position are here.
    held: Cursor,
    /// Memory that the units take, including their overhead.
    bytes: usize,
    /// The number of contiguous units of all senders together.
    contiguous: u64,
}

impl Store {
    pub(crate) fn new(members: usize) -> Self {
        Self {
            units: vec![Units::default(); members],
            records: OrderRecords::new(members),
            held: Cursor::default(),
            bytes: 0,
            contiguous: 0,
        }
    }

    pub(crate) const fn records(&self) -> &OrderRecords {
        &self.records
    }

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

    /// All units of a sender up to this number were received.
    pub(crate) fn contiguous(&self, sender: u16) -> u64 {
        self.units(sender).map_or(0, Units::contiguous)
    }

    pub(crate) fn get(&self, sender: u16, unit: u64) -> Option<&Bytes> {
        self.units(sender)?.get(unit)
    }

    /// Whether the repair buffer is full, so that the senders have to wait. R-56o.
    pub(crate) fn is_overfull(&self) -> bool {
        self.bytes >= REPAIR_BYTES_MAX || self.records.run_count() >= REPAIR_RUNS_MAX
    }

    /// Whether units without an order record are refused.
    pub(crate) const fn is_full(&self) -> bool {
        self.bytes >= STORE_BYTES_MAX
    }

    /// Whether this node holds contiguous units without a record, and nothing else is missing.
    pub(crate) const fn has_unordered(&self) -> bool {
        // Each sequence number belongs to one unit, so the two counts can be compared.
        self.held() == self.records.end() && self.contiguous > self.records.end()
    }

    /// Whether every contiguous unit has a record and every record its unit.
    pub(crate) const fn has_all_ordered(&self) -> bool {
        self.held() == self.records.end() && self.contiguous == self.records.end()
    }

    /// Stores a unit, within the memory limits. R-167.
    pub(crate) fn insert(&mut self, sender: u16, unit: u64, payload: &Bytes) -> Inserted {
        let unordered = unit > self.records.last_ordered(sender);
        if payload.len() > UNIT_BYTES_MAX || (unordered && self.is_full()) {
            return Inserted::TooFarAhead;
        }
        let Some(units) = self.units.get_mut(usize::from(sender)) else {
            return Inserted::Duplicate;
        };
        let contiguous = units.contiguous();
        let taken = units.insert(unit, payload.clone());
        if taken == Inserted::New {
            self.contiguous += units.contiguous() - contiguous;
            self.bytes += memory_cost(payload.len());
        }
        taken
    }

    /// Stores a run of order records.
    pub(crate) fn order(&mut self, ordered: OrderRecord) -> Added {
        self.records.add(ordered)
    }

    /// Advances `held`, run by run, but not beyond `held_max`.
    pub(crate) fn advance(&mut self, held_max: u64) {
        while let Some(OrderRecord { run, .. }) = self.records.next_up_to(&mut self.held, held_max)
        {
            let here =
                (self.contiguous(run.sender) + 1).saturating_sub(run.from).min(run.count.into());
            if here == 0 {
                break;
            }
            self.held.pass(here);
        }
    }

    /// The memory that a unit takes; 0 if it is not here.
    pub(crate) fn memory_cost_of(&self, sender: u16, unit: u64) -> usize {
        self.get(sender, unit).map_or(0, |payload| memory_cost(payload.len()))
    }

    /// Frees all units up to a sequence number, which must be held.
    pub(crate) fn free(&mut self, to: u64) {
        debug_assert!(to <= self.held(), "what is not held is not freed");
        while let Some(OrderRecord { run, .. }) = self.records.first().and_then(|it| up_to(it, to))
        {
            let count = u64::from(run.count);
            if let Some(units) = self.units.get_mut(usize::from(run.sender)) {
                self.bytes -= (0..count).map(|_| memory_cost(units.free())).sum::<usize>();
            }
            self.records.free(count);
        }
    }

    /// The holdings that a view change needs: all that is not freed..
    pub(crate) fn holdings(&self, delivered: u64, stable: u64) -> Holdings {
        let mut units = Vec::new();
        let mut beyond_gaps = RANGES_REPORTED_MAX;
        for (sender, of_sender) in (0..).zip(&self.units) {
            // The first range contains all units that may have been delivered, and all own ones.
            let ranges = of_sender.ranges();
            let reported = ranges.len().min(1 + beyond_gaps);
            beyond_gaps -= reported.saturating_sub(1);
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

    fn run(first: u64, sender: u16, from: u64, count: u32) -> OrderRecord {
        OrderRecord { first, run: Run { sender, from, count } }
    }

    fn store() -> Store {
        let mut store = Store::new(2);
        for (sender, unit) in [(0, 1), (0, 2), (1, 1), (1, 3)] {
            assert_eq!(store.insert(sender, unit, &Bytes::from_static(b"unit")), Inserted::New);
        }
        store
    }

    /// *held* needs both, the unit and its record (protocol, section 1).
    #[test]
    fn held_is_where_unit_and_record_are_here() {
        let mut store = store();
        store.advance(u64::MAX);
        assert_eq!(store.held(), 0);
        store.order(run(1, 1, 1, 2));
        store.advance(u64::MAX);
        assert_eq!(store.held(), 1);
        store.order(run(3, 0, 1, 2));
        store.advance(u64::MAX);
        assert_eq!(store.held(), 1);
        store.insert(1, 2, &Bytes::new());
        store.advance(u64::MAX);
        assert_eq!(store.held(), 4);
    }

    #[test]
    fn freeing_gives_all_bytes_back() {
        let mut store = store();
        store.order(run(1, 0, 1, 2));
        store.order(run(3, 1, 1, 1));
        store.advance(u64::MAX);
        store.free(1);
        let holdings = store.holdings(3, 1);
        assert_eq!(holdings.units, [(0, 2, 2), (1, 1, 1), (1, 3, 3)]);
        assert_eq!(holdings.records, [run(2, 0, 2, 1), run(3, 1, 1, 1)]);
        store.free(3);
        assert_eq!(store.bytes(), memory_cost(4));
    }

    /// a receiver would not take a longer answer.
    #[test]
    fn all_that_a_store_can_hold_fits_a_message() {
        let members = 32;
        let mut store = Store::new(members);
        // Every run is of one unit, and of each sender every second unit is missing behind those.
        let senders = || (0..).take(members);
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
        assert!(size(holdings) < FRAME_BODY_MAX * 3 / 4);
    }

    fn size(holdings: Holdings) -> usize {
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
    fn a_full_store_takes_only_what_is_ordered() {
        let mut store = Store::new(2);
        let payload = Bytes::from(vec![0; UNIT_BYTES_MAX]);
        let mut unit = 0;
        while store.bytes() < STORE_BYTES_MAX {
            unit += 1;
            assert_eq!(store.insert(0, unit, &payload), Inserted::New);
        }
        assert!(store.is_overfull());
        assert_eq!(store.insert(1, 1, &payload), Inserted::TooFarAhead);
        store.order(run(1, 1, 1, 1));
        assert_eq!(store.insert(1, 1, &payload), Inserted::New);
        assert_ne!(store.insert(5, 1, &payload), Inserted::New);
    }
}
