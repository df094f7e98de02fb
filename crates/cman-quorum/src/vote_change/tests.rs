use super::*;
use crate::test_support::{agreed, n, rules, set};

fn votes(node: u32, votes: u32) -> VoteChange {
    VoteChange::Votes { node: n(node), votes }
}

fn expected(votes: u32) -> VoteChange {
    VoteChange::Expected { votes }
}

/// Votes present, expected and needed, and whether they suffice.
fn count(rules: &VoteRules, members: &[u32], vote_state: &VoteState) -> (u32, u32, u32, bool) {
    let votes = rules.evaluate(&agreed(members, vote_state), 0);
    (votes.present, votes.expected, votes.majorities[0].needed, votes.eligible)
}

///
#[test]
fn more_votes_of_a_node_are_expected_too() {
    let rules = rules(3);
    let vote_state = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), votes(1, 3));
    assert_eq!(count(&rules, &[1, 2, 3], &vote_state), (5, 5, 3, true));
    assert_eq!(count(&rules, &[1], &vote_state), (3, 5, 3, true));
    assert_eq!(count(&rules, &[2, 3], &vote_state), (2, 5, 3, false), "never both");
    let back = rules.apply(&vote_state, &set(&[1, 2, 3]), votes(1, 1));
    assert_eq!(back, VoteState::default());
}

///
#[test]
fn fewer_votes_of_a_node_lower_nothing() {
    let mut rules = rules(3);
    rules.votes.insert(n(1), 3);
    rules.expected_votes = 5;
    let vote_state = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), votes(1, 1));
    assert_eq!(count(&rules, &[1, 2, 3], &vote_state), (3, 5, 3, true));
    assert_eq!(count(&rules, &[2, 3], &vote_state), (2, 5, 3, false));
}

///
#[test]
fn expected_votes_count_as_requested() {
    let rules = rules(5);
    let vote_state = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), expected(3));
    assert_eq!(count(&rules, &[1, 2], &vote_state), (2, 3, 2, true));
    let more = rules.apply(&vote_state, &set(&[1, 2, 3]), votes(1, 2));
    assert_eq!(count(&rules, &[1, 2, 3], &more), (4, 4, 3, true), "later votes are added");
    let raised = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), expected(7));
    assert_eq!(count(&rules, &[1, 2, 3], &raised), (3, 7, 4, false));
}

///
#[test]
fn nodes_that_leave_the_view_do_not_lower_quorum() {
    let rules = rules(5);
    let all = set(&[1, 2, 3, 4, 5]);
    let vote_state = rules.apply(&VoteState::default(), &all, expected(2));
    assert_eq!(count(&rules, &[1, 2, 3], &vote_state), (3, 2, 3, true));
    assert_eq!(count(&rules, &[1, 2], &vote_state), (2, 2, 3, false));
    let heavier = rules.apply(&vote_state, &all, votes(1, 2));
    assert_eq!(count(&rules, &[1, 2], &heavier), (3, 3, 4, false), "nor by other votes");
    assert!(!rules.is_in_force(&agreed(&[1, 2, 3], &vote_state), expected(2)));
    let asked = rules.apply(&vote_state, &set(&[1, 2, 3]), expected(2));
    assert_eq!(count(&rules, &[1, 2], &asked), (2, 2, 2, true), "unless it is requested again");
    let left = VoteState { removed: set(&[4, 5]), ..vote_state };
    assert_eq!(count(&rules, &[1, 2], &left), (2, 1, 2, true), "or leaves with its votes");
}

///
#[test]
fn requested_expected_votes_exclude_removed_nodes() {
    let rules = rules(5);
    let vote_state = VoteState { removed: set(&[4, 5]), ..VoteState::default() };
    assert!(rules.is_in_force(&agreed(&[1, 2, 3], &vote_state), expected(3)));
    let vote_state = rules.apply(&vote_state, &set(&[1, 2, 3]), expected(2));
    assert!(rules.is_in_force(&agreed(&[1, 2, 3], &vote_state), expected(2)));
    assert_eq!(count(&rules, &[1, 2], &vote_state), (2, 2, 2, true));
    let back = VoteState { removed: set(&[5]), ..vote_state };
    assert_eq!(count(&rules, &[1, 2, 3, 4], &back).1, 3, "one that comes back is expected");
}

///
#[test]
fn changes_that_the_original_refuses_are_refused() {
    let rules = rules(3);
    let all = agreed(&[1, 2, 3], &VoteState::default());
    let two = agreed(&[1, 2], &VoteState::default());
    let one = agreed(&[1], &VoteState::default());
    for (agreed, change, answer) in [
        (&all, expected(0), Err(VoteChangeError::Range(0))),
        (&all, votes(1, 0), Err(VoteChangeError::Range(0))),
        (&all, votes(1, u32::MAX), Err(VoteChangeError::Range(u32::MAX))),
        (&all, votes(9, 1), Err(VoteChangeError::NotConfigured(n(9)))),
        (&two, votes(3, 1), Err(VoteChangeError::NotMember(n(3)))),
        (&one, votes(1, 5), Err(VoteChangeError::NotQuorate)),
        (&all, expected(5), Ok(())),
        (&all, expected(6), Err(VoteChangeError::TooHigh { needed: 4, present: 3 })),
        (&one, expected(2), Err(VoteChangeError::TooHigh { needed: 2, present: 1 })),
        (&one, expected(1), Ok(())),
        (&all, expected(1), Ok(())),
        (&two, votes(1, 3), Ok(())),
    ] {
        assert_eq!(rules.check_change(agreed, change), answer, "{change:?}");
    }
}

///
#[test]
fn of_two_nodes_each_suffices_as_long_as_it_has_half_of_the_votes() {
    let rules = VoteRules { two_node: true, expected_votes: 1, ..rules(2) };
    let both = agreed(&[1, 2], &VoteState::default());
    assert_eq!(rules.check_change(&both, votes(1, 2)), Ok(()));
    let low = VoteChangeError::TooLow { needed: 1, present: 4 };
    assert_eq!(rules.check_change(&both, votes(1, 3)), Err(low));
}

///
#[test]
fn device_votes_are_present_and_not_expected() {
    let mut rules = rules(2);
    rules.expected_votes = 3;
    let alone = agreed(&[1], &VoteState::default());
    assert!(!rules.evaluate(&alone, 0).eligible);
    let with = rules.evaluate(&alone, 1);
    assert_eq!((with.present, with.expected, with.needed, with.eligible), (2, 3, 2, true));
}
