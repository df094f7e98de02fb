//! The total order of a view, as far as this member knows it.
//!
//! Each sender numbers its *units* (the payloads of its data frames) from 1. The coordinator merges
//! the units of all senders into one sequence, and announces that in *order records*. One record
//! covers a *run*, which consists of consecutive units of one sender. For example:
//!
//! ```text
//! OrderRecord { first: 7, run: Run { sender: 2, from: 4, count: 3 } }
//! ```
//!
//! This gives the units 4, 5 and 6 of member 2 the sequence numbers 7, 8 and 9. So `first` is
//! always a sequence number, and `from` is always a unit number.
//!
//! Records can be lost, repeated or reordered. Those that continue the sequence without a gap are
//! called *contiguous*. The others are kept aside until the gap has been filled.

use crate::stream_limits::{RUNS_BEYOND_GAP_MAX, STORE_RUNS_MAX};
use cman_wire::frame::{OrderRecord, Run};
use std::collections::{BTreeMap, VecDeque};

/// Stands in for the sequence number of a unit that had none when its view ended.
pub(crate) const UNNUMBERED: u64 = 0;

/// A reader's position in the sequence. It stays valid while records are added and freed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Cursor {
    /// The last sequence number passed.
    at: u64,
    /// The index of the current run, counted from the first run of the view.
    run: u64,
}

impl Cursor {
    /// The last sequence number passed.
    pub(crate) const fn at(self) -> u64 {
        self.at
    }

    /// Moves on by `count` units of the run that [`OrderRecords::next`] returned.
    pub(crate) const fn pass(&mut self, count: u64) {
        self.at += count;
    }
}

/// The result of adding a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Added {
    /// The run continues the sequence.
    New,
    /// The sequence has not grown, because the run is already known or lies beyond a gap.
    Nothing,
    /// The run is invalid, contradicts known records, or exceeds the limit on memory.
    Rejected,
}

/// The order records that have not been freed. The coordinator orders the units of a sender by
/// their numbers (R-50o), so the contiguous records never skip a unit.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct OrderRecords {
    /// Contiguous runs that are not freed.
    runs: VecDeque<OrderRecord>,
    /// How many runs were freed, because all members have their units.
    freed_runs: u64,
    /// The last sequence number of the contiguous records.
    end: u64,
    /// The last unit of each sender that has a contiguous record.
    last_ordered: Vec<u64>,
    /// Runs beyond a gap, by their first sequence number.
    beyond_gap: BTreeMap<u64, Run>,
    /// The highest sequence number known to be assigned, even if its record has not arrived.
    known_end: u64,
}

/// The run without its first `count` units; `None` if nothing remains.
pub(crate) fn skip_units(ordered: OrderRecord, count: u64) -> Option<OrderRecord> {
    let OrderRecord { first, run } = ordered;
    let left = u64::from(run.count).checked_sub(count).filter(|left| *left > 0)?;
    Some(OrderRecord {
        first: first.saturating_add(count),
        run: Run { from: run.from.saturating_add(count), count: u32::try_from(left).ok()?, ..run },
    })
}

/// The run up to the sequence number `last`; `None` if nothing remains.
pub(crate) fn up_to(mut ordered: OrderRecord, last: u64) -> Option<OrderRecord> {
    let count_max = last.checked_sub(ordered.first)?.saturating_add(1);
    ordered.run.count = ordered.run.count.min(u32::try_from(count_max).unwrap_or(u32::MAX));
    Some(ordered)
}

/// Whether the run is not empty, and its numbers neither begin at 0 nor overflow.
pub(crate) fn is_valid(&OrderRecord { first, run }: &OrderRecord) -> bool {
    let fits = |from: u64| from > 0 && from.checked_add(run.count.into()).is_some();
    run.count > 0 && fits(first) && fits(run.from)
}

/// The last unit of a run.
pub(crate) fn last_unit(run: Run) -> u64 {
    run.from.saturating_add(run.count.into()).saturating_sub(1)
}

/// The last sequence number of a run.
pub(crate) fn last_sequence(ordered: &OrderRecord) -> u64 {
    ordered.first + u64::from(ordered.run.count) - 1
}

impl OrderRecords {
    pub(crate) fn new(members: usize) -> Self {
        Self {
            runs: VecDeque::new(),
            freed_runs: 0,
            end: 0,
            last_ordered: vec![0; members],
            beyond_gap: BTreeMap::new(),
            known_end: 0,
        }
    }

    /// The highest sequence number up to which all records are known.
    pub(crate) const fn end(&self) -> u64 {
        self.end
    }

    /// The last unit of `sender` that has a record up to [`Self::end`].
    pub(crate) fn last_ordered(&self, sender: u16) -> u64 {
        self.last_ordered.get(usize::from(sender)).copied().unwrap_or(0)
    }

