//! Detects senders that cannot reach the coordinator, so that other members can help.
//!
//! A sender sends each *unit* of messages to all members, and the coordinator answers with an
//! *order record*, which gives the unit its place in the total order. Suppose that the path from n2
//! to the coordinator n1 is down. n3 then receives n2's units, but no records for them. After a
//! while, n3 forwards the last of these units to n1, which sees the gap and requests the earlier
//! ones.
//!
//! To notice this, a member *watches* each sender from which it has units without a record. It
//! checks from time to time whether any more of that sender's units have been ordered.

use crate::{
    backoff::{Schedule, wait_after},
    store::Store,
};
use cman_types::Instant;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// The watched senders.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct UnorderedUnits {
    watches: BTreeMap<u16, Watch>,
    /// When to check which sender.
    schedule: BTreeSet<(Instant, u16)>,
    /// The longest time between two checks.
    longest: Duration,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Watch {
    /// The sender's last ordered unit when the watch started.
    last_ordered: u64,
    /// How many checks have found `last_ordered` unchanged.
    tries: u32,
    /// When the watch started.
    since: Instant,
}

impl UnorderedUnits {
    /// The time between two checks doubles up to `longest`.
    pub(crate) const fn new(longest: Duration) -> Self {
        Self { watches: BTreeMap::new(), schedule: BTreeSet::new(), longest }
    }

    /// Starts to watch `sender`, from which a unit has arrived, unless it is being watched already.
    pub(crate) fn on_unit(
        &mut self,
        now: Instant,
        sender: u16,
        last_ordered: u64,
        waits: Schedule,
    ) {
        if !self.watches.contains_key(&sender) {
            self.watch(now + waits.first, sender, Watch { last_ordered, tries: 0, since: now });
        }
    }

    fn watch(&mut self, due: Instant, sender: u16, watch: Watch) {
        self.schedule.insert((due, sender));
        self.watches.insert(sender, watch);
    }

    /// Ends all watches, because every unit has a record.
    pub(crate) fn clear(&mut self) {
        self.watches.clear();
        self.schedule.clear();
    }

    /// Runs the checks that are due. Returns each sender whose units have made no progress, with
    /// the number of the unit to forward.
    pub(crate) fn overdue(
        &mut self,
        now: Instant,
        store: &Store,
        waits: Schedule,
    ) -> Vec<(u16, u64)> {
        let mut overdue = Vec::new();
        while let Some(&(due, sender)) = self.schedule.first()
            && due <= now
        {
            self.schedule.pop_first();
            let Some(watch) = self.watches.remove(&sender) else { continue };
            let last_ordered = store.records().last_ordered(sender);
            let last_without_gap = store.contiguous(sender);

            let are_all_ordered = last_without_gap <= last_ordered;
            if are_all_ordered {
                continue;
            }
            if last_ordered == watch.last_ordered {
                overdue.push((sender, last_without_gap));
                let tries = watch.tries.saturating_add(1);
                let due = now + wait_after(waits.step, self.longest, tries);
                self.watch(due, sender, Watch { tries, ..watch });
            } else {
                // The coordinator does hear this sender, so the watch starts over.
                self.on_unit(now, sender, last_ordered, waits);
            }
        }
        overdue
    }

    /// Among the senders that a check has found without progress, returns the earliest start of a
    /// watch.
    pub(crate) fn since(&self) -> Option<Instant> {
        self.watches.values().filter(|watch| watch.tries > 0).map(|watch| watch.since).min()
    }

    /// When the next check is due.
    pub(crate) fn due(&self) -> Instant {
        self.schedule.first().map_or(Instant::FAR, |(due, _)| *due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream_limits::FORWARD_WAIT;
    use bytes::Bytes;
    use cman_wire::frame::{OrderRecord, Run};

    #[test]
    fn units_without_progress_are_forwarded_with_backoff() {
        let mut unordered_units = UnorderedUnits::new(FORWARD_WAIT * 3);
        let mut store = Store::new(3);
        let waits = Schedule::doubling(FORWARD_WAIT);
        let at = |multiple| Instant::ZERO + FORWARD_WAIT * multiple;

        // Member 1 has sent two units, and member 2 one. Only member 1's first unit gets a record.
        for (sender, unit) in [(1, 1), (1, 2), (2, 1)] {
            store.insert(sender, unit, &Bytes::new());
            let last_ordered = 0;
            unordered_units.on_unit(Instant::ZERO, sender, last_ordered, waits);
        }
        store.order(OrderRecord { first: 1, run: Run { sender: 1, from: 1, count: 1 } });
        assert_eq!(unordered_units.due(), at(1));

        // The times are multiples of the first wait. Member 2's unit is forwarded at 1, 3 and 6,
        // because the wait doubles up to its limit of 3. Member 1 has made progress at the first
        // check, so its unit is due one wait later: at 2, and then at 4, which the call at 5 finds.
        assert_eq!(unordered_units.overdue(at(1), &store, waits), [(2, 1)]);
        assert_eq!(unordered_units.overdue(at(2), &store, waits), [(1, 2)]);
        assert_eq!(unordered_units.overdue(at(3), &store, waits), [(2, 1)]);
        assert_eq!(unordered_units.overdue(at(5), &store, waits), [(1, 2)]);
        assert_eq!(unordered_units.overdue(at(6), &store, waits), [(2, 1)]);
        assert!(unordered_units.due() >= at(7));

        unordered_units.clear();
        assert_eq!(unordered_units.due(), Instant::FAR);
    }
}
