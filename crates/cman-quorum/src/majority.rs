//! What a majority is: more than half of the votes, or exactly half with the tie-breaker.
//!
//! Any two majorities of the same votes share a node: two halves cannot both contain the
//! tie-breaker. The rest of the crate relies on that alone, so it is the same with and without
//! `auto_tie_breaker`.

use cman_types::{Majority, NodeId, NodeSet, VoteState};
use core::cmp::Ordering;

use crate::votes::VoteRules;

impl VoteRules {
    /// How votes are counted in this vote state.
    pub(crate) fn majority(&self, vote_state: &VoteState) -> Majority {
        let rules = self.with_overrides(&vote_state.overrides);
        let without_votes = vote_state.removed.iter().chain(vote_state.overrides.uncounted.iter());
        let without_votes: NodeSet = without_votes.collect();
        let counted = || rules.votes.keys().copied().filter(|&node| !without_votes.contains(node));
        if rules.two_node {
            return Majority::new(1, counted().map(|node| (node, rules.votes_of(node))));
        }
        // With fewer expected votes than the counted nodes have, two parts could be majorities.
        let expected = rules.expected_without(&vote_state.removed).max(rules.sum(counted()));
        let tie_breaker = rules.tie_breaker(&without_votes).filter(|_| expected.is_multiple_of(2));
        // The tie-breaker counts as one vote more, so half of the votes suffices with it.
        let votes = |node| rules.votes_of(node).saturating_add((tie_breaker == Some(node)).into());
        Majority::new(expected / 2 + 1, counted().map(|node| (node, votes(node))))
    }

    /// All ways to count votes that a quorum must satisfy in this vote state.
    pub(crate) fn majorities(&self, vote_state: &VoteState) -> impl Iterator<Item = Majority> {
        vote_state.majorities.iter().cloned().chain([self.majority(vote_state)])
    }

    /// Whether these nodes are a majority in each of these ways, without a quorum device.
    #[must_use]
    pub fn is_majority(&self, vote_state: &VoteState, nodes: &NodeSet) -> bool {
        self.majorities(vote_state).all(|majority| majority.is_reached(nodes, 0))
    }

    /// The node that breaks a tie: the preferred one of those whose votes are expected.
    #[must_use]
    pub fn tie_breaker(&self, not_expected: &NodeSet) -> Option<NodeId> {
        let is_expected =
            |node: &NodeId| self.votes.contains_key(node) && !not_expected.contains(*node);
        self.options.tie_breakers.iter().copied().find(is_expected)
    }

