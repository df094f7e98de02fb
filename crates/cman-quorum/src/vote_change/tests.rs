//! Tests for votes that an administrator changes at run time, and for refused changes
//! . Unless a test says otherwise, each node is configured with one vote.
//!
//! A view is *eligible* if it has enough votes for quorum. A *removed* node has left the cluster
//! and given up its votes.

use super::*;
use crate::test_support::{agreed, n, rules, set, with_removed};
use VoteChangeError::{NotConfigured, NotMember, NotQuorate, Range, TooHigh, TooLow};

fn set_votes(node: u32, votes: u32) -> VoteChange {
    VoteChange::Votes { node: n(node), votes }
}

fn set_expected(votes: u32) -> VoteChange {
    VoteChange::Expected { votes }
}

#[derive(PartialEq, Eq, Debug)]
struct Tally {
    present: u32,
    expected: u32,
    needed: u32,
    eligible: bool,
}

/// Counts the votes of a view of `members`.
fn tally(rules: &VoteRules, members: &[u32], vote_state: &VoteState) -> Tally {
    let votes = rules.evaluate(&agreed(members, vote_state), NO_DEVICE);
    Tally {
        present: votes.present,
        expected: votes.expected,
        // The first entry is the current rule for counting votes.
        needed: votes.majorities[0].needed,
        eligible: votes.eligible,
    }
}

#[test]
fn votes_that_a_node_gains_are_expected_too() {
    let rules = rules(3);
    let state = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), set_votes(1, 3));

    let all = tally(&rules, &[1, 2, 3], &state);
    assert_eq!(all, Tally { present: 5, expected: 5, needed: 3, eligible: true });
    let n1_alone = tally(&rules, &[1], &state);
    assert_eq!(n1_alone, Tally { present: 3, expected: 5, needed: 3, eligible: true });
    let without_n1 = tally(&rules, &[2, 3], &state);
    assert_eq!(without_n1, Tally { present: 2, expected: 5, needed: 3, eligible: false });
}

#[test]
fn returning_to_the_configured_votes_leaves_no_trace() {
    let rules = rules(3);
    let raised = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), set_votes(1, 3));
    let restored = rules.apply(&raised, &set(&[1, 2, 3]), set_votes(1, 1));
    assert_eq!(restored, VoteState::default());
}

#[test]
fn votes_that_a_node_loses_are_still_expected() {
    let mut rules = rules(3);
    rules.votes.insert(n(1), 3);
    rules.expected_votes = 5;

    let state = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), set_votes(1, 1));

    let all = tally(&rules, &[1, 2, 3], &state);
    assert_eq!(all, Tally { present: 3, expected: 5, needed: 3, eligible: true });
    let without_n1 = tally(&rules, &[2, 3], &state);
    assert_eq!(without_n1, Tally { present: 2, expected: 5, needed: 3, eligible: false });
}

#[test]
fn expected_votes_count_as_requested() {
    let rules = rules(5);

    let lowered = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), set_expected(3));
    let two = tally(&rules, &[1, 2], &lowered);
    assert_eq!(two, Tally { present: 2, expected: 3, needed: 2, eligible: true });

    let raised = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), set_expected(7));
    let three = tally(&rules, &[1, 2, 3], &raised);
    assert_eq!(three, Tally { present: 3, expected: 7, needed: 4, eligible: false });
}

#[test]
fn votes_that_a_node_gains_later_are_added_to_the_requested_expected_votes() {
    let rules = rules(5);
    let lowered = rules.apply(&VoteState::default(), &set(&[1, 2, 3]), set_expected(3));
    let state = rules.apply(&lowered, &set(&[1, 2, 3]), set_votes(1, 2));

    let three = tally(&rules, &[1, 2, 3], &state);
    assert_eq!(three, Tally { present: 4, expected: 4, needed: 3, eligible: true });
}

/// The state of five nodes that were all present when the expected votes were set to 2. All five
/// keep their votes, so quorum must still need three.
fn two_expected_of_five_present() -> VoteState {
    rules(5).apply(&VoteState::default(), &set(&[1, 2, 3, 4, 5]), set_expected(2))
}

#[test]
fn quorum_needs_a_majority_of_the_nodes_that_were_present_at_the_request() {
    let rules = rules(5);
    let state = two_expected_of_five_present();

    let three = tally(&rules, &[1, 2, 3], &state);
    assert_eq!(three, Tally { present: 3, expected: 2, needed: 3, eligible: true });
    let two = tally(&rules, &[1, 2], &state);
    assert_eq!(two, Tally { present: 2, expected: 2, needed: 3, eligible: false });

    // When n1 gains a vote, quorum needs a majority of all six.
    let state = rules.apply(&state, &set(&[1, 2, 3, 4, 5]), set_votes(1, 2));
    let two = tally(&rules, &[1, 2], &state);
    assert_eq!(two, Tally { present: 3, expected: 3, needed: 4, eligible: false });
}

