//! Checks that old datagrams do not confuse the nodes about who is running (INV-OUTSIDERS, R-76).
//!
//! An *incarnation* is one run of a node's daemon, and the simulator replays datagrams of
//! incarnations that have stopped. These must not bring a stopped incarnation into a new view, and
//! must not make the others believe that a running incarnation has ended.

use cman_node::ViewEvent;
use cman_types::{MemberId, View, ViewId};
use cman_wire::frame::MembershipReason;

use crate::{
    clock::Real,
    history::History,
    violation::{Check, Violation},
};

/// For this many token timeouts after a node has crashed, the others may still confirm a proposed
/// view that contains it. They first have to detect the crash, which takes one token timeout unless
/// stalls delay it. After that, the node that proposes the view may be slow for up to four token
/// timeouts, and stalled for another four.
pub const DEAD_LINGER_TOKENS: u64 = 12;

/// Checks the view that the member `me` is about to install after the view `previous`. `token` is
/// the token timeout.
pub fn check(
    history: &History,
    now: Real,
    token: Real,
    me: &MemberId,
    previous: Option<ViewId>,
    event: &ViewEvent,
) -> Check {
    let is_first_installer = !history.views.contains_key(&event.view.id);
    if is_first_installer {
        check_no_member_stopped_long_ago(history, now, token, me, &event.view)?;
    }
    check_reported_ends(history, me, previous, event)
}

fn check_no_member_stopped_long_ago(
    history: &History,
    now: Real,
    token: Real,
    me: &MemberId,
    view: &View,
) -> Check {
    // If the proposer is lost, another node may complete its view at any later time. So the time of
    // the first confirmation counts, and not that of the installation.
    let confirmed_at = history.first_confirmed(view.id).unwrap_or(now);

    for member in view.ids() {
        let Some(stopped_at) = history.stopped_at(&member) else { continue };
        let dead_for = confirmed_at.saturating_sub(stopped_at);
        if dead_for > token * DEAD_LINGER_TOKENS {
            let ms = dead_for / 1_000_000;
            let what = format!("{:?} contains {member:?}, which stopped {ms} ms ago", view.id);
            return Err(Violation::new("stopped nodes stay out", &[me.node, member.node], what));
        }
    }
    Ok(())
}

/// If the event says that a member was removed because it has ended or restarted, that incarnation
/// must really have stopped.
fn check_reported_ends(
    history: &History,
    me: &MemberId,
    previous: Option<ViewId>,
    event: &ViewEvent,
) -> Check {
    let Some(before) = previous.and_then(|id| history.views.get(&id)) else { return Ok(()) };

    for change in &event.reasons {
        if matches!(change.reason, MembershipReason::Restarted | MembershipReason::Ended)
            && let Some(old) = before.members.iter().find(|member| member.node == change.node)
            && !event.view.contains(old)
            && history.stopped_at(old).is_none()
        {
            let what = format!("{:?}: {old:?} is running, but reported as ended", event.view.id);
            return Err(Violation::new(
                "running nodes are not replaced",
                &[me.node, old.node],
                what,
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    //! `view(5, &[1, 2])` has the epoch 5 and the nodes 1 and 2, of which the first coordinates.

    use super::*;
    use crate::testing::{member, node, view};
    use cman_node::MemberChange;

    const TOKEN: Real = 10;

    /// The event with which node 1 reports a view of the nodes 1 and 2.
    fn event(reasons: Vec<MemberChange>) -> ViewEvent {
        let view = view(6, &[1, 2]);
        ViewEvent {
            ring: view.id,
            view,
            transitional: vec![node(1)],
            joined: Vec::new(),
            left: Vec::new(),
            reasons,
            vote_change: None,
            configuration: None,
            text: String::new(),
        }
    }

    #[test]
    fn a_node_that_stopped_long_ago_must_not_be_in_a_new_view() {
        let install_at = |history: &History, now| {
            check(history, now, TOKEN, &member(1), None, &event(Vec::new()))
        };
        let mut history = History::default();
        history.begin(member(1), 0);

        // Node 2 has never run, which counts as having stopped at the time 0.
        assert!(install_at(&history, 0).is_ok());
        assert!(install_at(&history, 500).is_err());

        // It stops at 400, so it may be in new views for 12 token timeouts, until 520.
        history.begin(member(2), 0);
        history.end(&member(2), 400);
        assert!(install_at(&history, 500).is_ok());
        assert!(install_at(&history, 521).is_err());
    }

    #[test]
    fn a_running_node_must_not_be_reported_as_restarted() {
        let mut history = History::default();
        for id in [1, 2, 3] {
            history.begin(member(id), 0);
        }
        let old = view(5, &[1, 3]);
        history.install(0, member(1), old.id, old.ids());

        // The next view replaces node 3, which is still running.
        let event = event(vec![MemberChange {
            node: node(3),
            reason: MembershipReason::Restarted,
            evidence: String::new(),
        }]);

        let now = 9;
        assert!(check(&history, now, TOKEN, &member(1), Some(old.id), &event).is_err());

        let stopped_at = 5;
        history.end(&member(3), stopped_at);
        assert!(check(&history, now, TOKEN, &member(1), Some(old.id), &event).is_ok());
    }
}
