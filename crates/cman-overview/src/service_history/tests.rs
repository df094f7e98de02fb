//! Tests of how the history of the service `db` is derived from events and from records of outages.

use super::*;
use cman_client::{
    fake_daemon::member_node,
    ipc::{event::QuorumEvent, outages::Sight},
};

const SECOND: u64 = 1_000_000_000;

fn id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn change(state: ServiceState, node: Option<NodeId>) -> Event {
    let text = "no node can run it".to_owned();
    Event::Service(ServiceEvent { service: "db".to_owned(), state, node, previous: None, text })
}

fn runs_on(node: u32) -> Event {
    change(ServiceState::Running, Some(id(node)))
}

fn interruption(node: u32) -> InterruptionEvent {
    InterruptionEvent {
        service: "db".to_owned(),
        node: id(node),
        unnoticed_ms: 0,
        is_planned: false,
        cause: "why".to_owned(),
    }
}

/// The service has failed on `node`, `unnoticed_ms` before this event.
fn failed_on(node: u32, unnoticed_ms: u64) -> Event {
    Event::Interruption(InterruptionEvent { unnoticed_ms, ..interruption(node) })
}

fn moved_from(node: u32) -> Event {
    Event::Interruption(InterruptionEvent { is_planned: true, ..interruption(node) })
}

fn quorum(quorate: bool) -> Event {
    let text = String::new();
    Event::Quorum(QuorumEvent { quorate, votes: 2, expected_votes: 3, needed: 2, text })
}

/// Describes the periods of the history, followed by its failovers. Each event is given with its
/// time in seconds and the node that recorded it.
fn lines<const N: usize>(events: [(u64, u32, Event); N]) -> Vec<String> {
    let service = ServiceStatus {
        name: "db".to_owned(),
        resources: Vec::new(),
        state: ServiceState::Running,
        node: None,
        reason: String::new(),
        standby: Vec::new(),
        obstacles: Vec::new(),
    };
    let events = events.map(|(second, recorder, event)| Recorded {
        by: vec![id(recorder)],
        message: EventMessage { at: second * SECOND, monotonic_ns: 0, event },
    });
    let history = ServiceHistory::of_members(&service, &events);
    let nodes = [1, 2].map(|node| member_node(id(node), &format!("n{node}")));
    let periods = history.periods.iter().map(|period| period.describe(&nodes));
    periods.chain(history.failovers(&nodes).map(|failover| failover.describe())).collect()
}

#[test]
fn an_outage_counts_from_the_failure_even_if_the_survivor_lost_quorum() {
    // Each row has the second, the node that has recorded the event, and the event.
    let lines = lines([
        (0, 2, runs_on(1)),
        (9, 2, quorum(false)),
        (10, 2, quorum(true)),
        // The failure was 1.9 s before this event, at second 8.1.
        (10, 2, failed_on(1, 1900)),
        (11, 2, change(ServiceState::Down, None)),
        (18, 2, runs_on(2)),
    ]);
    assert_eq!(lines[..3], ["ran on n1 for 8.1 s", "down for 9.9 s: why", "running on n2"]);
    assert_eq!(lines[3..], ["db moved from n1 to n2 after 9.9 s"]);
}

#[test]
fn neither_a_move_nor_a_restart_in_place_is_a_failover() {
    let lines = lines([
        (0, 2, moved_from(1)),
        (1, 2, runs_on(2)),
        // Node 1 records the same move late, which must not begin another period.
        (2, 1, moved_from(1)),
        (5, 2, failed_on(2, 0)),
        (7, 2, runs_on(2)),
    ]);
    assert_eq!(lines[..2], ["planned downtime for 1 s: why", "ran on n2 for 4 s"]);
    assert_eq!(lines[2..], ["down for 2 s: why", "running on n2"]);
}

#[test]
fn there_is_a_gap_only_while_no_recorder_has_quorum() {
    // n1 is the only recorder, and loses quorum.
    let cut_off = lines([(0, 1, runs_on(2)), (5, 1, quorum(false)), (9, 1, runs_on(2))]);
    assert_eq!(cut_off, ["ran on n2 for 5 s", "not recorded for 4 s", "running on n2"]);

    // n2 still has quorum, and would have recorded a change.
    let watched = lines([(0, 1, runs_on(2)), (0, 2, runs_on(2)), (5, 1, quorum(false))]);
    assert_eq!(watched, ["running on n2"]);

    // Quorum returns, and no change of the service follows.
    let unchanged = lines([(0, 1, runs_on(2)), (5, 1, quorum(false)), (6, 1, quorum(true))]);
    assert_eq!(unchanged, ["running on n2"]);
}

/// An outage from second 1 to second 3, which ends on n2.
fn failover_from_n1() -> ServiceOutage {
    ServiceOutage {
        service: "db".to_owned(),
        number: 1,
        kind: OutageKind::Failure,
        since: SECOND,
        until: Some(3 * SECOND),
        node: Some(id(1)),
        node_name: "n1".to_owned(),
        next_node: Some(id(2)),
        cause: String::new(),
        sight: Sight::Direct,
        is_reported: false,
    }
}

#[test]
fn a_node_without_quorum_does_not_claim_that_the_last_run_goes_on() {
    let mut history = ServiceHistory { service: "db".to_owned(), periods: Vec::new() };
    history.begin(0, Condition::Running, Some(id(1)), None);
    // The node loses quorum at second 9, which is 6 s after the service has come up on n2.
    history.begin(9 * SECOND, Condition::Unknown, None, None);
    let history = history.with_outages(&[failover_from_n1()]);

    let nodes = [member_node(id(2), "n2")];
    let lines: Vec<_> = history.periods.iter().map(|period| period.describe(&nodes)).collect();
    assert_eq!(lines[2..], ["ran on n2 for 6 s", "not recorded"]);
}

#[test]
fn a_node_that_was_replaced_keeps_its_name_in_the_past() {
    let mut history = ServiceHistory { service: "db".to_owned(), periods: Vec::new() };
    history.begin(0, Condition::Running, Some(id(1)), None);
    let history = history.with_outages(&[failover_from_n1()]);

    // Node 1 is no longer configured. Its replacement has the same name and another id.
    let nodes = [member_node(id(2), "n2"), member_node(id(3), "n1")];
    assert_eq!(history.periods[0].describe(&nodes), "ran on n1 for 1 s");
    let failover = history.failovers(&nodes).next().unwrap();
    assert_eq!(failover.describe(), "db moved from n1 to n2 after 2 s");
}
