//! Votes when all members switch to a new configuration (CF-04, CF-05).

use cman_types::{NodeId, NodeSet, VoteOverrides, VoteState};

use crate::{
    vote_change::VoteChangeError,
    votes::{ViewVotes, VoteAgreement, VoteRules},
};

impl VoteRules {
    /// The vote state after `members` switched from these rules to `next`. The votes of new nodes
    /// are expected from their first join on, like those of nodes that left with `remove`. Votes
    /// that administrators changed before are those of the configuration again.
    #[must_use]
    pub(crate) fn switch_state(
        &self,
        next: &Self,
        vote_state: &VoteState,
        members: &NodeSet,
    ) -> VoteState {
        let removed = vote_state.removed.iter().filter(|node| next.votes.contains_key(node));
        let never_joined = self.new_nodes(next, vote_state);
        let never_joined: NodeSet = never_joined.filter(|&node| !members.contains(node)).collect();
        // An absent node can still join, and get a lease, until the change is complete.
        let before = self.votes.keys().copied().chain(members.iter());
        VoteState {
            removed: removed.chain(never_joined.iter()).collect(),
            never_joined,
            deleted: before.filter(|node| !next.votes.contains_key(node)).collect(),
            overrides: VoteOverrides::default(),
            ..vote_state.clone()
        }
    }

    /// The nodes of the next configuration that have never joined.
    fn new_nodes<'a>(
        &'a self,
        next: &'a Self,
        vote_state: &'a VoteState,
    ) -> impl Iterator<Item = NodeId> + 'a {
        let is_new = |node: &NodeId| {
            !self.votes.contains_key(node) || vote_state.never_joined.contains(*node)
        };
        next.votes.keys().copied().filter(is_new)
    }

    /// Checks whether the members of a view may switch to the rules `next`.
    ///
    /// # Errors
    /// The view has no quorum, or would have none by the new rules; or the new nodes alone would
    /// have one.
    pub fn check_switch(
        &self,
        next: &Self,
        agreement: &VoteAgreement,
    ) -> Result<(), VoteChangeError> {
        if !self.evaluate(agreement, 0).eligible {
            return Err(VoteChangeError::NotQuorate);
        }
        let new_nodes: NodeSet = self.new_nodes(next, &agreement.vote_state).collect();
        let (new, total) = (next.sum(new_nodes.iter()), next.total());
        let all = next.votes.keys().copied().collect();
        let has_majority = next.compare_part(&new_nodes, &all, &NodeSet::new()).is_gt();
        if !next.two_node && has_majority {
            return Err(VoteChangeError::NewMajority { new, total });
        }
        let vote_state = self.switch_state(next, &agreement.vote_state, &agreement.members);
        let after = next.evaluate(&VoteAgreement { vote_state, ..agreement.clone() }, 0);
        let ViewVotes { needed, present, .. } = after;
        if needed > present {
            return Err(VoteChangeError::TooHigh { needed, present });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{agreed, n, rules, set};

    fn switched(from: u32, to: u32, members: &[u32]) -> Result<(), VoteChangeError> {
        rules(from).check_switch(&rules(to), &agreed(members, &VoteState::default()))
    }

    fn rules_of(votes: &[(u32, u32)]) -> VoteRules {
        VoteRules {
            votes: votes.iter().map(|&(node, votes)| (n(node), votes)).collect(),
            expected_votes: votes.iter().map(|(_, votes)| votes).sum(),
            ..rules(1)
        }
    }

    /// CF-05
    #[test]
    fn new_nodes_are_expected_from_their_first_join_on() {
        let (old, new) = (rules(3), rules(5));
        let state = old.switch_state(&new, &VoteState::default(), &set(&[1, 2]));
        assert_eq!(state.removed, set(&[4, 5]));
        let after = new.evaluate(&agreed(&[1, 2], &state), 0);
        assert!(after.eligible);
        assert_eq!((after.expected, after.needed), (3, 2));
        let state = VoteState { removed: set(&[5]), ..state };
        let joined = new.evaluate(&agreed(&[1, 2, 4], &state), 0);
        assert_eq!((joined.expected, joined.needed), (4, 3));
    }

    /// node 4 is absent, and node 5 has not left since the switch before.
    #[test]
    fn deleted_nodes_may_have_a_lease_until_the_next_switch() {
        let state = rules(4).switch_state(&rules(2), &VoteState::default(), &set(&[1, 2, 3, 5]));
        assert_eq!(state.deleted, set(&[3, 4, 5]));
        assert!(!rules(2).covers_all_leases(&state, &set(&[1, 2, 3, 5])));
        let state = rules(2).switch_state(&rules(2), &state, &set(&[1, 2]));
        assert!(rules(2).covers_all_leases(&state, &set(&[1, 2])));
    }

    #[test]
    fn nodes_that_are_gone_are_not_expected_any_more() {
        let state = VoteState { removed: set(&[3, 5]), ..VoteState::default() };
        let state = rules(5).switch_state(&rules(3), &state, &set(&[1, 2]));
        assert_eq!(state.removed, set(&[3]));
    }

    #[test]
    fn a_switch_needs_quorum_by_both_configurations() {
        assert_eq!(switched(3, 5, &[1, 2]), Ok(()));
        assert_eq!(switched(3, 5, &[1]), Err(VoteChangeError::NotQuorate));
        assert_eq!(
            switched(5, 3, &[3, 4, 5]),
            Err(VoteChangeError::TooHigh { needed: 2, present: 1 })
        );
        assert_eq!(switched(5, 3, &[1, 2, 4]), Ok(()));
    }

    /// They might never have been in contact with the others.
    #[test]
    fn new_nodes_are_no_majority() {
        assert_eq!(switched(1, 3, &[1]), Err(VoteChangeError::NewMajority { new: 2, total: 3 }));
        assert_eq!(switched(1, 2, &[1]), Ok(()));
        assert_eq!(switched(2, 4, &[1, 2]), Ok(()));
        let old_state = |nodes: &[u32]| VoteState {
            removed: set(nodes),
            never_joined: set(nodes),
            ..VoteState::default()
        };
        let waits = old_state(&[2]);
        let again = rules(2).check_switch(&rules(3), &agreed(&[1], &waits));
        assert_eq!(again, Err(VoteChangeError::NewMajority { new: 2, total: 3 }));
        // Fewer nodes, or more votes, may make them one as well.
        let two_wait = old_state(&[4, 5]);
        let all = agreed(&[1, 2, 3], &two_wait);
        let fewer = rules_of(&[(1, 1), (4, 1), (5, 1)]);
        let error = VoteChangeError::NewMajority { new: 2, total: 3 };
        assert_eq!(rules(5).check_switch(&fewer, &all), Err(error));
        let stronger = rules_of(&[(1, 1), (2, 1), (3, 1), (4, 3), (5, 1)]);
        let error = VoteChangeError::NewMajority { new: 4, total: 7 };
        assert_eq!(rules(5).check_switch(&stronger, &all), Err(error));
        // Nodes that left with their votes know that, and do not act by the configuration.
        let left = VoteState { removed: set(&[3, 4, 5]), ..VoteState::default() };
        assert_eq!(rules(5).check_switch(&rules(6), &agreed(&[1, 2], &left)), Ok(()));
        let mut next = rules(4);
        next.options.tie_breakers = vec![n(4)];
        let both = agreed(&[1, 2], &VoteState::default());
        let error = VoteChangeError::NewMajority { new: 2, total: 4 };
        assert_eq!(rules(2).check_switch(&next, &both), Err(error), "half with the tie-breaker");
    }
}
