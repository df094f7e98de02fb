//! Adjusts the votes when the members switch to a new configuration, and checks that they may do so
//! (CF-04, CF-05).
//!
//! Suppose that a cluster grows from three nodes to five. If five votes were expected at once, two
//! running nodes would lose quorum before the new machines had even started. So a new node is at
//! first marked as *removed* in the [`VoteState`], like a node that has left and given up its
//! votes. Its votes are expected from the time when it joins. A *deleted* node, in contrast, is no
//! longer in the configuration at all.

use cman_types::{NodeSet, VoteOverrides, VoteState};

use crate::{
    vote_change::VoteChangeError,
    votes::{NO_DEVICE, ViewVotes, VoteAgreement, VoteRules},
};

impl VoteRules {
    /// The vote state after `members` have switched from these rules to `next`. Any votes that
    /// administrators had set at run time are replaced by those of the new configuration.
    #[must_use]
    pub(crate) fn switch_state(
        &self,
        next: &Self,
        vote_state: &VoteState,
        members: &NodeSet,
    ) -> VoteState {
        let never_joined = self.new_nodes(next, vote_state).without(members);
        let still_removed = vote_state.removed.iter().filter(|node| next.votes.contains_key(node));
        let removed = still_removed.chain(never_joined.iter()).collect();

        // A deleted node may hold a quorum lease until it has left, so it must be remembered. That
        // includes an absent one, which can still join until enough nodes have stored this switch,
        // and a member that an earlier switch deleted.
        let old_nodes = self.nodes().chain(members.iter());
        let deleted = old_nodes.filter(|node| !next.votes.contains_key(node)).collect();

        VoteState {
            removed,
            never_joined,
            deleted,
            overrides: VoteOverrides::default(),
            ..vote_state.clone()
        }
    }

    /// The nodes that `next` adds, and those that an earlier switch added but that never joined.
    fn new_nodes(&self, next: &Self, vote_state: &VoteState) -> NodeSet {
        next.nodes()
            .filter(|node| {
                !self.votes.contains_key(node) || vote_state.never_joined.contains(*node)
            })
            .collect()
    }

