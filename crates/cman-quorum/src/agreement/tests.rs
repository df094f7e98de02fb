//! Tests for the vote state that the members of a *ballot*, which is a proposed view, agree on.
//!
//! A *count* (`Majority`) says how many votes each node has, and how many a quorum needs. A change
//! is *incomplete* while the state lists the earlier count beside the new one. A *removed* node has
//! given up its votes, whereas a *deleted* node is no longer in the configuration at all. A node
//! that has lost its state *abstains* from voting.
//!
//! A *declaration* is made when an administrator sets the expected votes on a minority, and thereby
//! says that the other nodes are off. It ends when all daemons that know it have stopped.

use super::*;
use crate::test_support::{agreed, n, rules, set, version, with_removed};

// The versions of successive ballots. Each test begins with `FIRST_BALLOT`.
const LONG_AGO: VoteVersion = version(3);
const RECENTLY: VoteVersion = version(4);
const FIRST_BALLOT: VoteVersion = version(9);
const SECOND_BALLOT: VoteVersion = version(10);
const THIRD_BALLOT: VoteVersion = version(11);

/// Runs a ballot in which each of the given nodes makes its own report.
fn run_ballot(
    rules: &VoteRules,
    ballot: VoteVersion,
    reports: &[(u32, VoteReport<'_>)],
    changes: &BallotVoteChanges,
) -> (VoteState, NodeSet) {
    let reports = reports.iter().map(|&(id, report)| (n(id), report)).collect();
    rules.agree(ballot, KnownVotes::of(&reports), changes)
}

/// Runs the first ballot among `members` that have all started with `state` on disk.
fn agree(
    rules: &VoteRules,
    members: &[u32],
    state: &VoteState,
    changes: &BallotVoteChanges,
) -> VoteState {
    let reports: Vec<_> = members.iter().map(|&id| (id, started_with(state))).collect();
    let (agreed_state, _) = run_ballot(rules, FIRST_BALLOT, &reports, changes);
    agreed_state
}

/// The report of a daemon that has just started, and has read this state from disk.
const fn started_with(vote_state: &VoteState) -> VoteReport<'_> {
    VoteReport { vote_state, abstains: false, declaration: None }
}

/// The report of a daemon that has been running since it installed a view with this state.
fn running_with(vote_state: &VoteState) -> VoteReport<'_> {
    VoteReport { declaration: vote_state.declared_in(), ..started_with(vote_state) }
}

const fn abstaining_with(vote_state: &VoteState) -> VoteReport<'_> {
    VoteReport { abstains: true, ..started_with(vote_state) }
}

fn no_changes() -> BallotVoteChanges {
    BallotVoteChanges::default()
}

fn expecting(votes: u32) -> BallotVoteChanges {
    BallotVoteChanges { vote_change: Some(VoteChange::Expected { votes }), ..no_changes() }
}

/// These nodes leave the cluster and give up their votes.
fn removing(nodes: &[u32]) -> BallotVoteChanges {
    BallotVoteChanges { departing: set(nodes), removing: set(nodes), ..no_changes() }
}

/// A switch to a configuration that keeps only the first `node_count` nodes.
fn shrinking_to(node_count: u32) -> BallotVoteChanges {
    BallotVoteChanges { next_rules: Some(rules(node_count)), ..no_changes() }
}

fn removed_long_ago(nodes: &[u32]) -> VoteState {
    VoteState { version: LONG_AGO, ..with_removed(nodes) }
}

fn satisfies_all_counts(state: &VoteState, nodes: &[u32]) -> bool {
    state.majorities.iter().all(|count| count.is_reached(&set(nodes), NO_DEVICE))
}

/// The votes that each count needs, with the earliest count first.
fn needed_votes(state: &VoteState) -> Vec<u32> {
    state.majorities.iter().map(|count| count.needed).collect()
}

#[test]
fn a_majority_removes_the_votes_of_leaving_nodes() {
    let rules = rules(5);
    let state = agree(&rules, &[1, 2, 3, 4, 5], &VoteState::default(), &removing(&[4, 5]));
    assert_eq!(state.version, FIRST_BALLOT);
    assert_eq!(state.removed, set(&[4, 5]));
    assert_eq!(needed_votes(&state), [3, 2], "three of five before, and two of three now");

    // n4 and n5 have stored the change, so the earlier count needs only one more vote.
    let state = rules.after_departure(&state, &set(&[4, 5]));
    assert_eq!(needed_votes(&state), [1, 2]);
}

