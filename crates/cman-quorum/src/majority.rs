//! Defines which sets of nodes are a majority.
//!
//! A majority has more than half of the expected votes. Exactly half is enough if it includes the
//! *tie-breaker*, a node that the option `auto_tie_breaker` selects. Only one half can have that
//! node, so any two majorities still share a node, which is all that the rest of the crate needs.
//!
//! The result is a *count* ([`Majority`]): the votes of each node, and the number that a quorum
//! needs. It depends on the configuration and on the [`VoteState`], which records run-time changes.

use cman_types::{Majority, NodeId, NodeSet, VoteState};
use core::cmp::Ordering;

use crate::votes::{NO_DEVICE, VoteRules};

impl VoteRules {
    /// The current count in this vote state.
    pub(crate) fn majority(&self, vote_state: &VoteState) -> Majority {
        // The overrides are the votes that administrators have set at run time.
        let rules = self.with_overrides(&vote_state.overrides);

        // Removed nodes have given up their votes. Uncounted nodes lost theirs by being absent when
        // an administrator lowered the expected votes.
        let mut without_votes = vote_state.removed.clone();
        without_votes.extend(vote_state.overrides.uncounted.iter());
        let voters: NodeSet = rules.nodes().filter(|&node| !without_votes.contains(node)).collect();

        if rules.two_node {
            // Either node of such a pair has quorum alone, so here majorities need not overlap.
            return Majority::new(1, voters.iter().map(|node| (node, rules.votes_of(node))));
        }

        // Never expect fewer votes than the voters have, or two partitions could both have quorum.
        let expected = rules.expected_without(&vote_state.removed).max(rules.sum(voters.iter()));
        let needed = expected / 2 + 1;

        // The tie-breaker gets an extra vote, which turns its half into a majority.
        let can_tie = expected.is_multiple_of(2);
        let tie_breaker = if can_tie { rules.tie_breaker(&without_votes) } else { None };
        let votes = voters.iter().map(|node| {
            let extra_vote = u32::from(tie_breaker == Some(node));
            (node, rules.votes_of(node).saturating_add(extra_vote))
        });
        Majority::new(needed, votes)
    }

    /// All counts that a quorum must satisfy: the current one, and those that the state lists
    /// because some nodes may have missed a change. The current count may occur twice.
    pub(crate) fn majorities(&self, vote_state: &VoteState) -> impl Iterator<Item = Majority> {
        vote_state.majorities.iter().cloned().chain([self.majority(vote_state)])
    }

    /// Whether `nodes` satisfy every count without the help of a quorum device.
    #[must_use]
    pub fn is_majority(&self, vote_state: &VoteState, nodes: &NodeSet) -> bool {
        self.majorities(vote_state).all(|count| count.is_reached(nodes, NO_DEVICE))
    }

    /// The first node in the list of tie-breakers that is configured and still has its votes.
    #[must_use]
    pub fn tie_breaker(&self, without_votes: &NodeSet) -> Option<NodeId> {
        let has_votes =
            |node: &NodeId| self.votes.contains_key(node) && !without_votes.contains(*node);
        self.options.tie_breakers.iter().copied().find(has_votes)
    }

