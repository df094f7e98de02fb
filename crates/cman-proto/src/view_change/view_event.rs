//! Builds the event that tells the engine's caller about a new view: who joined, who left, and why.
//!
//! The answer differs from node to node. When the views {n1, n2} and {n3} merge, n1 reports that n3
//! has joined, and n3 reports that n1 and n2 have. The proposal carries reasons only from the
//! proposer's point of view, so the other side falls back on the general reasons `Merged` and
//! `Parted`.

use cman_types::{MemberId, NodeId, NodeSet, View};
use cman_wire::frame::{Change, MembershipReason, Propose};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::{event::ViewChange, last_man_standing::removed_absent, state::ballots::StepDurations};

/// Describes the change from `old` to `view`. `companions` are the members of `view` that come from
/// the same view as this node, including this node.
pub(super) fn describe(
    propose: &Propose,
    view: &View,
    old: Option<&View>,
    companions: &[MemberId],
    durations: StepDurations,
) -> ViewChange {
    let stayed: BTreeSet<MemberId> = companions.iter().copied().collect();
    let joined: Vec<NodeId> =
        view.ids().filter(|id| !stayed.contains(id)).map(|id| id.node).collect();
    let old_members = old.into_iter().flat_map(View::ids);
    let left: NodeSet = old_members.filter(|id| !stayed.contains(id)).map(|id| id.node).collect();

    // If the proposal has several changes for a node, the first one counts.
    let mut proposed: BTreeMap<NodeId, &Change> = BTreeMap::new();
    for change in &propose.changes {
        proposed.entry(change.node).or_insert(change);
    }

    // The proposer's reasons for a departure apply only to those who were in its view.
    let mut changes = Vec::new();
    let shares_view_with_proposer = stayed.contains(&propose.ballot.coordinator);
    for node in left.iter() {
        let change = match proposed.get(&node) {
            Some(&change) if shares_view_with_proposer && !is_outdated(change, propose, old) => {
                change.clone()
            }
            _ => general_change(propose, node, MembershipReason::Parted),
        };
        changes.push(change);
    }
    // A node that has restarted has both left and joined. Only its leaving gets a reason.
    for &node in joined.iter().filter(|&&node| !left.contains(node)) {
        let change = match proposed.get(&node) {
            Some(&change) => change.clone(),
            None => general_change(propose, node, MembershipReason::Merged),
        };
        changes.push(change);
    }

    ViewChange {
        view: view.clone(),
        transitional: companions.iter().map(|id| id.node).collect(),
        joined,
        left: left.iter().collect(),
        changes,
        vote_change: propose.vote_change,
        configuration: propose.configuration,
        not_expected: removed_absent(propose),
        flush: durations.flush,
        recover: durations.recover,
    }
}

/// Whether `change` says that a node's daemon has ended, but means an earlier run of that daemon
/// than the one in `old`. That happens when an interrupted view change, which admitted the
/// restarted daemon, was completed after the proposal had been made.
fn is_outdated(change: &Change, propose: &Propose, old: Option<&View>) -> bool {
    let member = old.and_then(|view| view.member_of_node(change.node));
    let has_ended = member.is_some_and(|member| propose.stopped.contains(&member.id));
    change.reason == MembershipReason::Ended && !has_ended
}

fn general_change(propose: &Propose, node: NodeId, reason: MembershipReason) -> Change {
    Change {
        node,
        reason,
        reported_by: propose.ballot.coordinator.node,
        silent: Duration::ZERO,
        because: String::new(),
    }
}
