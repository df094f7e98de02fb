//! Checks what a node reports about the other members when it installs a view (R-24, P7).
//!
//! A view event has three lists. The *transitional* members come from the same previous view as
//! this node. All other members have *joined*, and the members of the previous view that are not
//! transitional have *left*. These lists must be true, and members that have stayed together must
//! never see each other leave and join again.

use cman_node::ViewEvent;
use cman_types::{MemberId, NodeId, ViewId};

use crate::{
    history::{History, Installer},
    violation::{Check, Violation},
};

/// The member `me` has gone from the view `previous` to `event.view`, and `history` already records
/// this. Checks the event itself, and compares it with the members that installed the view earlier.
pub fn check(
    history: &History,
    me: &MemberId,
    previous: Option<ViewId>,
    event: &ViewEvent,
) -> Check {
    let Some(record) = history.views.get(&event.view.id) else {
        return Ok(());
    };
    check_lists(history, me, previous, event)?;

    let mine = Installer { member: *me, previous };
    for other in record.installers.iter().filter(|other| other.member != *me) {
        // Either of the two may be the one that has missed a view.
        check_needless_departure(history, &mine, other, event)?;
        check_needless_departure(history, other, &mine, event)?;
        // Two nodes in their first view both come from `None`, but have not been together.
        if previous.is_some() {
            check_transitional(me, previous, other, event)?;
        }
    }
    Ok(())
}

/// Checks the three lists of the event against the members of the old and the new view.
fn check_lists(
    history: &History,
    me: &MemberId,
    previous: Option<ViewId>,
    event: &ViewEvent,
) -> Check {
    let fail = |what: String| Err(Violation::new("view event", &[me.node], what));
    let view = &event.view;
    let before: &[MemberId] =
        previous.and_then(|id| history.views.get(&id)).map_or(&[], |record| &record.members);

    if !event.transitional.contains(&me.node) {
        return fail(format!("{:?}: not among those that come with itself", view.id));
    }
    // Each member must be in exactly one of the two lists.
    if let Some(node) =
        view.nodes().find(|node| event.transitional.contains(node) == event.joined.contains(node))
    {
        return fail(format!("{:?}: {node:?} must either come along or join", view.id));
    }

    // A member of the previous view has left, unless the same run of its daemon is transitional.
    let left = before
        .iter()
        .filter(|member| !(event.transitional.contains(&member.node) && view.contains(member)));
    let left: Vec<NodeId> = left.map(|member| member.node).collect();
    if previous.is_some() && !left.iter().all(|node| event.left.contains(node)) {
        return fail(format!("{:?}: left {:?}, but {left:?} did", view.id, event.left));
    }
    if event.left.len() != left.len() {
        return fail(format!("{:?}: left {:?}, but {left:?} did", view.id, event.left));
    }
    Ok(())
}

/// Suppose that `ahead` comes from a view of which `behind` is a member too. `behind` has confirmed
/// the proposal of that view, but has never installed it. The two then come from different views,
/// and each reports that the other has left and joined. That must not happen, because `behind` has
/// to install the missed view first.
fn check_needless_departure(
    history: &History,
    ahead: &Installer,
    behind: &Installer,
    event: &ViewEvent,
) -> Check {
    let Some(missed) = ahead.previous else {
        return Ok(());
    };
    let should_have_installed = history.has_confirmed(&behind.member, missed)
        && history.is_still_in_view(&behind.member, missed, behind.previous)
        && history.views.get(&missed).is_some_and(|record| record.members.contains(&behind.member));
    let is_behind = behind.previous.is_none_or(|previous| previous.epoch < missed.epoch);
    if should_have_installed && is_behind {
        return Err(Violation::new(
            "no needless departure",
            &[ahead.member.node, behind.member.node],
            format!(
                "{:?}: the one comes from {missed:?}, and the other, which belongs to that, \
                 still from {:?}",
                event.view.id, behind.previous
            ),
        ));
    }
    Ok(())
}

