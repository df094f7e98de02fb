use super::*;
use crate::{
    Overview,
    tests::{SECOND, events, id, overview},
};
use cman_client::ipc::{
    event::QuorumEvent, nodes::NodeState, outages::Sight, services::ServiceEvent,
};

fn runs_on_n1() -> Event {
    Event::Service(ServiceEvent {
        service: "db".to_owned(),
        state: ServiceState::Running,
        node: Some(id(1)),
        previous: None,
        text: String::new(),
    })
}

/// `db` starts on n1 at second 0, is down from second 1 to second 3, and comes back on n2.
fn after_failover() -> Overview {
    let mut overview = overview(0, NodeState::Dead);
    overview.events = events([(0, runs_on_n1())]);
    overview.outages.push(ServiceOutage {
        service: "db".to_owned(),
        number: 1,
        kind: OutageKind::Failure,
        since: SECOND,
        until: Some(3 * SECOND),
        node: Some(id(1)),
        node_name: "n1".to_owned(),
        next_node: Some(id(2)),
        cause: "n1 stopped responding".to_owned(),
        sight: Sight::Direct,
        is_reported: false,
    });
    overview
}

fn lines(overview: &Overview) -> Vec<String> {
    ServiceHistory::of(overview, "db").periods.iter().map(Period::describe).collect()
}

#[test]
fn a_node_that_was_replaced_keeps_its_name_in_the_past() {
    let mut overview = after_failover();
    overview.nodes.remove(0);

    let expected = ["ran on n1 for 1 s", "down for 2 s: n1 stopped responding", "running on n2"];
    assert_eq!(lines(&overview), expected);
}

#[test]
fn a_node_without_quorum_does_not_claim_that_the_last_run_goes_on() {
    let mut overview = after_failover();
    let loss =
        QuorumEvent { quorate: false, votes: 1, expected_votes: 3, needed: 2, text: String::new() };
    overview.events = events([(0, runs_on_n1()), (9, Event::Quorum(loss))]);
    overview.status.quorum.quorate = false;

    assert_eq!(lines(&overview)[2..], ["ran on n2 for 6 s", "not recorded"]);
}

#[test]
fn a_quick_move_is_no_failover_and_has_no_false_length() {
    let mut overview = after_failover();
    assert!(last_failover(&overview, "db").is_some());

    let outage = &mut overview.outages[0];
    outage.kind = OutageKind::Planned;
    outage.until = Some(outage.since);
    outage.cause = "it was handed over".to_owned();

    assert_eq!(last_failover(&overview, "db"), None);
    assert_eq!(lines(&overview)[1], "planned downtime for a moment: it was handed over");
}