    /// How many runs are stored.
    pub(crate) fn run_count(&self) -> usize {
        self.runs.len() + self.beyond_gap.len()
    }

    /// Notes that sequence numbers up to `known_end` are assigned.
    pub(crate) fn note_end(&mut self, known_end: u64) {
        self.known_end = self.known_end.max(known_end);
    }

    /// The highest sequence number whose record is known to be missing, if there is any.
    pub(crate) fn missing_to(&self) -> Option<u64> {
        // If the last run beyond a gap reaches the end of the sequence, the last missing record is
        // the one just before it.
        if let Some((&first, &run)) = self.beyond_gap.last_key_value()
            && last_sequence(&OrderRecord { first, run }) >= self.known_end
        {
            return Some(first - 1);
        }
        if self.known_end > self.end { Some(self.known_end) } else { None }
    }

    /// Adds a record, which may come from a faulty member.
    pub(crate) fn add(&mut self, ordered: OrderRecord) -> Added {
        let OrderRecord { first, run } = ordered;
        let is_sender_a_member = usize::from(run.sender) < self.last_ordered.len();
        if !is_sender_a_member || !is_valid(&ordered) || self.run_count() >= STORE_RUNS_MAX {
            return Added::Rejected;
        }

        if first > self.end + 1 {
            self.known_end = self.known_end.max(last_sequence(&ordered));
            return self.keep_beyond_gap(first, run);
        }

        let added = self.append(ordered);
        // This may have closed a gap. `append` drops a waiting run that contradicts the sequence.
        while let Some(entry) = self.beyond_gap.first_entry()
            && *entry.key() <= self.end + 1
        {
            let (first, run) = entry.remove_entry();
            self.append(OrderRecord { first, run });
        }
        added
    }

    fn keep_beyond_gap(&mut self, first: u64, run: Run) -> Added {
        if self.beyond_gap.len() < RUNS_BEYOND_GAP_MAX {
            let kept = self.beyond_gap.entry(first).or_insert(run);
            // Of two runs that begin at the same number, keep the longer one.
            if kept.count < run.count {
                *kept = run;
            }
        }
        Added::Nothing
    }

    /// Appends the new part of a run, which either continues or overlaps the contiguous records.
    fn append(&mut self, ordered: OrderRecord) -> Added {
        let already_known = self.end + 1 - ordered.first;
        let Some(new) = skip_units(ordered, already_known) else {
            return Added::Nothing;
        };
        // A run that skips or repeats a unit of its sender contradicts the earlier records.
        if new.run.from != self.last_ordered(new.run.sender) + 1 {
            return Added::Rejected;
        }

        self.end = last_sequence(&new);
        self.known_end = self.known_end.max(self.end);
        if let Some(last_ordered) = self.last_ordered.get_mut(usize::from(new.run.sender)) {
            *last_ordered = last_unit(new.run);
        }

        // Consecutive runs of the same sender are merged.
        if let Some(OrderRecord { run, .. }) = self.runs.back_mut()
            && run.sender == new.run.sender
            && let Some(count) = run.count.checked_add(new.run.count)
        {
            run.count = count;
        } else {
            self.runs.push_back(new);
        }
        Added::New
    }

    /// Returns what the cursor has not passed yet of its run, or else the next run. The caller then
    /// moves the cursor with [`Cursor::pass`].
    pub(crate) fn next(&self, cursor: &mut Cursor) -> Option<OrderRecord> {
        cursor.run = cursor.run.max(self.freed_runs);
        loop {
            let index = usize::try_from(cursor.run - self.freed_runs).ok()?;
            let run = *self.runs.get(index)?;
            // Skip the units of this run that the cursor has passed.
            if let Some(rest) = skip_units(run, cursor.at + 1 - run.first) {
                return Some(rest);
            }
            // The last run may still grow, so the cursor leaves it only if another run follows.
            self.runs.get(index + 1)?;
            cursor.run += 1;
        }
    }

    /// Like [`Self::next`], but only up to the sequence number `last`.
    pub(crate) fn next_up_to(&self, cursor: &mut Cursor, last: u64) -> Option<OrderRecord> {
        up_to(self.next(cursor)?, last)
    }

    /// Frees the records of the first `count` units of the first run.
    pub(crate) fn free(&mut self, count: u64) {
        let Some(first) = self.runs.front_mut() else { return };
        match skip_units(*first, count) {
            Some(rest) => *first = rest,
            None => {
                self.runs.pop_front();
                self.freed_runs += 1;
            }
        }
    }

    /// The first run that is not freed.
    pub(crate) fn first(&self) -> Option<OrderRecord> {
        self.runs.front().copied()
    }

