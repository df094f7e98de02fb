//! Checks that messages are delivered in causal order (P5).
//!
//! If a node delivers one message and then sends another, the second may be an answer to the first.
//! So within a view, no member may deliver the second message without having delivered the first.

use cman_types::{MemberId, ViewId};

use super::{Delivered, Key};
use crate::violation::{Check, Violation};

/// The member `me` is about to deliver the message `key` in `view`, where it has delivered `mine`
/// so far. `after` is the last message that the sender had delivered when it sent `key`, with the
/// view of that delivery.
pub(super) fn check(
    me: &MemberId,
    mine: &Delivered,
    key: &Key,
    view: ViewId,
    after: Option<(ViewId, Key)>,
) -> Check {
    let Some((view_of_cause, cause)) = after else { return Ok(()) };
    if view_of_cause != view || mine.set.contains(&cause) {
        return Ok(());
    }
    let what = format!("{key:?} is delivered, but not {cause:?}, which its sender had delivered");
    Err(Violation::new("causality", &[me.node], what))
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn an_effect_waits_for_its_cause() {
        let id = view(5, &[1, 2, 3]).id;
        let cause = Key { sender: member(1), number: 1 };
        let effect = Key { sender: member(2), number: 1 };
        let mut mine = Delivered { view: Some(id), ..Delivered::default() };

        assert!(check(&member(3), &mine, &effect, id, Some((id, cause))).is_err());
        mine.set.insert(cause);
        assert!(check(&member(3), &mine, &effect, id, Some((id, cause))).is_ok());

        // A cause from an earlier view is not required.
        let other = view(6, &[1, 2, 3]).id;
        assert!(
            check(&member(3), &Delivered::default(), &effect, other, Some((id, cause))).is_ok()
        );
    }
}
