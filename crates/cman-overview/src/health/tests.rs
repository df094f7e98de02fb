//! The words of the overview.

use super::*;
use cman_client::{
    fake_daemon::{member_node, member_status},
    ipc::event::{NodeEvent, QuorumEvent, ShutdownEvent},
};
use cman_types::NodeId;

const SECOND: u64 = 1_000_000_000;

fn id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

/// What n1 of three nodes knows, of which the last ones have this state.
fn overview(absent: u32, state: NodeState) -> Overview {
    let node = |number: u32| NodeStatus {
        state: if number + absent > 3 { state } else { NodeState::Member },
        ..member_node(id(number), &format!("n{number}"))
    };
    let mut status = member_status(id(1));
    (status.quorum.votes, status.quorum.quorate) = (3 - absent, absent < 2);
    let nodes = (1..=3).map(node).collect();
    Overview {
        status,
        nodes,
        events: Vec::new(),
        paths: Vec::new(),
        groups: None,
        releases: Default::default(),
        managed_services: Vec::new(),
    }
}

/// Events with their times in seconds.
fn events<const N: usize>(events: [(u64, Event); N]) -> Vec<EventMessage> {
    events.map(|(at, event)| EventMessage { at: at * SECOND, monotonic_ns: 0, event }).into()
}

fn end(text: &str) -> Event {
    Event::Shutdown(ShutdownEvent { text: text.to_owned() })
}

#[test]
fn the_verdict_comes_first_and_names_follow() {
    let mut whole = overview(0, NodeState::Dead);
    assert_eq!(whole.summary(), "HEALTHY: alpha: All 3 nodes are up. One node may fail.");
    whole.status.alarms.push("link 1 is down".to_owned());
    assert!(whole.summary().starts_with("DEGRADED: alpha: All 3 nodes are up, but there is a pr"));
    whole.status.alarms.push(RESET_ALARM.to_owned());
    assert_eq!(whole.verdict(), "RESETTING");
    let degraded = overview(1, NodeState::Dead).summary();
    assert_eq!(degraded, "DEGRADED: alpha: n3 is down. One more failure stops the cluster.");
    let mut alone = overview(2, NodeState::Dead);
    alone.status.quorum.why = "node 2 does not answer".to_owned();
    assert!(alone.summary().starts_with("NO QUORUM: alpha: n1 is cut off from all other nodes"));
    let reason = "Cause: n2 does not answer. n2 and n3 are unreachable, and may still be running.";
    assert_eq!(alone.reason(), reason);
    assert!(overview(2, NodeState::NeverSeen).summary().contains("has found no other node yet"));
}

#[test]
fn a_node_that_stays_absent_after_a_power_cut_has_no_earlier_reason() {
    let change = |change, text: &str| {
        let (node, state, reason) = (id(3), NodeState::Dead, String::new());
        Event::Node(NodeEvent { node, state, change, reason, text: text.to_owned() })
    };
    let mut overview = overview(1, NodeState::NeverSeen);
    overview.events = events([
        (1, change(NodeChange::Left, "at its own request")),
        (2, change(NodeChange::Returned, "")),
        (3, end(ShutdownEvent::UNRECORDED)),
        (4, end("this node has left the cluster")),
    ]);
    let since = |overview: &Overview| overview.since(&overview.nodes[2]);
    let reason = "not seen since n1 crashed or lost power".to_owned();
    assert_eq!(since(&overview), (Some(3 * SECOND), Some(reason)));
    let [from, to] = [3, 63].map(|at| crate::time::of_day(at * SECOND));
    let crash = format!(" n1 crashed or lost power between {from} and {to}");
    assert!(overview.last_events()[2].ends_with(&crash), "{:?}", overview.last_events());
    overview.events.remove(1);
    assert_eq!(since(&overview), (Some(SECOND), Some("at its own request".to_owned())));
}

#[test]
fn a_recount_is_left_out_if_quorum_follows_at_once_but_a_loss_is_not() {
    let quorum = |quorate, text: &str| {
        let text = text.to_owned();
        Event::Quorum(QuorumEvent { quorate, votes: 2, expected_votes: 3, needed: 2, text })
    };
    let mut overview = overview(0, NodeState::Dead);
    overview.events = events([
        (1, quorum(false, "lasting")),
        (10, quorum(false, "passing")),
        (11, quorum(true, "gained")),
        (20, quorum(false, "lost")),
        (21, quorum(true, "regained")),
    ]);
    let lines = overview.last_events();
    let words: Vec<_> = lines.iter().filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(words, ["lasting", "gained", "lost", "regained"]);
}