    /// Compares the votes of `part` with those of the other members of `view`. Of two halves, the
    /// one with the tie-breaker is the larger one.
    #[must_use]
    pub fn compare_part(&self, part: &NodeSet, view: &NodeSet, removed: &NodeSet) -> Ordering {
        let of_part = self.sum(part.iter());
        let of_others = self.sum(view.iter()).saturating_sub(of_part);
        let tie_breaker = self.tie_breaker(removed).filter(|&node| view.contains(node));
        of_part.cmp(&of_others).then(match tie_breaker {
            Some(node) if part.contains(node) => Ordering::Greater,
            Some(_) => Ordering::Less,
            None => Ordering::Equal,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{agreed, n, rules, set};
    use cman_types::VoteChange;

    /// Rules for `count` nodes with one vote each, where these nodes break ties.
    fn with_tie_breakers(count: u32, nodes: &[u32]) -> VoteRules {
        let mut rules = rules(count);
        rules.options.tie_breakers = nodes.iter().map(|&id| n(id)).collect();
        rules
    }

    fn is_eligible(rules: &VoteRules, members: &[u32], removed: &[u32]) -> bool {
        let vote_state = VoteState { removed: set(removed), ..VoteState::default() };
        rules.evaluate(&agreed(members, &vote_state), 0).eligible
    }

    ///
    #[test]
    fn half_suffices_with_the_tie_breaker() {
        let rules = with_tie_breakers(4, &[1, 2, 3, 4]);
        assert!(is_eligible(&rules, &[1, 4], &[]));
        assert!(!is_eligible(&rules, &[2, 3], &[]));
        assert!(is_eligible(&rules, &[2, 3, 4], &[]), "a majority needs no tie-breaker");
        assert!(!is_eligible(&rules, &[1], &[]));
        let odd = with_tie_breakers(5, &[1]);
        assert!(!is_eligible(&odd, &[1, 2], &[]), "two of five are less than half");
    }

    /// the second node of the list counts when the first one gave up its votes.
    #[test]
    fn removed_nodes_break_no_tie() {
        let rules = with_tie_breakers(5, &[3, 2]);
        assert!(is_eligible(&rules, &[2, 4], &[3]));
        assert!(!is_eligible(&rules, &[4, 5], &[3]));
        let six = with_tie_breakers(6, &[3, 2]);
        assert!(!is_eligible(&six, &[1, 4], &[2, 3]), "no node of the list is left");
    }

    /// two disjoint parts never have quorum, whatever the votes of the nodes are.
    #[test]
    fn any_two_majorities_share_a_node() {
        let subset = |mask: u32| (1..=4).filter(move |id| mask >> id & 1 == 1).collect::<Vec<_>>();
        for code in 0..256 {
            let mut rules = with_tie_breakers(4, &[2, 4, 1]);
            let votes = (1..=4).map(|id| (n(id), code >> (2 * (id - 1)) & 3));
            rules.votes = votes.collect();
            for more in 0..3 {
                rules.expected_votes = rules.total() + more;
                for removed in [&[][..], &[2], &[3], &[2, 4]] {
                    for side in (0..32).filter(|mask| mask & 1 == 0) {
                        let [side, other] = [side, 30 & !side].map(subset);
                        let both = is_eligible(&rules, &side, removed)
                            && is_eligible(&rules, &other, removed);
                        assert!(!both, "{rules:?} {removed:?} {side:?}");
                    }
                }
            }
        }
    }

    ///
    #[test]
    fn a_node_that_was_absent_when_fewer_votes_were_expected_breaks_no_tie() {
        let rules = with_tie_breakers(4, &[1]);
        let two = VoteChange::Expected { votes: 2 };
        let lowered = rules.apply(&VoteState::default(), &set(&[3, 4]), two);
        let quorate = |members: &[u32]| rules.evaluate(&agreed(members, &lowered), 0).eligible;
        assert!(quorate(&[3, 4]));
        assert!(!quorate(&[1]) && !quorate(&[1, 2]) && !quorate(&[1, 3]));
    }

    #[test]
    fn the_tie_breaker_lowers_the_votes_shown_as_needed_only_at_a_tie() {
        let rules = with_tie_breakers(4, &[1]);
        let needed = |members: &[u32]| {
            let votes = rules.evaluate(&agreed(members, &VoteState::default()), 0);
            (votes.present, votes.needed)
        };
        assert_eq!(needed(&[1, 2, 3, 4]), (4, 3));
        assert_eq!(needed(&[1, 2]), (2, 2));
        assert_eq!(needed(&[3, 4]), (2, 3));
    }

    /// a half without the tie-breaker takes no lease from the other one.
    #[test]
    fn the_half_with_the_tie_breaker_is_the_larger_part() {
        let (rules, none) = (with_tie_breakers(4, &[1]), NodeSet::new());
        let compare = |rules: &VoteRules, part: &[u32]| {
            rules.compare_part(&set(part), &set(&[1, 2, 3, 4]), &none)
        };
        assert_eq!(compare(&rules, &[3, 4]), Ordering::Less);
        assert_eq!(compare(&rules, &[1, 3]), Ordering::Greater);
        assert_eq!(compare(&rules, &[2, 3, 4]), Ordering::Greater);
        assert_eq!(compare(&crate::test_support::rules(4), &[1, 3]), Ordering::Equal);
    }
}
