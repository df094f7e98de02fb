//! Short constructors for the unit tests of this crate, in which nodes are written as numbers.

use cman_types::{Epoch, NodeId, NodeSet, VoteOptions, VoteState, VoteVersion};

use crate::{VoteAgreement, VoteRules};

/// The node that comments call n1, n2, and so on.
pub(crate) fn n(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

pub(crate) fn set(ids: &[u32]) -> NodeSet {
    ids.iter().map(|&id| n(id)).collect()
}

/// The vote rules of a cluster whose nodes are numbered from 1, and have one vote each.
pub(crate) fn rules(node_count: u32) -> VoteRules {
    VoteRules {
        votes: (1..=node_count).map(|id| (n(id), 1)).collect(),
        expected_votes: node_count,
        two_node: false,
        wait_for_all: false,
        options: VoteOptions::default(),
    }
}

/// A view whose `members` have agreed on `vote_state`. All of them vote, and none has had quorum.
pub(crate) fn agreed(members: &[u32], vote_state: &VoteState) -> VoteAgreement {
    VoteAgreement {
        members: set(members),
        vote_state: vote_state.clone(),
        ..VoteAgreement::default()
    }
}

/// A vote state in which these nodes have left the cluster and given up their votes.
pub(crate) fn with_removed(ids: &[u32]) -> VoteState {
    VoteState { removed: set(ids), ..VoteState::default() }
}

/// The version that a view change with this epoch gives to a vote state. The higher one is newer.
pub(crate) const fn version(epoch: u64) -> VoteVersion {
    VoteVersion { epoch: Epoch(epoch), proposer: None }
}
