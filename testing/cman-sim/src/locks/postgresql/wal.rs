//! The write-ahead log (WAL) of the simulated PostgreSQL.
//!
//! Each promotion forks a new *timeline* from the end of the promoted copy, and only that server
//! ever writes to it. So the timelines form a tree, and one [`Position`] in that tree says exactly
//! which commits a copy has. The WAL itself is not stored.

/// A standby asks for the WAL from the beginning of a segment.
pub(super) const SEGMENT_BYTES: u64 = 16 << 20;
/// The size of a small commit, and of a record that the server writes by itself.
pub(super) const RECORD_BYTES: u64 = 200;

/// A place in the WAL, which stands for everything that was written before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Position {
    /// The index of the timeline in [`Timelines`].
    timeline: usize,
    /// PostgreSQL shows only this part, so its positions of different timelines can look alike.
    pub(super) offset: u64,
}

/// For each timeline, where it has left its parent. One without a parent begins a database.
#[derive(Debug, Default)]
pub(super) struct Timelines(Vec<Option<Position>>);

impl Timelines {
    /// `initdb`. Returns the end of the new WAL.
    pub(super) fn create_database(&mut self) -> Position {
        self.0.push(None);
        Position { timeline: self.0.len() - 1, offset: SEGMENT_BYTES }
    }

    /// A promotion. Returns the new end, after the record that begins the timeline.
    pub(super) fn fork(&mut self, end: Position) -> Position {
        self.0.push(Some(end));
        Position { timeline: self.0.len() - 1, offset: end.offset + RECORD_BYTES }
    }

    /// The last position on each timeline that leads to `end`, the newest first.
    fn ancestry(&self, end: Position) -> impl Iterator<Item = Position> {
        core::iter::successors(Some(end), |position| self.0[position.timeline])
    }

    /// Whether a WAL that ends at `end` has everything up to `position`.
    pub(super) fn contains(&self, end: Position, position: Position) -> bool {
        self.ancestry(end)
            .any(|last| last.timeline == position.timeline && last.offset >= position.offset)
    }

    /// The part up to `offset` of a WAL that ends at `end`.
    pub(super) fn truncated(&self, end: Position, offset: u64) -> Position {
        let holding = self.ancestry(end).take_while(|last| last.offset >= offset).last();
        holding.map_or(end, |last| Position { offset, ..last })
    }

    /// Where two WALs have diverged. `None` if they belong to different databases.
    pub(super) fn common_part(&self, first: Position, second: Position) -> Option<Position> {
        self.ancestry(first).find_map(|own| {
            let other = self.ancestry(second).find(|other| other.timeline == own.timeline)?;
            Some(Position { offset: own.offset.min(other.offset), ..own })
        })
    }

    /// Whether PostgreSQL takes two positions to be on one timeline. It only counts the promotions,
    /// so it cannot tell two copies apart that were promoted separately.
    pub(super) fn have_same_number(&self, first: Position, second: Position) -> bool {
        self.ancestry(first).count() == self.ancestry(second).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promoted_copy_lacks_what_the_old_primary_writes_later() {
        let mut timelines = Timelines::default();
        let shared = timelines.create_database();

        let old = Position { offset: shared.offset + 1, ..shared };
        let promoted = timelines.fork(shared);

        assert!(timelines.contains(promoted, shared));
        assert!(!timelines.contains(promoted, old));
        assert_eq!(timelines.common_part(old, promoted), Some(shared));
        assert_eq!(timelines.truncated(promoted, shared.offset), shared);
    }

    #[test]
    fn copies_that_were_promoted_separately_differ_but_look_alike() {
        let mut timelines = Timelines::default();
        let shared = timelines.create_database();

        let [first, second] = [shared, shared].map(|end| timelines.fork(end));

        assert!(timelines.have_same_number(first, second));
        assert!(!timelines.contains(first, second));
    }

    #[test]
    fn two_databases_have_nothing_in_common() {
        let mut timelines = Timelines::default();
        let first = timelines.create_database();
        let second = timelines.create_database();

        assert_eq!(timelines.common_part(first, second), None);
    }
}
