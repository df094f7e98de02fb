//! Computes how the sequence of a view ends: R-25, as a pure function of the members' holdings.

use crate::{
    ranges::Ranges,
    records::{is_valid, last_sequence, last_unit, skip_units, up_to},
    stream_limits::UNITS_AHEAD_MAX,
};
use cman_wire::frame::{Holdings, OrderRecord, Run};
use std::collections::{BTreeMap, BTreeSet};

/// The remaining sequence of a view, for those of its members that stay together: everything beyond
/// the lowest sequence number that any of them delivered. The second value is the highest stable
/// sequence number. `lineage` holds these members (their index in that view's member list) with
/// their holdings. Runs without an order record have `first` 0 and come last.
///
/// The rules ensure that
/// - the survivors agree, since they all follow the same plan;
/// - no message is delivered without the messages that its sender had delivered before, since
///   nothing that a lost sender sent is taken after a gap;
/// - no message of a surviving sender is lost, so that it never has to be sent again.
#[must_use]
pub fn plan(lineage: &[(u16, &Holdings)]) -> (Vec<OrderRecord>, u64) {
    let delivered = lineage.iter().map(|(_, held)| held.delivered).min().unwrap_or(0);
    let delivered = delivered.min(u64::MAX - 1);
    let stable = lineage.iter().map(|(_, held)| held.stable).max().unwrap_or(0);
    let records = records(lineage);
    let mut walk = Walk::new(lineage, &records);
    for record in records {
        walk.step(record, delivered);
    }
    walk.take_tail();
    (walk.sequence, stable)
}

/// All valid order records of the members, in sequence.
fn records(lineage: &[(u16, &Holdings)]) -> Vec<OrderRecord> {
    let all = lineage.iter().flat_map(|(_, held)| held.records.iter().copied());
    let mut records: Vec<_> = all.filter(is_valid).collect();
    records.sort_unstable();
    records.dedup();
    records
}

/// Walks along the sequence and builds the plan.
struct Walk {
    lineage: BTreeSet<u16>,
    /// The units of each sender that at least one member holds.
    held: BTreeMap<u16, Ranges>,
    /// The first held unit of each sender that has no order record.
    unnamed: BTreeMap<u16, u64>,
    /// The units of each sender that all members delivered or that the plan contains.
    placed: BTreeMap<u16, Vec<(u64, u64)>>,
    /// For senders whose ordered units are no longer taken: their first unit that was not taken.
    stopped: BTreeMap<u16, u64>,
    /// The last sequence number passed.
    at: u64,
    /// Whether a gap was passed: a unit or a record that no member has.
    hole: bool,
    sequence: Vec<OrderRecord>,
}

impl Walk {
    fn new(lineage: &[(u16, &Holdings)], records: &[OrderRecord]) -> Self {
        let mut held: BTreeMap<u16, Vec<_>> = BTreeMap::new();
        let mut named: BTreeMap<u16, Vec<_>> = BTreeMap::new();
        for &(sender, first, last) in lineage.iter().flat_map(|(_, of)| &of.units) {
            held.entry(sender).or_default().push((first.max(1), last.min(u64::MAX - 1)));
        }
        for &OrderRecord { run, .. } in records {
            named.entry(run.sender).or_default().push((run.from, last_unit(run)));
        }
        let held: BTreeMap<_, _> =
            held.into_iter().map(|(sender, ranges)| (sender, Ranges::union(ranges))).collect();
        let unnamed = held.iter().filter_map(|(&sender, units)| {
            let named = Ranges::union(named.remove(&sender).unwrap_or_default());
            Some((sender, units.first_without(&named)?.0))
        });
        Self {
            unnamed: unnamed.collect(),
            lineage: lineage.iter().map(|(member, _)| *member).collect(),
            held,
            placed: BTreeMap::new(),
            stopped: BTreeMap::new(),
            at: 0,
            hole: false,
            sequence: Vec::new(),
        }
    }

    /// Handles one run of records: R-25 (a) and (b).
    fn step(&mut self, record: OrderRecord, delivered: u64) {
        let sender = record.run.sender;
        if let Some(OrderRecord { run, .. }) = up_to(record, delivered) {
            self.placed.entry(sender).or_default().push((run.from, last_unit(run)));
        }
        self.at = self.at.max(delivered);
        let passed = (self.at + 1).saturating_sub(record.first);
        let Some(record) = skip_units(record, passed) else { return };
        self.hole |= record.first > self.at + 1;
        self.at = last_sequence(&record);
        if !self.stopped.contains_key(&sender) {
            self.take(record);
        } else {
            self.hole = true;
        }
    }

    fn take(&mut self, mut record: OrderRecord) {
        let sender = record.run.sender;
        let (first, last) = (record.run.from, last_unit(record.run));
        if self.hole && !self.lineage.contains(&sender) {
            return;
        }
        // The run follows a unit of the same sender without a sequence number: both belong to the
        // tail.
        if self.unnamed.get(&sender).is_some_and(|unnamed| *unnamed < first) {
            self.stopped.insert(sender, first);
            return;
        }
        let end = self.held.get(&sender).and_then(|held| held.end_of(first));
        let end = end.map_or(first - 1, |end| end.min(last));
        if end < last {
            self.hole = true;
            self.stopped.insert(sender, end + 1);
        }
        record.run.count = u32::try_from(end + 1 - first).unwrap_or(u32::MAX);
        if record.run.count > 0 {
            self.placed.entry(sender).or_default().push((first, end));
            self.push(record);
        }
    }

    /// Appends a run. Joins runs that different members reported in parts.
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

    /// Appends the units of surviving senders that have no order record, by sender and unit number:
    /// R-25 (c). Members are sorted by node id and incarnation, and so are their indices.
    fn take_tail(&mut self) {
        for &sender in &self.lineage {
            let Some(held) = self.held.get(&sender) else { continue };
            let placed = Ranges::union(self.placed.remove(&sender).unwrap_or_default());
            let Some((first, last)) = held.first_without(&placed) else { continue };
            // Nothing is taken after a unit that no member holds.
            if self.stopped.get(&sender).is_some_and(|stopped| *stopped < first) {
                continue;
            }
            // A member cannot hold more units than this, so the count is cut.
            let count = (last - first).min(UNITS_AHEAD_MAX) + 1;
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            self.sequence.push(OrderRecord { first: 0, run: Run { sender, from: first, count } });
        }
    }
}

#[cfg(test)]
mod tests;
