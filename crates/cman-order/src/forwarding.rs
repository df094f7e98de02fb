//! Finds units that stay unordered, because the path from their sender to the coordinator may be
//! down. Members that hold such units forward one of them to the coordinator, which then requests
//! the others.

use crate::{
    backoff::{Schedule, wait_after},
    store::Store,
};
use cman_types::Instant;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// Senders whose units have no order record yet.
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
    /// How many checks found it unchanged.
    tries: u32,
    /// When the watch started.
    since: Instant,
}

impl UnorderedUnits {
    /// The time between two checks doubles up to `longest`.
    pub(crate) const fn new(longest: Duration) -> Self {
        Self { watches: BTreeMap::new(), schedule: BTreeSet::new(), longest }
    }

    /// Records that a contiguous unit of `sender` without a record arrived.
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

    /// The last contiguous units of the senders whose units stay unordered.
    pub(crate) fn overdue(
        &mut self,
        now: Instant,
        store: &Store,
        waits: Schedule,
    ) -> Vec<(u16, u64)> {
        let mut overdue = Vec::new();
        while let Some((_, sender)) = self.schedule.first().copied().filter(|(due, _)| *due <= now)
        {
            self.schedule.pop_first();
            let Some(watch) = self.watches.remove(&sender) else { continue };
            let last_ordered = store.records().last_ordered(sender);
            let contiguous = store.contiguous(sender);
            if contiguous <= last_ordered {
                continue;
            }
            if last_ordered == watch.last_ordered {
                overdue.push((sender, contiguous));
                let tries = watch.tries.saturating_add(1);
                let due = now + wait_after(waits.step, self.longest, tries);
                self.watch(due, sender, Watch { tries, ..watch });
            } else {
                self.on_unit(now, sender, last_ordered, waits);
            }
        }
        overdue
    }

    /// When the oldest watch that found no progress started.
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
    fn only_who_waits_in_vain_is_passed_on_and_ever_more_seldom() {
        let mut unordered_units = UnorderedUnits::new(FORWARD_WAIT * 3);
        let (mut store, waits) = (Store::new(3), Schedule::doubling(FORWARD_WAIT));
        for (sender, unit) in [(1, 1), (1, 2), (2, 1)] {
            store.insert(sender, unit, &Bytes::new());
            unordered_units.on_unit(Instant::ZERO, sender, 0, waits);
        }
        store.order(OrderRecord { first: 1, run: Run { sender: 1, from: 1, count: 1 } });
        let at = |waits| Instant::ZERO + FORWARD_WAIT * waits;
        assert_eq!(unordered_units.due(), at(1));
        assert_eq!(unordered_units.overdue(at(1), &store, waits), [(2, 1)]);
        assert_eq!(unordered_units.overdue(at(2), &store, waits), [(1, 2)]);
        assert_eq!(unordered_units.overdue(at(3), &store, waits), [(2, 1)]);
        assert_eq!(unordered_units.overdue(at(5), &store, waits), [(1, 2)]);
        assert_eq!(
            unordered_units.overdue(at(6), &store, waits),
            [(2, 1)],
            "no more than three waits"
        );
        assert_eq!(unordered_units.due(), at(7).max(unordered_units.due()));
        unordered_units.clear();
        assert_eq!(unordered_units.due(), Instant::FAR);
    }
}
