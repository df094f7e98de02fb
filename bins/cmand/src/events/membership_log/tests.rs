//! Tests which events clients receive for the events of the node.
//!
//! The log belongs to node 1. `id(node, incarnation)` is a member, and its incarnation changes when
//! it restarts. `view(epoch, members, stayed)` is a new view, in which `stayed` lists the nodes
//! that have come from the previous view together with node 1. `status(epoch, votes)` is the status
//! of node 1 in a view. A node has quorum only while its *lease* is valid, which the other members
//! renew.

use super::*;
use crate::events::test_support::{id, status, view};
use std::time::Duration;

fn log() -> MembershipLog {
    MembershipLog::new(NodeId::new(1).unwrap())
}

/// Records an event at this second. Returns the events for clients.
fn record(log: &mut MembershipLog, second: u64, event: &node::Event) -> Vec<EventMessage> {
    log.record(second, Instant::ZERO + Duration::from_secs(second), event)
}

const LEASE_VALID: bool = true;
const LEASE_EXPIRED: bool = false;

/// The node has gained quorum with 2 of 3 votes.
fn quorum_gained() -> node::Event {
    let text = "quorum gained".to_owned();
    node::Event::Quorum { quorate: true, votes: 2, expected: 3, needed: 2, text }
}

#[test]
fn subscriber_receives_the_votes_of_the_current_view() {
    let mut log = log();
    record(&mut log, 1, &view(5, &[id(1, 1)], &[1]));
    record(&mut log, 2, &quorum_gained());
    let quorum =
        |log: &MembershipLog, status| match &log.current_state(LEASE_VALID, Some(&status))[1] {
            EventMessage { event: Event::Quorum(event), .. } => (event.votes, event.text.clone()),
            other => panic!("{other:?}"),
        };

    record(&mut log, 3, &view(6, &[id(1, 1)], &[1]));
    assert_eq!(quorum(&log, status(6, 3)), (3, "3 of 3".to_owned()));
    // The status belongs to a view that is not published yet.
    assert_eq!(quorum(&log, status(7, 3)), (2, "quorum gained".to_owned()));
}

fn joined_epoch(log: &MembershipLog, node: u32) -> Option<u64> {
    log.membership(NodeId::new(node).unwrap()).map(|membership| membership.joined_epoch.0)
}

#[test]
fn membership_starts_with_the_first_view_without_interruption() {
    let mut log = log();
    record(&mut log, 1, &view(5, &[id(1, 1)], &[1]));
    record(&mut log, 2, &view(6, &[id(1, 1), id(2, 1)], &[1]));
    record(&mut log, 3, &view(7, &[id(1, 1), id(2, 1)], &[1, 2]));
    assert_eq!((joined_epoch(&log, 1), joined_epoch(&log, 2)), (Some(5), Some(6)));

    // Node 2 restarts.
    record(&mut log, 4, &view(8, &[id(1, 1), id(2, 2)], &[1]));
    assert_eq!((joined_epoch(&log, 1), joined_epoch(&log, 2)), (Some(5), Some(8)));
    assert_eq!(joined_epoch(&log, 3), None);
}

#[test]
fn subscriber_receives_no_quorum_after_the_lease_expired() {
    let mut log = log();
    assert!(log.current_state(LEASE_VALID, None).is_empty());
    record(&mut log, 1, &view(5, &[id(1, 1)], &[1]));
    record(&mut log, 2, &quorum_gained());

    let quorate = |lease| match &log.current_state(lease, None)[1].event {
        Event::Quorum(event) => event.quorate,
        other => panic!("{other:?}"),
    };
    assert!(quorate(LEASE_VALID));
    assert!(!quorate(LEASE_EXPIRED));
}

/// Adds to a view the reasons why these nodes have joined or left.
fn with_reasons(event: node::Event, reasons: &[(u32, MembershipReason)]) -> node::Event {
    let node::Event::View(mut view) = event else { panic!("no view") };
    let change = |(node, reason): &(u32, MembershipReason)| node::MemberChange {
        node: NodeId::new(*node).unwrap(),
        reason: *reason,
        evidence: "seen".to_owned(),
    };
    view.reasons = reasons.iter().map(change).collect();
    node::Event::View(view)
}

