//! Checks the rules for ports (`docs/spec/ports.md`).
//!
//! A client that has bound a port is its *binder*. It receives the messages to that port, and
//! learns when other nodes open or close the port with the same number.
//!
//! The helpers take a node and then a session, so `bind(&mut cluster, 2, CLIENT_1, 11)` means that
//! client 1 of node 2 binds port 11. `cluster.view(&[1, 3])` gives these nodes a new view, and
//! `cluster.run()` delivers all pending messages. [`received`] explains the notation of events.

use crate::cluster::{Answer, Cluster, node_id};
use bytes::Bytes;
use cman_replicated::{
    ClientError, ClientEvent, Output, PortError, PortEvent, PortRequest, Session, ViewInfo,
};
use cman_types::NodeId;

// The sessions of the clients. Each node has its own.
const CLIENT_1: u64 = 1;
const CLIENT_2: u64 = 2;
const CLIENT_7: u64 = 7;
const CLIENT_8: u64 = 8;

const NO_EVENTS: [&str; 0] = [];
const NO_PORTS: [u8; 0] = [];

/// The first two bytes of a message are its *service*, a part of the replicated state, and the kind
/// of its operation. The port follows.
const PORT_SERVICE: u8 = 2;
const KIND_OPEN: u8 = 1;
const KIND_CLOSE: u8 = 2;

fn bind(cluster: &mut Cluster, id: u32, session: u64, port: u8) -> Result<(), PortError> {
    port_result(cluster.request_service(id, session, PortRequest::Bind { port }))
}

/// Sends a message to a port of the node `to`, or of all nodes if that is `None`.
fn send(cluster: &mut Cluster, id: u32, session: u64, to: Option<u32>, port: u8, text: &str) {
    let to = to.map(node_id);
    let payload = Bytes::copy_from_slice(text.as_bytes());
    cluster.request_service(id, session, PortRequest::Send { to, port, payload }).unwrap();
}

fn port_result(result: Result<(), ClientError>) -> Result<(), PortError> {
    result.map_err(|error| match error {
        ClientError::Port(error) => error,
        error => panic!("{error}"),
    })
}

/// Takes the events that the clients of a node have received, as lines of text:
///
/// - `client 1: n2 opened` and `client 1: n2 closed` say that node 2 has opened or closed the port.
/// - `client 1: n3:12 hello` is a message from the client that has port 12 on node 3.
fn received(cluster: &mut Cluster, id: u32) -> Vec<String> {
    let describe = |event: ClientEvent| match event {
        ClientEvent::Port(PortEvent::Opened { node }) => format!("n{node} opened"),
        ClientEvent::Port(PortEvent::Closed { node }) => format!("n{node} closed"),
        ClientEvent::Port(PortEvent::Message { node, port, payload }) => {
            format!("n{node}:{port} {}", payload.escape_ascii())
        }
        other => panic!("{other:?}"),
    };
    let line = |answer: Answer| format!("client {}: {}", answer.session.0, describe(answer.event));
    cluster.answers(id).into_iter().map(line).collect()
}

/// Returns the ports of `owner` other than 0, as node `id` knows them, or `None` if it does not.
fn ports(cluster: &Cluster, id: u32, owner: u32) -> Option<Vec<u8>> {
    let ports = cluster.nodes[&id].services.ports(node_id(owner))?;
    assert!(ports.contains(0), "port 0 is always bound (PT-17)");
    Some(ports.iter().filter(|port| *port != 0).collect())
}

/// Returns three nodes in one view. On nodes 1 and 2, client 1 has bound port 11.
fn two_binders() -> Cluster {
    let mut cluster = Cluster::formed(3);
    bind(&mut cluster, 1, CLIENT_1, 11).unwrap();
    cluster.run();
    bind(&mut cluster, 2, CLIENT_1, 11).unwrap();
    cluster.run();

    // The events of a binder begin with its own open, so the second misses that of the first
    // (PT-06).
    assert_eq!(received(&mut cluster, 1), ["client 1: n1 opened", "client 1: n2 opened"]);
    assert_eq!(received(&mut cluster, 2), ["client 1: n2 opened"]);
    cluster
}

/// Even node 3, which has no binder, knows the ports of all members (G-03, PT-06).
#[test]
fn bound_ports_are_known_everywhere() {
    let mut cluster = two_binders();
    bind(&mut cluster, 2, CLIENT_2, 255).unwrap();
    cluster.run();

    for id in 1..=3 {
        let known = [1, 2, 3].map(|owner| ports(&cluster, id, owner).unwrap());
        assert_eq!(known, [vec![11], vec![11, 255], vec![]], "node {id}");
    }
    assert_eq!(received(&mut cluster, 1), NO_EVENTS, "a binder hears only of its own port");
}

