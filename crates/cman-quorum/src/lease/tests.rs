//! Tests each rule of the quorum lease by itself. The simulator tests them together.
//!
//! A *hub* is the member that sends heartbeats. A member can answer with a *grant*, which lets the
//! hub count its vote for the length of one lease, and which the member remembers as a *promise*.
//! With grants from a majority the hub has a lease, which it passes on to the members. A new *view*
//! (an agreed list of members) must wait for the leases of the nodes that it leaves out.

use super::{GrantTable, MemberLease, SendTimes};
use crate::{
    Timing, ViewVotes,
    test_support::{agreed, rules},
};
use cman_types::{Incarnation, Instant, MemberId, NodeId, Salt, VoteState};
use core::time::Duration;

const TOKEN_TIMEOUT: Duration = Duration::from_secs(2);
/// The length of a lease with `TOKEN_TIMEOUT`.
const LEASE_MS: u64 = 1500;
const NO_LEASE: Instant = Instant::ZERO;

fn timing() -> Timing {
    Timing::new(TOKEN_TIMEOUT)
}

/// A time in milliseconds after the start of the test. The test starts well after `Instant::ZERO`,
/// because that stands for `NO_LEASE`.
fn at(time_ms: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(100) + ms(time_ms)
}

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn member(id: u32) -> MemberId {
    let node = NodeId::new(id).unwrap();
    MemberId { node, incarnation: Incarnation(u64::from(id)), salt: Salt::default() }
}

/// The votes of a cluster in which all nodes are members, and each has one vote.
fn votes_of_cluster(size: u32) -> ViewVotes {
    let members: Vec<u32> = (1..=size).collect();
    let device_votes = 0;
    rules(size).evaluate(&agreed(&members, &VoteState::default()), device_votes)
}

/// The end of a hub's lease that runs from `start`. It is shortened to allow for clock drift.
fn lease_from(start: Instant) -> Instant {
    start + timing().shortened(timing().lease)
}

/// Node 1, as the hub of a new view.
struct Hub {
    table: GrantTable,
    votes: ViewVotes,
    timing: Timing,
    may_grant: bool,
}

impl Hub {
    fn of_cluster(size: u32) -> Self {
        Self {
            table: GrantTable::default(),
            votes: votes_of_cluster(size),
            timing: timing(),
            may_grant: true,
        }
    }

    fn send_heartbeat(&mut self, now: Instant) -> u64 {
        self.table.next_heartbeat(now)
    }

    fn receive_grant(&mut self, now: Instant, from: MemberId, heartbeat: u64) {
        self.table.record_reply(now, from, Some(heartbeat), &self.votes, &self.timing);
    }

    fn receive_reply_without_grant(&mut self, now: Instant, from: MemberId) {
        self.table.record_reply(now, from, None, &self.votes, &self.timing);
    }

    fn lease_end(&mut self, now: Instant) -> Instant {
        self.table.update_lease(now, member(1), self.may_grant, &self.votes, &self.timing)
    }

    /// How much longer each lease that the hub has given to a member may last.
    fn given_leases(&self, now: Instant) -> Vec<(NodeId, Duration)> {
        self.table.outstanding_leases(now, |_| true)
    }
}

/// The member's promise began at some time after the heartbeat was sent, and the hub cannot know
/// when.
#[test]
fn a_hubs_lease_runs_from_the_sending_of_the_heartbeat_that_a_majority_answered() {
    let mut hub = Hub::of_cluster(3);
    let heartbeat = hub.send_heartbeat(at(0));
    assert_eq!(hub.lease_end(at(5)), NO_LEASE, "its own vote is not a majority");

    hub.receive_grant(at(400), member(2), heartbeat);

    assert_eq!(hub.lease_end(at(400)), lease_from(at(0)));
}

/// A hub that has just restarted may still be bound by promises that it forgot.
#[test]
fn a_hub_that_may_not_grant_does_not_count_its_own_vote() {
    let mut hub = Hub::of_cluster(3);
    hub.may_grant = false;
    let heartbeat = hub.send_heartbeat(at(0));

    hub.receive_grant(at(5), member(2), heartbeat);

    assert_eq!(hub.lease_end(at(5)), NO_LEASE);
}