/// Each event as a line of text. For an event about a node, that is its id, its state, the change,
/// the reason and the text. For a configuration event, it is this node's version, the other node,
/// and the other node's version.
fn described(messages: &[EventMessage]) -> Vec<String> {
    let describe = |message: &EventMessage| match &message.event {
        Event::View(view) => format!("view {}", view.epoch),
        Event::Node(NodeEvent { node, state, change, reason, text }) => {
            format!("node {node} {state} {} {reason}: {text}", change.name())
        }
        Event::Config(config) => {
            let other = config.other.unwrap();
            format!("config {} {} {}", config.config_version, other.node, other.config_version)
        }
        other => panic!("{other:?}"),
    };
    messages.iter().map(describe).collect()
}

#[test]
fn joins_and_losses_are_reported_with_their_reason() {
    let mut log = log();
    let n1 = id(1, 1);
    let n2 = id(2, 1);
    let first = with_reasons(view(5, &[n1, n2], &[1]), &[(2, MembershipReason::Joined)]);
    let lost = with_reasons(view(6, &[n1], &[1]), &[(2, MembershipReason::Silent)]);
    let again = with_reasons(view(7, &[n1, n2], &[1]), &[(2, MembershipReason::Merged)]);
    let restarted =
        with_reasons(view(8, &[n1, id(2, 2)], &[1]), &[(2, MembershipReason::Restarted)]);
    let reunited = with_reasons(view(9, &[n1, id(2, 2)], &[1]), &[(2, MembershipReason::Parted)]);

    let described = [(first, 1), (lost, 10), (again, 75), (restarted, 80), (reunited, 90)]
        .map(|(event, seconds)| described(&record(&mut log, seconds, &event)));
    assert_eq!(described[0], ["view 5", "node 2 member joined joined: seen"]);
    assert_eq!(described[1], ["view 6", "node 2 dead left silent: seen"]);
    let away = "node 2 member returned merged: seen";
    assert_eq!(described[2], ["view 7", away]);
    assert_eq!(described[3], ["view 8", "node 2 member returned restarted: seen"]);
    let together = format!("node 2 member returned parted: {REUNITED}");
    assert_eq!(described[4], ["view 9".to_owned(), together]);
}

/// Nodes 2 and 3 leave, but only node 2 has announced that its daemon withdraws it (LK-16).
#[test]
fn a_node_that_cman_has_taken_out_has_not_left_at_its_own_request() {
    let mut log = log();
    record(&mut log, 1, &view(5, &[id(1, 1), id(2, 1), id(3, 1)], &[1]));
    let reasons = [(2, MembershipReason::Left), (3, MembershipReason::Left)];
    let mut messages = record(&mut log, 2, &with_reasons(view(6, &[id(1, 1)], &[1]), &reasons));

    let withdrawals = BTreeMap::from([(id(2, 1).node, "its disk is broken".to_owned())]);
    explain_withdrawals(&mut messages, &withdrawals);
    assert_eq!(
        described(&messages),
        ["view 6", "node 2 dead left left: its disk is broken", "node 3 dead left left: seen"]
    );
}

/// Node `by` rejects `node`. `ours` and `theirs` are their respective versions.
fn rejection(by: u32, node: u32, reason: RejectReason, ours: u64, theirs: u64) -> node::Event {
    let id = |id| NodeId::new(id).unwrap();
    let rejection = Rejection { by: id(by), node: id(node), reason, ours, theirs, other: None };
    node::Event::Notice { warning: true, text: "why".into(), rejections: vec![rejection] }
}

