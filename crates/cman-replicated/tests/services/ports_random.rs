//! A randomized test of ports.
//!
//! Clients bind ports, send and disconnect. Nodes crash and restart, and views split and merge. The
//! test keeps a model of each *binder*, the client that has bound a port, and checks that its
//! events are consistent. Whenever the faults end, each binder's picture of the cluster must be
//! true. The `cluster` harness also checks that nodes which have stayed together have the same
//! state.

use crate::cluster::{
    Answer, node_id,
    random_nodes::{self, RandomNodes},
};
use bytes::Bytes;
use cman_replicated::{ClientEvent, PortEvent, PortRequest, Session};
use cman_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

const NODES_MAX: u32 = 6;
const CLIENTS_PER_NODE: u64 = 3;
const PORTS: [u8; 3] = [1, 2, 255];

/// What a binder has learned from its events.
struct Binder {
    port: u8,
    /// Whether the port is open on each node of which the binder has heard.
    is_open_on: BTreeMap<NodeId, bool>,
    /// The number of the last message from each sender, by its node and session.
    last_numbers: BTreeMap<(NodeId, u64), u64>,
}

struct Run {
    random_nodes: RandomNodes,
    /// The binders by node and session.
    binders: BTreeMap<(u32, u64), Binder>,
    /// How many messages have been sent, by the sender's node and session and the target port.
    sent: BTreeMap<(u32, u64, u8), u64>,
    /// How many events all binders have received.
    received: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let random_nodes = RandomNodes::new(seed, NODES_MAX, CLIENTS_PER_NODE);
        Self { random_nodes, binders: BTreeMap::new(), sent: BTreeMap::new(), received: 0 }
    }

    /// Takes one random step. The ranges give the odds per thousand.
    fn step(&mut self) {
        match self.random_nodes.below(1000) {
            0..8 => {
                let sides_max = 3;
                for side in self.random_nodes.partition(sides_max) {
                    self.view(&side);
                }
            }
            8..10 => {
                let dead = self.random_nodes.crash_one();
                self.binders.retain(|(id, _), _| Some(*id) != dead);
            }
            10..14 => self.random_nodes.restart_one(),
            14..400 => self.random_client_action(),
            _ => self.random_nodes.pass_messages(),
        }
        self.receive_all();
    }

    /// Installs a view. There are no events for lost nodes, so after the last events of the old
    /// view each binder forgets the nodes that have not come along with its own (G-10).
    fn view(&mut self, side: &[u32]) {
        // The harness identifies each view by the index of its *stream* of messages.
        let old_streams: BTreeMap<u32, Option<usize>> =
            side.iter().map(|id| (*id, self.random_nodes.cluster.nodes[id].stream)).collect();
        self.random_nodes.cluster.view(side);
        self.receive_all();

        for ((id, _), binder) in self.binders.iter_mut().filter(|((id, _), _)| side.contains(id)) {
            let old_stream = old_streams[id];
            let has_come_along = |other: &NodeId| {
                let is_from_same_view =
                    old_stream.is_some() && old_streams.get(&other.get()) == Some(&old_stream);
                other.get() == *id || is_from_same_view
            };
            binder.is_open_on.retain(|node, _| has_come_along(node));
            binder.last_numbers.retain(|(node, _), _| has_come_along(node));
        }
    }

    fn random_client_action(&mut self) {
        let (node, session) = self.random_nodes.pick_client();
        let port = PORTS[self.random_nodes.below(PORTS.len() as u64) as usize];

        // The ranges give the odds in twentieths.
        match self.random_nodes.below(20) {
            0 => {
                self.binders.remove(&(node, session));
                self.random_nodes.close(node, session);
            }
            1..5 => self.bind(node, session, port),
            _ => self.send(node, session, port),
        }
    }

    /// Tries to bind. That must fail exactly if the client has a port or the port is taken (PT-03).
    fn bind(&mut self, node: u32, session: u64, port: u8) {
        let has_conflict = self.binders.iter().any(|(&(other_node, other_session), binder)| {
            other_node == node && (other_session == session || binder.port == port)
        });
        let result =
            self.random_nodes.cluster.request_service(node, session, PortRequest::Bind { port });
        assert_eq!(result.is_err(), has_conflict, "node {node}: {result:?}");

        if !has_conflict {
            let binder =
                Binder { port, is_open_on: BTreeMap::new(), last_numbers: BTreeMap::new() };
            self.binders.insert((node, session), binder);
        }
    }

    /// Sends a message to the port on all nodes. It carries the sender's session and a serial
    /// number.
    fn send(&mut self, node: u32, session: u64, port: u8) {
        let number = self.sent.entry((node, session, port)).or_default();
        *number += 1;
        let payload = [session.to_be_bytes(), number.to_be_bytes()].concat();
        let request = PortRequest::Send { to: None, port, payload: payload.into() };
        self.random_nodes.cluster.request_service(node, session, request).unwrap();
    }

    fn receive_all(&mut self) {
        for (id, answer) in self.random_nodes.answers() {
            self.on_event(id, answer);
        }
    }

    fn on_event(&mut self, id: u32, answer: Answer) {
        let key = (id, answer.session.0);
        let ClientEvent::Port(event) = answer.event else { panic!("{answer:?}") };
        let Some(binder) = self.binders.get_mut(&key) else { panic!("{key:?} receives {event:?}") };
        self.received += 1;

        // A binder's first event is the opening of its own port.
        let own_open = PortEvent::Opened { node: node_id(id) };
        let knows_itself = binder.is_open_on.contains_key(&node_id(id));
        assert!(knows_itself || event == own_open, "{key:?}: {event:?} before its own open");

        // The opens and closes of a node alternate, and the messages of a sender have no gaps.
        match event {
            PortEvent::Opened { node } => {
                assert_ne!(binder.is_open_on.insert(node, true), Some(true), "{key:?}: +{node}");
            }
            PortEvent::Closed { node } => {
                assert_ne!(binder.is_open_on.insert(node, false), Some(false), "{key:?}: -{node}");
            }
            PortEvent::Message { node, payload, .. } => {
                let (session, number) = parse_payload(&payload);
                let last = binder.last_numbers.insert((node, session), number);
                let expected = last.map_or(number, |last| last + 1);
                assert_eq!(number, expected, "{key:?}: of session {session} of node {node}");
            }
        }
    }

    /// Ends all faults, delivers everything in one view of all nodes, and checks the outcome.
    fn settle(&mut self) {
        let ids = self.random_nodes.alive();
        self.view(&ids);
        self.random_nodes.cluster.run();
        self.receive_all();

        // On which nodes each port is really bound. No node may have two binders for it.
        let mut bound: BTreeMap<u8, BTreeSet<NodeId>> = BTreeMap::new();
        for ((id, _), binder) in &self.binders {
            assert!(bound.entry(binder.port).or_default().insert(node_id(*id)));
        }

        // Everything that a binder has learned from its events is true.
        for (key, binder) in &self.binders {
            for (node, is_open) in &binder.is_open_on {
                assert_eq!(*is_open, bound[&binder.port].contains(node), "{key:?}: node {node}");
            }
        }

        // Each node knows exactly which ports are bound where.
        for id in &ids {
            let services = &self.random_nodes.cluster.nodes[id].services;
            assert_eq!(services.all_ports().count(), ids.len(), "node {id}");
            for port in PORTS {
                let known = services.all_ports().filter(|(_, ports)| ports.contains(port));
                let known: BTreeSet<_> = known.map(|(node, _)| node).collect();
                assert_eq!(known, bound.get(&port).cloned().unwrap_or_default(), "node {id}");
            }
        }

        // One message to each port reaches each binder once. The daemon's session sends them,
        // because it exists even on a node without clients.
        let before = self.received;
        for port in PORTS {
            self.send(ids[0], Session::DAEMON.0, port);
        }
        self.random_nodes.cluster.run();
        self.receive_all();
        assert_eq!(self.received - before, self.binders.len() as u64);
    }

    /// Disconnects all binders, and checks that only the daemons' port 0 remains bound (G-18).
    fn end(&mut self) {
        for (node, session) in core::mem::take(&mut self.binders).into_keys() {
            self.random_nodes.cluster.close(node, session);
        }
        self.random_nodes.cluster.run();
        for (id, node) in &self.random_nodes.cluster.nodes {
            assert!(node.services.all_ports().all(|(_, ports)| ports.iter().eq([0])), "node {id}");
        }
    }
}

/// Returns the sender's session and the serial number of a message.
fn parse_payload(payload: &Bytes) -> (u64, u64) {
    let (session, number) = payload.split_first_chunk().unwrap();
    (u64::from_be_bytes(*session), u64::from_be_bytes(number.try_into().unwrap()))
}

/// Returns how many events the binders have received.
fn run(seed: u64) -> u64 {
    let mut run = Run::new(seed);
    random_nodes::drive(&mut run, Run::step, Run::settle);
    run.end();
    run.received
}

fn check_coverage(received: Vec<u64>) {
    let average = received.iter().sum::<u64>() / received.len() as u64;
    assert!(average > 200, "only {average} events per run");
}

#[test]
fn events_of_binders_are_correct() {
    random_nodes::fixed_seeds(run, check_coverage);
}

#[test]
fn events_of_binders_are_correct_with_new_seeds() {
    random_nodes::fresh_seeds(run);
}
