//! Computes how many votes a view has and needs, and whether they are enough for quorum.
//!
//! A *view* is the list of members on which the nodes have agreed. [`VoteRules::evaluate`] combines
//! the configuration ([`VoteRules`]) with what the members knew about votes when they formed the
//! view ([`VoteAgreement`]). The latter includes the [`VoteState`], which records changes at run
//! time, such as *removed* nodes that have left and given up their votes. A *quorum device*, which
//! is a voter that is not a node, can add further votes.
//!
//! A *count* ([`Majority`]) says how many votes each node has, and how many a quorum needs. There
//! is normally one. After a change of the votes, some nodes may still use the earlier count, so a
//! quorum must satisfy both until enough nodes have stored the change.
//!
//! A view with enough votes is *eligible*. It gets quorum once its members have also granted a
//! lease, which is the job of [`crate::lease`].

use cman_types::{Majority, NodeId, NodeSet, VoteOptions, VoteState};
use cman_wire::record;
use std::collections::BTreeMap;

/// The number of device votes to pass when only the votes of nodes shall count.
pub(crate) const NO_DEVICE: u32 = 0;

/// The part of a configuration that says how votes are counted.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct VoteRules {
    /// The votes of each configured node.
    pub votes: BTreeMap<NodeId, u32>,
    /// The votes of the whole cluster. A quorum normally needs more than half of them.
    pub expected_votes: u32,
    /// Whether the cluster is a pair in which either node has quorum alone.
    pub two_node: bool,
    /// Whether the first quorum after the start of the cluster needs all nodes.
    pub wait_for_all: bool,
    /// The remaining options, such as the nodes that break a tie.
    pub options: VoteOptions,
}

record!(VoteRules {
    votes: BTreeMap<NodeId, u32>,
    expected_votes: u32,
    two_node: bool,
    wait_for_all: bool,
    options: VoteOptions,
});

/// What the members of a view agreed on when they formed it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct VoteAgreement {
    /// All members, including those in `abstaining`.
    pub members: NodeSet,
    /// The nodes that left the cluster in the view change that formed this view.
    pub departed: NodeSet,
    /// The newest vote state of any member.
    pub vote_state: VoteState,
    /// The members that *abstain*: their votes do not count, because they may have lost their vote
    /// state.
    pub abstaining: NodeSet,
    /// Whether some member has been in an eligible view since its daemon started.
    pub had_quorum: bool,
}

/// The votes that a view has and needs.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ViewVotes {
    /// The votes of the members that do not abstain, plus the device votes that count.
    pub present: u32,
    /// The votes that a quorum device gives to this node. [`Majority::device_votes`] says how many
    /// of them count.
    pub device: u32,
    /// The expected votes, without those of removed nodes.
    pub expected: u32,
    /// The votes needed for quorum, as shown to operators. Quorum is decided by `majorities`.
    pub needed: u32,
    /// The counts that a quorum must satisfy: first the current one, and then the earlier ones that
    /// some nodes may still use.
    pub majorities: Vec<Majority>,
    /// A copy of [`VoteAgreement::abstaining`].
    pub abstaining: NodeSet,
    /// Whether [`VoteRules::wait_for_all`] keeps the view from having quorum.
    pub waiting_for_all: bool,
    /// Whether the view can get quorum.
    pub eligible: bool,
}

impl ViewVotes {
    /// Whether `nodes`, together with `device` votes of a quorum device, satisfy every count.
    #[must_use]
    pub fn is_majority(&self, nodes: &NodeSet, device: u32) -> bool {
        let voting = nodes.without(&self.abstaining);
        self.majorities.iter().all(|count| count.is_reached(&voting, device))
    }

    /// Whether enough nodes have stored the last change, so that only the current count is left.
    #[must_use]
    pub const fn is_change_complete(&self) -> bool {
        self.majorities.len() <= 1
    }
}