    /// Checks whether the members of a view may switch to the rules `next`.
    ///
    /// # Errors
    /// The members must have enough votes for quorum both before and after the switch, and the new
    /// nodes must not be a majority by themselves.
    pub fn check_switch(
        &self,
        next: &Self,
        agreement: &VoteAgreement,
    ) -> Result<(), VoteChangeError> {
        if !self.is_eligible_without_device(agreement) {
            return Err(VoteChangeError::NotQuorate);
        }

        // A node that has never joined does not know that it is marked as removed, and counts votes
        // as the configuration says. If such nodes were a majority, they could form a second
        // cluster. The option `two_node` is exempt, because it allows each node to have quorum
        // alone anyway.
        let new_nodes = self.new_nodes(next, &agreement.vote_state);
        let all_nodes = next.nodes().collect();
        // The new nodes outweigh the rest with more votes, or with as many and the tie-breaker
        // node.
        let outweigh_the_rest = next.compare_part(&new_nodes, &all_nodes, &NodeSet::new()).is_gt();
        if outweigh_the_rest && !next.two_node {
            let new = next.sum(new_nodes.iter());
            return Err(VoteChangeError::NewMajority { new, total: next.total() });
        }

        let vote_state = self.switch_state(next, &agreement.vote_state, &agreement.members);
        let after_switch = VoteAgreement { vote_state, ..agreement.clone() };
        let ViewVotes { needed, present, .. } = next.evaluate(&after_switch, NO_DEVICE);
        if needed > present {
            return Err(VoteChangeError::TooHigh { needed, present });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{agreed, n, rules, set, with_removed};
    use VoteChangeError::{NewMajority, NotQuorate, TooHigh};

    /// Checks whether `members` may change the number of nodes in the cluster.
    fn resize(from: u32, to: u32, members: &[u32]) -> Result<(), VoteChangeError> {
        rules(from).check_switch(&rules(to), &agreed(members, &VoteState::default()))
    }

    /// Builds rules from pairs of a node and its votes.
    fn with_votes(votes: &[(u32, u32)]) -> VoteRules {
        VoteRules {
            votes: votes.iter().map(|&(node, votes)| (n(node), votes)).collect(),
            expected_votes: votes.iter().map(|(_, votes)| votes).sum(),
            ..rules(1)
        }
    }

    fn with_never_joined(nodes: &[u32]) -> VoteState {
        VoteState { never_joined: set(nodes), ..with_removed(nodes) }
    }

    /// Two of three nodes keep quorum when n4 and n5 are added (CF-05).
    #[test]
    fn new_nodes_are_expected_from_their_first_join_on() {
        let state = rules(3).switch_state(&rules(5), &VoteState::default(), &set(&[1, 2]));
        assert_eq!(state.removed, set(&[4, 5]));
        let votes = rules(5).evaluate(&agreed(&[1, 2], &state), NO_DEVICE);
        assert!(votes.eligible);
        assert_eq!((votes.expected, votes.needed), (3, 2));

        let n4_has_joined = VoteState { removed: set(&[5]), ..state };
        let votes = rules(5).evaluate(&agreed(&[1, 2, 4], &n4_has_joined), NO_DEVICE);
        assert_eq!((votes.expected, votes.needed), (4, 3));
    }

    /// The switch deletes the member n3 and the absent n4. An earlier switch has deleted n5, which
    /// has not left yet.
    #[test]
    fn deleted_nodes_may_have_a_lease_until_the_next_switch() {
        let members = set(&[1, 2, 3, 5]);
        let state = rules(4).switch_state(&rules(2), &VoteState::default(), &members);
        assert_eq!(state.deleted, set(&[3, 4, 5]));
        assert!(!rules(2).covers_all_leases(&state, &members));

        let after_next_switch = rules(2).switch_state(&rules(2), &state, &set(&[1, 2]));
        assert!(rules(2).covers_all_leases(&after_next_switch, &set(&[1, 2])));
    }

    #[test]
    fn a_deleted_node_is_no_longer_listed_as_removed() {
        let state = rules(5).switch_state(&rules(3), &with_removed(&[3, 5]), &set(&[1, 2]));
        assert_eq!(state.removed, set(&[3]));
    }

    #[test]
    fn a_switch_needs_quorum_by_both_configurations() {
        assert_eq!(resize(3, 5, &[1, 2]), Ok(()));
        assert_eq!(resize(3, 5, &[1]), Err(NotQuorate));

        assert_eq!(resize(5, 3, &[1, 2, 4]), Ok(()));
        assert_eq!(resize(5, 3, &[3, 4, 5]), Err(TooHigh { needed: 2, present: 1 }));
    }

    #[test]
    fn new_nodes_may_have_at_most_half_of_the_votes() {
        assert_eq!(resize(1, 2, &[1]), Ok(()));
        assert_eq!(resize(2, 4, &[1, 2]), Ok(()));
        assert_eq!(resize(1, 3, &[1]), Err(NewMajority { new: 2, total: 3 }));
    }

    #[test]
    fn new_nodes_may_not_have_half_of_the_votes_and_the_tie_breaker() {
        let mut next = rules(4);
        next.options.tie_breakers = vec![n(4)];
        let view = agreed(&[1, 2], &VoteState::default());
        assert_eq!(rules(2).check_switch(&next, &view), Err(NewMajority { new: 2, total: 4 }));
    }

    #[test]
    fn a_node_from_an_earlier_switch_is_new_until_it_joins() {
        let view = agreed(&[1], &with_never_joined(&[2]));
        assert_eq!(rules(2).check_switch(&rules(3), &view), Err(NewMajority { new: 2, total: 3 }));
    }

    #[test]
    fn a_switch_that_adds_no_node_can_still_give_new_nodes_a_majority() {
        let view = agreed(&[1, 2, 3], &with_never_joined(&[4, 5]));

        let n2_and_n3_deleted = with_votes(&[(1, 1), (4, 1), (5, 1)]);
        let result = rules(5).check_switch(&n2_and_n3_deleted, &view);
        assert_eq!(result, Err(NewMajority { new: 2, total: 3 }));

        let n4_has_three_votes = with_votes(&[(1, 1), (2, 1), (3, 1), (4, 3), (5, 1)]);
        let result = rules(5).check_switch(&n4_has_three_votes, &view);
        assert_eq!(result, Err(NewMajority { new: 4, total: 7 }));
    }

    /// Such nodes know that they have no votes, so they cannot form a second cluster.
    #[test]
    fn nodes_that_gave_up_their_votes_are_not_new() {
        let view = agreed(&[1, 2], &with_removed(&[3, 4, 5]));
        assert_eq!(rules(5).check_switch(&rules(6), &view), Ok(()));
    }
}
