//! Decides which messages are still delivered when a view ends, and in which order.
//!
//! Members send their messages in *units*, which each sender numbers from 1. The coordinator puts
//! the units of all senders into one sequence by sending *order records*, each of which covers a
//! *run* of consecutive units of one sender. When members fail, the others may each have different
//! units and records. Those that move to the next view together, the *survivors*, report what they
//! have, and [`plan`] merges the reports into one list that all of them deliver.
//!
//! The plan goes through the sequence numbers in order. For each, some survivor must have the
//! record, and some survivor the unit. If either is missing, the number is a *hole*.
//!
//! Suppose that n3 and n4 have failed, that message 5 was a question from n3 that no survivor has,
//! and that message 6 is n4's answer. The answer must not be delivered without the question. So
//! after a hole, the plan drops everything from failed senders. It keeps the messages of survivors,
//! because no survivor has delivered the question, and so none can have reacted to it.
//!
//! Last comes the *tail*: the units of survivors for which nobody has a record. So nothing that a
//! survivor has sent is lost, and nothing has to be sent again in the next view.

use crate::{
    ranges::Ranges,
    records::{UNNUMBERED, is_valid, last_sequence, last_unit, skip_units, up_to},
    stream_limits::UNITS_AHEAD_MAX,
};
use cman_wire::frame::{Holdings, OrderRecord, Run};
use std::collections::{BTreeMap, BTreeSet};

/// Computes the plan. `lineage` has the index and the report of each survivor.
///
/// The plan begins after the last sequence number that all survivors have delivered. The runs of
/// the tail have 0 as their sequence number. The second result is the highest sequence number that
/// any survivor knows to be stable, that is, received by all members of the old view.
#[must_use]
pub fn plan(lineage: &[(u16, &Holdings)]) -> (Vec<OrderRecord>, u64) {
    let delivered = lineage.iter().map(|(_, report)| report.delivered).min().unwrap_or(0);
    // A faulty report must not make the next sequence number overflow.
    let delivered = delivered.min(u64::MAX - 1);
    let stable = lineage.iter().map(|(_, report)| report.stable).max().unwrap_or(0);

    let records = merged_records(lineage);
    let mut walk = Walk::new(lineage, &records);
    for record in records {
        walk.step(record, delivered);
    }
    walk.take_tail();
    (walk.sequence, stable)
}

/// The valid order records of all survivors, sorted by sequence number. Their runs may overlap.
fn merged_records(lineage: &[(u16, &Holdings)]) -> Vec<OrderRecord> {
    let all = lineage.iter().flat_map(|(_, report)| report.records.iter().copied());
    let mut records: Vec<_> = all.filter(is_valid).collect();
    records.sort_unstable();
    records.dedup();
    records
}

/// Walks along the sequence and builds the plan. All maps are keyed by sender, and their values are
/// unit numbers.
struct Walk {
    survivors: BTreeSet<u16>,
    /// The units that at least one survivor has.
    held: BTreeMap<u16, Ranges>,
    /// The first unit in `held` for which no survivor has a record.
    first_without_record: BTreeMap<u16, u64>,
    /// The units that all survivors have delivered, or that are in the plan so far.
    placed: BTreeMap<u16, Vec<(u64, u64)>>,
    /// The unit at which the walk has stopped following the records of a sender, because nobody has
    /// that unit, or nobody has the record of an earlier one.
    stopped_at: BTreeMap<u16, u64>,
    /// The last sequence number that the walk has dealt with.
    position: u64,
    is_after_hole: bool,
    /// The plan so far.
    sequence: Vec<OrderRecord>,
}