#[test]
fn rejection_is_reported_when_it_begins_or_changes() {
    let mut log = log();
    // A repeated rejection is reported again only if a version has changed.
    let newer = rejection(1, 2, RejectReason::ConfigNewer, 4, 5);
    assert_eq!(described(&record(&mut log, 1, &newer)), ["config 4 2 5"]);
    assert_eq!(described(&record(&mut log, 11, &newer)), [""; 0]);
    let newest = rejection(1, 2, RejectReason::ConfigNewer, 4, 6);
    assert_eq!(described(&record(&mut log, 21, &newest)), ["config 4 2 6"]);

    // A rejection is also reported again if the node has been a member in between.
    let delayed = rejection(1, 3, RejectReason::RejoinDelayed, 0, 0);
    let held_off = "node 3 never_seen refused held_off: why";
    assert_eq!(described(&record(&mut log, 22, &delayed)), [held_off]);
    let members = view(5, &[id(1, 1), id(3, 1)], &[1]);
    record(&mut log, 30, &with_reasons(members, &[(3, MembershipReason::Joined)]));
    record(
        &mut log,
        31,
        &with_reasons(view(6, &[id(1, 1)], &[1]), &[(3, MembershipReason::Silent)]),
    );
    let again = "node 3 dead refused held_off: why";
    assert_eq!(described(&record(&mut log, 32, &delayed)), [again]);
}

#[test]
fn rejection_of_this_node_is_reported_even_if_it_is_fatal() {
    let mut log = log();
    let fatal = |event| match event {
        node::Event::Notice { text, mut rejections, .. } => {
            node::Event::Fatal { text, rejection: rejections.pop() }
        }
        other => panic!("{other:?}"),
    };

    let older = fatal(rejection(2, 1, RejectReason::ConfigOlder, 5, 4));
    assert_eq!(described(&record(&mut log, 33, &older)), ["config 4 2 5"]);

    let killed = node::Event::Fatal { text: "killed".into(), rejection: None };
    assert_eq!(described(&record(&mut log, 33, &killed)), [""; 0]);

    let foreign = rejection(4, 1, RejectReason::WireVersion, 7, 8);
    let refuses = "node 4 never_seen refuses wire_version: why";
    assert_eq!(described(&record(&mut log, 33, &foreign)), [refuses]);
}

#[test]
fn subscriber_receives_links_that_are_down() {
    let mut log = log();
    let node = NodeId::new(2);
    let link = |node, up| {
        let text = String::new();
        let event = Event::Link(LinkEvent { link: 0, node, up, multicast_heard: up, text });
        EventMessage { at: 1, monotonic_ns: 1, event }
    };

    // The whole link (`None`) and the path to node 2 go down. Then only the link comes back.
    for (node, up) in [(None, false), (node, false), (None, true)] {
        log.record_link(&link(node, up));
    }
    assert_eq!(log.current_state(LEASE_VALID, None), [link(node, false)]);
    // The path to a node that is no longer a member does not matter.
    record(&mut log, 1, &view(5, &[id(1, 1)], &[1]));
    assert_eq!(log.current_state(LEASE_VALID, None).len(), 1, "only the view is left");
}

#[test]
fn status_is_published_after_its_view_and_quorum() {
    let mut log = log();
    assert!(!log.has_published(&status(5, 2)));
    record(&mut log, 1, &view(5, &[id(1, 1)], &[1]));
    let with_quorum = node::Status { quorate: true, ..status(5, 2) };
    assert!(log.has_published(&status(5, 2)) && !log.has_published(&with_quorum));
    record(&mut log, 2, &quorum_gained());
    assert!(!log.has_published(&status(5, 2)) && log.has_published(&with_quorum));
    assert!(!log.has_published(&node::Status { quorate: true, ..status(6, 2) }));
}

#[test]
fn expired_quorum_has_its_own_reason() {
    let mut log = log();
    record(&mut log, 1, &quorum_gained());

    let quorum_text = |lease| match &log.current_state(lease, None)[0].event {
        Event::Quorum(event) => event.text.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!(quorum_text(LEASE_VALID), "quorum gained");
    assert_eq!(
        quorum_text(LEASE_EXPIRED),
        "the other members have not confirmed this node's quorum in time"
    );
}

#[test]
fn a_new_configuration_is_no_new_view() {
    let mut log = log();
    record(&mut log, 1, &view(5, &[id(1, 1)], &[1]));

    let node::Event::View(mut switch) = view(6, &[id(1, 1)], &[1]) else { panic!("no view") };
    switch.configuration = Some(Default::default());
    assert_eq!(record(&mut log, 2, &node::Event::View(switch.clone())), []);
    assert!(log.matches_last_view(&status(5, 1)));

    switch.left = vec![NodeId::new(2).unwrap()];
    assert_eq!(record(&mut log, 2, &node::Event::View(switch)).len(), 1, "a member left, too");
}