/// Conflicting binds are refused (PT-03), and so is any use of port 0 by a client (PT-17).
#[test]
fn a_port_has_one_binder_and_a_client_one_port() {
    let mut cluster = Cluster::formed(2);
    bind(&mut cluster, 1, CLIENT_1, 11).unwrap();

    assert_eq!(bind(&mut cluster, 1, CLIENT_2, 11), Err(PortError::Taken { port: 11 }));
    assert_eq!(bind(&mut cluster, 1, CLIENT_1, 11), Err(PortError::HasPort { port: 11 }));
    assert_eq!(bind(&mut cluster, 1, CLIENT_1, 12), Err(PortError::HasPort { port: 11 }));

    assert_eq!(bind(&mut cluster, 1, CLIENT_2, 0), Err(PortError::Zero));
    let request = PortRequest::Send { to: None, port: 0, payload: Bytes::new() };
    let to_zero = cluster.request_service(1, CLIENT_1, request);
    assert_eq!(port_result(to_zero), Err(PortError::Zero));

    assert_eq!(bind(&mut cluster, 2, CLIENT_1, 11), Ok(()), "each node has its own ports");
    assert_eq!(cluster.node(1).queue.len(), 1, "only the accepted bind is multicast");
}

/// A bind counts on its own node at once, and is ordered before what the client sends next (PT-03,
/// PT-12).
#[test]
fn binder_receives_its_own_messages_at_once() {
    let mut cluster = Cluster::formed(2);
    bind(&mut cluster, 1, CLIENT_1, 11).unwrap();
    assert!(cluster.node(1).services.is_bound_here(11));
    assert_eq!(ports(&cluster, 1, 1).unwrap(), NO_PORTS, "the open is not delivered yet");

    send(&mut cluster, 1, CLIENT_1, None, 11, "mine");
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["client 1: n1 opened", "client 1: n1:11 mine"]);
}

/// The next client can bind the port before the close has been delivered (PT-03, G-18, PT-06).
#[test]
fn a_port_is_free_when_its_client_is_gone() {
    let mut cluster = two_binders();

    // Port 11 of node 1 passes from client 1 to client 2.
    cluster.close(1, CLIENT_1);
    assert!(!cluster.node(1).services.is_bound_here(11));
    bind(&mut cluster, 1, CLIENT_2, 11).unwrap();
    assert!(cluster.node(1).services.is_bound_here(11));

    // The other node sees a close and an open, and the new binder only its own open. Node 2's
    // message is held back meanwhile.
    send(&mut cluster, 2, CLIENT_1, Some(1), 11, "to whom?");
    cluster.node(2).mute = true;
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["client 2: n1 opened"]);
    assert_eq!(received(&mut cluster, 2), ["client 1: n1 closed", "client 1: n1 opened"]);

    // The message reaches whoever is the binder at its delivery.
    cluster.node(2).mute = false;
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["client 2: n2:11 to whom?"]);

    cluster.close(1, CLIENT_2);
    cluster.run();
    assert_eq!(ports(&cluster, 3, 1).unwrap(), NO_PORTS);
    assert_eq!(received(&mut cluster, 2), ["client 1: n1 closed"]);
}

/// A message names the port of its sender, and is dropped if its target does not exist (PT-07).
#[test]
fn messages_reach_one_or_all_binders() {
    let mut cluster = two_binders();
    bind(&mut cluster, 3, CLIENT_7, 12).unwrap();

    // Client 7 has port 12, and client 8 has none. There is no node 9, and nobody has port 13.
    send(&mut cluster, 3, CLIENT_7, None, 11, "all");
    send(&mut cluster, 3, CLIENT_7, Some(2), 11, "two");
    send(&mut cluster, 3, CLIENT_8, Some(2), 11, "");
    send(&mut cluster, 3, CLIENT_7, Some(9), 11, "nobody");
    send(&mut cluster, 3, CLIENT_7, None, 13, "nobody");
    send(&mut cluster, 3, CLIENT_7, Some(3), 12, "myself");
    cluster.run();

    assert_eq!(received(&mut cluster, 1), ["client 1: n3:12 all"]);
    assert_eq!(
        received(&mut cluster, 2),
        ["client 1: n3:12 all", "client 1: n3:12 two", "client 1: n3:0 "]
    );
    assert_eq!(received(&mut cluster, 3), ["client 7: n3 opened", "client 7: n3:12 myself"]);
}

/// A binder gets no event for the ports of a lost node, but gets one when that node returns (G-10,
/// PT-09).
#[test]
fn lost_nodes_are_removed_and_new_ones_reported() {
    let mut cluster = two_binders();

    // Node 2 is cut off, and node 3 binds the port meanwhile.
    cluster.view(&[1, 3]);
    cluster.view(&[2]);
    cluster.run();
    assert_eq!(ports(&cluster, 1, 2), None);
    assert_eq!(ports(&cluster, 2, 1), None);
    bind(&mut cluster, 3, CLIENT_1, 11).unwrap();
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["client 1: n3 opened"]);

    // After the merge, the ports of node 2 are unknown until its snapshot is delivered (PT-12).
    cluster.view(&[1, 2, 3]);
    assert_eq!(ports(&cluster, 1, 2), None);
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["client 1: n2 opened"]);
    assert_eq!(received(&mut cluster, 2), ["client 1: n1 opened", "client 1: n3 opened"]);
    assert_eq!(received(&mut cluster, 3), ["client 1: n3 opened", "client 1: n2 opened"]);
    for (id, owner) in [(1, 2), (2, 1), (3, 2), (2, 3)] {
        assert_eq!(ports(&cluster, id, owner).unwrap(), [11]);
    }
}

