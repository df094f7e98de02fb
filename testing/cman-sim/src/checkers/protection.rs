//! Checks the protection against merging state that has diverged (R-80m, INV-STATE).
//!
//! A node is *dirty* if its programs carry state, such as locks, that becomes invalid when the
//! cluster continues without it. Dirty nodes that come from different views must never meet in one
//! view. Instead, the side with quorum *disallows* the other dirty node, which then stops. No other
//! node may be stopped in this way.

use cman_types::{MemberId, NodeId, ViewId};

use crate::{
    history::History,
    host::Host,
    violation::{Check, Violation},
};

/// The member `me` has gone from the view `previous` to `view`, and `history` already records this.
/// Checks that all members that were dirty when `view` was proposed come from the same view.
pub fn merged(history: &History, me: &MemberId, previous: Option<ViewId>, view: ViewId) -> Check {
    let Some(record) = history.views.get(&view) else { return Ok(()) };
    if !history.was_dirty(me, view) {
        return Ok(());
    }

    let elsewhere = record
        .installers
        .iter()
        .find(|other| other.previous != previous && history.was_dirty(&other.member, view));
    let Some(other) = elsewhere else { return Ok(()) };
    Err(Violation::new(
        "state is not merged",
        &[me.node, other.member.node],
        format!("{view:?}: both carry state, and come from {previous:?} and {:?}", other.previous),
    ))
}

/// The node on the host `index` stops because the node `by` has disallowed it. Checks that this was
/// justified: the node is dirty, `by` has had quorum until a later time, and the two are not in the
/// same view.
pub fn ended(hosts: &[Host], index: usize, by: NodeId) -> Check {
    let Some(host) = hosts.get(index) else { return Ok(()) };
    let Some(running) = &host.running else { return Ok(()) };
    let fail = |what: String| Err(Violation::new("only separated state stops", &[host.node], what));
    if !running.dirty {
        return fail("it carries no state".to_owned());
    }

    let Some(rejecter) = hosts.iter().find(|other| other.observed && other.node == by) else {
        return fail(format!("disallowed by {by:?}, which does not exist"));
    };
    // A node has quorum until its *lease* ends. The rejection may arrive late, when `by` has
    // already stopped. It is still justified, so past leases count too (seed 622263). Either of two
    // ends may show it: `claimed_until` is the latest end that a node's lease ever had, and
    // `lease_page.until` is the real end, which is earlier if the node gave its lease up.
    let had_quorum_later = rejecter.claimed_until > host.claimed_until
        || rejecter.lease_page.until > host.lease_page.until;
    // With `two_node`, both nodes may have quorum at the same time.
    if !had_quorum_later && !host.cluster.two_node {
        return fail(format!("disallowed by {by:?}, which did not hold quorum after it"));
    }

    // A node must not disallow a member of its own view. But the present view of `by` matters only
    // if the rejection came from the daemon that runs there now, and not from an earlier run. The
    // stopped node must also have installed that view itself, because it can be listed in a view
    // although it went on with other members (seed 1896).
    let is_sender = rejecter.running.as_ref().is_some_and(|rejecter| rejecter.has_rejected);
    let theirs = rejecter.view().filter(|view| is_sender && view.contains(&running.me));
    if theirs.is_some_and(|theirs| host.view().is_some_and(|own| own.id == theirs.id)) {
        return fail(format!("disallowed by {by:?}, which is in its view"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{member, view};

    /// Node 1 comes from view 5 and node 2 from the view `epoch_of_node_2`, and both install view
    /// 7. Each entry of `dirty` names a node that became dirty, and the epoch of the last proposal
    /// that it had answered by then. Returns the result of the checker.
    fn merge(epoch_of_node_2: u64, dirty: &[(u32, u64)]) -> Check {
        let mut history = History::default();
        for (me, epoch) in [(1, 5), (2, epoch_of_node_2)] {
            history.begin(member(me), 0);
            let first = view(epoch, &[1, 2]);
            history.install(0, member(me), first.id, first.ids());
        }
        for &(me, promised) in dirty {
            history.promise(member(me), view(promised, &[1, 2]).id);
            history.mark_dirty(member(me));
        }

        let common = view(7, &[1, 2]);
        for me in [1, 2] {
            history.promise(member(me), common.id);
            let previous = history.install(0, member(me), common.id, common.ids());
            merged(&history, &member(me), previous, common.id)?;
        }
        Ok(())
    }

    #[test]
    fn dirty_nodes_from_different_views_must_not_merge() {
        // The nodes come from the views 5 and 6, and each became dirty there.
        assert_eq!(merge(6, &[(1, 5), (2, 6)]).unwrap_err().invariant, "state is not merged");
        assert_eq!(merge(5, &[(1, 5), (2, 5)]), Ok(()), "they were together");
        assert_eq!(merge(6, &[(1, 5)]), Ok(()), "only node 1 is dirty");
        assert_eq!(merge(6, &[(1, 5), (2, 7)]), Ok(()), "node 2 became dirty after its answer");
    }
}