impl VoteRules {
    /// Computes the votes of a view. `device` is the number of votes that a quorum device, such as
    /// a witness, gives to this node at the moment.
    #[must_use]
    pub fn evaluate(&self, agreement: &VoteAgreement, device: u32) -> ViewVotes {
        let VoteAgreement { members, departed, vote_state, abstaining, .. } = agreement;
        // The overrides are the votes that administrators have set at run time.
        let rules = self.with_overrides(&vote_state.overrides);
        let voting = members.without(abstaining);

        // `majority` applies the overrides itself, so it is called on the configured rules.
        let current = self.majority(vote_state);
        let mut majorities = vec![current.clone()];
        majorities.extend(vote_state.majorities.iter().filter(|count| **count != current).cloned());

        // Suppose that one of two nodes has left and given up its vote. The other could never
        // satisfy the earlier count alone. But the departed node took part in the change, so it
        // counts as if it were still a member.
        let gave_up_votes = departed.iter().filter(|&node| current.votes_of(node) == 0);
        let supporters: NodeSet = members.iter().chain(gave_up_votes).collect();
        let supporters = supporters.without(abstaining);
        let has_majority = majorities.iter().all(|count| count.is_reached(&supporters, device));

        let waiting_for_all = self.is_waiting_for_all(agreement);
        let device_votes = current.device_votes(device);
        ViewVotes {
            present: rules.sum(voting.iter()).saturating_add(device_votes),
            device,
            expected: rules.expected_without(&vote_state.removed),
            needed: rules.needed_as_shown(&current, &voting, device_votes),
            majorities,
            abstaining: abstaining.clone(),
            waiting_for_all,
            eligible: has_majority && !waiting_for_all,
        }
    }

    /// Whether the view is eligible by the votes of its members alone.
    #[must_use]
    pub fn is_eligible_without_device(&self, agreement: &VoteAgreement) -> bool {
        self.evaluate(agreement, NO_DEVICE).eligible
    }

    fn is_waiting_for_all(&self, agreement: &VoteAgreement) -> bool {
        if !self.wait_for_all || agreement.had_quorum {
            return false;
        }
        let removed = &agreement.vote_state.removed;
        self.nodes().any(|node| !agreement.members.contains(node) && !removed.contains(node))
    }

    /// The number of needed votes that operators see.
    ///
    /// In a count, the node that breaks ties has an extra vote, which operators do not see. Suppose
    /// that two of four nodes have quorum thanks to that vote. "2 votes present, 3 needed" would be
    /// confusing, so they show "2 needed". The extra vote is deducted like that only if the members
    /// fall short without it.
    fn needed_as_shown(&self, count: &Majority, voting: &NodeSet, device_votes: u32) -> u32 {
        // The rules know nothing of the extra vote, whereas `count` includes it.
        let votes_without_extra = self.sum(voting.iter().filter(|&node| count.votes_of(node) > 0));
        if votes_without_extra.saturating_add(device_votes) >= count.needed {
            return count.needed;
        }
        let extra_vote = count.sum(voting).saturating_sub(votes_without_extra);
        count.needed.saturating_sub(extra_vote)
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.votes.keys().copied()
    }

    /// The votes of a node, or 0 if it is not configured.
    #[must_use]
    pub fn votes_of(&self, node: NodeId) -> u32 {
        self.votes.get(&node).copied().unwrap_or(0)
    }

    /// The votes that these nodes have together.
    pub fn sum(&self, nodes: impl Iterator<Item = NodeId>) -> u32 {
        nodes.fold(0, |sum, node| sum.saturating_add(self.votes_of(node)))
    }

    pub(crate) fn total(&self) -> u32 {
        self.sum(self.nodes())
    }

    /// The votes that are still expected after the `removed` nodes have given up theirs.
    #[must_use]
    pub fn expected_without(&self, removed: &NodeSet) -> u32 {
        self.expected_votes.saturating_sub(self.sum(removed.iter())).max(1)
    }

    /// Whether `nodes` includes every configured node.
    #[must_use]
    pub fn covers_all_nodes(&self, nodes: &NodeSet) -> bool {
        self.nodes().all(|node| nodes.contains(node))
    }

    /// Whether `nodes` includes every node that could vote in another partition.
    ///
    /// Besides the configured nodes, these are the nodes that an earlier count names. Such a node
    /// may not know yet that it has been deleted from the configuration.
    #[must_use]
    pub fn is_whole(&self, vote_state: &VoteState, nodes: &NodeSet) -> bool {
        self.covers_all_nodes(nodes) && vote_state.voters().all(|node| nodes.contains(node))
    }

