//! Nodes, ports and random events: clients bind, send and die; views split and merge; nodes die and
//! return. At every step synchronised nodes have the same state, without other nodes (`cluster`),
//! and the events of each binder are consistent. At the end each binder receives the messages to
//! its port.

use crate::cluster::{
    Answer, node_id,
    random_nodes::{self, RandomNodes},
};
use bytes::Bytes;
use cman_replicated::{ClientEvent, PortEvent, PortRequest};
use cman_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

const CLIENTS: u64 = 3;
const PORTS: [u8; 3] = [1, 2, 255];

/// The state of a binder.
struct Binder {
    port: u8,
    /// The nodes that have bound its port, and those that have not, by its events; without nodes
    /// that left.
    nodes: BTreeMap<NodeId, bool>,
    /// The last message of each session of a node.
    last: BTreeMap<(NodeId, u64), u64>,
}

struct Run {
    random_nodes: RandomNodes,
    binders: BTreeMap<(u32, u64), Binder>,
    /// How many messages each session of a node sent to each port of all.
    sent: BTreeMap<(u32, u64, u8), u64>,
    received: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let random_nodes = RandomNodes::new(seed, 6, CLIENTS);
        Self { random_nodes, binders: BTreeMap::new(), sent: BTreeMap::new(), received: 0 }
    }

    fn step(&mut self) {
        match self.random_nodes.below(1000) {
            0..8 => {
                for side in self.random_nodes.sides(3) {
                    self.view(&side);
                }
            }
            8..10 => {
                let dead = self.random_nodes.die();
                self.binders.retain(|(id, _), _| Some(*id) != dead);
            }
            10..14 => self.random_nodes.start(),
            14..400 => self.client(),
            _ => self.random_nodes.pass_messages(),
        }
        self.receive_all();
    }

    /// G-10: binders learn of lost nodes by the view, after the events of the old one.
    fn view(&mut self, side: &[u32]) {
        let from: BTreeMap<u32, Option<usize>> =
            side.iter().map(|id| (*id, self.random_nodes.cluster.nodes[id].stream)).collect();
        self.random_nodes.cluster.view(side);
        self.receive_all();
        for ((id, _), binder) in self.binders.iter_mut().filter(|((id, _), _)| side.contains(id)) {
            let along = |other: &NodeId| {
                let came = from[id].is_some() && from.get(&other.get()) == Some(&from[id]);
                other.get() == *id || came
            };
            binder.nodes.retain(|node, _| along(node));
            binder.last.retain(|(node, _), _| along(node));
        }
    }

    fn client(&mut self) {
        let (node, session) = self.random_nodes.some_client();
        let port = PORTS[self.random_nodes.below(PORTS.len() as u64) as usize];
        match self.random_nodes.below(20) {
            0 => {
                self.binders.remove(&(node, session));
                self.random_nodes.close(node, session);
            }
            1..5 => self.bind(node, session, port),
            _ => self.send(node, session, port),
        }
    }

    /// PT-03: refused if, and only if, the port or the client is taken.
    fn bind(&mut self, node: u32, session: u64, port: u8) {
        let in_the_way = |(&(id, listed), binder): (&(u32, u64), &Binder)| {
            id == node && (listed == session || binder.port == port)
        };
        let taken = self.binders.iter().any(in_the_way);
        let bound =
            self.random_nodes.cluster.request_service(node, session, PortRequest::Bind { port });
        assert_eq!(bound.is_err(), taken, "node {node}: {bound:?}");
        if !taken {
            let binder = Binder { port, nodes: BTreeMap::new(), last: BTreeMap::new() };
            self.binders.insert((node, session), binder);
        }
    }

    fn send(&mut self, node: u32, session: u64, port: u8) {
        let number = self.sent.entry((node, session, port)).or_default();
        *number += 1;
        let text = [session.to_be_bytes(), number.to_be_bytes()].concat();
        let request = PortRequest::Send { to: None, port, payload: text.into() };
        self.random_nodes.cluster.request_service(node, session, request).unwrap();
    }

    fn receive_all(&mut self) {
        for (id, answer) in self.random_nodes.answers() {
            self.received(id, answer);
        }
    }

    fn received(&mut self, id: u32, answer: Answer) {
        let key = (id, answer.session.0);
        let ClientEvent::Port(event) = answer.event else { panic!("{answer:?}") };
        let Some(binder) = self.binders.get_mut(&key) else { panic!("{key:?} receives {event:?}") };
        self.received += 1;
        let own = PortEvent::Opened { node: node_id(id) };
        let knows_itself = binder.nodes.contains_key(&node_id(id));
        assert!(knows_itself || event == own, "{key:?}: {event:?} before its own");
        match event {
            PortEvent::Opened { node } => {
                assert_ne!(binder.nodes.insert(node, true), Some(true), "{key:?}: +{node}");
            }
            PortEvent::Closed { node } => {
                assert_ne!(binder.nodes.insert(node, false), Some(false), "{key:?}: -{node}");
            }
            PortEvent::Message { node, payload, .. } => {
                let (session, number) = letter(&payload);
                let last = binder.last.insert((node, session), number);
                let next = last.map_or(number, |last| last + 1);
                assert_eq!(number, next, "{key:?}: of session {session} of node {node}");
            }
        }
    }

    /// All faults end: one view has all nodes, and everything is sent and delivered. The state of
    /// each binder is right, and it receives each message once.
    fn settle(&mut self) {
        let ids = self.random_nodes.alive();
        self.view(&ids);
        self.random_nodes.cluster.run();
        self.receive_all();
        let mut bound: BTreeMap<u8, BTreeSet<NodeId>> = BTreeMap::new();
        for ((id, _), binder) in &self.binders {
            assert!(bound.entry(binder.port).or_default().insert(node_id(*id)));
        }
        for (key, binder) in &self.binders {
            for (node, is) in &binder.nodes {
                assert_eq!(*is, bound[&binder.port].contains(node), "{key:?}: node {node}");
            }
        }
        for id in &ids {
            let services = &self.random_nodes.cluster.nodes[id].services;
            assert_eq!(services.all_ports().count(), ids.len(), "node {id}");
            for port in PORTS {
                let known = services.all_ports().filter(|(_, ports)| ports.contains(port));
                let known: BTreeSet<_> = known.map(|(node, _)| node).collect();
                assert_eq!(known, bound.get(&port).cloned().unwrap_or_default(), "node {id}");
            }
        }
        let before = self.received;
        for port in PORTS {
            self.send(ids[0], 0, port);
        }
        self.random_nodes.cluster.run();
        self.receive_all();
        assert_eq!(self.received - before, self.binders.len() as u64);
    }

    /// G-18: all clients go, and nothing is bound.
    fn end(&mut self) {
        for (node, session) in core::mem::take(&mut self.binders).into_keys() {
            self.random_nodes.cluster.close(node, session);
        }
        self.random_nodes.cluster.run();
        for (id, node) in &self.random_nodes.cluster.nodes {
            let none = |(_, ports): (NodeId, &cman_replicated::PortSet)| ports.iter().eq([0]);
            assert!(node.services.all_ports().all(none), "node {id}");
        }
    }
}

fn letter(payload: &Bytes) -> (u64, u64) {
    let (session, number) = payload.split_first_chunk().unwrap();
    (u64::from_be_bytes(*session), u64::from_be_bytes(number.try_into().unwrap()))
}

/// The number of events that binders received.
fn run(seed: u64) -> u64 {
    let mut run = Run::new(seed);
    random_nodes::play(&mut run, Run::step, Run::settle);
    run.end();
    run.received
}

fn proven(received: Vec<u64>) {
    let received = received.iter().sum::<u64>() / received.len() as u64;
    assert!(received > 200, "only {received} events a run");
}

#[test]
fn events_of_binders_are_correct() {
    random_nodes::fixed_seeds(run, proven);
}

#[test]
fn events_of_binders_are_correct_with_new_seeds() {
    random_nodes::fresh_seeds(run);
}
