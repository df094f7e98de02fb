//! Checks *virtual synchrony* (P2): members that go from the same view to the same next view must
//! have delivered the same messages in the old view, in the same order.

use cman_types::{MemberId, ViewId};
use std::collections::BTreeMap;

use super::Key;
use crate::violation::{Check, Violation};

/// For each pair of an old and a new view, the first member that made this change, and its
/// deliveries in the old view. Later members are compared with it.
#[derive(Debug, Default)]
pub(super) struct Synchrony {
    first_by_change: BTreeMap<(ViewId, ViewId), (MemberId, Vec<Key>)>,
}

impl Synchrony {
    /// `me` goes from `old` to `new`, having delivered `sequence` in `old`.
    pub(super) fn check(
        &mut self,
        me: &MemberId,
        old: ViewId,
        new: ViewId,
        sequence: &[Key],
    ) -> Check {
        let (other, expected) =
            self.first_by_change.entry((old, new)).or_insert_with(|| (*me, sequence.to_vec()));
        if expected == sequence {
            return Ok(());
        }

        let at = expected.iter().zip(sequence).take_while(|(a, b)| a == b).count();
        let what = format!(
            "from {old:?} to {new:?}: {} messages here, {} at {other:?}; after {at} here {:?}, \
             there {:?}",
            sequence.len(),
            expected.len(),
            sequence.get(at),
            expected.get(at)
        );
        Err(Violation::new("virtual synchrony", &[me.node], what))
    }
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn only_members_with_the_same_next_view_must_deliver_the_same() {
        let old = view(5, &[1, 2]).id;
        let new = view(6, &[1, 2]).id;
        let key = |number| Key { sender: member(1), number };
        let mut synchrony = Synchrony::default();

        assert!(synchrony.check(&member(1), old, new, &[key(1), key(2)]).is_ok());
        assert!(synchrony.check(&member(2), old, new, &[key(1)]).is_err());
        assert!(synchrony.check(&member(2), old, new, &[key(2), key(1)]).is_err());
        // Node 2 goes on to another view than node 1, so it may have delivered less.
        assert!(synchrony.check(&member(2), old, view(7, &[2]).id, &[key(1)]).is_ok());
    }
}
