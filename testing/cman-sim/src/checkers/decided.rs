//! Checks that the nodes do not skip a view that a lost coordinator may have installed.
//!
//! Suppose that n1 proposes a view, n2 and n3 confirm the proposal (the *ballot*), and n1 then
//! crashes. n1 may have installed the view alone, and n2 and n3 cannot find out whether it has. So
//! they must install that view too, before they go on to a view without n1.
//!
//! The node that proposes the next view can arrange this only if n1's ballot is the last one that
//! it has confirmed, and if all remaining members are still in the view in which they confirmed.
//! Other cases are not checked.

use cman_types::{MemberId, View, ViewId};

use crate::{
    history::History,
    violation::{Check, Violation},
};

/// The member `me` is about to go from the view `previous` to `view`. If it has proposed `view`,
/// checks that it does not skip a view that it had to complete first.
pub fn check(history: &History, me: &MemberId, previous: Option<ViewId>, view: &View) -> Check {
    if view.id.coordinator != *me {
        return Ok(());
    }
    let Some(previous) = previous else { return Ok(()) };
    let Some(skipped) = history.last_confirmed_between(me, previous, view.id) else {
        return Ok(());
    };

    // The rule is about a view that has really been installed, and whose coordinator is lost.
    let Some(record) = history.views.get(&skipped) else { return Ok(()) };
    if view.contains(&skipped.coordinator) {
        return Ok(());
    }
    // A node that leaves the cluster confirms the ballot that removes it, but is no member of that
    // view and does not install it.
    if !record.members.contains(me) {
        return Ok(());
    }

    let can_complete = |member: &MemberId| {
        // The member must have confirmed the ballot `skipped`, and not have changed its view since:
        // `is_still_in_view` compares `current` with the view in which the member confirmed that
        // ballot. That view must also be `previous`, the one that `me` is leaving.
        let current = history.incarnations.get(member).and_then(|running| running.view);
        history.has_confirmed(member, skipped)
            && history.is_still_in_view(member, skipped, current)
            && current == Some(previous)
    };
    let mut remaining = record.members.iter().filter(|member| view.contains(member));
    if !remaining.all(can_complete) {
        return Ok(());
    }
    Err(Violation::new(
        "decided views are completed",
        &[me.node, skipped.coordinator.node],
        format!("goes from {previous:?} to {:?}, over {skipped:?} that all confirmed", view.id),
    ))
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    /// Node 1 has installed view 6 alone, after the nodes in `confirmed` confirmed it. Nodes 2 and
    /// 3 are still in view 5.
    fn decided_alone(confirmed: &[u32]) -> History {
        let mut history = History::default();
        let old = view(5, &[1, 2, 3]);
        let decided = view(6, &[1, 2, 3]);
        for id in [1, 2, 3] {
            history.begin(member(id), 0);
            history.install(10, member(id), old.id, old.ids());
        }
        for id in confirmed {
            history.confirm(20, member(*id), decided.id);
        }
        history.install(30, member(1), decided.id, decided.ids());
        history
    }

    #[test]
    fn a_view_that_all_remaining_members_confirmed_must_not_be_skipped() {
        let next = view(7, &[2, 3]);
        let old = Some(view(5, &[1, 2, 3]).id);

        assert!(check(&decided_alone(&[2, 3]), &member(2), old, &next).is_err());
        assert!(check(&decided_alone(&[2]), &member(2), old, &next).is_ok(), "3 did not confirm");

        // Node 2 has installed view 6 first, so it skips nothing.
        let completed = Some(view(6, &[1, 2, 3]).id);
        assert!(check(&decided_alone(&[2, 3]), &member(2), completed, &next).is_ok());

        // After confirming, node 2 has proposed a ballot of its own, and has got as far as sending
        // its recovery plan, the step before the members confirm. From then on, node 1's ballot no
        // longer counts as the last one that node 2 has confirmed.
        let mut history = decided_alone(&[2, 3]);
        history.plan(view(6, &[2, 3]).id);
        assert!(check(&history, &member(2), old, &next).is_ok());
    }
}
