//! Checks the guarantee for *safe* messages, which a node delivers only when all members have them
//! (P4).
//!
//! If any member has delivered a safe message, every member that goes on to a later view must have
//! delivered it in the same view. The first member's delivery and the other member's view change
//! can happen in either order, so the check runs at both. The caller leaves out the deliveries
//! after the transitional event, with which a node announces that the guarantee no longer holds for
//! the view that is ending.

use cman_types::{MemberId, ViewId};
use std::collections::{BTreeMap, BTreeSet};

use super::Key;
use crate::violation::{Check, Violation};

/// Safe messages delivered in each view, and the members that left it.
#[derive(Debug, Default)]
pub(super) struct Safe {
    delivered: BTreeMap<ViewId, BTreeSet<Key>>,
    left: BTreeMap<ViewId, BTreeSet<MemberId>>,
}

impl Safe {
    /// The member `me` delivers a safe message. Checks that no member has left `view` without it.
    /// `delivered_before_leaving` says whether a member had delivered it, or `None` if that is not
    /// known.
    pub(super) fn check(
        &mut self,
        me: &MemberId,
        view: ViewId,
        key: Key,
        delivered_before_leaving: impl Fn(&MemberId) -> Option<bool>,
    ) -> Check {
        self.delivered.entry(view).or_default().insert(key);
        let left = self.left.get(&view).into_iter().flatten();
        if let Some(other) =
            left.into_iter().find(|member| delivered_before_leaving(member) == Some(false))
        {
            let what = format!("{key:?} in {view:?}, which {other:?} left without it");
            return Err(Violation::new("safe messages", &[me.node], what));
        }
        Ok(())
    }

    /// The member `me` leaves `view`, in which it has delivered `delivered_by_me`. Checks that this
    /// includes all safe messages that were delivered there so far.
    pub(super) fn leave(
        &mut self,
        me: &MemberId,
        view: ViewId,
        delivered_by_me: &BTreeSet<Key>,
    ) -> Check {
        self.left.entry(view).or_default().insert(*me);
        let safe = self.delivered.get(&view).into_iter().flatten();
        if let Some(missed) = safe.into_iter().find(|key| !delivered_by_me.contains(key)) {
            let what = format!("leaves {view:?} without {missed:?}, delivered as safe elsewhere");
            return Err(Violation::new("safe messages", &[me.node], what));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn no_member_may_leave_a_view_without_its_safe_messages() {
        let id = view(5, &[1, 2, 3]).id;
        let key = Key { sender: member(1), number: 1 };
        let mut safe = Safe::default();

        assert!(safe.check(&member(1), id, key, |_| None).is_ok());
        assert!(safe.leave(&member(2), id, &BTreeSet::from([key])).is_ok());
        assert!(safe.leave(&member(3), id, &BTreeSet::new()).is_err());

        // Another safe message is delivered after the nodes 2 and 3 have left without it.
        let late = Key { sender: member(1), number: 2 };
        assert!(safe.check(&member(1), id, late, |_| Some(false)).is_err());
    }
}