/// Any member that replies may get a lease with the next heartbeats, so the hub must record one for
/// it.
#[test]
fn a_reply_without_a_grant_adds_no_vote_but_may_get_a_lease() {
    let mut hub = Hub::of_cluster(3);
    hub.send_heartbeat(at(0));

    hub.receive_reply_without_grant(at(5), member(2));

    assert_eq!(hub.lease_end(at(5)), NO_LEASE);
    assert_eq!(hub.given_leases(at(105)), [(member(2).node, ms(LEASE_MS - 100))]);
}

/// The member keeps its long lease, so a view without it must still wait that long.
#[test]
fn lowering_the_timeouts_does_not_shorten_a_lease_that_was_already_given() {
    let mut hub = Hub::of_cluster(3);
    let heartbeat = hub.send_heartbeat(at(0));
    hub.receive_grant(at(0), member(2), heartbeat);

    hub.timing = Timing::new(TOKEN_TIMEOUT / 10);
    hub.receive_grant(at(100), member(2), heartbeat);

    assert_eq!(hub.given_leases(at(100)), [(member(2).node, ms(LEASE_MS - 100))]);
}

/// Grants from an earlier view say nothing about members that have joined since.
#[test]
fn a_new_view_discards_the_grants_but_remembers_the_leases_given() {
    let mut hub = Hub::of_cluster(3);
    let heartbeat = hub.send_heartbeat(at(0));
    hub.receive_grant(at(5), member(2), heartbeat);

    hub.table.forget_grants(at(10));

    assert_eq!(hub.lease_end(at(10)), NO_LEASE);
    assert_eq!(hub.given_leases(at(10)).len(), 1);
}

/// The cluster grows from two nodes to five. Node 2 may have missed the change, so a lease also
/// needs a majority of the original two.
#[test]
fn during_a_change_of_votes_a_lease_needs_the_old_majority_too() {
    let mut hub = Hub::of_cluster(5);
    hub.votes.majorities.extend(votes_of_cluster(2).majorities);
    let heartbeat = hub.send_heartbeat(at(0));

    for new_node in [3, 4, 5] {
        hub.receive_grant(at(5), member(new_node), heartbeat);
    }
    assert_eq!(hub.lease_end(at(5)), NO_LEASE);

    hub.receive_grant(at(6), member(2), heartbeat);
    assert!(hub.lease_end(at(6)) > at(6));
}

/// Replies may be duplicated or reordered, but no vote may count twice.
#[test]
fn only_the_newest_grant_of_each_member_counts() {
    let mut hub = Hub::of_cluster(5);
    let first = hub.send_heartbeat(at(0));
    let second = hub.send_heartbeat(at(200));
    let third = hub.send_heartbeat(at(400));
    let now = at(500);

    hub.receive_grant(now, member(2), first);
    hub.receive_grant(now, member(3), second);
    hub.receive_grant(now, member(2), third);
    hub.receive_grant(now, member(3), first); // Overtaken by its grant for the second.
    hub.receive_grant(now, member(4), second);
    hub.receive_grant(now, member(2), third); // A duplicate.

    // Three votes are needed, and the third heartbeat has only those of the hub and node 2. So the
    // lease runs from the second.
    assert_eq!(hub.lease_end(now), lease_from(at(200)));

    hub.receive_grant(now, member(4), third);
    assert_eq!(hub.lease_end(now), lease_from(at(400)));
}

#[test]
fn a_frame_that_is_sent_twice_keeps_its_first_send_time() {
    let mut times = SendTimes::default();

    times.record(10, at(1));
    times.record(11, at(2));
    times.record(11, at(3));
    times.record(13, at(4));

    assert_eq!(times.sent_at(10), Some(at(1)));
    assert_eq!(times.sent_at(11), Some(at(2)));
    assert_eq!(times.sent_at(12), None);
    assert_eq!(times.sent_at(13), Some(at(4)));
}

/// The kinds of view that matter to a member's lease.
enum View {
    AllNodes,
    Majority,
    Minority,
}

fn enter_view(lease: &mut MemberLease, now: Instant, view: View) {
    let can_have_quorum = matches!(view, View::AllNodes | View::Majority);
    let has_all_nodes = matches!(view, View::AllNodes);
    lease.enter_view(now, can_have_quorum, has_all_nodes);
}

/// A node that has no promises from an earlier run of its daemon.
fn new_node() -> MemberLease {
    MemberLease::new(at(0))
}