#[test]
fn a_minority_cannot_remove_votes() {
    let initial = VoteState::default();
    assert_eq!(agree(&rules(5), &[1, 2], &initial, &removing(&[2])), initial);
}

#[test]
fn one_of_two_nodes_suffices_after_the_other_has_given_up_its_vote() {
    let state = agree(&rules(2), &[1, 2], &VoteState::default(), &removing(&[2]));
    let state = rules(2).after_departure(&state, &set(&[2]));
    assert!(satisfies_all_counts(&state, &[1]));
}

#[test]
fn a_deleted_node_is_needed_only_until_it_has_departed() {
    let state = agree(&rules(2), &[1, 2], &VoteState::default(), &shrinking_to(1));
    assert!(!satisfies_all_counts(&state, &[1]));

    let state = rules(1).after_departure(&state, &set(&[2]));
    assert!(satisfies_all_counts(&state, &[1]));
}

/// n1 is now the only configured node, but n2 may never have stored its own deletion.
#[test]
fn nothing_changes_while_a_deleted_node_that_a_count_needs_is_absent() {
    let state = agree(&rules(2), &[1, 2], &VoteState::default(), &shrinking_to(1));
    assert_eq!(agree(&rules(1), &[1], &state, &no_changes()), state);
}

/// Four removed nodes return, and are a majority of the seven. But n1, n2 and n3 may miss the new
/// view, and keep quorum by the earlier count.
#[test]
fn returning_nodes_need_the_earlier_majority() {
    let rules = rules(7);
    let before = removed_long_ago(&[4, 5, 6, 7]);

    let state = agree(&rules, &[1, 2, 3, 4, 5, 6, 7], &before, &no_changes());

    assert_eq!(state.removed, set(&[]));
    assert_eq!(state.majorities, [rules.majority(&before), rules.majority(&state)]);
    assert!(!satisfies_all_counts(&state, &[4, 5, 6, 7]));
}

/// A coordinator uses this prediction to avoid a ballot that would cost it quorum.
#[test]
fn the_votes_after_a_join_or_a_departure_are_predicted() {
    let rules = rules(4);
    let view = agreed(&[1, 2], &removed_long_ago(&[3, 4]));

    let after_join = rules.after_ballot(&view, &set(&[1, 2, 3, 4]), &no_changes(), NO_DEVICE);
    assert_eq!((after_join.expected, after_join.needed), (4, 3));
    assert!(after_join.eligible);

    let after_leave = rules.after_ballot(&view, &set(&[1, 2]), &removing(&[2]), NO_DEVICE);
    assert_eq!((after_leave.expected, after_leave.needed), (1, 1));
    assert!(after_leave.eligible);
}

#[test]
fn a_ballot_without_changes_keeps_the_state_and_its_version() {
    let state = removed_long_ago(&[4]);
    assert_eq!(agree(&rules(4), &[1, 2], &state, &no_changes()), state);

    let initial = VoteState::default();
    assert_eq!(agree(&rules(4), &[1, 2, 3, 4], &initial, &no_changes()), initial);
}

#[test]
fn the_newest_state_counts() {
    let older = removed_long_ago(&[2]);
    let newer = VoteState { version: RECENTLY, ..with_removed(&[3]) };
    let reports = [(1, started_with(&older)), (2, started_with(&newer))];

    let (state, _) = run_ballot(&rules(3), FIRST_BALLOT, &reports, &no_changes());
    assert_eq!(state, newer);
}

/// The new version outranks any competing state that a failed ballot has left behind.
#[test]
fn a_majority_gives_an_incomplete_change_a_new_version() {
    let rules = rules(5);
    let mut incomplete = agree(&rules, &[1, 2, 3, 4, 5], &VoteState::default(), &removing(&[5]));
    incomplete.version = LONG_AGO;

    assert_eq!(agree(&rules, &[1, 2, 3], &incomplete, &no_changes()).version, FIRST_BALLOT);
    assert_eq!(agree(&rules, &[1, 2], &incomplete, &no_changes()), incomplete, "no majority");

    let complete = rules.complete(&incomplete);
    assert_eq!(agree(&rules, &[1, 2, 3], &complete, &no_changes()), complete);
}

