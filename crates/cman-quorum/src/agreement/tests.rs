use super::*;
use crate::test_support::{agreed, n, rules, set, version};

/// What these nodes agree on, when each reports this state.
fn agree(
    rules: &VoteRules,
    nodes: &[u32],
    state: &VoteState,
    changes: &BallotVoteChanges,
) -> VoteState {
    let reports: Vec<_> = nodes.iter().map(|&id| (id, stored(state))).collect();
    ballot(rules, 9, &reports, changes).0
}

fn ballot(
    rules: &VoteRules,
    epoch: u64,
    reports: &[(u32, VoteReport<'_>)],
    changes: &BallotVoteChanges,
) -> (VoteState, NodeSet) {
    let reports = reports.iter().map(|&(id, report)| (n(id), report)).collect();
    rules.agree(version(epoch), KnownVotes::of(&reports), changes)
}

/// The report of a node that has just started with this state.
const fn stored(vote_state: &VoteState) -> VoteReport<'_> {
    VoteReport { vote_state, abstains: false, declaration: None }
}

/// The report of a node that has installed a view with this state.
fn installed(vote_state: &VoteState) -> VoteReport<'_> {
    VoteReport { declaration: vote_state.declared_in(), ..stored(vote_state) }
}

const fn abstaining(vote_state: &VoteState) -> VoteReport<'_> {
    VoteReport { abstains: true, ..stored(vote_state) }
}

fn expecting(votes: u32) -> BallotVoteChanges {
    BallotVoteChanges { vote_change: Some(VoteChange::Expected { votes }), ..Default::default() }
}

fn is_reached(majorities: &[Majority], nodes: &NodeSet) -> bool {
    majorities.iter().all(|majority| majority.is_reached(nodes, 0))
}

fn removing(nodes: &[u32]) -> BallotVoteChanges {
    let nodes = set(nodes);
    BallotVoteChanges { departing: nodes.clone(), removing: nodes, ..BallotVoteChanges::default() }
}