/// After a merge, each node first reports its ports in a snapshot. Later disconnects and binds are
/// applied on top of that (G-18).
#[test]
fn changes_during_a_merge_follow_the_snapshot() {
    let mut cluster = two_binders();
    cluster.view(&[1, 3]);
    cluster.view(&[2]);
    cluster.run();

    // The snapshot of node 2 is taken with the view, and still contains port 11.
    cluster.view(&[1, 2, 3]);
    cluster.close(2, CLIENT_1);
    bind(&mut cluster, 2, CLIENT_2, 12).unwrap();
    cluster.run();

    assert_eq!(received(&mut cluster, 1), ["client 1: n2 opened", "client 1: n2 closed"]);
    assert_eq!(ports(&cluster, 1, 2).unwrap(), [12]);
}

/// A node's snapshot of its own ports replaces whatever the others believe about it (G-22). The
/// test drives copies of the states by hand, because the harness would fail it for their
/// difference.
#[test]
fn snapshots_repair_a_damaged_state() {
    let mut cluster = two_binders();
    let ids = [1, 2, 3].map(|id| cluster.node(id).id);
    let mut nodes = [1, 2, 3].map(|id| cluster.node(id).services.clone());

    // Node 1 alone is made to believe that node 2 has closed port 11 and opened port 12.
    for bytes in [[PORT_SERVICE, KIND_CLOSE, 11], [PORT_SERVICE, KIND_OPEN, 12]] {
        nodes[0].on_deliver(ids[1], Bytes::copy_from_slice(&bytes));
    }
    let expected = Output::Client {
        session: Session(CLIENT_1),
        event: ClientEvent::Port(PortEvent::Closed { node: node_id(2) }),
    };
    assert_eq!(nodes[0].poll(), Some(expected));

    // Node 3 enters the next view as if from another partition, so that all nodes send snapshots.
    let mut view = cluster.streams[0].view.clone();
    view.id.epoch.0 += 1;
    let transitional_members: [&[NodeId]; 3] =
        [&[node_id(1), node_id(2)], &[node_id(1), node_id(2)], &[node_id(3)]];
    let mut snapshots = Vec::new();
    for (services, transitional) in nodes.iter_mut().zip(transitional_members) {
        services.on_view(cluster.now, &ViewInfo { view: &view, transitional, departed: &[] });
        while let Some(out) = services.poll() {
            let Output::Multicast { payload, .. } = out else { panic!("{out:?}") };
            snapshots.push(payload);
        }
    }

    // The snapshots correct the state of node 1, and its binder is told.
    for (id, snapshot) in ids.into_iter().zip(snapshots) {
        nodes[0].on_deliver(id, snapshot);
    }
    let known = nodes[0].ports(node_id(2)).unwrap();
    assert!(known.iter().eq([0, 11]), "{known:?}");
    let expected = Output::Client {
        session: Session(CLIENT_1),
        event: ClientEvent::Port(PortEvent::Opened { node: node_id(2) }),
    };
    assert_eq!(nodes[0].poll(), Some(expected));
    assert!(matches!(nodes[0].poll(), Some(Output::Synced { .. })));
}

/// An *incarnation* is one run of a node's daemon. Only the one that is in the view can have ports
/// (G-03).
#[test]
fn other_incarnations_bind_no_ports() {
    let mut cluster = two_binders();
    let mut other_incarnation = cluster.node(3).id;
    other_incarnation.incarnation.0 += 1;
    cluster
        .node(1)
        .services
        .on_deliver(other_incarnation, Bytes::from_static(&[PORT_SERVICE, KIND_OPEN, 11]));

    assert_eq!(ports(&cluster, 1, 3).unwrap(), NO_PORTS);
    assert_eq!(cluster.node(1).services.poll(), None);
}

/// The daemon is session 0 of its node, and always has port 0 (PT-17).
#[test]
fn daemons_reach_each_other_through_port_zero() {
    let mut cluster = two_binders();
    let payload = Bytes::from_static(b"which events?");
    let request = PortRequest::Send { to: Some(node_id(2)), port: 0, payload };
    port_result(cluster.request_service(1, Session::DAEMON.0, request)).unwrap();
    cluster.run();

    assert_eq!(received(&mut cluster, 2), ["client 0: n1:0 which events?"]);
    assert_eq!(received(&mut cluster, 3), NO_EVENTS);
}
