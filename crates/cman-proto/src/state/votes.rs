//! Everything that decides whether this node has quorum.
//!
//! That takes two things. Its view must be *eligible*, which means that the members have enough
//! votes. And the node must hold a *lease*, a permission to act that expires unless it is renewed.
//! The node that sends the heartbeats renews the leases as long as a majority answers with
//! *grants*, which are promises not to continue without any of the members for a while.

use cman_quorum::{GrantTable, MemberLease, Timing, ViewVotes, VoteAgreement, VoteRules};
use cman_types::Instant;

use super::device_vote::DeviceVote;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct VotesState {
    /// Until when this node may act, and what it has promised with its own grants.
    pub lease: MemberLease,
    /// The grants that this node has received and the leases that it has given, while it sends the
    /// heartbeats.
    pub grants: GrantTable,
    /// How many votes the view has, and how many it needs.
    pub count: ViewVotes,
    /// Whether this node must not regain quorum in this view, even if a recount finds enough votes.
    /// It is set if the node is leaving, or if the view has another configuration than the node.
    pub has_given_up: bool,
    /// How votes are counted in this view, as the members agreed when they formed it.
    pub agreement: VoteAgreement,
    /// The configured rules, with the changes that administrators have made at run time.
    pub rules: VoteRules,
    /// The vote of this node's quorum device.
    pub device: DeviceVote,
}

impl VotesState {
    pub(crate) fn new(promised_until: Instant, rules: VoteRules) -> Self {
        Self {
            lease: MemberLease::new(promised_until),
            has_given_up: false,
            grants: GrantTable::default(),
            count: ViewVotes::default(),
            agreement: VoteAgreement::default(),
            rules,
            device: DeviceVote::default(),
        }
    }

    /// Whether a lease that ends at `end` needs urgent renewal, with faster heartbeats and replies.
    /// It does if less than half of it is left, or if it expired less than one lease ago.
    pub(crate) fn expires_soon(&self, now: Instant, end: Instant, timing: &Timing) -> bool {
        self.count.eligible
            && end > Instant::ZERO
            && end.since(now) < timing.low_lease()
            && now.since(end) < timing.lease
    }
}