/// A hub outside the view may still rely on a grant from before the restart.
#[test]
fn a_restarted_node_does_not_grant_until_its_old_promises_have_expired() {
    let old_promises_end = at(1000);
    let mut lease = MemberLease::new(old_promises_end);

    enter_view(&mut lease, at(0), View::Majority);

    assert!(!lease.may_grant(at(0)));
    assert!(lease.may_grant(old_promises_end));
    assert_eq!(lease.unknown_promise_left(at(0)), ms(1000));
}

/// With all nodes in the view, there is no rival partition that could rely on an old grant. But a
/// member may still have a lease from it, for which a later view without that member must wait
///
#[test]
fn a_view_of_all_nodes_lets_a_restarted_node_grant_but_its_old_promises_are_still_reported() {
    let old_promises_end = at(1000);
    let mut lease = MemberLease::new(old_promises_end);
    enter_view(&mut lease, at(0), View::Majority);

    enter_view(&mut lease, at(10), View::AllNodes);
    assert!(lease.may_grant(at(10)));
    assert_eq!(lease.unknown_promise_left(at(10)), ms(990));

    enter_view(&mut lease, at(20), View::AllNodes);
    assert_eq!(lease.unknown_promise_left(at(20)), ms(980));

    // This view has waited for the nodes that it leaves out, but not for those that stay.
    enter_view(&mut lease, at(30), View::Majority);
    assert!(lease.may_grant(at(30)));
    assert_eq!(lease.unknown_promise_left(at(30)), ms(970));
}

/// Both a node's grants and the leases that it gives as a hub outlast a restart.
#[test]
fn the_next_run_of_a_daemon_waits_for_every_lease_that_this_run_helped_to_give() {
    let mut first_run = new_node();
    assert!(first_run.may_grant(at(0)));

    first_run.promise(member(1), at(100), &timing());
    first_run.promise(member(2), at(50), &timing());
    assert_eq!(first_run.promised_until(), at(100 + LEASE_MS));

    let end_of_lease_as_hub = at(1700);
    first_run.extend_to(end_of_lease_as_hub);

    let second_run = MemberLease::new(first_run.promised_until());
    assert!(!second_run.may_grant(at(1699)));
    assert!(second_run.may_grant(end_of_lease_as_hub));
    assert_eq!(second_run.promised_until(), end_of_lease_as_hub, "a third run must wait, too");
}

/// The heartbeat that brings the lease may have been delayed, so its arrival is no safe starting
/// point.
#[test]
fn a_members_lease_runs_from_the_sending_of_its_own_reply() {
    let mut lease = new_node();
    let reply_sent_at = at(100);
    let lease_left = ms(1000);

    lease.extend_by_heartbeat(member(1), reply_sent_at, lease_left, &timing());

    assert_eq!(lease.end(), reply_sent_at + timing().shortened(lease_left));
}

#[test]
fn a_heartbeat_without_a_lease_does_not_change_the_members_lease() {
    let mut lease = new_node();
    lease.extend_by_heartbeat(member(1), at(100), ms(1000), &timing());
    let end = lease.end();

    lease.extend_by_heartbeat(member(1), at(900), Duration::ZERO, &timing());

    assert_eq!(lease.end(), end);
}

#[test]
fn a_hub_is_reported_while_a_lease_from_it_or_a_grant_to_it_is_running() {
    let mut lease = new_node();
    let first_hub = member(1);
    let second_hub = member(2);

    // The node gets a lease from the first hub without granting, and then grants to the second.
    lease.extend_by_heartbeat(first_hub, at(100), ms(1000), &timing());
    let lease_end = at(100) + timing().shortened(ms(1000));
    lease.promise(second_hub, at(300), &timing());
    let grant_end = at(300 + LEASE_MS);

    let reported = |now| lease.promises_left(now).collect::<Vec<_>>();
    assert_eq!(
        reported(at(400)),
        [(first_hub, lease_end.since(at(400))), (second_hub, grant_end.since(at(400)))]
    );
    assert_eq!(reported(grant_end.before(ms(1))), [(second_hub, ms(1))]);
    assert_eq!(reported(grant_end), []);
}

#[test]
fn a_lease_survives_a_view_change_only_if_the_new_view_can_have_quorum() {
    let mut lease = new_node();
    lease.extend_by_heartbeat(member(1), at(400), ms(LEASE_MS), &timing());
    let end = lease.end();

    enter_view(&mut lease, at(500), View::Majority);
    assert_eq!(lease.end(), end);

    enter_view(&mut lease, at(500), View::Minority);
    assert_eq!(lease.end(), NO_LEASE);
}
