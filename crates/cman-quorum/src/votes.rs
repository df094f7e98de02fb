//! How many votes a view has and needs: a pure function of the rules, the members and the vote
//! state that they agreed on.

use cman_types::{Majority, NodeId, NodeSet, VoteOptions, VoteState};
use cman_wire::record;
use std::collections::BTreeMap;

/// The vote rules of a configuration.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct VoteRules {
    /// Votes of each configured node.
    pub votes: BTreeMap<NodeId, u32>,
    /// Votes expected when all nodes are present.
    pub expected_votes: u32,
    /// Two nodes, either of which may act alone.
    pub two_node: bool,
    /// The first quorum needs all nodes together.
    pub wait_for_all: bool,
    /// Further options.
    pub options: VoteOptions,
}

record!(VoteRules {
    votes: BTreeMap<NodeId, u32>,
    expected_votes: u32,
    two_node: bool,
    wait_for_all: bool,
    options: VoteOptions,
});

/// What a view has and needs.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ViewVotes {
    /// Votes of the members that do not abstain, and those of this node's quorum device that count.
    pub present: u32,
    /// Votes of this node's quorum device. [`Majority::device_votes`] limits them.
    pub device: u32,
    /// Votes expected.
    pub expected: u32,
    /// Votes needed for quorum, as operators see it.
    pub needed: u32,
    /// What the grants must reach, all of it. The first one is the present way to count votes. The
    /// others are earlier ones, as long as a change is not complete.
    pub majorities: Vec<Majority>,
    /// Members whose votes do not count, because they may have lost their state.
    pub abstaining: NodeSet,
    /// Whether the first quorum still waits for all nodes.
    pub waiting_for_all: bool,
    /// Whether the view can have quorum. It has quorum once enough members granted a lease.
    pub eligible: bool,
}

impl ViewVotes {
    /// Whether these nodes, with so many votes of a quorum device, are a majority by each count.
    #[must_use]
    pub fn is_majority(&self, nodes: &NodeSet, device: u32) -> bool {
        let voting = nodes.without(&self.abstaining);
        self.majorities.iter().all(|majority| majority.is_reached(&voting, device))
    }

    /// Whether all members count votes in the present way only.
    #[must_use]
    pub const fn is_change_complete(&self) -> bool {
        self.majorities.len() <= 1
    }
}

/// What the members of a view agreed on in the view change. Votes are counted by it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct VoteAgreement {
    /// All members.
    pub members: NodeSet,
    /// Nodes that departed with the ballot. If they gave up their votes, the view can have quorum
    /// without them, once its coordinator reports that they stored this.
    pub departed: NodeSet,
    /// The newest vote state of any member.
    pub vote_state: VoteState,
    /// Members whose votes do not count, because they may have lost their state.
    pub abstaining: NodeSet,
    /// Whether a member was in a view that could have quorum since it started.
    pub had_quorum: bool,
}

impl VoteRules {
    /// Votes of one node; 0 for a node that is not configured.
    #[must_use]
    pub fn votes_of(&self, node: NodeId) -> u32 {
        self.votes.get(&node).copied().unwrap_or(0)
    }

    /// Whether `nodes` contains all configured nodes.
    #[must_use]
    pub fn covers_all_nodes(&self, nodes: &NodeSet) -> bool {
        self.votes.keys().all(|&node| nodes.contains(node))
    }

    /// Whether no node is absent that could act: neither a configured one, nor one that an earlier
    /// count names. That one may not know of its removal.
    #[must_use]
    pub fn is_whole(&self, vote_state: &VoteState, nodes: &NodeSet) -> bool {
        self.covers_all_nodes(nodes) && vote_state.voters().all(|node| nodes.contains(node))
    }

    /// Whether no node is absent that could have a lease: nor is one that was deleted from the
    /// configuration, and may not have left yet.
    #[must_use]
    pub fn covers_all_leases(&self, vote_state: &VoteState, nodes: &NodeSet) -> bool {
        self.is_whole(vote_state, nodes) && vote_state.deleted.iter().all(|id| nodes.contains(id))
    }

    /// Votes of several nodes.
    pub fn sum(&self, nodes: impl Iterator<Item = NodeId>) -> u32 {
        nodes.fold(0, |sum, node| sum.saturating_add(self.votes_of(node)))
    }

    /// Votes of all nodes.
    pub(crate) fn total(&self) -> u32 {
        self.sum(self.votes.keys().copied())
    }

    /// Votes expected when `removed` have given up theirs.
    #[must_use]
    pub fn expected_without(&self, removed: &NodeSet) -> u32 {
        self.expected_votes.saturating_sub(self.sum(removed.iter())).max(1)
    }