/// Checks that `other` is reported as transitional if and only if it comes from the same view as
/// `me`.
fn check_transitional(
    me: &MemberId,
    previous: Option<ViewId>,
    other: &Installer,
    event: &ViewEvent,
) -> Check {
    let together = other.previous == previous;
    if event.transitional.contains(&other.member.node) == together {
        return Ok(());
    }
    Err(Violation::new(
        "transitional members",
        &[me.node, other.member.node],
        format!(
            "{:?}: from {previous:?} and {:?}, transitional here: {:?}",
            event.view.id, other.previous, event.transitional
        ),
    ))
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, node, view};
    use cman_types::View;

    /// A view event. The three lists of nodes are, in this order: transitional, joined, left.
    fn event(view: View, transitional: &[u32], joined: &[u32], left: &[u32]) -> ViewEvent {
        let list = |ids: &[u32]| ids.iter().map(|&id| node(id)).collect::<Vec<_>>();
        ViewEvent {
            ring: view.id,
            view,
            transitional: list(transitional),
            joined: list(joined),
            left: list(left),
            reasons: Vec::new(),
            vote_change: None,
            configuration: None,
            text: String::new(),
        }
    }

    /// Lets a node install the view of `event`, and returns the result of the checker.
    fn install(history: &mut History, me: u32, event: &ViewEvent) -> Check {
        let id = event.view.id;
        let previous = history.install(0, member(me), id, event.view.ids());
        check(history, &member(me), previous, event)
    }

    /// The other one of the nodes 1 and 2.
    fn partner(id: u32) -> u32 {
        3 - id
    }

    fn start_all(history: &mut History, ids: &[u32]) {
        for &id in ids {
            history.begin(member(id), 0);
        }
    }

    #[test]
    fn members_that_stay_together_are_transitional() {
        let mut history = History::default();
        start_all(&mut history, &[1, 2, 3]);
        for me in [1, 2, 3] {
            let others: Vec<u32> = [1, 2, 3].into_iter().filter(|&id| id != me).collect();
            let first = event(view(5, &[1, 2, 3]), &[me], &others, &[]);
            assert_eq!(install(&mut history, me, &first), Ok(()));
        }
        for me in [1, 2] {
            let second = event(view(6, &[1, 2]), &[1, 2], &[], &[3]);
            assert_eq!(install(&mut history, me, &second), Ok(()));
        }
    }

    #[test]
    fn a_half_installed_view_must_be_completed() {
        let mut history = History::default();
        start_all(&mut history, &[1, 2, 3]);
        for me in [1, 2] {
            let other = partner(me);
            let first = event(view(5, &[1, 2]), &[me], &[other], &[]);
            assert_eq!(install(&mut history, me, &first), Ok(()));
        }

        // Node 2 confirms view 6, but only node 1 installs it.
        history.confirm(0, member(2), view(6, &[1, 2]).id);
        let second = event(view(6, &[1, 2]), &[1, 2], &[], &[]);
        assert_eq!(install(&mut history, 1, &second), Ok(()));

        // Both go on to view 7, and each reports that the other has left and joined.
        let third = event(view(7, &[1, 2]), &[1], &[2], &[2]);
        assert_eq!(install(&mut history, 1, &third), Ok(()));
        let third = event(view(7, &[1, 2]), &[2], &[1], &[1]);
        let result = install(&mut history, 2, &third).unwrap_err();
        assert_eq!(result.invariant, "no needless departure");
    }

    /// Node 2 has completed a view that node 1 proposed. Node 1 cannot follow if it lacks messages
    /// that node 2 delivered before that view, and has therefore not confirmed it. The random run
    /// with the seed 1183065 reached this situation.
    #[test]
    fn a_coordinator_may_skip_its_own_view_only_if_it_has_not_confirmed_it() {
        for has_confirmed_own in [false, true] {
            let mut history = History::default();
            start_all(&mut history, &[1, 2]);
            for me in [1, 2] {
                let first = event(view(5, &[1, 2]), &[me], &[partner(me)], &[]);
                assert_eq!(install(&mut history, me, &first), Ok(()));
            }

            let own = view(6, &[1, 2]);
            assert_eq!(own.id.coordinator, member(1));
            if has_confirmed_own {
                history.confirm_own(own.id);
            }
            assert_eq!(install(&mut history, 2, &event(own, &[1, 2], &[], &[])), Ok(()));

            let last = |me| event(view(7, &[1, 2]), &[me], &[partner(me)], &[partner(me)]);
            assert_eq!(install(&mut history, 2, &last(2)), Ok(()));
            let result = install(&mut history, 1, &last(1)).err();
            let expected = if has_confirmed_own { Some("no needless departure") } else { None };
            assert_eq!(result.map(|violation| violation.invariant), expected);
        }
    }

    #[test]
    fn a_node_that_was_no_member_must_not_be_reported_as_left() {
        let violated_by = |second: ViewEvent| {
            let mut history = History::default();
            start_all(&mut history, &[1, 2]);
            assert!(install(&mut history, 1, &event(view(5, &[1]), &[1], &[], &[])).is_ok());
            install(&mut history, 1, &second).err().map(|violation| violation.invariant)
        };

        assert_eq!(violated_by(event(view(6, &[1, 2]), &[1, 2], &[], &[])), None);
        // Node 3 is reported as left, although the previous view had only node 1.
        assert_eq!(violated_by(event(view(6, &[1, 2]), &[1], &[2], &[3])), Some("view event"));
    }

    #[test]
    fn a_node_must_report_itself_as_transitional() {
        let mut history = History::default();
        start_all(&mut history, &[1]);
        let without_itself = event(view(5, &[1]), &[], &[1], &[]);
        let result = install(&mut history, 1, &without_itself).unwrap_err();
        assert_eq!(result.invariant, "view event");
    }

    #[test]
    fn members_from_different_views_must_not_be_transitional() {
        let mut history = History::default();
        start_all(&mut history, &[1, 2]);
        assert!(install(&mut history, 1, &event(view(5, &[1]), &[1], &[], &[])).is_ok());
        assert!(install(&mut history, 2, &event(view(5, &[2]), &[2], &[], &[])).is_ok());

        // Each was alone, but both report the other as transitional. The checker can tell that only
        // when the second one installs the view.
        assert!(install(&mut history, 1, &event(view(6, &[1, 2]), &[1, 2], &[], &[])).is_ok());
        let result = install(&mut history, 2, &event(view(6, &[1, 2]), &[1, 2], &[], &[]));
        assert_eq!(result.unwrap_err().invariant, "transitional members");
    }
}