#[test]
fn a_majority_removes_the_votes_of_leaving_nodes() {
    let (rules, start) = (rules(5), VoteState::default());
    let state = agree(&rules, &[1, 2, 3, 4, 5], &start, &removing(&[4, 5]));
    assert_eq!((state.version, &state.removed), (version(9), &set(&[4, 5])));
    assert_eq!(state.majorities.iter().map(|count| count.needed).collect::<Vec<_>>(), [3, 2]);
    let after = rules.after_departure(&state, &set(&[4, 5]));
    assert_eq!(after.majorities.iter().map(|count| count.needed).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(agree(&rules, &[1, 2], &start, &removing(&[2])), start, "no majority");
}

#[test]
fn the_last_two_nodes_leave_one_after_the_other() {
    let rules = rules(2);
    let state = agree(&rules, &[1, 2], &VoteState::default(), &removing(&[2]));
    let after = rules.after_departure(&state, &set(&[2]));
    assert!(is_reached(&after.majorities, &set(&[1])));
}

/// A node that is not configured any more leaves after the switch.
#[test]
fn a_deleted_node_is_not_waited_for() {
    let next_rules = Some(rules(1));
    let changes = BallotVoteChanges { next_rules, ..BallotVoteChanges::default() };
    let state = agree(&rules(2), &[1, 2], &VoteState::default(), &changes);
    assert!(!is_reached(&state.majorities, &set(&[1])));
    let after = rules(1).after_departure(&state, &set(&[2]));
    assert!(is_reached(&after.majorities, &set(&[1])));
}

/// Node 2 may never have stored the change, and act by the earlier count.
#[test]
fn all_configured_nodes_need_a_deleted_one() {
    let next_rules = Some(rules(1));
    let changes = BallotVoteChanges { next_rules, ..BallotVoteChanges::default() };
    let state = agree(&rules(2), &[1, 2], &VoteState::default(), &changes);
    assert_eq!(agree(&rules(1), &[1], &state, &BallotVoteChanges::default()), state);
}

/// 1, 2 and 3 may have missed the view, and act by the old count.
#[test]
fn returning_nodes_need_the_earlier_majority() {
    let rules = rules(7);
    let removed = set(&[4, 5, 6, 7]);
    let removed = VoteState { version: version(3), removed, ..VoteState::default() };
    let all = [1, 2, 3, 4, 5, 6, 7];
    let state = agree(&rules, &all, &removed, &BallotVoteChanges::default());
    assert_eq!(state.removed, set(&[]));
    assert_eq!(state.majorities, [&removed, &state].map(|state| rules.majority(state)));
    assert!(!is_reached(&state.majorities, &set(&[4, 5, 6, 7])));
}

/// what must be confirmed after a join is known before it.
#[test]
fn joining_nodes_are_expected_from_the_join_on() {
    let rules = rules(4);
    let removed = VoteState { removed: set(&[3, 4]), version: version(3), ..Default::default() };
    let present = agreed(&[1, 2], &removed);
    let none = BallotVoteChanges::default();
    let next = rules.after_ballot(&present, &set(&[1, 2, 3, 4]), &none, 0);
    assert_eq!((next.expected, next.needed, next.eligible), (4, 3, true));
    let gone = rules.after_ballot(&present, &set(&[1, 2]), &removing(&[2]), 0);
    assert_eq!((gone.expected, gone.needed, gone.eligible), (1, 1, true));
}

#[test]
fn nothing_changes_without_a_reason() {
    let state = VoteState { removed: set(&[4]), version: version(3), ..VoteState::default() };
    assert_eq!(agree(&rules(4), &[1, 2], &state, &BallotVoteChanges::default()), state);
    let start = VoteState::default();
    assert_eq!(agree(&rules(4), &[1, 2, 3, 4], &start, &BallotVoteChanges::default()), start);
}

#[test]
fn the_newest_state_counts() {
    let old = VoteState { version: version(3), removed: set(&[2]), ..VoteState::default() };
    let new = VoteState { version: version(4), removed: set(&[3]), ..VoteState::default() };
    let reports = [(1, stored(&old)), (2, stored(&new))];
    let (agreed, _) = ballot(&rules(3), 9, &reports, &BallotVoteChanges::default());
    assert_eq!(agreed, new);
}

///
#[test]
fn an_incomplete_change_gets_the_version_of_each_ballot_of_a_majority() {
    let (rules, none) = (rules(5), BallotVoteChanges::default());
    let state = agree(&rules, &[1, 2, 3, 4, 5], &VoteState::default(), &removing(&[5]));
    let early = VoteState { version: version(3), ..state };
    assert_eq!(agree(&rules, &[1, 2, 3], &early, &none).version, version(9));
    assert_eq!(agree(&rules, &[1, 2], &early, &none), early, "no majority");
    let complete = rules.complete(&early);
    assert_eq!(agree(&rules, &[1, 2, 3], &complete, &none), complete);
}

///
#[test]
fn expected_votes_declare_nothing_if_they_were_set_in_an_eligible_view() {
    let (rules, start) = (rules(5), VoteState::default());
    let vote_change = Some(VoteChange::Expected { votes: 2 });
    let declared = BallotVoteChanges { vote_change, ..BallotVoteChanges::default() };
    assert_eq!(agree(&rules, &[1, 2], &start, &declared).version, version(9));
    let late = BallotVoteChanges { from_eligible_view: true, ..declared };
    assert_eq!(agree(&rules, &[1, 2], &start, &late), start);
}

/// A count that no nodes can reach any more does not stop all of them together.
#[test]
fn all_nodes_together_may_always_act() {
    let rules = rules(3);
    let unreachable = Majority::new(9, [(n(1), 1), (n(2), 1)].into_iter());
    let majorities = vec![unreachable];
    let state = VoteState { version: version(3), majorities, ..VoteState::default() };
    let agreed = agree(&rules, &[1, 2, 3], &state, &BallotVoteChanges::default());
    assert!(is_reached(&agreed.majorities, &set(&[1, 2, 3])));
    assert_eq!(agree(&rules, &[1, 2], &state, &BallotVoteChanges::default()), state);
}

///
#[test]
fn a_member_abstains_until_a_majority_without_it_or_all_nodes_admit_it() {
    let (start, none) = (VoteState::default(), BallotVoteChanges::default());
    let still_abstaining = |voting: &[u32], lost: &[u32]| {
        let voting = voting.iter().map(|&id| (id, stored(&start)));
        let reports: Vec<_> =
            voting.chain(lost.iter().map(|&id| (id, abstaining(&start)))).collect();
        ballot(&rules(5), 9, &reports, &none).1
    };
    assert_eq!(still_abstaining(&[1, 2], &[3, 4]), set(&[3, 4]));
    assert_eq!(still_abstaining(&[1, 2, 5], &[3]), set(&[]));
    assert_eq!(still_abstaining(&[], &[1, 2, 3, 4, 5]), set(&[]));
}

///
#[test]
fn a_declaration_holds_while_a_member_has_installed_it() {
    let (rules, none) = (rules(5), BallotVoteChanges::default());
    let before = VoteState { version: version(3), removed: set(&[5]), ..VoteState::default() };
    let declared = agree(&rules, &[1, 2], &before, &expecting(2));
    assert_eq!(declared.without_declaration(), Some(&before));
    let one_restarted = [(1, installed(&declared)), (2, stored(&declared))];
    assert_eq!(ballot(&rules, 10, &one_restarted, &none).0, declared);
    let both_restarted = [(1, stored(&declared)), (2, stored(&declared))];
    assert_eq!(ballot(&rules, 10, &both_restarted, &none).0, before);
    let majority = [(1, stored(&declared)), (2, stored(&declared)), (3, stored(&before))];
    let replaced = VoteState { version: version(10), ..before.clone() };
    assert_eq!(ballot(&rules, 10, &majority, &none).0, replaced, "it outranks the stored state");
}

///
#[test]
fn a_majority_by_the_earlier_state_needs_no_declaration() {
    let (rules, none, start) = (rules(5), BallotVoteChanges::default(), VoteState::default());
    let declared = agree(&rules, &[1], &start, &expecting(1));
    let (two, _) = ballot(&rules, 10, &[(1, installed(&declared)), (2, stored(&start))], &none);
    assert_eq!(two.declared_in(), Some(version(9)));
    let two = rules.complete(&two);
    let three = [(1, installed(&two)), (2, installed(&two)), (3, stored(&start))];
    let (three, _) = ballot(&rules, 11, &three, &none);
    assert_eq!(three.declaration, None);
    assert!(three.majorities.contains(&rules.majority(&start)), "until a majority has stored it");
}

///
#[test]
fn a_declaration_does_not_bring_back_a_lost_state() {
    let (rules, none, start) = (rules(3), BallotVoteChanges::default(), VoteState::default());
    let (declared, admitted) = ballot(&rules, 9, &[(1, abstaining(&start))], &expecting(1));
    assert_eq!((declared.without_declaration(), admitted), (None, set(&[])));
    let restarted = [(1, stored(&declared)), (2, stored(&start))];
    assert_eq!(ballot(&rules, 10, &restarted, &none), (start.clone(), set(&[1])));
}

///
#[test]
fn a_declaration_ends_when_the_absent_nodes_are_deleted() {
    let declared = agree(&rules(5), &[1, 2], &VoteState::default(), &expecting(2));
    let switch_to = |nodes| {
        let changes = BallotVoteChanges { next_rules: Some(rules(nodes)), ..Default::default() };
        ballot(&rules(5), 10, &[(1, installed(&declared)), (2, installed(&declared))], &changes).0
    };
    assert_eq!(switch_to(2).declaration, None);
    assert_eq!(switch_to(3).without_declaration(), None, "3, 4 and 5 could still act");
}

/// node 2 knows a change that node 1 had missed before its declaration.
#[test]
fn the_state_before_a_declaration_is_the_newest_that_a_member_knows() {
    let (rules, none) = (rules(7), BallotVoteChanges::default());
    let missed = VoteState { version: version(3), removed: set(&[1, 2]), ..VoteState::default() };
    let declared = agree(&rules, &[1], &VoteState::default(), &expecting(1));
    let (next, _) = ballot(&rules, 10, &[(1, installed(&declared)), (2, stored(&missed))], &none);
    assert_eq!(next.without_declaration(), Some(&missed));
}

/// node 3 has met the nodes that were absent.
#[test]
fn lowered_expected_votes_give_no_two_majorities() {
    let (rules, start) = (rules(5), VoteState::default());
    let lowered = rules.complete(&agree(&rules, &[1, 2, 3], &start, &expecting(3)));
    assert_eq!(lowered.declaration, None);
    assert!(rules.is_majority(&lowered, &set(&[1, 2])));
    assert_eq!(agree(&rules, &[3, 4, 5], &lowered, &BallotVoteChanges::default()), lowered);
    assert!(!rules.is_majority(&lowered, &set(&[3, 4, 5])));
}
