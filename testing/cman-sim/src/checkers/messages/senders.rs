//! Checks the order of the messages of each single sender (P3).
//!
//! - No node delivers a message twice, not even in a later view.
//! - A sender delivers all of its own messages.
//! - Within a view, all members begin with the same message of a sender, and continue without a
//!   gap.

use cman_types::{MemberId, ViewId};
use std::collections::BTreeMap;

use super::{Delivered, Key};
use crate::violation::{Check, Violation};

/// The first message of each sender in each view.
#[derive(Debug, Default)]
pub(super) struct Senders {
    first: BTreeMap<(ViewId, MemberId), u64>,
}

impl Senders {
    /// The member `me` is about to deliver the message `key` in `view`, where it has delivered
    /// `mine` so far. `last` is the number of its last delivery from this sender, in any view.
    pub(super) fn check(
        &mut self,
        me: &MemberId,
        mine: &Delivered,
        key: &Key,
        view: ViewId,
        last: Option<u64>,
    ) -> Check {
        let fail = |invariant, what| Err(Violation::new(invariant, &[me.node], what));
        if last.is_some_and(|last| last >= key.number) {
            return fail("no message twice", format!("{key:?} after {last:?}"));
        }
        if key.sender == *me && key.number != last.unwrap_or(0) + 1 {
            return fail("own messages", format!("{key:?} of its own after {last:?}"));
        }

        match mine.newest.get(&key.sender) {
            Some(newest) if newest + 1 != key.number => {
                fail("no gap within a view", format!("{key:?} after {newest}"))
            }
            Some(_) => Ok(()),
            // This is the first message of this sender that `me` delivers in this view.
            None => {
                let first = *self.first.entry((view, key.sender)).or_insert(key.number);
                if first == key.number {
                    return Ok(());
                }
                fail("no gap within a view", format!("{key:?} is first here, elsewhere {first}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    /// A message of node 2.
    fn key(number: u64) -> Key {
        Key { sender: member(2), number }
    }

    #[test]
    fn gaps_and_repetitions_are_violations() {
        let id = view(5, &[1, 2]).id;
        let mut senders = Senders::default();
        let mut mine = Delivered::default();
        // Node 1 begins the view with message 4. The last argument is the number of its previous
        // delivery from node 2.
        assert!(senders.check(&member(1), &mine, &key(4), id, None).is_ok());

        mine.newest.insert(member(2), 4);
        assert!(senders.check(&member(1), &mine, &key(5), id, Some(4)).is_ok());
        assert!(senders.check(&member(1), &mine, &key(6), id, Some(4)).is_err(), "a gap");
        assert!(senders.check(&member(1), &mine, &key(4), id, Some(4)).is_err(), "twice");

        let nothing_yet = Delivered::default();
        assert!(
            senders.check(&member(3), &nothing_yet, &key(5), id, None).is_err(),
            "begins later"
        );
        assert!(
            senders.check(&member(2), &nothing_yet, &key(4), id, Some(2)).is_err(),
            "the sender skips its own message 3"
        );
    }
}