#[test]
fn repeating_the_request_after_nodes_have_failed_lowers_quorum() {
    let rules = rules(5);
    let state = two_expected_of_five_present();
    assert!(!rules.is_in_force(&agreed(&[1, 2, 3], &state), set_expected(2)));

    let repeated = rules.apply(&state, &set(&[1, 2, 3]), set_expected(2));

    let two = tally(&rules, &[1, 2], &repeated);
    assert_eq!(two, Tally { present: 2, expected: 2, needed: 2, eligible: true });
}

#[test]
fn removing_nodes_after_the_request_lowers_quorum() {
    // Three voters remain, so two are needed. The expected votes never fall below one.
    let state = VoteState { removed: set(&[4, 5]), ..two_expected_of_five_present() };
    let two = tally(&rules(5), &[1, 2], &state);
    assert_eq!(two, Tally { present: 2, expected: 1, needed: 2, eligible: true });
}

#[test]
fn requested_expected_votes_exclude_removed_nodes() {
    let rules = rules(5);
    let before = with_removed(&[4, 5]);
    assert!(rules.is_in_force(&agreed(&[1, 2, 3], &before), set_expected(3)));

    let state = rules.apply(&before, &set(&[1, 2, 3]), set_expected(2));
    assert!(rules.is_in_force(&agreed(&[1, 2, 3], &state), set_expected(2)));
    let two = tally(&rules, &[1, 2], &state);
    assert_eq!(two, Tally { present: 2, expected: 2, needed: 2, eligible: true });

    let n4_has_returned = VoteState { removed: set(&[5]), ..state };
    assert_eq!(tally(&rules, &[1, 2, 3, 4], &n4_has_returned).expected, 3);
}

/// Checks whether `members` of a cluster of three nodes may make the change.
fn check(members: &[u32], change: VoteChange) -> Result<(), VoteChangeError> {
    rules(3).check_change(&agreed(members, &VoteState::default()), change)
}

#[test]
fn a_number_out_of_range_is_refused() {
    assert_eq!(check(&[1, 2, 3], set_expected(0)), Err(Range(0)));
    assert_eq!(check(&[1, 2, 3], set_votes(1, 0)), Err(Range(0)));
    assert_eq!(check(&[1, 2, 3], set_votes(1, u32::MAX)), Err(Range(u32::MAX)));
}

#[test]
fn only_the_votes_of_a_member_of_an_eligible_view_can_be_changed() {
    assert_eq!(check(&[1, 2], set_votes(1, 3)), Ok(()));
    assert_eq!(check(&[1, 2, 3], set_votes(9, 1)), Err(NotConfigured(n(9))));
    assert_eq!(check(&[1, 2], set_votes(3, 1)), Err(NotMember(n(3))));
    assert_eq!(check(&[1], set_votes(1, 5)), Err(NotQuorate));
}

#[test]
fn expected_votes_are_refused_if_the_members_would_have_no_quorum() {
    assert_eq!(check(&[1, 2, 3], set_expected(1)), Ok(()));
    assert_eq!(check(&[1, 2, 3], set_expected(5)), Ok(()));
    assert_eq!(check(&[1, 2, 3], set_expected(6)), Err(TooHigh { needed: 4, present: 3 }));

    assert_eq!(check(&[1], set_expected(1)), Ok(()));
    assert_eq!(check(&[1], set_expected(2)), Err(TooHigh { needed: 2, present: 1 }));
}

/// With `two_node`, quorum always needs one vote. That must be at least half of the present votes,
/// rounded down, so the pair may have three votes but not four.
#[test]
fn a_two_node_cluster_may_have_at_most_three_votes() {
    let rules = VoteRules { two_node: true, expected_votes: 1, ..rules(2) };
    let both = agreed(&[1, 2], &VoteState::default());

    assert_eq!(rules.check_change(&both, set_votes(1, 2)), Ok(()));
    assert_eq!(rules.check_change(&both, set_votes(1, 3)), Err(TooLow { needed: 1, present: 4 }));
}

/// The cluster expects three votes: those of two nodes, and one of a quorum device.
#[test]
fn a_device_adds_to_the_present_votes_but_not_to_the_expected_ones() {
    let rules = VoteRules { expected_votes: 3, ..rules(2) };
    let alone = agreed(&[1], &VoteState::default());
    assert!(!rules.evaluate(&alone, NO_DEVICE).eligible);

    let device_votes = 1;
    let votes = rules.evaluate(&alone, device_votes);
    assert_eq!((votes.present, votes.expected, votes.needed), (2, 3, 2));
    assert!(votes.eligible);
}
