//! Describes a new view (list of members) to the operator: who has joined or left, and why.

use crate::names::NodeNames;
use cman_proto::event::ViewChange;
use cman_types::{NodeId, NodeSet, VoteChange, text::one_line};
use cman_wire::frame::{Change, MembershipReason};

/// If more nodes than this have joined or left, the rest are only counted.
const CHANGES_SHOWN_MAX: usize = 8;

/// Returns the log message for a new view.
pub(crate) fn view(
    change: &ViewChange,
    is_configured: impl Fn(NodeId) -> bool,
    names: &NodeNames,
) -> String {
    let view = &change.view;
    let nodes: NodeSet = view.nodes().collect();
    let members = names.list(&nodes);
    let coordinator = names.bare(view.id.coordinator.node);

    // A view is also installed when votes or the configuration change. Only one cause is named.
    let why = if let Some(votes) = change.vote_change {
        vote_change(votes, names)
    } else if let Some(id) = change.configuration {
        format!("the members switched to version {} of the configuration", id.version)
    } else if !change.not_expected.is_empty() {
        let absent = names.list(&change.not_expected);
        format!("the votes of {absent} are not expected any more, because they stayed away")
    } else if change.changes.is_empty() {
        "the members are the same".to_owned()
    } else {
        list_changes(&change.changes, |change| {
            clause(change, nodes.contains(change.node), is_configured(change.node), names)
        })
    };

    // A view change has two phases. In `flush` this node waits while the members' answers to the
    // proposal are collected, and in `recover` the old view is brought to its end.
    format!(
        "view {} installed: members {members}; coordinator {coordinator}; {why}; \
         answers took {} ms, recovery {} ms",
        view.id.epoch,
        change.flush.as_millis(),
        change.recover.as_millis(),
    )
}

fn list_changes(changes: &[Change], describe: impl Fn(&Change) -> String) -> String {
    let mut clauses: Vec<String> = changes.iter().take(CHANGES_SHOWN_MAX).map(describe).collect();
    if changes.len() > CHANGES_SHOWN_MAX {
        clauses.push(format!("and {} more", changes.len() - CHANGES_SHOWN_MAX));
    }
    clauses.join("; ")
}

/// Says what has happened to one node. `is_member` refers to the new view.
fn clause(change: &Change, is_member: bool, is_configured: bool, names: &NodeNames) -> String {
    let node = names.of(change.node);
    if change.reason == MembershipReason::Left && !is_configured {
        return format!("{node} was removed from the configuration");
    }
    // A node can be reported as lost and yet be a member. For example, this node was paused, and
    // the others formed a view without it before it rejoined them.
    if is_member && change.reason.is_loss() {
        return format!(
            "{node} is back in contact with this node (they were separated, detected by {})",
            names.of(change.reported_by)
        );
    }

    let verb = match change.reason {
        MembershipReason::Joined => "joined",
        MembershipReason::Merged => "merged",
        MembershipReason::Silent => "was evicted",
        MembershipReason::Unresponsive => "was left out",
        MembershipReason::Left => "left",
        MembershipReason::Removed => "was removed",
        MembershipReason::Killed => "was killed",
        MembershipReason::Restarted => "restarted",
        MembershipReason::Parted => "parted",
        MembershipReason::Lagging | MembershipReason::Ended => "was evicted",
        MembershipReason::Other(_) if is_member => "joined",
        MembershipReason::Other(_) => "is no longer a member",
    };
    match evidence(change, names).as_str() {
        "" => format!("{node} {verb}"),
        evidence => format!("{node} {verb} ({evidence})"),
    }
}

