//! Ports, rule by rule.

use crate::cluster::{Cluster, node_id};
use bytes::Bytes;
use cman_replicated::{
    ClientError, ClientEvent, Output, PortError, PortEvent, PortRequest, Session, ViewInfo,
};
use cman_types::NodeId;

fn bind(cluster: &mut Cluster, id: u32, session: u64, port: u8) -> Result<(), PortError> {
    answer(cluster.request_service(id, session, PortRequest::Bind { port }))
}

fn send(cluster: &mut Cluster, id: u32, session: u64, to: Option<u32>, port: u8, text: &str) {
    let (to, payload) = (to.map(node_id), Bytes::copy_from_slice(text.as_bytes()));
    cluster.request_service(id, session, PortRequest::Send { to, port, payload }).unwrap();
}

fn answer(result: Result<(), ClientError>) -> Result<(), PortError> {
    result.map_err(|error| match error {
        ClientError::Port(error) => error,
        error => panic!("{error}"),
    })
}

/// The events that the clients of a node received since the last call, as short texts.
fn received(cluster: &mut Cluster, id: u32) -> Vec<String> {
    let short = |event: ClientEvent| match event {
        ClientEvent::Port(PortEvent::Opened { node }) => format!("+{node}"),
        ClientEvent::Port(PortEvent::Closed { node }) => format!("-{node}"),
        ClientEvent::Port(PortEvent::Message { node, port, payload }) => {
            format!("{node}:{port} {}", payload.escape_ascii())
        }
        other => panic!("{other:?}"),
    };
    let line =
        |answer: crate::cluster::Answer| format!("{} {}", answer.session.0, short(answer.event));
    cluster.answers(id).into_iter().map(line).collect()
}

/// The known ports of another node, without port 0; none if they are unknown.
fn ports(cluster: &Cluster, id: u32, of: u32) -> Option<Vec<u8>> {
    let ports = cluster.nodes[&id].services.ports(node_id(of))?;
    assert!(ports.contains(0), "PT-17");
    Some(ports.iter().filter(|port| *port != 0).collect())
}

/// Three synchronised nodes. Nodes 1 and 2 have bound port 11 and know it.
fn two_binders() -> Cluster {
    let mut cluster = Cluster::formed(3);
    bind(&mut cluster, 1, 1, 11).unwrap();
    cluster.run();
    bind(&mut cluster, 2, 1, 11).unwrap();
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["1 +1", "1 +2"]);
    assert_eq!(received(&mut cluster, 2), ["1 +2"], "PT-06: from its own on");
    cluster
}

/// G-03, PT-06
#[test]
fn bound_ports_are_known_everywhere() {
    let mut cluster = two_binders();
    bind(&mut cluster, 2, 2, 255).unwrap();
    cluster.run();
    for id in 1..=3 {
        let known = [1, 2, 3].map(|of| ports(&cluster, id, of).unwrap());
        assert_eq!(known, [vec![11], vec![11, 255], vec![]], "node {id}");
    }
    assert_eq!(received(&mut cluster, 1), [""; 0], "another port is nothing to it");
}

/// PT-17, PT-03
#[test]
fn a_port_has_one_binder_and_a_client_one_port() {
    let mut cluster = Cluster::formed(2);
    bind(&mut cluster, 1, 1, 11).unwrap();
    assert_eq!(bind(&mut cluster, 1, 2, 11), Err(PortError::Taken { port: 11 }));
    assert_eq!(bind(&mut cluster, 1, 1, 11), Err(PortError::HasPort { port: 11 }));
    assert_eq!(bind(&mut cluster, 1, 1, 12), Err(PortError::HasPort { port: 11 }));
    assert_eq!(bind(&mut cluster, 1, 2, 0), Err(PortError::Zero));
    let (to, payload) = (None, Bytes::new());
    let to_zero = cluster.request_service(1, 1, PortRequest::Send { to, port: 0, payload });
    assert_eq!(answer(to_zero), Err(PortError::Zero));
    assert_eq!(bind(&mut cluster, 2, 1, 11), Ok(()), "another node has its own");
    assert_eq!(cluster.node(1).queue.len(), 1, "what is refused is not sent");
}

/// PT-03, PT-12: what a client sends after its bind reaches it.
#[test]
fn binder_receives_its_own_messages_at_once() {
    let mut cluster = Cluster::formed(2);
    bind(&mut cluster, 1, 1, 11).unwrap();
    assert!(cluster.node(1).services.is_bound_here(11));
    assert_eq!(ports(&cluster, 1, 1).unwrap(), [0; 0], "it was not delivered");
    send(&mut cluster, 1, 1, None, 11, "mine");
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["1 +1", "1 1:11 mine"]);
}

/// PT-03, G-18, PT-06
#[test]
fn a_port_is_free_when_its_client_is_gone() {
    let mut cluster = two_binders();
    cluster.close(1, 1);
    assert!(!cluster.node(1).services.is_bound_here(11));
    bind(&mut cluster, 1, 2, 11).unwrap();
    assert!(cluster.node(1).services.is_bound_here(11));
    send(&mut cluster, 2, 1, Some(1), 11, "to whom?");
    cluster.node(2).mute = true;
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["2 +1"], "nothing of the end of the one before");
    assert_eq!(received(&mut cluster, 2), ["1 -1", "1 +1"]);
    cluster.node(2).mute = false;
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["2 2:11 to whom?"]);
    cluster.close(1, 2);
    cluster.run();
    assert_eq!(ports(&cluster, 3, 1).unwrap(), [0; 0]);
    assert_eq!(received(&mut cluster, 2), ["1 -1"]);
}

