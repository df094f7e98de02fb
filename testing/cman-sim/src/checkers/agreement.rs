//! Checks that the nodes agree on their views (INV-VIEWS).
//!
//! A view is a list of members with an id. All nodes that ever install a view with the same id must
//! have the same list. They must also report the same *ring*, which is the series of consecutive
//! views with the same members to which the view belongs. A ring is named by the id of its first
//! view.

use cman_types::{MemberId, View, ViewId};

use crate::{
    history::History,
    violation::{Check, Violation},
};

/// The member `me` is about to install `view`. The view must contain `me`, must list each node only
/// once and in order, and must have the same members as on the nodes that installed it earlier.
pub fn check(history: &History, me: &MemberId, view: &View) -> Check {
    let fail = |invariant, what| Err(Violation::new(invariant, &[me.node], what));
    if !view.contains(me) {
        return fail("own view", format!("installs {:?} without itself", view.id));
    }
    if view.members.windows(2).any(|pair| matches!(pair, [a, b] if a.id.node >= b.id.node)) {
        return fail("each node once", format!("members of {:?}: {:?}", view.id, view.members));
    }

    match history.views.get(&view.id) {
        Some(record) if !record.members.iter().copied().eq(view.ids()) => fail(
            "view agreement",
            format!(
                "{:?} is {:?} here, but {:?} elsewhere",
                view.id,
                view.ids().collect::<Vec<_>>(),
                record.members
            ),
        ),
        _ => Ok(()),
    }
}

/// The member `me` is about to install `view`. It must report the same ring as the first member
/// that installed this view.
pub fn check_ring(history: &mut History, me: &MemberId, view: ViewId, ring: ViewId) -> Check {
    let known = *history.rings.entry(view).or_insert(ring);
    if known == ring {
        return Ok(());
    }

    let text = format!("{view:?} is of ring {ring:?} here, but of {known:?} elsewhere");
    Err(Violation::new("ring agreement", &[me.node], text))
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn one_view_id_with_two_member_lists_is_a_violation() {
        let mut history = History::default();
        let first = view(5, &[1, 2, 3]);
        assert_eq!(check(&history, &member(1), &first), Ok(()));
        let now = 9;
        history.install(now, member(1), first.id, first.ids());
        assert_eq!(check(&history, &member(2), &first), Ok(()));

        let other = view(5, &[1, 2]);
        assert_eq!(check(&history, &member(2), &other).unwrap_err().invariant, "view agreement");
    }

    #[test]
    fn one_view_belongs_to_one_ring() {
        let mut history = History::default();
        let first = view(5, &[1]).id;
        let second = view(6, &[1]).id;
        let mut report_ring = |view, ring| check_ring(&mut history, &member(1), view, ring);

        assert!(report_ring(first, first).is_ok());
        assert!(report_ring(second, first).is_ok());
        // The second view has already been reported as a part of the first ring.
        assert!(report_ring(second, second).is_err());
    }

    #[test]
    fn a_view_without_its_installer_is_a_violation() {
        let history = History::default();
        let without_me = view(5, &[1, 2]);
        assert_eq!(check(&history, &member(3), &without_me).unwrap_err().invariant, "own view");
    }

    #[test]
    fn two_incarnations_of_a_node_in_one_view_are_a_violation() {
        let history = History::default();
        let mut twice = view(5, &[1, 2]);
        twice.members.push(twice.members[1]);
        twice.members[2].id.incarnation.0 += 1;

        assert_eq!(check(&history, &member(1), &twice).unwrap_err().invariant, "each node once");
    }
}
