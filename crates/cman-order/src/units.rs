//! The receive buffer for one sender.
//!
//! A *unit* is the payload of one data frame. A sender numbers its units from 1, and they may
//! arrive in any order or not at all. The buffer keeps them until they are freed, oldest first.

use crate::stream_limits::RECEIVE_WINDOW;
use bytes::Bytes;
use std::collections::VecDeque;

/// The result of offering a unit to the buffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Inserted {
    /// The unit was missing and is stored now.
    New,
    /// The unit is already stored or freed.
    Duplicate,
    /// A limit does not allow the unit to be stored now, so it has to be requested again later.
    Refused,
}

/// The units of one sender that have not been freed.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Units {
    /// All units up to this number are freed.
    freed: u64,
    /// The units from `freed + 1` on, with `None` for each missing one.
    table: VecDeque<Option<Bytes>>,
    /// All units up to this number were received.
    contiguous: u64,
}

impl Units {
    /// All units up to this number were received.
    pub(crate) const fn contiguous(&self) -> u64 {
        self.contiguous
    }

    /// The highest unit number that is accepted at present. It bounds the size of the table.
    pub(crate) const fn accepted_max(&self) -> u64 {
        self.contiguous.saturating_add(RECEIVE_WINDOW)
    }

    fn index(&self, unit: u64) -> Option<usize> {
        usize::try_from(unit.checked_sub(self.freed)?.checked_sub(1)?).ok()
    }

    pub(crate) fn get(&self, unit: u64) -> Option<&Bytes> {
        self.table.get(self.index(unit)?)?.as_ref()
    }

    pub(crate) fn insert(&mut self, unit: u64, payload: Bytes) -> Inserted {
        if unit <= self.contiguous {
            return Inserted::Duplicate;
        }
        if unit > self.accepted_max() {
            return Inserted::Refused;
        }

        let Some(index) = self.index(unit) else { return Inserted::Duplicate };
        if index >= self.table.len() {
            self.table.resize(index, None);
            self.table.push_back(Some(payload));
        } else {
            match self.table.get_mut(index) {
                Some(slot @ None) => *slot = Some(payload),
                _ => return Inserted::Duplicate,
            }
        }

        while self.get(self.contiguous + 1).is_some() {
            self.contiguous += 1;
        }
        Inserted::New
    }

    /// Frees the lowest unit, which must have been received. Returns the size of its payload.
    pub(crate) fn free(&mut self) -> usize {
        debug_assert!(self.freed < self.contiguous, "what never came is not freed");
        self.freed += 1;
        self.table.pop_front().flatten().map_or(0, |payload| payload.len())
    }

    /// The stored units from `first` to `last`, with their numbers. The cost depends only on the
    /// size of the table, however large the range is.
    pub(crate) fn held_in(&self, first: u64, last: u64) -> impl Iterator<Item = (u64, &Bytes)> {
        let first = first.max(self.freed + 1);
        let index = usize::try_from(first - self.freed - 1).unwrap_or(usize::MAX);
        let slots = self.table.range(index.min(self.table.len())..);
        (first..=last).zip(slots).filter_map(|(unit, slot)| Some((unit, slot.as_ref()?)))
    }

    /// The stored units as ranges (first, last).
    pub(crate) fn ranges(&self) -> Vec<(u64, u64)> {
        as_ranges(self.held_in(0, u64::MAX).map(|(unit, _)| unit))
    }

    /// The units of a range that were never received, as ranges (first, last).
    pub(crate) fn missing(&self, first: u64, last: u64) -> Vec<(u64, u64)> {
        let units = first.max(self.contiguous + 1)..=last.min(self.accepted_max());
        as_ranges(units.filter(|unit| self.get(*unit).is_none()))
    }
}

/// Joins ascending numbers into ranges (first, last).
fn as_ranges(numbers: impl Iterator<Item = u64>) -> Vec<(u64, u64)> {
    let mut ranges: Vec<(u64, u64)> = Vec::new();
    for number in numbers {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => ranges.push((number, number)),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    fn units(numbers: &[u64]) -> Units {
        let mut units = Units::default();
        for &number in numbers {
            assert_eq!(units.insert(number, Bytes::from_static(b"unit")), Inserted::New);
        }
        units
    }

    #[test]
    fn gaps_close_in_any_order() {
        let mut units = units(&[1, 4, 2, 7]);
        assert_eq!(units.contiguous(), 2);
        assert_eq!(units.ranges(), [(1, 2), (4, 4), (7, 7)]);
        assert_eq!(units.missing(1, 9), [(3, 3), (5, 6), (8, 9)]);

        assert_eq!(units.insert(4, Bytes::new()), Inserted::Duplicate);
        assert_eq!(units.insert(3, Bytes::new()), Inserted::New);
        assert_eq!(units.contiguous(), 4);
    }

    #[test]
    fn freed_units_still_count_as_received() {
        let mut units = units(&[1, 2, 3]);
        assert_eq!((units.free(), units.free()), (b"unit".len(), b"unit".len()));

        assert!(units.missing(1, 3).is_empty());
        assert!(units.get(1).is_none());
        assert!(units.get(3).is_some());
        assert_eq!(units.insert(1, Bytes::new()), Inserted::Duplicate);
        assert_eq!(units.ranges(), [(3, 3)]);
    }

    #[test]
    fn only_numbers_within_the_receive_window_are_accepted() {
        let mut units = units(&[1]);
        // Unit 1 is here, so the window reaches from 2 to `RECEIVE_WINDOW + 1`.
        for number in [0, u64::MAX, RECEIVE_WINDOW + 2] {
            assert_ne!(units.insert(number, Bytes::new()), Inserted::New);
        }
        assert_eq!(units.insert(RECEIVE_WINDOW + 1, Bytes::new()), Inserted::New);
        assert_eq!(units.missing(0, u64::MAX), [(2, RECEIVE_WINDOW)]);
    }
}