#[test]
fn all_nodes_together_satisfy_even_a_count_that_needs_more_votes_than_exist() {
    let rules = rules(3);
    let nine_of_two_votes = Majority::new(9, [(n(1), 1), (n(2), 1)].into_iter());
    let stuck =
        VoteState { version: LONG_AGO, majorities: vec![nine_of_two_votes], ..Default::default() };

    let state = agree(&rules, &[1, 2, 3], &stuck, &no_changes());
    assert!(satisfies_all_counts(&state, &[1, 2, 3]));
    assert_eq!(agree(&rules, &[1, 2], &stuck, &no_changes()), stuck, "n3 is absent");
}

/// n1, n2 and n3 lower the expected votes, so that two of them are a quorum. If n3 then meets the
/// nodes that were absent, those must not get their votes back and form a second quorum.
#[test]
fn lowered_expected_votes_do_not_allow_two_majorities() {
    let rules = rules(5);
    let lowered = agree(&rules, &[1, 2, 3], &VoteState::default(), &expecting(3));
    let lowered = rules.complete(&lowered);
    assert_eq!(lowered.declaration, None);
    assert!(rules.is_majority(&lowered, &set(&[1, 2])));

    assert_eq!(agree(&rules, &[3, 4, 5], &lowered, &no_changes()), lowered);
    assert!(!rules.is_majority(&lowered, &set(&[3, 4, 5])));
}

/// The voting members must be a majority, so that one of them knows the newest state.
#[test]
fn a_member_abstains_until_the_others_are_a_majority_or_all_nodes_are_present() {
    let initial = VoteState::default();
    let still_abstaining = |voting: &[u32], abstaining: &[u32]| {
        let mut reports = Vec::new();
        reports.extend(voting.iter().map(|&id| (id, started_with(&initial))));
        reports.extend(abstaining.iter().map(|&id| (id, abstaining_with(&initial))));
        let (_, nodes) = run_ballot(&rules(5), FIRST_BALLOT, &reports, &no_changes());
        nodes
    };

    // The first list has the members that vote, and the second those that abstain.
    assert_eq!(still_abstaining(&[1, 2], &[3, 4]), set(&[3, 4]));
    assert_eq!(still_abstaining(&[1, 2, 5], &[3]), set(&[]));
    assert_eq!(still_abstaining(&[], &[1, 2, 3, 4, 5]), set(&[]));
}

/// An administrator who made the request on a majority has not said that any node is off, even if
/// only two of five are left by the time of the ballot.
#[test]
fn expected_votes_that_were_requested_on_a_majority_are_no_declaration() {
    let initial = VoteState::default();

    let requested_on_minority = expecting(2);
    assert_eq!(agree(&rules(5), &[1, 2], &initial, &requested_on_minority).version, FIRST_BALLOT);

    let requested_on_majority = BallotVoteChanges { from_eligible_view: true, ..expecting(2) };
    assert_eq!(agree(&rules(5), &[1, 2], &initial, &requested_on_majority), initial);
}

/// The administrator only knew that the other nodes were off at that time.
#[test]
fn a_declaration_holds_until_all_its_members_have_restarted() {
    let rules = rules(5);
    let before = removed_long_ago(&[5]);
    let declared = agree(&rules, &[1, 2], &before, &expecting(2));
    assert_eq!(declared.without_declaration(), Some(&before));

    let one_restarted = [(1, running_with(&declared)), (2, started_with(&declared))];
    let (state, _) = run_ballot(&rules, SECOND_BALLOT, &one_restarted, &no_changes());
    assert_eq!(state, declared);

    let both_restarted = [(1, started_with(&declared)), (2, started_with(&declared))];
    let (state, _) = run_ballot(&rules, SECOND_BALLOT, &both_restarted, &no_changes());
    assert_eq!(state, before);
}

