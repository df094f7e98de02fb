//! R-80m, INV-STATE: state that was apart is never merged, and only it ends.

use cman_types::{MemberId, NodeId, ViewId};

use crate::{
    history::{History, Installer},
    host::Host,
    violation::{Check, Violation},
};

/// `me` has installed a view, coming from `previous`. The history already contains that. All
/// members that carried state when they answered its proposal must come from one view.
pub fn merged(history: &History, me: &MemberId, previous: Option<ViewId>, view: ViewId) -> Check {
    let mine = Installer { member: *me, previous };
    let Some(record) = history.views.get(&view) else { return Ok(()) };
    if !history.was_dirty(me, view) {
        return Ok(());
    }
    let elsewhere = record
        .installers
        .iter()
        .find(|other| other.previous != mine.previous && history.was_dirty(&other.member, view));
    let Some(other) = elsewhere else { return Ok(()) };
    Err(Violation::new(
        "state is not merged",
        &[me.node, other.member.node],
        format!("{view:?}: both carry state, and come from {previous:?} and {:?}", other.previous),
    ))
}

/// A node stopped because `by` disallowed it: the node carried state, `by` had quorum after it did,
/// and they are not together in a view. The rejection may arrive long afterwards, when `by` is
/// down: the quorum has continued without it all the same (seed 622263). It may be listed in a view
/// that it never installed, because it went with other members meanwhile (seed 1896).
pub fn ended(hosts: &[Host], index: usize, by: NodeId) -> Check {
    let Some(host) = hosts.get(index) else { return Ok(()) };
    let Some(running) = &host.running else { return Ok(()) };
    let fail = |what: String| Err(Violation::new("only separated state stops", &[host.node], what));
    if !running.dirty {
        return fail("it carries no state".to_owned());
    }
    let Some(killer) = hosts.iter().find(|other| other.observed && other.node == by) else {
        return fail(format!("disallowed by {by:?}, which does not exist"));
    };
    // A node that gave up its lease early claimed more than it had. With `two_node` both may hold
    // quorum at once.
    let holds_longer = killer.claimed_until > host.claimed_until
        || killer.lease_page.until > host.lease_page.until;
    if !holds_longer && !host.cluster.two_node {
        return fail(format!("disallowed by {by:?}, which did not hold quorum after it"));
    }
    // The rejection may be one of an earlier incarnation.
    let is_sender = killer.running.as_ref().is_some_and(|killer| killer.has_rejected);
    let theirs = killer.view().filter(|view| is_sender && view.contains(&running.me));
    if theirs.is_some_and(|theirs| host.view().is_some_and(|own| own.id == theirs.id)) {
        return fail(format!("disallowed by {by:?}, which is in its view"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{member, view};

    /// Nodes 1 and 2 install view 7, coming from views 5 and `other`. Returns the result of the
    /// checker.
    fn met(other: u64, dirty: &[(u32, u64)]) -> Check {
        let mut history = History::default();
        for (me, first) in [(1, 5), (2, other)] {
            history.begin(member(me), 0);
            let first = view(first, &[1, 2]);
            history.install(0, member(me), first.id, first.ids());
        }
        for &(me, promised) in dirty {
            history.promise(member(me), view(promised, &[1, 2]).id);
            history.mark_dirty(member(me));
        }
        let met = view(7, &[1, 2]);
        for me in [1, 2] {
            history.promise(member(me), met.id);
            let previous = history.install(0, member(me), met.id, met.ids());
            merged(&history, &member(me), previous, met.id)?;
        }
        Ok(())
    }

    #[test]
    fn state_from_two_views_is_noticed() {
        assert_eq!(met(6, &[(1, 5), (2, 6)]).unwrap_err().invariant, "state is not merged");
        assert_eq!(met(5, &[(1, 5), (2, 5)]), Ok(()), "they were together");
        assert_eq!(met(6, &[(1, 5)]), Ok(()), "one carries no state");
        assert_eq!(met(6, &[(1, 5), (2, 7)]), Ok(()), "one was marked after it had answered");
    }
}
