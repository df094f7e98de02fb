//! Nodes, barriers and random events: clients register, wait, stop waiting, delete and die; views
//! split and merge; nodes die and return. At every step synchronised nodes have the same state
//! (`cluster`), clients receive one answer, and no client passes a barrier at which a member of its
//! view has not arrived.

use crate::cluster::{
    Answer,
    history::Tag,
    node_id,
    random_nodes::{self, RandomNodes},
};
use bytes::Bytes;
use cman_replicated::{
    BarrierChange, BarrierError, BarrierEvent, BarrierName, BarrierOptions, BarrierRequest,
    ClientEvent, FenceEvent, FenceRequest, FenceStep,
};
use cman_types::Instant;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

const CLIENTS: u64 = 3;

/// The request of a client that was not answered yet.
#[derive(Clone, PartialEq, Debug)]
enum PendingRequest {
    /// Anything but to wait.
    Barrier(BarrierName),
    Fence,
    Wait {
        name: BarrierName,
        /// Whether its node had a registration then. Otherwise the barrier may be complete already.
        registered: bool,
    },
}

struct Run {
    random_nodes: RandomNodes,
    names: u64,
    pending: BTreeMap<(u32, u64), PendingRequest>,
    /// Where clients of a node passed a barrier.
    passed: BTreeSet<(u32, BarrierName, Tag)>,
    /// Nodes whose clients disconnected while they waited. Other nodes may not know it yet.
    gone: BTreeSet<(u32, BarrierName)>,
    /// The number of checked arrivals.
    checked: u64,
    /// How many waits ended, by how they did.
    ends: BTreeMap<&'static str, u64>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random_nodes = RandomNodes::new(seed, 5, CLIENTS);
        let names = 1 + random_nodes.below(3);
        Self {
            random_nodes,
            names,
            pending: BTreeMap::new(),
            passed: BTreeSet::new(),
            gone: BTreeSet::new(),
            checked: 0,
            ends: BTreeMap::new(),
        }
    }

    fn step(&mut self) {
        match self.random_nodes.below(1000) {
            0..6 => {
                for side in self.random_nodes.sides(2) {
                    self.random_nodes.cluster.view(&side);
                }
            }
            6..8 => {
                let dead = self.random_nodes.die();
                self.pending.retain(|(id, _), _| Some(*id) != dead);
            }
            8..14 => self.random_nodes.start(),
            14..44 => self.random_nodes.cluster.wait(Duration::from_secs(1)),
            44..400 => self.client(),
            _ => self.random_nodes.pass_messages(),
        }
        self.receive_all();
    }

    fn client(&mut self) {
        let (node, session) = self.random_nodes.some_client();
        if self.random_nodes.below(100) < 4 {
            self.close(node, session);
            return;
        }
        // A client has one request at a time.
        if self.pending.contains_key(&(node, session)) {
            return;
        }
        if self.random_nodes.below(100) < 2 {
            let of = node_id(1 + self.random_nodes.below(self.random_nodes.nodes.into()) as u32);
            let (at, agent) = (self.random_nodes.below(9), Bytes::from_static(b"agent"));
            let request =
                FenceRequest { node: of, step: FenceStep::Done { at, agent, period: None } };
            self.random_nodes.cluster.request_service(node, session, request).unwrap();
            self.pending.insert((node, session), PendingRequest::Fence);
            return;
        }
        let request = self.request();
        // Before the answer, which may come at once.
        let pending = self.pending_request(node, &request);
        self.pending.insert((node, session), pending);
        if self.random_nodes.cluster.request_service(node, session, request).is_err() {
            self.pending.remove(&(node, session));
        }
    }

    fn pending_request(&self, node: u32, request: &BarrierRequest) -> PendingRequest {
        let name = request.name().clone();
        if !matches!(request, BarrierRequest::Wait { .. }) {
            return PendingRequest::Barrier(name);
        }
        let mut registrations = self.random_nodes.cluster.nodes[&node].services.barriers();
        let registered = registrations.any(|(of, by, _)| *of == name && by == node_id(node));
        PendingRequest::Wait { name, registered }
    }

    fn close(&mut self, node: u32, session: u64) {
        self.random_nodes.close(node, session);
        if let Some(PendingRequest::Wait { name, .. }) = self.pending.remove(&(node, session)) {
            self.gone.insert((node, name));
        }
    }

    /// Most barriers are for all and have nothing but waits; one is everything.
    fn request(&mut self) -> BarrierRequest {
        let at = self.random_nodes.below(self.names + 1) as u8;
        let plain = u64::from(at) < self.names;
        let name = BarrierName::new(&[b'a' + at]).unwrap();
        let nodes = if plain { 0 } else { [0, 2, 2, 3][self.random_nodes.below(4) as usize] };
        match self.random_nodes.below(100) {
            0..30 => {
                let autodelete = self.random_nodes.below(2) == 0;
                let options = BarrierOptions {
                    autodelete,
                    enabled: !plain && self.random_nodes.below(8) == 0,
                };
                BarrierRequest::Register { name, nodes, options }
            }
            30..80 => BarrierRequest::Wait { name },
            80..84 => BarrierRequest::Delete { name },
            _ => {
                let change = match self.random_nodes.below(if plain { 3 } else { 5 }) {
                    0 => BarrierChange::Autodelete(true),
                    1 | 2 => BarrierChange::Timeout(self.random_nodes.below(3) as u32),
                    3 => BarrierChange::Enable,
                    _ => BarrierChange::Nodes(nodes),
                };
                BarrierRequest::Change { name, change }
            }
        }
    }

    fn receive_all(&mut self) {
        for (id, answer) in self.random_nodes.answers() {
            self.received(id, answer);
        }
    }

    /// BR-05: each request is answered once.
    fn received(&mut self, id: u32, answer: Answer) {
        let pending = self.pending.remove(&(id, answer.session.0));
        match (&answer.event, pending) {
            (
                ClientEvent::Fence(FenceEvent { result: Ok(()), .. }),
                Some(PendingRequest::Fence),
            ) => {}
            (ClientEvent::Barrier(event), Some(PendingRequest::Barrier(name))) => {
                assert_eq!(event.name, name);
            }
            (ClientEvent::Barrier(event), Some(PendingRequest::Wait { name, registered })) => {
                assert_eq!(event.name, name);
                self.wait_ended(id, &answer, event, registered);
            }
            (event, pending) => panic!("node {id}: {event:?} for {pending:?}"),
        }
    }

    fn wait_ended(&mut self, id: u32, answer: &Answer, event: &BarrierEvent, registered: bool) {
        let how = match &event.result {
            Ok(()) if !registered => "passed perhaps before",
            Ok(()) => "passed",
            Err(BarrierError::NodeLost { .. }) => "node lost",
            Err(BarrierError::NotFound { .. }) => "not found",
            Err(BarrierError::TimedOut { .. }) => "timed out",
            Err(error) => panic!("{error}"),
        };
        *self.ends.entry(how).or_default() += 1;
        if event.result.is_ok() {
            self.passed.insert((id, event.name.clone(), answer.tag));
        }
        if how == "passed" {
            self.check_all_came(answer, &event.name);
        }
    }

    /// BR-10, BR-11: every member of the view has arrived. It waits, or it passed at the same
    /// position, or its clients disconnected meanwhile. The state of nodes in other views is
    /// unknown.
    fn check_all_came(&mut self, answer: &Answer, name: &BarrierName) {
        let plain = u64::from(name.as_bytes()[0] - b'a') < self.names;
        let (Tag::View(stream) | Tag::Message(stream, _)) = answer.tag else { return };
        for member in answer.members.iter().filter(|_| plain) {
            let id = member.node.get();
            let node = self.random_nodes.cluster.nodes.get(&id);
            if !node.is_some_and(|node| node.id == *member && node.stream == Some(stream)) {
                continue;
            }
            self.checked += 1;
            let waits = |((at, _), pending): (&(u32, u64), &PendingRequest)| {
                *at == id && matches!(pending, PendingRequest::Wait { name: of, .. } if of == name)
            };
            let came = self.passed.contains(&(id, name.clone(), answer.tag))
                || self.gone.contains(&(id, name.clone()))
                || self.pending.iter().any(waits);
            assert!(came, "node {id} did not come to {name}, but {answer:?}");
        }
    }

    /// All faults end: one view has all nodes, and everything is sent and delivered. Only waits
    /// remain open, and the registrations must match them.
    fn settle(&mut self) {
        let ids = self.random_nodes.alive();
        self.random_nodes.cluster.view(&ids);
        self.random_nodes.cluster.run();
        self.receive_all();
        self.gone.clear();
        let mut waiting = BTreeSet::new();
        for ((id, session), pending) in &self.pending {
            let PendingRequest::Wait { name, .. } = pending else {
                panic!("session {session} of node {id} has no answer to {pending:?}");
            };
            waiting.insert((name.clone(), *id));
        }
        for id in &ids {
            let registrations = self.random_nodes.cluster.nodes[id].services.barriers();
            let registrations = registrations
                .filter(|(_, _, registration)| registration.waiting && !registration.enabled);
            let registrations: BTreeSet<_> =
                registrations.map(|(name, node, _)| (name.clone(), node.get())).collect();
            assert!(
                registrations.is_subset(&waiting),
                "node {id}: {registrations:?}, waits: {waiting:?}"
            );
        }
    }

    /// G-18: all clients disconnect, and nothing remains.
    fn end(&mut self) {
        for (node, session) in self.random_nodes.clients() {
            self.close(node, session);
        }
        self.random_nodes.cluster.run();
        // Members that were reported as fenced have a timer of two tokens (FR-03).
        (0..10).for_each(|_| self.random_nodes.cluster.wait(Duration::from_secs(1)));
        for (id, node) in &self.random_nodes.cluster.nodes {
            assert_eq!(node.services.barriers().count(), 0, "node {id}");
            assert_eq!(node.services.due(), Instant::FAR, "node {id}");
        }
    }
}

/// How many members were checked, and how waits ended.
fn run(seed: u64) -> (u64, BTreeMap<&'static str, u64>) {
    let mut run = Run::new(seed);
    random_nodes::play(&mut run, Run::step, Run::settle);
    run.end();
    (run.checked, run.ends)
}

fn proven(runs: Vec<(u64, BTreeMap<&'static str, u64>)>) {
    let checked: u64 = runs.iter().map(|(checked, _)| checked).sum();
    assert!(checked > 200, "a run in which nobody passes proves nothing: {checked}");
    let mut ends: BTreeMap<&str, u64> = BTreeMap::new();
    for (how, count) in runs.into_iter().flat_map(|(_, ends)| ends) {
        *ends.entry(how).or_default() += count;
    }
    let rare = ends.values().any(|count| *count < 10);
    assert!(ends.len() == 5 && !rare, "{ends:?}");
}

#[test]
fn all_come_everywhere() {
    random_nodes::fixed_seeds(run, proven);
}

#[test]
fn all_come_everywhere_by_chance() {
    random_nodes::fresh_seeds(run);
}