impl Walk {
    fn new(lineage: &[(u16, &Holdings)], records: &[OrderRecord]) -> Self {
        let mut reported: BTreeMap<u16, Vec<_>> = BTreeMap::new();
        for &(sender, first, last) in lineage.iter().flat_map(|(_, report)| &report.units) {
            // Cut off the impossible numbers that a faulty report may contain.
            reported.entry(sender).or_default().push((first.max(1), last.min(u64::MAX - 1)));
        }
        let held: BTreeMap<_, _> =
            reported.into_iter().map(|(sender, ranges)| (sender, Ranges::union(ranges))).collect();

        let mut recorded: BTreeMap<u16, Vec<_>> = BTreeMap::new();
        for &OrderRecord { run, .. } in records {
            recorded.entry(run.sender).or_default().push((run.from, last_unit(run)));
        }
        let mut first_without_record = BTreeMap::new();
        for (&sender, units) in &held {
            let with_record = Ranges::union(recorded.remove(&sender).unwrap_or_default());
            if let Some((first, _)) = units.first_without(&with_record) {
                first_without_record.insert(sender, first);
            }
        }

        Self {
            survivors: lineage.iter().map(|(member, _)| *member).collect(),
            held,
            first_without_record,
            placed: BTreeMap::new(),
            stopped_at: BTreeMap::new(),
            position: 0,
            is_after_hole: false,
            sequence: Vec::new(),
        }
    }

    /// Deals with the next record (R-25 (a) and (b)). All survivors have delivered the sequence up
    /// to `delivered`.
    fn step(&mut self, record: OrderRecord, delivered: u64) {
        let sender = record.run.sender;
        if let Some(OrderRecord { run, .. }) = up_to(record, delivered) {
            self.placed.entry(sender).or_default().push((run.from, last_unit(run)));
        }

        // Skip the part of the run that is delivered, or that an overlapping record has covered.
        self.position = self.position.max(delivered);
        let already_covered = (self.position + 1).saturating_sub(record.first);
        let Some(record) = skip_units(record, already_covered) else { return };

        let is_record_missing = record.first > self.position + 1;
        self.is_after_hole |= is_record_missing;
        self.position = last_sequence(&record);
        if self.stopped_at.contains_key(&sender) {
            // Leaving this run out makes a hole too.
            self.is_after_hole = true;
        } else {
            self.take(record);
        }
    }

    /// Adds as much of a run to the plan as can be delivered at its place in the sequence.
    fn take(&mut self, mut record: OrderRecord) {
        let sender = record.run.sender;
        let first = record.run.from;
        let last = last_unit(record.run);
        if self.is_after_hole && !self.survivors.contains(&sender) {
            return;
        }

        // An earlier unit of this sender has no record, and so can only be in the tail. This run
        // must not overtake it, and is left for the tail as well.
        if self.first_without_record.get(&sender).is_some_and(|unit| *unit < first) {
            self.stopped_at.insert(sender, first);
            return;
        }

        // Cut the run before the first unit that no survivor has.
        let held_to = self.held.get(&sender).and_then(|held| held.end_of(first));
        let last_available = held_to.map_or(first - 1, |held_to| held_to.min(last));
        if last_available < last {
            self.is_after_hole = true;
            self.stopped_at.insert(sender, last_available + 1);
        }

        record.run.count = u32::try_from(last_available + 1 - first).unwrap_or(u32::MAX);
        if record.run.count > 0 {
            self.placed.entry(sender).or_default().push((first, last_available));
            self.push(record);
        }
    }

    /// Appends a run to the plan, and merges it with the previous one if it continues that.
    fn push(&mut self, record: OrderRecord) {
        if let Some(before) = self.sequence.last_mut()
            && before.run.sender == record.run.sender
            && last_sequence(before) + 1 == record.first
            && let Some(count) = before.run.count.checked_add(record.run.count)
        {
            before.run.count = count;
        } else {
            self.sequence.push(record);
        }
    }

    /// Appends the remaining units of each survivor (R-25 (c)). Their order in the old view is
    /// unknown, so any fixed order will do: by sender, and then by unit number.
    fn take_tail(&mut self) {
        for &sender in &self.survivors {
            let Some(held) = self.held.get(&sender) else { continue };
            let placed = Ranges::union(self.placed.remove(&sender).unwrap_or_default());
            let Some((first, last)) = held.first_without(&placed) else { continue };
            // If the walk has stopped before `first`, it did so at a unit that nobody has. The
            // later ones are dropped, because a sender's units are never delivered with a gap.
            if self.stopped_at.get(&sender).is_some_and(|unit| *unit < first) {
                continue;
            }

            // Only a faulty report can claim more units than this.
            let count = (last - first).min(UNITS_AHEAD_MAX) + 1;
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            self.sequence
                .push(OrderRecord { first: UNNUMBERED, run: Run { sender, from: first, count } });
        }
    }
}

#[cfg(test)]
mod tests;