    /// What a view has and needs. `device`: votes of the quorum device, as long as it votes for
    /// this node.
    #[must_use]
    pub fn evaluate(&self, agreement: &VoteAgreement, device: u32) -> ViewVotes {
        let VoteAgreement { members, departed, vote_state, abstaining, had_quorum } = agreement;
        let rules = self.with_overrides(&vote_state.overrides);
        let (removed, voting) = (&vote_state.removed, members.without(abstaining));
        let current = self.majority(vote_state);
        let of_nodes = rules.sum(voting.iter().filter(|&node| current.votes_of(node) > 0));
        let of_device = current.device_votes(device);
        // A tie-breaker lowers the number only for those who would not reach it otherwise.
        let extra = current.sum(&voting).saturating_sub(of_nodes);
        let is_tie = of_nodes.saturating_add(of_device) < current.needed;
        let needed = current.needed.saturating_sub(if is_tie { extra } else { 0 });
        let earlier = vote_state.majorities.iter().filter(|count| **count != current).cloned();
        let majorities: Vec<Majority> = core::iter::once(current.clone()).chain(earlier).collect();
        let gave_up_votes = departed.iter().filter(|&node| current.votes_of(node) == 0);
        let agreeing = members.iter().chain(gave_up_votes).collect::<NodeSet>().without(abstaining);
        let reaches = |majority: &Majority| majority.is_reached(&agreeing, device);
        let all_here =
            self.votes.keys().all(|&node| members.contains(node) || removed.contains(node));
        let waiting_for_all = self.wait_for_all && !had_quorum && !all_here;
        ViewVotes {
            present: rules.sum(voting.iter()).saturating_add(of_device),
            device,
            expected: rules.expected_without(removed),
            needed,
            eligible: majorities.iter().all(reaches) && !waiting_for_all,
            majorities,
            abstaining: abstaining.clone(),
            waiting_for_all,
        }
    }

    /// Whether the members are eligible by their own votes. R-142.
    #[must_use]
    pub fn is_eligible_without_device(&self, agreement: &VoteAgreement) -> bool {
        self.evaluate(agreement, 0).eligible
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{agreed, rules, set};

    fn decide(rules: &VoteRules, members: &[u32], removed: &[u32]) -> ViewVotes {
        let vote_state = VoteState { removed: set(removed), ..VoteState::default() };
        rules.evaluate(&agreed(members, &vote_state), 0)
    }

    ///
    #[test]
    fn a_majority_is_more_than_half() {
        assert!(decide(&rules(5), &[1, 2, 3], &[]).eligible);
        assert!(!decide(&rules(5), &[1, 2], &[]).eligible);
        assert!(!decide(&rules(4), &[1, 2], &[]).eligible);
    }

    ///
    #[test]
    fn removed_nodes_are_not_expected_and_do_not_count() {
        let votes = decide(&rules(3), &[1], &[2, 3]);
        assert!(votes.eligible);
        assert_eq!((votes.expected, votes.needed), (1, 1));
        assert!(!decide(&rules(5), &[1, 4, 5], &[4, 5]).eligible);
    }

    ///
    #[test]
    fn an_earlier_majority_is_needed_as_well() {
        let earlier = rules(3).majority(&VoteState::default());
        let vote_state = VoteState { majorities: vec![earlier], ..VoteState::default() };
        let eligible =
            |members: &[u32]| rules(7).evaluate(&agreed(members, &vote_state), 0).eligible;
        assert!(!eligible(&[4, 5, 6, 7]) && !eligible(&[1, 2, 3]) && !eligible(&[3, 4, 5, 6, 7]));
        assert!(eligible(&[2, 3, 4, 5]));
    }

    ///
    #[test]
    fn members_that_abstain_do_not_count() {
        let agreement = |members| VoteAgreement {
            abstaining: set(&[3]),
            ..agreed(members, &VoteState::default())
        };
        let votes = rules(5).evaluate(&agreement(&[1, 2, 3]), 0);
        assert_eq!((votes.present, votes.eligible), (2, false));
        assert!(!votes.is_majority(&set(&[1, 2, 3]), 0));
        assert!(rules(5).evaluate(&agreement(&[1, 2, 3, 4]), 0).eligible);
    }

    ///
    #[test]
    fn the_first_quorum_waits_for_all() {
        let rules = VoteRules { wait_for_all: true, two_node: true, ..rules(2) };
        let alone = agreed(&[1], &VoteState::default());
        assert!(!rules.evaluate(&alone, 0).eligible);
        assert!(rules.evaluate(&agreed(&[1, 2], &VoteState::default()), 0).eligible);
        assert!(rules.evaluate(&VoteAgreement { had_quorum: true, ..alone }, 0).eligible);
    }

    ///
    #[test]
    fn weights_count() {
        let mut rules = rules(3);
        rules.votes.insert(crate::test_support::n(1), 5);
        rules.expected_votes = 7;
        assert!(decide(&rules, &[1], &[]).eligible);
        assert!(!decide(&rules, &[2, 3], &[]).eligible);
    }
}
