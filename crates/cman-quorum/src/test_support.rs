//! Nodes, rules and agreements for unit tests.

use cman_types::{Epoch, NodeId, NodeSet, VoteOptions, VoteState, VoteVersion};

use crate::{VoteAgreement, VoteRules};

pub(crate) fn n(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

pub(crate) fn set(ids: &[u32]) -> NodeSet {
    ids.iter().map(|&id| n(id)).collect()
}

/// Rules for `count` nodes with one vote each.
pub(crate) fn rules(count: u32) -> VoteRules {
    VoteRules {
        votes: (1..=count).map(|id| (n(id), 1)).collect(),
        expected_votes: count,
        two_node: false,
        wait_for_all: false,
        options: VoteOptions::default(),
    }
}

pub(crate) fn agreed(members: &[u32], vote_state: &VoteState) -> VoteAgreement {
    VoteAgreement {
        departed: NodeSet::new(),
        members: set(members),
        vote_state: vote_state.clone(),
        ..VoteAgreement::default()
    }
}

pub(crate) const fn version(epoch: u64) -> VoteVersion {
    VoteVersion { epoch: Epoch(epoch), proposer: None }
}