    /// Whether `nodes` includes every node that could hold a quorum lease.
    ///
    /// This asks for more than [`Self::is_whole`], because a deleted node may hold a lease until it
    /// has left the cluster, even when no count names it any more.
    #[must_use]
    pub fn covers_all_leases(&self, vote_state: &VoteState, nodes: &NodeSet) -> bool {
        self.is_whole(vote_state, nodes) && vote_state.deleted.iter().all(|id| nodes.contains(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{agreed, n, rules, set, with_removed};

    /// A view of these members, in a cluster whose votes have never been changed.
    fn view_of(members: &[u32]) -> VoteAgreement {
        agreed(members, &VoteState::default())
    }

    fn is_eligible(rules: &VoteRules, view: &VoteAgreement) -> bool {
        rules.evaluate(view, NO_DEVICE).eligible
    }

    /// Exactly half is not enough, or both halves of a split would have quorum.
    #[test]
    fn a_majority_is_more_than_half() {
        assert!(is_eligible(&rules(5), &view_of(&[1, 2, 3])));
        assert!(!is_eligible(&rules(5), &view_of(&[1, 2])));
        assert!(!is_eligible(&rules(4), &view_of(&[1, 2])));
    }

    /// So the last of three nodes has quorum alone.
    #[test]
    fn the_votes_of_removed_nodes_are_not_expected() {
        let last_node = agreed(&[1], &with_removed(&[2, 3]));
        let votes = rules(3).evaluate(&last_node, NO_DEVICE);
        assert!(votes.eligible);
        assert_eq!((votes.expected, votes.needed), (1, 1));
    }

    /// n4 and n5 are members but still marked as removed, so n1 has one of three votes.
    #[test]
    fn the_votes_of_removed_members_do_not_count() {
        assert!(!is_eligible(&rules(5), &agreed(&[1, 4, 5], &with_removed(&[4, 5]))));
    }

    /// The cluster is growing from three to seven nodes, so a quorum needs two of the first three
    /// as well as four of all seven.
    #[test]
    fn an_earlier_majority_is_needed_as_well() {
        let earlier = rules(3).majority(&VoteState::default());
        let growing = VoteState { majorities: vec![earlier], ..VoteState::default() };

        assert!(is_eligible(&rules(7), &agreed(&[2, 3, 4, 5], &growing)));
        assert!(!is_eligible(&rules(7), &agreed(&[1, 2, 3], &growing)));
        assert!(!is_eligible(&rules(7), &agreed(&[4, 5, 6, 7], &growing)));
        assert!(!is_eligible(&rules(7), &agreed(&[3, 4, 5, 6, 7], &growing)));
    }

    /// n3 abstains, so three other members of the five nodes are needed.
    #[test]
    fn members_that_abstain_do_not_count() {
        let three = VoteAgreement { abstaining: set(&[3]), ..view_of(&[1, 2, 3]) };
        let votes = rules(5).evaluate(&three, NO_DEVICE);
        assert_eq!(votes.present, 2);
        assert!(!votes.eligible);
        assert!(!votes.is_majority(&set(&[1, 2, 3]), NO_DEVICE));

        let four = VoteAgreement { abstaining: set(&[3]), ..view_of(&[1, 2, 3, 4]) };
        assert!(is_eligible(&rules(5), &four));
    }

    /// Either node of this pair has quorum alone, but only after both have been present.
    #[test]
    fn the_first_quorum_waits_for_all() {
        let pair = VoteRules { wait_for_all: true, two_node: true, ..rules(2) };
        assert!(!is_eligible(&pair, &view_of(&[1])));
        assert!(is_eligible(&pair, &view_of(&[1, 2])));

        let survivor = VoteAgreement { had_quorum: true, ..view_of(&[1]) };
        assert!(is_eligible(&pair, &survivor));
    }

    /// n1 has five of the seven votes.
    #[test]
    fn one_node_with_most_of_the_votes_outweighs_the_others() {
        let mut rules = rules(3);
        rules.votes.insert(n(1), 5);
        rules.expected_votes = 7;

        assert!(is_eligible(&rules, &view_of(&[1])));
        assert!(!is_eligible(&rules, &view_of(&[2, 3])));
    }
}
