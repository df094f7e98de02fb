//! The data that describes ballots. A *ballot* is one node's attempt to install a new view.
//!
//! A ballot begins as a [`ProposalDraft`] at its proposer. Each node that accepts the proposal
//! holds it as an [`ActiveBallot`]. The proposer then sends a *plan*, which says with which
//! messages the old views end. A node that has all those messages *confirms* the plan, and keeps
//! the ballot as a [`PendingView`] until it installs a view.

use cman_types::{ConfigId, Instant, Member, MemberId, NodeId, NodeSet, ViewId, VoteChange};
use cman_wire::frame::{Change, MembershipReason, Plan, Propose};
use core::time::Duration;
use std::collections::BTreeSet;

use super::throttle::Throttle;

/// What a node remembers from one ballot to the next.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct BallotState {
    /// The highest ballot that this node has proposed or accepted. It accepts no lower one.
    pub promised: Option<ViewId>,
    /// The ballots that this node has confirmed since it last installed a view.
    pub pending: Vec<PendingView>,
    /// Limits how often the current view is announced again to a member that has missed it.
    pub late_installs: Throttle<NodeId>,
    /// Limits how often a node that is still in an older view is told that it has ended.
    pub ended_views: Throttle<NodeId>,
}

impl BallotState {
    pub(crate) fn take_pending(&mut self, ballot: ViewId) -> Option<PendingView> {
        let index = self.pending.iter().position(|pending| pending.propose.ballot == ballot)?;
        Some(self.pending.swap_remove(index))
    }
}

/// A ballot that this node has confirmed. Other members may have installed it already, so this node
/// must remain able to do the same.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PendingView {
    pub propose: Propose,
    pub plan: Plan,
}

/// The ballot in which this node is taking part, as its proposer or as a participant.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ActiveBallot {
    pub propose: Propose,
    /// When this node proposed or accepted the ballot.
    pub since: Instant,
    /// When this node made or received the plan.
    pub planned_at: Option<Instant>,
    /// When the ballot last showed progress. A participant gives up if that was too long ago.
    pub progress_at: Instant,
}

impl ActiveBallot {
    pub(crate) const fn new(now: Instant, propose: Propose) -> Self {
        Self { propose, since: now, planned_at: None, progress_at: now }
    }

    /// The id of the ballot, which becomes the id of the view.
    pub(crate) const fn id(&self) -> ViewId {
        self.propose.ballot
    }

    pub(crate) const fn proposer(&self) -> MemberId {
        self.propose.ballot.coordinator
    }

    /// All members of the ballot, including the proposer and those that depart.
    pub(crate) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.propose.members.iter().map(|member| member.id)
    }

    /// How long the ballot has taken if it is installed `now`.
    pub(crate) fn durations(&self, now: Instant) -> StepDurations {
        let planned_at = self.planned_at.unwrap_or(now);
        StepDurations { flush: planned_at.since(self.since), recover: now.since(planned_at) }
    }
}

/// How long the steps of a ballot took at this node. They are reported with the new view.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct StepDurations {
    /// From the proposal to the plan.
    pub flush: Duration,
    /// From the plan to the installation.
    pub recover: Duration,
}

/// When two proposers compete, each retries with ever higher ballots. These are the members that
/// have answered none of this node's attempts, and so presumably follow the other proposer.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Unanswered {
    pub by: BTreeSet<MemberId>,
    /// A retry after this time leaves them out.
    pub deadline: Instant,
}

/// What this node is about to propose.
#[derive(PartialEq, Eq, Debug, Default)]
pub(crate) struct ProposalDraft {
    /// Only nodes that the proposer can both hear and reach belong here.
    pub members: Vec<Member>,
    /// The members that take part in the ballot only to leave the cluster cleanly.
    pub departing: NodeSet,
    /// The departing members that also give up their votes.
    pub removing: NodeSet,
    /// Former members that have certainly stopped acting, so nobody waits for their leases.
    pub stopped: Vec<MemberId>,
    /// Former members that are still running, but have just given up their leases. They count as
    /// stopped for this ballot only, because they may get a new lease afterwards.
    pub released: BTreeSet<MemberId>,
    pub vote_change: Option<VoteChange>,
    /// The configuration to which the members switch with the new view.
    pub configuration: Option<ConfigId>,
    pub changes: MembershipChanges,
}

/// The reasons why nodes join and leave with a proposal.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct MembershipChanges(pub Vec<Change>);

impl MembershipChanges {
    /// Adds a reason, unless the node has one already. `silent` is how long it has not been heard.
    pub(crate) fn add(
        &mut self,
        node: NodeId,
        reason: MembershipReason,
        reported_by: NodeId,
        silent: Duration,
    ) {
        if !self.0.iter().any(|change| change.node == node) {
            self.0.push(Change { node, reason, reported_by, silent, because: String::new() });
        }
    }
}

/// Sorts the members by node. A node gets a new *incarnation* number each time that it starts. If
/// it is listed with several, only the newest is kept, because the others have ended.
pub(crate) fn sort_and_dedup(members: &mut Vec<Member>) {
    // `dedup_by_key` keeps the first entry of each node, so the newest has to come first.
    members.sort_unstable_by_key(|member| core::cmp::Reverse(member.id));
    members.dedup_by_key(|member| member.id.node);
    members.reverse();
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::{Incarnation, Salt};

    fn member(node: u32, incarnation: u64) -> Member {
        let node = NodeId::new(node).unwrap();
        let id = MemberId { node, incarnation: Incarnation(incarnation), salt: Salt::default() };
        Member { id, address: ([10, 0, 0, 1], 5405).into() }
    }

    /// Node 1 has restarted while the ballot was being prepared, and so is listed twice.
    #[test]
    fn the_newest_incarnation_of_a_node_is_proposed() {
        let mut members = vec![member(3, 1), member(1, 8), member(2, 7), member(1, 9)];
        sort_and_dedup(&mut members);
        assert_eq!(members, [member(1, 9), member(2, 7), member(3, 1)]);
    }
}
