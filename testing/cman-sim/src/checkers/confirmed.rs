//! Checks that a view is installed only after its members have confirmed it.
//!
//! In a view change, the *coordinator* proposes a view, which is called a *ballot* until it is
//! installed. Each member confirms the ballot when it has all messages that it needs from the old
//! view. The coordinator may install the view only when all others have confirmed, and any other
//! member only when it has confirmed itself.
//!
//! There is one exception. If the coordinator is lost, the next proposer may have to complete its
//! ballot without the members that are out of reach. The old coordinator may only have been
//! stalled or cut off. When it returns, it takes part in a higher ballot, and installs its own view
//! late, because another member has already done so. That needs no confirmations.

use cman_types::{MemberId, View};

use crate::{
    history::History,
    violation::{Check, Violation},
};

/// The member `me` is about to install `view`. Checks that the required confirmations were sent.
pub fn check(history: &History, me: &MemberId, view: &View) -> Check {
    let is_coordinator = *me == view.id.coordinator;
    // This is the exception that is described at the top of the file.
    let installs_late = history.has_newer_ballot(me, view.id) && history.was_installed(view.id);
    if is_coordinator && installs_late {
        return Ok(());
    }

    let missing = if is_coordinator {
        // The coordinator sends no confirmation to itself.
        view.ids().find(|member| member != me && !history.has_confirmed(member, view.id))
    } else if history.has_confirmed(me, view.id) {
        None
    } else {
        Some(*me)
    };
    match missing {
        None => Ok(()),
        Some(member) => Err(Violation::new(
            "all confirmed",
            &[me.node, member.node],
            format!("{:?} is installed although {member:?} never confirmed it", view.id),
        )),
    }
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, view};

    #[test]
    fn all_but_the_coordinator_confirm() {
        let mut history = History::default();
        let view = view(5, &[1, 2, 3]);
        history.confirm(0, member(2), view.id);
        assert!(check(&history, &member(1), &view).is_err());
        assert!(check(&history, &member(2), &view).is_ok());
        assert!(check(&history, &member(3), &view).is_err());

        history.confirm(0, member(3), view.id);
        assert!(check(&history, &member(1), &view).is_ok());
    }

    /// Node 2 completes a view without node 3, while the coordinator, node 1, is stalled. The
    /// random runs with the seeds 17197 and 19771 reached this situation.
    #[test]
    fn a_coordinator_completes_its_own_view_after_others() {
        let old = view(5, &[1, 2, 3]);
        let later = view(6, &[1, 2]);
        let confirmed_only_by_node_2 = || {
            let mut history = History::default();
            history.confirm(0, member(2), old.id);
            history
        };

        // Node 1 takes part in a higher ballot, which `promise` records. The only evidence that the
        // old view was installed is a reply to that ballot, in which node 2 names it as its last
        // view (`note_origin`).
        let mut history = confirmed_only_by_node_2();
        history.promise(member(1), later.id);
        assert!(check(&history, &member(1), &old).is_err(), "no node has installed the view");
        history.note_origin(old.id);
        assert!(check(&history, &member(1), &old).is_ok(), "node 2 reported the view and died");

        // Node 2 has installed the view. Node 1 may follow only as part of a higher ballot.
        let mut history = confirmed_only_by_node_2();
        history.promise(member(1), old.id);
        history.install(0, member(2), old.id, old.ids());
        assert!(check(&history, &member(1), &old).is_err(), "node 1 is still in its own ballot");
        history.promise(member(1), later.id);
        assert!(check(&history, &member(1), &old).is_ok(), "node 1 is in a higher ballot");
        assert!(check(&history, &member(3), &old).is_err(), "node 3 has never confirmed");
    }
}
