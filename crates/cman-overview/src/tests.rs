//! Tests of the texts that an overview derives from a daemon's status and events, and the fixtures
//! that other tests share.

mod verdicts;

use crate::Overview;
use cman_client::{
    fake_daemon::{self, member_node, member_status},
    ipc::{
        Event, EventMessage, NodeStatus, StatusReply,
        event::{NodeChange, NodeEvent, QuorumEvent, ShutdownEvent},
        nodes::NodeState,
        problems::{Problem, ProblemCode},
    },
};
use cman_types::NodeId;

/// Tests change the state through the overview.
impl core::ops::DerefMut for Overview {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.state
    }
}

pub(crate) const SECOND: u64 = 1_000_000_000;

pub(crate) fn id(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

/// The overview of n1 in a cluster of three nodes. The last `absent` nodes have `state`, and the
/// others are members.
pub(crate) fn overview(absent: u32, state: NodeState) -> Overview {
    let node = |number: u32| NodeStatus {
        state: if number + absent > 3 { state } else { NodeState::Member },
        ..member_node(id(number), &format!("n{number}"))
    };
    let mut status = member_status(id(1));
    status.quorum.votes = 3 - absent;
    status.quorum.quorate = absent < 2;
    of_status(status, (1..=3).map(node).collect())
}

/// The overview of a cluster without services and events.
pub(crate) fn of_status(status: StatusReply, nodes: Vec<NodeStatus>) -> Overview {
    Overview { state: fake_daemon::cluster_state(status, nodes), groups: None }
}

/// Events with their times in seconds.
pub(crate) fn events<const N: usize>(events: [(u64, Event); N]) -> Vec<EventMessage> {
    events.map(|(at, event)| EventMessage { at: at * SECOND, monotonic_ns: 0, event }).into()
}

fn shutdown(text: &str) -> Event {
    Event::Shutdown(ShutdownEvent { text: text.to_owned() })
}

#[test]
fn the_summary_names_absent_nodes_and_problems() {
    let summary = |absent, code: Option<ProblemCode>| {
        let mut overview = overview(absent, NodeState::Dead);
        overview.diagnosis.problems.extend(code.map(|code| Problem::new(code, "text")));
        overview.verdict().summary()
    };

    assert_eq!(summary(0, None), "HEALTHY: alpha: All 3 nodes are up. One node may fail.");
    assert!(summary(0, Some(ProblemCode::LinkDown)).contains("are up, but there is a problem"));
    assert!(summary(0, Some(ProblemCode::Resetting)).starts_with("RESETTING"));
    let degraded = "DEGRADED: alpha: n3 is down. One more failure stops the cluster.";
    assert_eq!(summary(1, None), degraded);
}

/// The older nodes are running, so the usual advice to confirm that they are off would be dangerous
///
#[test]
fn a_node_that_waits_for_the_upgrade_of_the_others_says_so() {
    let mut overview = overview(2, NodeState::NeverSeen);
    overview.diagnosis.problems.push(Problem::new(ProblemCode::WireVersion, "text").on(id(2)));

    let verdict = overview.verdict();

    let summary = "NO QUORUM: alpha: n1 cannot run services until all nodes have been upgraded.";
    assert_eq!(verdict.summary(), summary);
    assert!(verdict.line().contains("upgrade the remaining nodes"), "{}", verdict.line());
    assert!(!verdict.reason().contains("confirm-off"), "{}", verdict.reason());
}

/// n3 has left once and returned. Then the daemon of n1 has crashed, and has not seen n3 since. The
/// reason of the earlier leave must not be shown.
#[test]
fn a_node_that_stays_absent_after_a_power_cut_has_no_earlier_reason() {
    let change = |change, text: &str| {
        Event::Node(NodeEvent {
            node: id(3),
            state: NodeState::Dead,
            change,
            reason: String::new(),
            text: text.to_owned(),
        })
    };
    let mut overview = overview(1, NodeState::NeverSeen);
    overview.events = events([
        (1, change(NodeChange::Left, "at its own request")),
        (2, change(NodeChange::Returned, "")),
        (3, shutdown(ShutdownEvent::UNRECORDED)),
        (4, shutdown("this node has left the cluster")),
    ]);

    let since = |overview: &Overview| overview.since(&overview.nodes[2]);
    let reason = "not seen since n1 crashed or lost power".to_owned();
    assert_eq!(since(&overview), (Some(3 * SECOND), Some(reason)));

    // `UNRECORDED` stands for a crash, which lies within the minute after the event at second 3.
    let [from, to] = [3, 63].map(|at| crate::time::of_day(at * SECOND));
    let crash = format!(" n1 crashed or lost power between {from} and {to}");
    assert!(overview.last_events()[2].ends_with(&crash), "{:?}", overview.last_events());

    // If n3 had not returned before the power cut, the reason for its leave would still apply.
    overview.events.remove(1);
    assert_eq!(since(&overview), (Some(SECOND), Some("at its own request".to_owned())));
}

/// The event "passing" is hidden: the node had no quorum before it, and gains quorum a second
/// later.
#[test]
fn a_short_wait_for_quorum_is_hidden_but_a_short_loss_is_shown() {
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
