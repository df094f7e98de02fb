//! Votes, grants and the lease of this node.

use cman_quorum::{GrantTable, MemberLease, Timing, ViewVotes, VoteAgreement, VoteRules};
use cman_types::Instant;

use super::device_vote::DeviceVote;

/// Everything that decides whether this node has quorum.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct VotesState {
    /// Until when this node may act, and what it promised.
    pub lease: MemberLease,
    /// As a hub: the grants that it received, and the leases that it gave.
    pub grants: GrantTable,
    /// What the view has and needs.
    pub count: ViewVotes,
    /// This node departs, or this view is one of another configuration than its own. So the view
    /// stays without quorum here, also when the votes of the device are counted again.
    pub has_given_up: bool,
    /// What the members of the view agreed on.
    pub agreement: VoteAgreement,
    /// The configured rules with the votes that administrators changed.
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

    /// Whether a lease that ended or ends at `end` is less than half full, or expired less than a
    /// lease ago: then heartbeats are answered at once until it is full again. R-149.
    pub(crate) fn expires_soon(&self, now: Instant, end: Instant, timing: &Timing) -> bool {
        self.count.eligible
            && end > Instant::ZERO
            && end.since(now) < timing.low_lease()
            && now.since(end) < timing.lease
    }
}
