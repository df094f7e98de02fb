//! Barriers: named points where nodes wait until others have arrived. Specified in
//! `docs/spec/barriers.md`.
//!
//! | module | what |
//! |---|---|
//! | `request` | requests, events and errors of clients |
//! | `registrations` | the registrations of all nodes, the same at all synchronized members |
//! | `local_barrier` | the state of one barrier that only this node has: clients, queue, timeouts |

mod local_barrier;
mod registrations;
mod request;

pub use registrations::BarrierRegistration;
pub(crate) use registrations::{NodeRegistrations, RegistrationOp};
pub use request::{BarrierChange, BarrierError, BarrierEvent, BarrierOptions, BarrierRequest};

use crate::{
    ReplicatedState,
    message::{AllSnapshots, BarrierOperation, Message},
    output::{Outbox, Session},
};
use cman_types::{BarrierName, Instant, NodeId, NodeSet};
use local_barrier::{LocalBarrier, PendingOp, Task};
use registrations::{BARRIERS_MAX, Registrations};
use std::collections::{BTreeMap, BTreeSet};

/// All barriers. The registrations are the same at all synchronized nodes; the other fields are
/// local.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Barriers {
    me: NodeId,
    /// The number of members of the view, if all are synchronized with this node. Only then can a
    /// barrier complete (BR-11).
    all_synced: Option<usize>,
    registrations: Registrations,
    /// The barriers that this node has registered or that its clients use.
    local_barriers: BTreeMap<BarrierName, LocalBarrier>,
    /// The number of the last operation that this node sent.
    sent: u64,
}

impl ReplicatedState {
    /// All barrier registrations by name and node, as of the last delivered message.
    pub fn barriers(&self) -> impl Iterator<Item = (&BarrierName, NodeId, BarrierRegistration)> {
        let mut all: Vec<_> = self.barriers.registrations.all().collect();
        all.sort_by_key(|&(name, node, _)| (name, node));
        all.into_iter()
    }
}

impl Barriers {
    pub(crate) fn new(me: NodeId) -> Self {
        let registrations = Registrations::default();
        Self { me, all_synced: None, registrations, local_barriers: BTreeMap::new(), sent: 0 }
    }

    /// An accepted request is answered by an event, either at once or after its operation was
    /// delivered (BR-05).
    pub(crate) fn on_client(
        &mut self,
        now: Instant,
        session: Session,
        request: BarrierRequest,
        out: &mut Outbox,
    ) -> Result<(), BarrierError> {
        let (name, task) = match request {
            BarrierRequest::Change { name, change } => (name, Task::Change(change)),
            BarrierRequest::Delete { name } => (name, Task::Delete),
            BarrierRequest::Register { name, nodes, options } => {
                (name, Task::Register { nodes, options })
            }
            BarrierRequest::Wait { name } => (name, Task::Wait { requested_at: now }),
        };
        if !self.local_barriers.contains_key(&name) {
            if !matches!(task, Task::Register { .. }) {
                return Err(BarrierError::NotFound { name });
            }
            if self.local_barriers.len() >= BARRIERS_MAX {
                return Err(BarrierError::TooMany { max: BARRIERS_MAX });
            }
        }
        let new = || LocalBarrier::new(name.clone());
        let local = self.local_barriers.entry(name.clone()).or_insert_with(new);
        local.queue.push_back(PendingOp { session: Some(session), task });
        self.advance(&name, out);
        Ok(())
    }

    /// Handles the queue of a barrier until an operation is in flight or the queue is empty.
    fn advance(&mut self, name: &BarrierName, out: &mut Outbox) {
        let Some(local) = self.local_barriers.get_mut(name) else { return };
        let registration = self.registrations.of(name, self.me);
        while let Some(pending) = local.next(registration, out) {
            if let Some(op) = local.start(&pending, registration, out) {
                self.sent += 1;
                let operation = BarrierOperation { number: self.sent, name: name.clone(), op };
                out.multicast(&Message::Barrier(operation));
                local.in_flight = Some((self.sent, pending));
            }
        }
        if registration.is_none() && local.is_idle() {
            self.local_barriers.remove(name);
        }
    }

    fn advance_all(&mut self, out: &mut Outbox) {
        for name in self.local_barriers.keys().cloned().collect::<Vec<_>>() {
            self.advance(&name, out);
        }
    }

    /// Ends the session of a client (G-18).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        self.local_barriers.values_mut().for_each(|local| local.close(session));
        self.advance_all(out);
    }

    /// When the next wait times out; [`Instant::FAR`] for never.
    pub(crate) fn due(&self) -> Instant {
        self.local_barriers.values().map(LocalBarrier::due).min().unwrap_or(Instant::FAR)
    }

    /// Ends the waits that have timed out (BR-08).
    pub(crate) fn on_timeout(&mut self, now: Instant, out: &mut Outbox) {
        if now >= self.due() {
            self.local_barriers.values_mut().for_each(|local| local.on_timeout(now));
            self.advance_all(out);
        }
    }

    pub(crate) fn on_operation(
        &mut self,
        node: NodeId,
        operation: BarrierOperation,
        out: &mut Outbox,
    ) {
        let BarrierOperation { number, name, op } = operation;
        let possible = self.registrations.apply(node, &name, op);
        if node == self.me
            && let Some(local) = self.local_barriers.get_mut(&name)
            && let Some((_, pending)) = local.in_flight.take_if(|(sent, _)| *sent == number)
        {
            local.finish(pending, possible, out);
        }
        self.complete(&name, out);
        self.advance(&name, out);
    }

    /// Ends the barriers of this name at which all nodes have arrived (BR-10).
    fn complete(&mut self, name: &BarrierName, out: &mut Outbox) {
        let Some(members) = self.all_synced else { return };
        let ended = self.registrations.end_complete(name, members);
        if ended.contains(&self.me)
            && let Some(local) = self.local_barriers.get_mut(name)
        {
            local.completed(out);
        }
    }

    /// Handles a new view. No barrier completes until all its members are synchronized.
    pub(crate) fn on_view(&mut self, kept: &NodeSet, any_lost: bool, out: &mut Outbox) {
        self.all_synced = None;
        if !any_lost {
            return;
        }
        // Any lost node may be one that a barrier for a number of nodes needs (BR-13).
        for (name, local) in &mut self.local_barriers {
            if self.registrations.of(name, self.me).is_some_and(|own| own.nodes > 0) {
                local.wake(Err(BarrierError::NodeLost { name: name.clone() }), out);
            }
        }
        self.registrations.on_nodes_lost(kept);
        self.advance_all(out);
    }

    pub(crate) fn snapshot(&self) -> NodeRegistrations {
        self.registrations.0.get(&self.me).cloned().unwrap_or_default()
    }

    /// The snapshots of the nodes replace all registrations (G-22).
    pub(crate) fn on_synced(&mut self, all: &AllSnapshots) {
        let with_barriers = all.iter().filter(|(_, of_node)| !of_node.barriers.is_empty());
        self.registrations.0 =
            with_barriers.map(|(node, it)| (*node, it.barriers.clone())).collect();
    }

    /// All `members` of the view are synchronized, so more barriers may be complete.
    pub(crate) fn on_all_synced(&mut self, members: usize, out: &mut Outbox) {
        self.all_synced = Some(members);
        let names: BTreeSet<_> = self.registrations.all().map(|(name, ..)| name.clone()).collect();
        for name in names {
            self.complete(&name, out);
        }
        self.advance_all(out);
    }
}