/// Says how a change was detected, or who caused it. The text is empty for a node that has joined.
pub(crate) fn evidence(change: &Change, names: &NodeNames) -> String {
    let Change { node, reason, reported_by, silent, .. } = change;
    let (node, reporter) = (names.of(*node), names.of(*reported_by));
    match reason {
        MembershipReason::Joined | MembershipReason::Merged => String::new(),
        MembershipReason::Silent => {
            format!("no heartbeat for {} ms, detected by {reporter}", silent.as_millis())
        }
        MembershipReason::Unresponsive => {
            format!("did not answer {reporter} in time during a membership change")
        }
        MembershipReason::Left => "at its own request".to_owned(),
        MembershipReason::Removed => "at its own request, and gave up its votes".to_owned(),
        MembershipReason::Killed => killer(&reporter, &change.because),
        MembershipReason::Restarted => {
            format!("a restarted daemon of {node} answers at the same address")
        }
        MembershipReason::Other(number) => {
            format!("for reason {number} of a later release; see the log of {reporter}")
        }
        MembershipReason::Ended => "its daemon ended without leaving".to_owned(),
        MembershipReason::Parted => {
            format!("in another partition or unreachable, detected by {reporter}")
        }
        MembershipReason::Lagging => format!(
            "did not keep up with the messages, or its own did not arrive, detected by {reporter}"
        ),
    }
}

/// Says who has killed a node. `on` names the node on which the command was issued, and `because`
/// is the reason that came with it. Only programs give a reason, so an empty one means an
/// administrator.
pub(crate) fn killer(on: &str, because: &str) -> String {
    if because.is_empty() {
        format!("by an administrator on {on}")
    } else {
        format!("by a program on {on}: {}", one_line(because))
    }
}

/// Describes a change of votes that an administrator has made.
fn vote_change(change: VoteChange, names: &NodeNames) -> String {
    match change {
        VoteChange::Votes { node, votes } => {
            format!("{} has {votes} votes from now on, by an administrator", names.of(node))
        }
        VoteChange::Expected { votes: 1 } => {
            "1 vote is expected from now on, by an administrator".to_owned()
        }
        VoteChange::Expected { votes } => {
            format!("{votes} votes are expected from now on, by an administrator")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operator_text::NAMES;
    use cman_types::{Epoch, Incarnation, Member, MemberId, Salt, View, ViewId};
    use core::time::Duration;

    fn node(id: u32) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn change(id: u32, reason: MembershipReason, reported_by: NodeId) -> Change {
        Change {
            node: node(id),
            reason,
            reported_by,
            silent: Duration::ZERO,
            because: String::new(),
        }
    }

    #[test]
    fn a_kill_with_a_reason_is_that_of_a_program() {
        assert_eq!(killer("n2", ""), "by an administrator on n2");
        assert_eq!(killer("n2", "dlm_controld"), "by a program on n2: dlm_controld");
    }

    #[test]
    fn a_merged_node_is_not_said_to_be_back() {
        let merged = change(4, MembershipReason::Merged, node(4));
        let is_member = true;
        let is_configured = true;
        assert_eq!(clause(&merged, is_member, is_configured, &NAMES), "node 4 merged");
    }

    #[test]
    fn a_node_that_leaves_because_it_was_deleted_is_said_to_be_removed() {
        let left = change(4, MembershipReason::Left, node(4));
        let is_member = false;
        let describe = |is_configured| clause(&left, is_member, is_configured, &NAMES);
        assert_eq!(describe(true), "node 4 left (at its own request)");
        assert_eq!(describe(false), "node 4 was removed from the configuration");
    }

    /// This node, n1, was paused. It finds n2 in another view, and joins that. Both n2 and node 3
    /// are reported as parted from its old view, but only node 3 is really gone.
    #[test]
    fn a_member_of_the_view_has_not_parted() {
        let member = |id: u32| {
            let id = MemberId { node: node(id), incarnation: Incarnation(7), salt: Salt([0; 16]) };
            Member { id, address: "10.0.0.1:5405".parse().unwrap() }
        };
        let parted = |id| change(id, MembershipReason::Parted, node(2));
        let id = ViewId { epoch: Epoch(9), coordinator: member(2).id };
        let change = ViewChange {
            view: View { id, members: vec![member(1), member(2)] },
            transitional: Vec::new(),
            joined: Vec::new(),
            left: Vec::new(),
            changes: vec![parted(2), parted(3)],
            vote_change: None,
            not_expected: NodeSet::new(),
            configuration: None,
            flush: Duration::ZERO,
            recover: Duration::ZERO,
        };

        let is_configured = |_| true;
        let sentence = view(&change, is_configured, &NAMES);

        let expected = "members n1, n2; coordinator n2; n2 is back in contact with this node \
                        (they were separated, detected by n2); node 3 parted (";
        assert!(sentence.contains(expected), "{sentence}");
    }
}