/// PT-07
#[test]
fn messages_reach_one_or_all_binders() {
    let mut cluster = two_binders();
    bind(&mut cluster, 3, 7, 12).unwrap();
    send(&mut cluster, 3, 7, None, 11, "all");
    send(&mut cluster, 3, 7, Some(2), 11, "two");
    send(&mut cluster, 3, 8, Some(2), 11, "");
    send(&mut cluster, 3, 7, Some(9), 11, "nobody");
    send(&mut cluster, 3, 7, None, 13, "nobody");
    send(&mut cluster, 3, 7, Some(3), 12, "myself");
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["1 3:12 all"]);
    assert_eq!(received(&mut cluster, 2), ["1 3:12 all", "1 3:12 two", "1 3:0 "]);
    assert_eq!(received(&mut cluster, 3), ["7 +3", "7 3:12 myself"]);
}

/// G-10, PT-09: there is no event for the ports of a lost node, but one when it returns.
#[test]
fn lost_nodes_are_removed_and_new_ones_reported() {
    let mut cluster = two_binders();
    cluster.view(&[1, 3]);
    cluster.view(&[2]);
    cluster.run();
    assert_eq!(ports(&cluster, 1, 2), None);
    assert_eq!(ports(&cluster, 2, 1), None);
    bind(&mut cluster, 3, 1, 11).unwrap();
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["1 +3"], "nothing of node 2");
    cluster.view(&[1, 2, 3]);
    assert_eq!(ports(&cluster, 1, 2), None, "PT-12: not yet");
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["1 +2"]);
    assert_eq!(received(&mut cluster, 2), ["1 +1", "1 +3"]);
    assert_eq!(received(&mut cluster, 3), ["1 +3", "1 +2"]);
    for (id, of) in [(1, 2), (2, 1), (3, 2), (2, 3)] {
        assert_eq!(ports(&cluster, id, of).unwrap(), [11]);
    }
}

/// G-18: requests of a node during its separation come after its snapshot in the sync.
#[test]
fn a_port_that_comes_and_goes_during_a_sync() {
    let mut cluster = two_binders();
    cluster.view(&[1, 3]);
    cluster.view(&[2]);
    cluster.run();
    cluster.view(&[1, 2, 3]);
    cluster.close(2, 1);
    bind(&mut cluster, 2, 2, 12).unwrap();
    cluster.run();
    assert_eq!(received(&mut cluster, 1), ["1 +2", "1 -2"]);
    assert_eq!(ports(&cluster, 1, 2).unwrap(), [12]);
}

/// G-22: the own report of a node counts, also at nodes with another state.
#[test]
fn damaged_memory_heals() {
    let mut cluster = two_binders();
    let ids = [1, 2, 3].map(|id| cluster.node(id).id);
    let mut nodes = [1, 2, 3].map(|id| cluster.node(id).services.clone());
    // Only node 1 has a wrong state of node 2.
    for bytes in [&[2, 2, 11][..], &[2, 1, 12]] {
        nodes[0].on_deliver(ids[1], Bytes::copy_from_slice(bytes));
    }
    let received = Output::Client {
        session: Session(1),
        event: ClientEvent::Port(PortEvent::Closed { node: node_id(2) }),
    };
    assert_eq!(nodes[0].poll(), Some(received));
    // A view that node 3 enters from another view, so that all nodes send snapshots.
    let mut view = cluster.streams[0].view.clone();
    view.id.epoch.0 += 1;
    let along: [&[NodeId]; 3] =
        [&[node_id(1), node_id(2)], &[node_id(1), node_id(2)], &[node_id(3)]];
    let mut snapshots = Vec::new();
    for (services, transitional) in nodes.iter_mut().zip(along) {
        let level = services.feature_level();
        services
            .on_view(cluster.now, &ViewInfo { view: &view, transitional, departed: &[], level });
        while let Some(out) = services.poll() {
            let Output::Multicast { payload, .. } = out else { panic!("{out:?}") };
            snapshots.push(payload);
        }
    }
    for (id, snapshot) in ids.into_iter().zip(snapshots) {
        nodes[0].on_deliver(id, snapshot);
    }
    let known = nodes[0].ports(node_id(2)).unwrap();
    assert!(known.iter().eq([0, 11]), "{known:?}");
    let received = Output::Client {
        session: Session(1),
        event: ClientEvent::Port(PortEvent::Opened { node: node_id(2) }),
    };
    assert_eq!(nodes[0].poll(), Some(received));
    assert!(matches!(nodes[0].poll(), Some(Output::Synced { .. })));
}

/// G-03: messages of a node that is not synchronised are ignored.
#[test]
fn other_incarnations_bind_no_ports() {
    let mut cluster = two_binders();
    let mut other_incarnation = cluster.node(3).id;
    other_incarnation.incarnation.0 += 1;
    cluster.node(1).services.on_deliver(other_incarnation, Bytes::from_static(&[2, 1, 11]));
    assert_eq!(ports(&cluster, 1, 3).unwrap(), [0; 0]);
    assert_eq!(cluster.node(1).services.poll(), None);
}

/// PT-17
#[test]
fn daemons_reach_each_other_through_port_zero() {
    let mut cluster = two_binders();
    let (to, payload) = (Some(node_id(2)), Bytes::from_static(b"which events?"));
    let request = PortRequest::Send { to, port: 0, payload };
    answer(cluster.request_service(1, Session::DAEMON.0, request)).unwrap();
    cluster.run();
    assert_eq!(received(&mut cluster, 2), ["0 1:0 which events?"]);
    assert_eq!(received(&mut cluster, 3), [""; 0]);
}
