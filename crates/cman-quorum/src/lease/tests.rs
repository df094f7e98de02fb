//! Each rule of the lease by itself. The simulator tests them together.

use super::{GrantTable, MemberLease, SendTimes};
use crate::{
    Timing, ViewVotes, VoteRules,
    test_support::{agreed, rules, set},
};
use cman_types::{Incarnation, Instant, MemberId, NodeId, Salt, VoteState};
use core::time::Duration;

const TOKEN: Duration = Duration::from_secs(2);

fn timing() -> Timing {
    Timing::new(TOKEN)
}

fn at(ms: u64) -> Instant {
    Instant::ZERO + Duration::from_millis(100_000 + ms)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn member_id(id: u32) -> MemberId {
    let node = NodeId::new(id).unwrap();
    MemberId { node, incarnation: Incarnation(u64::from(id)), salt: Salt::default() }
}

fn view(rules: &VoteRules, members: &[u32], removed: &[u32]) -> ViewVotes {
    let vote_state = VoteState { removed: set(removed), ..VoteState::default() };
    rules.evaluate(&agreed(members, &vote_state), 0)
}

/// A hub in a new view that has sent one heartbeat.
fn hub() -> (GrantTable, u64) {
    let mut grants = GrantTable::default();
    grants.forget_grants(at(0));
    let number = grants.next_heartbeat(at(0));
    (grants, number)
}

///
#[test]
fn a_lease_counts_from_the_sending_of_the_heartbeat_that_a_quorum_answered() {
    let (rules, timing) = (rules(3), timing());
    let votes = view(&rules, &[1, 2, 3], &[]);
    let (mut grants, number) = hub();
    assert_eq!(grants.update_lease(at(5), member_id(1), true, &votes, &timing), Instant::ZERO);
    grants.record_reply(at(400), member_id(2), Some(number), &votes, &timing);
    let end = grants.update_lease(at(400), member_id(1), true, &votes, &timing);
    assert_eq!(end, at(0) + timing.shortened(timing.lease));
}

///
#[test]
fn a_hub_that_may_not_grant_does_not_count_itself() {
    let (rules, timing) = (rules(3), timing());
    let votes = view(&rules, &[1, 2, 3], &[]);
    let (mut grants, number) = hub();
    grants.record_reply(at(5), member_id(2), Some(number), &votes, &timing);
    assert_eq!(grants.update_lease(at(5), member_id(1), false, &votes, &timing), Instant::ZERO);
}

///
#[test]
fn a_reply_without_a_grant_adds_no_vote_but_may_get_a_lease() {
    let (rules, timing) = (rules(3), timing());
    let votes = view(&rules, &[1, 2, 3], &[]);
    let (mut grants, _) = hub();
    grants.record_reply(at(5), member_id(2), None, &votes, &timing);
    assert_eq!(grants.update_lease(at(5), member_id(1), true, &votes, &timing), Instant::ZERO);
    assert_eq!(
        grants.outstanding_leases(at(105), |_| true),
        [(member_id(2).node, timing.lease - ms(100))]
    );
}

/// an administrator can lower the token while leases run.
#[test]
fn a_shorter_lease_ends_no_longer_one_that_was_given_before() {
    let (rules, long, short) = (rules(3), timing(), Timing::new(TOKEN / 10));
    let votes = view(&rules, &[1, 2, 3], &[]);
    let (mut grants, number) = hub();
    grants.record_reply(at(0), member_id(2), Some(number), &votes, &long);
    grants.record_reply(at(100), member_id(2), Some(number), &votes, &short);
    let left = long.lease - ms(100);
    assert_eq!(grants.outstanding_leases(at(100), |_| true), [(member_id(2).node, left)]);
}

///
#[test]
fn a_node_with_an_unknown_past_grants_only_in_a_view_of_all_nodes() {
    let mut lease = MemberLease::new(at(1000));
    lease.enter_view(at(0), true, false);
    assert!(!lease.may_grant(at(0)) && lease.may_grant(at(1000)));
    assert_eq!(lease.unknown_promise_left(at(0)), ms(1000), "leases outlast the install");
    lease.enter_view(at(10), true, true);
    assert!(lease.may_grant(at(10)), "no other node can have a lease");
    assert_eq!(lease.unknown_promise_left(at(10)), ms(990), "one of them, that leaves, can");
    lease.enter_view(at(20), true, true);
    assert_eq!(lease.unknown_promise_left(at(20)), ms(980));
    lease.enter_view(at(30), true, false);
    assert!(lease.may_grant(at(30)), "the proposer waited for those that are not here any more");
    assert_eq!(lease.unknown_promise_left(at(30)), ms(970), "but not for those that stay");
}

///
#[test]
fn grants_of_another_view_do_not_count() {
    let (rules, timing) = (rules(3), timing());
    let votes = view(&rules, &[1, 2, 3], &[]);
    let (mut grants, number) = hub();
    grants.record_reply(at(5), member_id(2), Some(number), &votes, &timing);
    grants.forget_grants(at(10));
    assert_eq!(grants.update_lease(at(10), member_id(1), true, &votes, &timing), Instant::ZERO);
    assert_eq!(
        grants.outstanding_leases(at(10), |_| true).len(),
        1,
        "but the lease given out is still reported"
    );
}

///
#[test]
fn a_lease_needs_earlier_majorities_too() {
    let timing = timing();
    let (before, after) = (view(&rules(2), &[1, 2], &[]), view(&rules(5), &[1, 2, 3, 4, 5], &[]));
    let mut votes = after;
    votes.majorities.extend(before.majorities);
    let (mut grants, number) = hub();
    for member in [3, 4, 5] {
        grants.record_reply(at(5), member_id(member), Some(number), &votes, &timing);
    }
    assert_eq!(grants.update_lease(at(5), member_id(1), true, &votes, &timing), Instant::ZERO);
    grants.record_reply(at(6), member_id(2), Some(number), &votes, &timing);
    assert!(grants.update_lease(at(6), member_id(1), true, &votes, &timing) > at(6));
}

///
#[test]
fn the_newest_grant_of_each_member_counts_and_no_other() {
    let (rules, timing) = (rules(5), timing());
    let votes = view(&rules, &[1, 2, 3, 4, 5], &[]);
    let (mut grants, first) = hub();
    let second = grants.next_heartbeat(at(200));
    let third = grants.next_heartbeat(at(400));
    let answers = [(2, first), (3, second), (2, third), (3, first), (4, second), (2, third)];
    for (member, number) in answers {
        grants.record_reply(at(500), member_id(member), Some(number), &votes, &timing);
    }
    // 1 itself now, 2 the third, 3 and 4 the second: three votes of five answer the second.
    let end = grants.update_lease(at(500), member_id(1), true, &votes, &timing);
    assert_eq!(end, at(200) + timing.shortened(timing.lease));
    grants.record_reply(at(500), member_id(4), Some(third), &votes, &timing);
    let end = grants.update_lease(at(500), member_id(1), true, &votes, &timing);
    assert_eq!(end, at(400) + timing.shortened(timing.lease));
}

#[test]
fn of_frames_with_the_same_name_the_first_one_counts() {
    let mut sent = SendTimes::default();
    for (name, time) in [((4, 0), 1), ((4, 1), 2), ((4, 1), 3), ((5, 0), 4)] {
        sent.record(name, at(time));
    }
    let times = [(4, 0), (4, 1), (4, 2), (5, 0)].map(|name| sent.sent_at(name));
    assert_eq!(times, [Some(at(1)), Some(at(2)), None, Some(at(4))]);
}

///
#[test]
fn a_starting_node_grants_when_the_promises_before_it_have_ended() {
    let timing = timing();
    let mut lease = MemberLease::new(at(0));
    assert!(lease.may_grant(at(0)), "it never ran");
    lease.promise(member_id(1), at(100), &timing);
    lease.promise(member_id(2), at(50), &timing);
    assert_eq!(lease.promised_until(), at(1600));
    lease.extend_to(at(1700));
    let next = MemberLease::new(lease.promised_until());
    assert!(!next.may_grant(at(1699)) && next.may_grant(at(1700)), "a hub gave leases, too");
    assert_eq!(next.promised_until(), at(1700), "it may restart again at once");
}

///
#[test]
fn a_member_counts_from_its_own_sending() {
    let timing = timing();
    let mut lease = MemberLease::new(at(0));
    lease.extend_by_heartbeat(member_id(1), at(100), ms(1000), &timing);
    assert_eq!(lease.end(), at(100) + timing.shortened(ms(1000)));
    lease.extend_by_heartbeat(member_id(1), at(900), Duration::ZERO, &timing);
    assert_eq!(lease.end(), at(100) + timing.shortened(ms(1000)), "no lease, no change");
}

#[test]
fn a_hub_is_reported_as_long_as_its_leases_may_run() {
    let timing = timing();
    // This node has just started: it gets a lease before it grants.
    let mut lease = MemberLease::new(at(0));
    lease.extend_by_heartbeat(member_id(1), at(100), ms(1000), &timing);
    lease.promise(member_id(2), at(300), &timing);
    let left = |lease: &MemberLease, now| lease.promises_left(now).collect::<Vec<_>>();
    let received = (at(100) + timing.shortened(ms(1000))).since(at(400));
    assert_eq!(
        left(&lease, at(400)),
        [(member_id(1), received), (member_id(2), timing.lease - ms(100))]
    );
    assert_eq!(left(&lease, at(1799)), [(member_id(2), ms(1))]);
    assert_eq!(left(&lease, at(1800)), []);
}

#[test]
fn a_lease_runs_on_in_a_view_that_can_have_quorum() {
    let timing = timing();
    let mut lease = MemberLease::new(at(0));
    lease.extend_by_heartbeat(member_id(1), at(400), timing.lease, &timing);
    let end = lease.end();
    lease.enter_view(at(500), true, false);
    assert_eq!(lease.end(), end);
    lease.enter_view(at(500), false, false);
    assert_eq!(lease.end(), Instant::ZERO);
}
