//! The view change under way, and ballots that may still be installed.

use cman_types::{ConfigId, Instant, Member, MemberId, NodeId, NodeSet, ViewId, VoteChange};
use cman_wire::frame::{Change, FlushReply, InstallPending, MembershipReason, Plan, Propose};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use super::throttle::Throttle;

/// Ballots outside the one under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct BallotState {
    /// The highest ballot that this node answered.
    pub promised: Option<ViewId>,
    /// Ballots that this node confirmed since it last installed a view.
    pub pending: Vec<PendingView>,
    /// Members to which the install of this view was sent again lately.
    pub late_installs: Throttle<NodeId>,
    /// Nodes that were told lately that their view has ended.
    pub ended_views: Throttle<NodeId>,
}

/// A ballot that this node confirmed: it holds all messages of the plan. The proposer may have
/// installed it already.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PendingView {
    pub propose: Propose,
    pub plan: Plan,
}

/// The view change under way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Frozen {
    pub propose: Propose,
    pub since: Instant,
    /// When the plan came.
    pub planned: Option<Instant>,
    /// When the view change last made progress.
    pub progress: Instant,
    pub role: Role,
}

/// The role of a frozen node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Role {
    Proposer(Box<Proposer>),
    Participant {
        /// The reply to the proposal. It is repeated unchanged, because then a frame of several
        /// datagrams arrives sooner.
        answer: Box<FlushReply>,
        /// How the last views end.
        plan: Option<Box<Plan>>,
        /// Whether this node holds all messages of the plan.
        recovered: bool,
        /// When this node reports that again.
        resend_at: Instant,
    },
}

/// The proposer's state.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Proposer {
    /// Replies to the proposal.
    pub flushes: BTreeMap<MemberId, FlushReply>,
    /// Members that must install an earlier view first.
    pub committing: BTreeMap<MemberId, InstallPending>,
    /// How the last views end; set when all members have replied.
    pub plan: Option<Plan>,
    /// Members that hold all messages of the plan.
    pub recovered: BTreeSet<MemberId>,
    /// The fewest missing messages that each other member reported.
    pub missing: BTreeMap<MemberId, u32>,
    /// When members that have not replied get the frame again.
    pub resend_at: Instant,
    /// When members that have not replied are excluded.
    pub deadline: Instant,
    /// When to propose again, because a member promised a higher ballot.
    pub retry_at: Option<Instant>,
    /// What is left open from the ballots that this one repeats.
    pub unanswered: Option<Unanswered>,
    /// Members that refuse this proposer.
    pub refused: BTreeSet<MemberId>,
    /// When to propose again without them, unless all others reply before.
    pub leave_out_at: Option<Instant>,
    pub excluded_leases: ExcludedLeases,
}

/// Members that answered none of the ballots of a proposer that was outvoted again and again.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Unanswered {
    pub by: BTreeSet<MemberId>,
    /// From then on the next ballot leaves them out.
    pub deadline: Instant,
}

/// The leases that members may hold which the ballot excludes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ExcludedLeases {
    /// Until when such a lease may run. The proposer makes no plan before.
    pub until: Option<Instant>,
    /// When the reply of each member first came: the durations in it count from there.
    pub replied_at: BTreeMap<MemberId, Instant>,
    /// Excluded members of the proposer's view that gave up their lease.
    pub released: BTreeSet<MemberId>,
}

/// The contents of a proposal. R-36.
#[derive(Debug, Default)]
pub(crate) struct ProposalDraft {
    pub members: Vec<Member>,
    pub departing: NodeSet,
    pub removing: NodeSet,
    pub stopped: Vec<MemberId>,
    /// Running members that gave up their leases. This ballot alone names them as stopped.
    pub released: BTreeSet<MemberId>,
    pub vote_change: Option<VoteChange>,
    pub configuration: Option<ConfigId>,
    pub changes: MembershipChanges,
}

/// The reasons why nodes come and go, collected for a proposal.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct MembershipChanges(pub Vec<Change>);

impl MembershipChanges {
    /// Adds a reason. The first one for each node stays.
    pub(crate) fn add(
        &mut self,
        node: NodeId,
        reason: MembershipReason,
        reported_by: NodeId,
        silent: Duration,
    ) {
        if !self.0.iter().any(|change| change.node == node) {
            let because = String::new();
            self.0.push(Change { node, reason, reported_by, silent, because });
        }
    }
}

impl Frozen {
    /// Whether this node is the proposer.
    pub(crate) const fn proposing(&self) -> bool {
        matches!(self.role, Role::Proposer(_))
    }
}

/// Sorts the members. Of several incarnations of a node, only the newest can run.
pub(crate) fn sort_and_dedup(members: &mut Vec<Member>) {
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

    /// a node answered, died and came back while a ballot was prepared.
    #[test]
    fn the_newest_incarnation_of_a_node_is_proposed() {
        let mut members = vec![member(3, 1), member(1, 8), member(2, 7), member(1, 9)];
        sort_and_dedup(&mut members);
        assert_eq!(members, [member(1, 9), member(2, 7), member(3, 1)]);
    }
}
