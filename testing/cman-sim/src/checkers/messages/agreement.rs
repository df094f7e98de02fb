//! Checks that the members of a view deliver messages in one order (P1).
//!
//! Each view has one sequence of messages, which the checker pieces together from the deliveries of
//! all members. No two messages may have the same position in it, and no member may go backwards. A
//! member may not skip a message either, except while the view is ending.

use cman_types::{MemberId, ViewId};
use std::collections::BTreeMap;

use super::{Key, Phase};
use crate::violation::{Check, Violation};

/// The sequence number of a data frame, and the index of a message among those in that frame.
/// Sequence numbers begin at 1, so `(0, 0)` stands for the time before the first delivery.
type Position = (u64, u32);

/// The sequence of each view, as far as any member has delivered it.
#[derive(Debug, Default)]
pub(super) struct Agreement {
    views: BTreeMap<ViewId, Sequence>,
}

#[derive(Debug, Default)]
struct Sequence {
    /// The message at each position. A `Key` identifies a message by its sender and number.
    positions: BTreeMap<Position, Key>,
    /// The last position that each member delivered before the view began to end.
    reached: BTreeMap<MemberId, Position>,
}

impl Agreement {
    /// Whether some member has delivered `key` at a position in the sequence of `view`.
    pub(super) fn has_position(&self, view: ViewId, key: &Key) -> bool {
        let sequence = self.views.get(&view);
        sequence.is_some_and(|sequence| sequence.positions.values().any(|placed| placed == key))
    }

    /// Checks that `me` may deliver the message `key` at `position`. Its previous delivery in this
    /// view was at `last`.
    pub(super) fn check(
        &mut self,
        me: &MemberId,
        view: ViewId,
        last: Position,
        position: Position,
        key: &Key,
        phase: Phase,
    ) -> Check {
        let fail = |what| Err(Violation::new("one sequence", &[me.node], what));
        // A sequence number of 0 in `last` means that there is no earlier position to compare with.
        if position <= last && last.0 > 0 {
            return fail(format!("{key:?} at {position:?} after {last:?}"));
        }

        let sequence = self.views.entry(view).or_default();
        if let Some(other) = sequence.positions.get(&position) {
            if other != key {
                return fail(format!("{key:?} at {position:?}, elsewhere {other:?}"));
            }
        } else {
            // No member has delivered this message yet, so none may be past its position.
            if let Some((other, at)) = sequence.reached.iter().find(|(_, at)| **at > position) {
                return fail(format!(
                    "{key:?} at {position:?}, which {other:?} at {at:?} left out"
                ));
            }
            sequence.positions.insert(position, *key);
        }

        // While the view is ending, a member may skip messages.
        if phase != Phase::Working {
            return Ok(());
        }

        // No known message may lie between this member's previous delivery and this one.
        let previous = sequence.reached.insert(*me, position);
        let mut since_previous = sequence.positions.range(previous.unwrap_or((0, 0))..position);
        if let Some((at, missed)) = since_previous.find(|(at, _)| Some(**at) != previous) {
            return fail(format!("{key:?} at {position:?}, without {missed:?} at {at:?}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    fn key(number: u64) -> Key {
        Key { sender: member(9), number }
    }

    #[test]
    fn skipped_reordered_and_conflicting_deliveries_are_violations() {
        let id = view(5, &[1, 2]).id;
        let mut agreement = Agreement::default();
        let mut deliver = |me: u32, last: Position, position: Position, number: u64| {
            agreement.check(&member(me), id, last, position, &key(number), Phase::Working)
        };

        // The arguments are the node, its previous position, the new position, and the message's
        // number. Node 1 establishes a sequence of three messages.
        assert!(deliver(1, (0, 0), (1, 0), 1).is_ok());
        assert!(deliver(1, (1, 0), (1, 1), 2).is_ok());
        assert!(deliver(1, (1, 1), (3, 0), 3).is_ok());

        assert!(deliver(2, (0, 0), (1, 0), 1).is_ok());
        assert!(deliver(2, (1, 0), (3, 0), 3).is_err(), "skips message 2");
        assert!(deliver(3, (0, 0), (2, 0), 7).is_err(), "node 1 is past this position");
        assert!(deliver(4, (0, 0), (1, 0), 8).is_err(), "another one at this place");
        assert!(deliver(1, (3, 0), (2, 0), 3).is_err(), "backwards");
    }
}