    /// The contiguous records of a range of sequence numbers.
    pub(crate) fn range(&self, first: u64, last: u64) -> impl Iterator<Item = OrderRecord> + '_ {
        let start = self.runs.partition_point(|run| last_sequence(run) < first);
        self.runs.range(start..).map_while(move |record| {
            let before_range = first.saturating_sub(record.first);
            up_to(skip_units(*record, before_range)?, last)
        })
    }

    /// All records, including those beyond a gap.
    pub(crate) fn all(&self) -> impl Iterator<Item = OrderRecord> + '_ {
        let beyond_gap = self.beyond_gap.iter().map(|(&first, &run)| OrderRecord { first, run });
        self.runs.iter().copied().chain(beyond_gap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(first: u64, sender: u16, from: u64, count: u32) -> OrderRecord {
        OrderRecord { first, run: Run { sender, from, count } }
    }

    fn records(runs: &[OrderRecord]) -> OrderRecords {
        let mut records = OrderRecords::new(3);
        for run in runs {
            assert_eq!(records.add(*run), Added::New);
        }
        records
    }

    #[test]
    fn consecutive_runs_of_one_sender_are_merged() {
        let records = records(&[run(1, 0, 1, 2), run(3, 0, 3, 4), run(7, 1, 1, 1)]);
        assert_eq!(records.all().collect::<Vec<_>>(), [run(1, 0, 1, 6), run(7, 1, 1, 1)]);
        assert_eq!((records.end(), records.last_ordered(0), records.last_ordered(1)), (7, 6, 1));
    }

    #[test]
    fn a_run_beyond_a_gap_waits_until_the_gap_is_filled() {
        let mut records = records(&[run(1, 0, 1, 1)]);
        // The records for 2 to 4 are missing.
        assert_eq!(records.add(run(5, 1, 2, 2)), Added::Nothing);
        assert_eq!((records.end(), records.missing_to()), (1, Some(4)));

        // Those for 2 and 3 arrive, and a duplicate.
        assert_eq!(records.add(run(2, 0, 2, 2)), Added::New);
        assert_eq!((records.end(), records.missing_to()), (3, Some(4)));
        assert_eq!(records.add(run(1, 0, 1, 1)), Added::Nothing);

        // The one for 4 closes the gap.
        assert_eq!(records.add(run(4, 1, 1, 1)), Added::New);
        assert_eq!((records.end(), records.missing_to()), (6, None));

        records.note_end(9);
        assert_eq!(records.missing_to(), Some(9));
    }

    #[test]
    fn overlaps_are_trimmed_and_contradictions_refused() {
        let mut records = records(&[run(1, 0, 1, 3)]);
        assert_eq!(records.add(run(2, 0, 2, 4)), Added::New);
        assert_eq!(records.end(), 5);

        // The first run skips units of member 0, and the second one skips unit 1 of member 1.
        assert_eq!(records.add(run(6, 0, 9, 1)), Added::Rejected);
        assert_eq!(records.add(run(5, 1, 1, 2)), Added::Rejected);

        // These have an unknown sender, no units, a number of 0, or numbers that overflow.
        for absurd in [
            run(6, 3, 1, 1),
            run(6, 1, 1, 0),
            run(6, 1, 0, 1),
            run(0, 1, 1, 1),
            run(6, 1, u64::MAX, 1),
            run(u64::MAX, 1, 1, 1),
        ] {
            assert_eq!(records.add(absurd), Added::Rejected, "{absurd:?}");
        }
        assert_eq!((records.end(), records.missing_to()), (5, None));
    }

    #[test]
    fn a_cursor_survives_growth_and_freeing() {
        let mut records = records(&[run(1, 0, 1, 2)]);
        let mut cursor = Cursor::default();
        assert_eq!(records.next(&mut cursor), Some(run(1, 0, 1, 2)));
        cursor.pass(2);
        assert_eq!(records.next(&mut cursor), None);

        // The run grows after the cursor has reached its end.
        assert_eq!(records.add(run(3, 0, 3, 2)), Added::New);
        assert_eq!(records.next(&mut cursor), Some(run(3, 0, 3, 2)));

        // All four units of the run are freed.
        records.free(1);
        records.free(3);
        cursor.pass(2);
        assert_eq!((records.first(), records.next(&mut cursor)), (None, None));
        assert_eq!(records.add(run(5, 1, 1, 1)), Added::New);
        assert_eq!(records.next(&mut cursor), Some(run(5, 1, 1, 1)));
    }

    #[test]
    fn a_range_is_cut_out_of_runs() {
        let records = records(&[run(1, 0, 1, 4), run(5, 1, 1, 4), run(9, 2, 1, 4)]);
        let range = |first, last| records.range(first, last).collect::<Vec<_>>();
        assert_eq!(range(3, 6), [run(3, 0, 3, 2), run(5, 1, 1, 2)]);
        assert_eq!(range(6, 7), [run(6, 1, 2, 2)]);
        assert_eq!(range(12, u64::MAX), [run(12, 2, 4, 1)]);
        assert_eq!(range(13, u64::MAX), []);
        assert_eq!(range(7, 6), []);
    }
}