    /// Compares the votes of `part` with those of the other members of `view`. If they are equal,
    /// the side with the tie-breaker is the greater one. A `removed` node breaks no tie.
    #[must_use]
    pub fn compare_part(&self, part: &NodeSet, view: &NodeSet, removed: &NodeSet) -> Ordering {
        let part_votes = self.sum(part.iter());
        let other_votes = self.sum(view.iter()).saturating_sub(part_votes);

        let tie_breaker = self.tie_breaker(removed).filter(|&node| view.contains(node));
        let on_tie = match tie_breaker {
            Some(node) if part.contains(node) => Ordering::Greater,
            Some(_) => Ordering::Less,
            None => Ordering::Equal,
        };
        part_votes.cmp(&other_votes).then(on_tie)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{agreed, n, rules, set, with_removed};
    use cman_types::VoteChange;

    /// Rules for nodes with one vote each. `preferred` lists the tie-breakers, the best one first.
    fn with_tie_breakers(node_count: u32, preferred: &[u32]) -> VoteRules {
        let mut rules = rules(node_count);
        rules.options.tie_breakers = preferred.iter().map(|&id| n(id)).collect();
        rules
    }

    fn has_majority(rules: &VoteRules, members: &[u32], vote_state: &VoteState) -> bool {
        rules.evaluate(&agreed(members, vote_state), NO_DEVICE).eligible
    }

    /// n1 is the tie-breaker.
    #[test]
    fn half_suffices_with_the_tie_breaker() {
        let unchanged = VoteState::default();
        let four = with_tie_breakers(4, &[1, 2, 3, 4]);
        assert!(has_majority(&four, &[1, 4], &unchanged));
        assert!(!has_majority(&four, &[2, 3], &unchanged));
        assert!(has_majority(&four, &[2, 3, 4], &unchanged), "a majority needs no tie-breaker");
        assert!(!has_majority(&four, &[1], &unchanged));

        let five = with_tie_breakers(5, &[1]);
        assert!(!has_majority(&five, &[1, 2], &unchanged), "two of five are less than half");
    }

    /// When n3 has given up its vote, n2 is next in the list of tie-breakers.
    #[test]
    fn removed_nodes_break_no_tie() {
        let five = with_tie_breakers(5, &[3, 2]);
        assert!(has_majority(&five, &[2, 4], &with_removed(&[3])));
        assert!(!has_majority(&five, &[4, 5], &with_removed(&[3])));

        let six = with_tie_breakers(6, &[3, 2]);
        assert!(!has_majority(&six, &[1, 4], &with_removed(&[2, 3])), "no tie-breaker is left");
    }

    /// Tries every way to give each of four nodes from 0 to 3 votes.
    #[test]
    fn any_two_majorities_share_a_node() {
        let mut rules = with_tie_breakers(4, &[2, 4, 1]);
        for combination in 0..4_u32.pow(4) {
            // Each digit of the combination, in base 4, is the number of votes of one node.
            let digit = |id: u32| combination / 4_u32.pow(id - 1) % 4;
            rules.votes = (1..=4).map(|id| (n(id), digit(id))).collect();

            // More votes may be expected than the nodes have, as with a quorum device.
            for surplus in 0..3 {
                rules.expected_votes = rules.total() + surplus;
                for removed in [&[][..], &[2], &[3], &[2, 4]] {
                    assert_no_split_brain(&rules, &with_removed(removed));
                }
            }
        }
    }

    /// Splits four nodes into two sides in every possible way.
    fn assert_no_split_brain(rules: &VoteRules, state: &VoteState) {
        for mask in 0..=0b1111 {
            let is_on_left = |id: &u32| mask & (1 << (id - 1)) != 0;
            let (left, right): (Vec<u32>, Vec<u32>) = (1..=4).partition(is_on_left);
            let both = has_majority(rules, &left, state) && has_majority(rules, &right, state);
            assert!(!both, "{rules:?} {:?} {left:?}", state.removed);
        }
    }

    /// n3 and n4 lower the expected votes while the tie-breaker n1 is absent.
    #[test]
    fn a_node_that_was_absent_when_the_expected_votes_were_lowered_breaks_no_tie() {
        let rules = with_tie_breakers(4, &[1]);
        let expect_two = VoteChange::Expected { votes: 2 };
        let lowered = rules.apply(&VoteState::default(), &set(&[3, 4]), expect_two);

        assert!(has_majority(&rules, &[3, 4], &lowered));
        assert!(!has_majority(&rules, &[1], &lowered));
        assert!(!has_majority(&rules, &[1, 2], &lowered));
        assert!(!has_majority(&rules, &[1, 3], &lowered));
    }

    #[test]
    fn the_tie_breaker_lowers_the_votes_shown_as_needed_only_at_a_tie() {
        let rules = with_tie_breakers(4, &[1]);
        let present_and_needed = |members: &[u32]| {
            let votes = rules.evaluate(&agreed(members, &VoteState::default()), NO_DEVICE);
            (votes.present, votes.needed)
        };

        assert_eq!(present_and_needed(&[1, 2, 3, 4]), (4, 3));
        assert_eq!(present_and_needed(&[1, 2]), (2, 2));
        assert_eq!(present_and_needed(&[3, 4]), (2, 3));
    }

    /// The comparison matters when a view splits: a member does not give up its quorum lease for
    /// the smaller part.
    #[test]
    fn the_half_with_the_tie_breaker_is_the_larger_part() {
        let compare = |rules: &VoteRules, part: &[u32]| {
            rules.compare_part(&set(part), &set(&[1, 2, 3, 4]), &NodeSet::new())
        };

        let n1_breaks_ties = with_tie_breakers(4, &[1]);
        assert_eq!(compare(&n1_breaks_ties, &[3, 4]), Ordering::Less);
        assert_eq!(compare(&n1_breaks_ties, &[1, 3]), Ordering::Greater);
        assert_eq!(compare(&n1_breaks_ties, &[2, 3, 4]), Ordering::Greater);

        let no_tie_breaker = rules(4);
        assert_eq!(compare(&no_tie_breaker, &[1, 3]), Ordering::Equal);
    }
}
