//! A randomized test of barriers.
//!
//! A client *registers* a barrier for its node. The node has *arrived* while a client waits there,
//! or after one has *enabled* the barrier. The waits end when enough nodes have arrived.
//!
//! Clients register, wait, time out, delete and disconnect. Nodes crash and restart, and views
//! split and merge. The test checks that each request gets exactly one reply, and that no client
//! passes a barrier before all members of its view have arrived. The `cluster` harness also checks
//! that nodes which have stayed together have the same state.
//!
//! Arrivals are checked only at *plain* barriers. These always need all members, and a node arrives
//! at them only by waiting. Each run has one more barrier, on which clients use all features.

use crate::cluster::{
    Answer,
    history::Cause,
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

const NODES_MAX: u32 = 5;
const CLIENTS_PER_NODE: u64 = 3;

/// The number of nodes that stands for all members of the view.
const ALL_MEMBERS: u32 = 0;

/// The request of a client that has not been answered yet.
#[derive(Clone, PartialEq, Debug)]
enum PendingRequest {
    /// A request about a barrier, other than a wait.
    Barrier(BarrierName),
    Fence,
    Wait {
        name: BarrierName,
        /// Whether the node had a registration at the time of the request. If it had none, the
        /// barrier may have been complete already, and the wait then succeeds without any arrivals.
        registered: bool,
    },
}

struct Run {
    random_nodes: RandomNodes,
    /// The number of plain barriers. They are named `a`, `b`, ..., and the other barrier follows.
    plain_barriers: u64,
    /// The open request of each client, by node and session.
    pending: BTreeMap<(u32, u64), PendingRequest>,
    /// Which node has passed which barrier, and at which view or message.
    passed: BTreeSet<(u32, BarrierName, Cause)>,
    /// The nodes whose client has disconnected during a wait. Other nodes may not know of that yet,
    /// and still count the node as arrived.
    abandoned_waits: BTreeSet<(u32, BarrierName)>,
    coverage: Coverage,
}

/// What a run has exercised.
#[derive(Default)]
struct Coverage {
    checked_arrivals: u64,
    /// How many waits have ended with each outcome.
    wait_outcomes: BTreeMap<&'static str, u64>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random_nodes = RandomNodes::new(seed, NODES_MAX, CLIENTS_PER_NODE);
        let plain_barriers = 1 + random_nodes.below(3);
        Self {
            random_nodes,
            plain_barriers,
            pending: BTreeMap::new(),
            passed: BTreeSet::new(),
            abandoned_waits: BTreeSet::new(),
            coverage: Coverage::default(),
        }
    }

    /// Takes one random step. The ranges give the odds per thousand.
    fn step(&mut self) {
        match self.random_nodes.below(1000) {
            0..6 => {
                let sides_max = 2;
                for side in self.random_nodes.partition(sides_max) {
                    self.random_nodes.cluster.view(&side);
                }
            }
            6..8 => {
                let dead = self.random_nodes.crash_one();
                self.pending.retain(|(id, _), _| Some(*id) != dead);
            }
            8..14 => self.random_nodes.restart_one(),
            14..44 => self.random_nodes.cluster.wait(Duration::from_secs(1)),
            44..400 => self.random_client_action(),
            _ => self.random_nodes.pass_messages(),
        }
        self.receive_all();
    }

    fn random_client_action(&mut self) {
        let (node, session) = self.random_nodes.pick_client();

        // In a few percent of the cases, the client disconnects or reports a fencing.
        if self.random_nodes.below(100) < 4 {
            self.close(node, session);
            return;
        }
        // A client has one request at a time.
        if self.pending.contains_key(&(node, session)) {
            return;
        }
        if self.random_nodes.below(100) < 2 {
            self.report_fencing(node, session);
            return;
        }

        let request = self.random_request();
        let pending = self.pending_request(node, &request);
        self.pending.insert((node, session), pending);
        if self.random_nodes.cluster.request_service(node, session, request).is_err() {
            self.pending.remove(&(node, session));
        }
    }

    /// Reports that a random node has been fenced, so that the fencing records are compared too.
    fn report_fencing(&mut self, node: u32, session: u64) {
        let victim = node_id(1 + self.random_nodes.below(self.random_nodes.nodes.into()) as u32);
        // With so few different times, records often have the same one.
        let at = self.random_nodes.below(9);
        let step = FenceStep::Done { at, agent: Bytes::from_static(b"agent"), period: None };
        let request = FenceRequest { node: victim, step };
        self.random_nodes.cluster.request_service(node, session, request).unwrap();
        self.pending.insert((node, session), PendingRequest::Fence);
    }

    fn pending_request(&self, node: u32, request: &BarrierRequest) -> PendingRequest {
        let name = request.name().clone();
        if !matches!(request, BarrierRequest::Wait { .. }) {
            return PendingRequest::Barrier(name);
        }
        let mut registrations = self.random_nodes.cluster.nodes[&node].services.barriers();
        let registered =
            registrations.any(|(barrier, owner, _)| *barrier == name && owner == node_id(node));
        PendingRequest::Wait { name, registered }
    }

    fn close(&mut self, node: u32, session: u64) {
        self.random_nodes.close(node, session);
        if let Some(PendingRequest::Wait { name, .. }) = self.pending.remove(&(node, session)) {
            self.abandoned_waits.insert((node, name));
        }
    }

    fn random_request(&mut self) -> BarrierRequest {
        let index = self.random_nodes.below(self.plain_barriers + 1) as u8;
        let name = BarrierName::new(&[b'a' + index]).unwrap();
        let is_plain = self.is_plain(&name);
        let nodes = if is_plain {
            ALL_MEMBERS
        } else {
            [ALL_MEMBERS, 2, 2, 3][self.random_nodes.below(4) as usize]
        };

        // The ranges give the odds in percent.
        match self.random_nodes.below(100) {
            0..30 => {
                let autodelete = self.random_nodes.below(2) == 0;
                let enabled = !is_plain && self.random_nodes.below(8) == 0;
                let options = BarrierOptions { autodelete, enabled };
                BarrierRequest::Register { name, nodes, options }
            }
            30..80 => BarrierRequest::Wait { name },
            80..84 => BarrierRequest::Delete { name },
            _ => {
                // A plain barrier is never enabled, and keeps its number of nodes.
                let choices = if is_plain { 3 } else { 5 };
                let change = match self.random_nodes.below(choices) {
                    0 => BarrierChange::Autodelete(true),
                    1 | 2 => BarrierChange::Timeout(self.random_nodes.below(3) as u32),
                    3 => BarrierChange::Enable,
                    _ => BarrierChange::Nodes(nodes),
                };
                BarrierRequest::Change { name, change }
            }
        }
    }

    fn is_plain(&self, name: &BarrierName) -> bool {
        u64::from(name.as_bytes()[0] - b'a') < self.plain_barriers
    }

    fn receive_all(&mut self) {
        for (id, answer) in self.random_nodes.answers() {
            self.on_answer(id, answer);
        }
    }

    /// Checks that an answer belongs to an open request, so that none is answered twice (BR-05).
    fn on_answer(&mut self, id: u32, answer: Answer) {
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
                self.on_wait_ended(id, &answer, event, registered);
            }
            (event, pending) => panic!("node {id}: {event:?} for {pending:?}"),
        }
    }

    fn on_wait_ended(&mut self, id: u32, answer: &Answer, event: &BarrierEvent, registered: bool) {
        let outcome = match &event.result {
            Ok(()) if !registered => "passed, perhaps already complete",
            Ok(()) => "passed",
            Err(BarrierError::NodeLost { .. }) => "node lost",
            Err(BarrierError::NotFound { .. }) => "not found",
            Err(BarrierError::TimedOut { .. }) => "timed out",
            Err(error) => panic!("{error}"),
        };
        *self.coverage.wait_outcomes.entry(outcome).or_default() += 1;

        if event.result.is_ok() {
            self.passed.insert((id, event.name.clone(), answer.cause));
        }
        if event.result.is_ok() && registered && self.is_plain(&event.name) {
            self.check_all_have_arrived(answer, &event.name);
        }
    }

    /// Checks that every member of the view has arrived at a barrier that a client has just passed
    /// (BR-10, BR-11).
    fn check_all_have_arrived(&mut self, answer: &Answer, name: &BarrierName) {
        // `stream` identifies the view in which the barrier has completed.
        let (Cause::View(stream) | Cause::Message(stream, _)) = answer.cause else { return };
        for member in &answer.members {
            // Nothing can be said about a member that has crashed or moved on to another view.
            let id = member.node.get();
            let node = self.random_nodes.cluster.nodes.get(&id);
            if !node.is_some_and(|node| node.id == *member && node.stream == Some(stream)) {
                continue;
            }

            // Members deliver at their own pace, so this one may have passed already, or still
            // wait.
            let has_passed = self.passed.contains(&(id, name.clone(), answer.cause));
            let is_waiting = self.pending.iter().any(|((node, _), pending)| {
                let PendingRequest::Wait { name: barrier, .. } = pending else { return false };
                *node == id && barrier == name
            });
            let has_abandoned_wait = self.abandoned_waits.contains(&(id, name.clone()));
            assert!(
                has_passed || is_waiting || has_abandoned_wait,
                "node {id} has not arrived at {name}, but a client got {answer:?}"
            );
            self.coverage.checked_arrivals += 1;
        }
    }

    /// Ends all faults, delivers everything in one view of all nodes, and checks what remains open.
    fn settle(&mut self) {
        let ids = self.random_nodes.alive();
        self.random_nodes.cluster.view(&ids);
        self.random_nodes.cluster.run();
        self.receive_all();
        self.abandoned_waits.clear();

        // Only waits may still be unanswered.
        let mut waiting = BTreeSet::new();
        for ((id, session), pending) in &self.pending {
            let PendingRequest::Wait { name, .. } = pending else {
                panic!("session {session} of node {id} has no answer to {pending:?}");
            };
            waiting.insert((name.clone(), *id));
        }

        // A node that counts as arrived because of a wait must really have a waiting client.
        for id in &ids {
            let arrived_by_waiting: BTreeSet<_> = self.random_nodes.cluster.nodes[id]
                .services
                .barriers()
                .filter(|(_, _, registration)| registration.waiting && !registration.enabled)
                .map(|(name, node, _)| (name.clone(), node.get()))
                .collect();
            assert!(
                arrived_by_waiting.is_subset(&waiting),
                "node {id}: {arrived_by_waiting:?}, waits: {waiting:?}"
            );
        }
    }

    /// Disconnects all clients, and checks that no registration or timer remains (G-18).
    fn end(&mut self) {
        for (node, session) in self.random_nodes.clients() {
            self.close(node, session);
        }
        self.random_nodes.cluster.run();

        // A member that was reported as fenced starts a timer of 4 s, after which it tells the
        // others that it has survived (FR-03). Let these timers expire.
        for _ in 0..10 {
            self.random_nodes.cluster.wait(Duration::from_secs(1));
        }

        for (id, node) in &self.random_nodes.cluster.nodes {
            assert_eq!(node.services.barriers().count(), 0, "node {id}");
            assert_eq!(node.services.due(), Instant::FAR, "node {id}");
        }
    }
}

fn run(seed: u64) -> Coverage {
    let mut run = Run::new(seed);
    random_nodes::drive(&mut run, Run::step, Run::settle);
    run.end();
    run.coverage
}

fn check_coverage(runs: Vec<Coverage>) {
    let checked: u64 = runs.iter().map(|run| run.checked_arrivals).sum();
    assert!(checked > 200, "a run in which nobody passes proves nothing: {checked}");

    // Each of the five outcomes in `on_wait_ended` must have occurred repeatedly.
    let mut outcomes: BTreeMap<&str, u64> = BTreeMap::new();
    for (outcome, count) in runs.into_iter().flat_map(|run| run.wait_outcomes) {
        *outcomes.entry(outcome).or_default() += count;
    }
    assert_eq!(outcomes.len(), 5, "{outcomes:?}");
    assert!(outcomes.values().all(|count| *count >= 10), "{outcomes:?}");
}

#[test]
fn clients_pass_only_after_all_have_arrived() {
    random_nodes::fixed_seeds(run, check_coverage);
}

#[test]
fn clients_pass_only_after_all_have_arrived_with_new_seeds() {
    random_nodes::fresh_seeds(run);
}