/// The new version outranks the declaration that n1 and n2 still have on disk.
#[test]
fn a_majority_gives_the_state_before_an_ended_declaration_a_new_version() {
    let rules = rules(5);
    let before = removed_long_ago(&[5]);
    let declared = agree(&rules, &[1, 2], &before, &expecting(2));

    let reports =
        [(1, started_with(&declared)), (2, started_with(&declared)), (3, started_with(&before))];
    let (state, _) = run_ballot(&rules, SECOND_BALLOT, &reports, &no_changes());
    assert_eq!(state, VoteState { version: SECOND_BALLOT, ..before });
}

/// n1 of five nodes runs alone on a declaration, and the others return one by one.
#[test]
fn a_majority_by_the_earlier_state_needs_no_declaration() {
    let rules = rules(5);
    let initial = VoteState::default();
    let declared = agree(&rules, &[1], &initial, &expecting(1));

    // n2 returns. Two of five are not a majority, so the declaration stays.
    let reports = [(1, running_with(&declared)), (2, started_with(&initial))];
    let (state, _) = run_ballot(&rules, SECOND_BALLOT, &reports, &no_changes());
    assert_eq!(state.declared_in(), Some(FIRST_BALLOT));
    let state = rules.complete(&state);

    // n3 returns. This is an ordinary change, which a majority by the initial count must store.
    let reports =
        [(1, running_with(&state)), (2, running_with(&state)), (3, started_with(&initial))];
    let (state, _) = run_ballot(&rules, THIRD_BALLOT, &reports, &no_changes());
    assert_eq!(state.declaration, None);
    assert!(state.majorities.contains(&rules.majority(&initial)));
}

/// n1 has lost its state, makes a declaration alone, and then restarts.
#[test]
fn a_node_that_lost_its_state_votes_only_while_its_declaration_holds() {
    let rules = rules(3);
    let initial = VoteState::default();

    let reports = [(1, abstaining_with(&initial))];
    let (declared, abstaining) = run_ballot(&rules, FIRST_BALLOT, &reports, &expecting(1));
    assert_eq!(abstaining, set(&[]));
    assert_eq!(declared.without_declaration(), None, "n1 has no state to fall back on");

    let after_restart = [(1, started_with(&declared)), (2, started_with(&initial))];
    let (state, abstaining) = run_ballot(&rules, SECOND_BALLOT, &after_restart, &no_changes());
    assert_eq!(state, initial);
    assert_eq!(abstaining, set(&[1]));
}

/// Two of five nodes run on a declaration. Once the other three are deleted, no node is absent, and
/// there is nothing left to declare.
#[test]
fn a_declaration_is_dropped_when_all_absent_nodes_are_deleted() {
    let rules = rules(5);
    let declared = agree(&rules, &[1, 2], &VoteState::default(), &expecting(2));
    let reports = [(1, running_with(&declared)), (2, running_with(&declared))];

    let (state, _) = run_ballot(&rules, SECOND_BALLOT, &reports, &shrinking_to(2));

    assert_eq!(state.declaration, None);
}

/// The absent n3 stays in the configuration, so the declaration is still needed. But the state from
/// before the declaration belongs to the old configuration, and must not be used again.
#[test]
fn a_declaration_forgets_the_earlier_state_when_only_some_absent_nodes_are_deleted() {
    let rules = rules(5);
    let declared = agree(&rules, &[1, 2], &VoteState::default(), &expecting(2));
    let reports = [(1, running_with(&declared)), (2, running_with(&declared))];

    let (state, _) = run_ballot(&rules, SECOND_BALLOT, &reports, &shrinking_to(3));

    let declaration = state.declaration.expect("n3 is still absent");
    assert_eq!(declaration.before, None);
}

/// n2 knows of a change that n1 had missed when it made its declaration.
#[test]
fn the_state_before_a_declaration_is_the_newest_that_a_member_knows() {
    let rules = rules(7);
    let missed = removed_long_ago(&[1, 2]);
    let declared = agree(&rules, &[1], &VoteState::default(), &expecting(1));

    let reports = [(1, running_with(&declared)), (2, started_with(&missed))];
    let (state, _) = run_ballot(&rules, SECOND_BALLOT, &reports, &no_changes());
    assert_eq!(state.without_declaration(), Some(&missed));
}
