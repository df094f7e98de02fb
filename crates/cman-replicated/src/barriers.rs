//! Barriers: named points at which nodes wait for each other (`docs/spec/barriers.md`).
//!
//! A client first *registers* a barrier for its node, and states how many nodes must *arrive* at
//! it: a fixed number, or all members of the view. A node has arrived while one of its clients
//! waits, or after a client has enabled the barrier without waiting. When enough nodes have
//! arrived, the barrier is *complete*, and the waiting clients get their replies.
//!
//! A node changes its registration by multicasting an *operation*. All members apply the operations
//! in the same order, so they all complete a barrier at the same point. After partitions have
//! merged, the members must first become *synchronized*, by exchanging snapshots of their own
//! registrations.
//!
//! | module | contents |
//! |---|---|
//! | `request` | the requests of clients, and their results |
//! | `registrations` | the registrations of all nodes, which are replicated |
//! | `local_barrier` | the state that only this node has: its clients, their requests and timeouts |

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
use local_barrier::{LocalBarrier, PendingTask, Task};
use registrations::{ALL_MEMBERS, BARRIERS_MAX, Registrations};
use std::collections::{BTreeMap, BTreeSet};

/// The replicated registrations, and the local state of the barriers that this node uses.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Barriers {
    me: NodeId,
    /// The number of members of the view, or `None` until all of them are synchronized. No barrier
    /// completes before then, as there may be members whose registrations are unknown (BR-11).
    synced_view_size: Option<usize>,
    registrations: Registrations,
    /// The barriers that this node has registered or that its clients use.
    local_barriers: BTreeMap<BarrierName, LocalBarrier>,
    /// The number of the last operation that this node sent.
    last_operation: u64,
}

impl ReplicatedState {
    /// Returns all registrations as of the last delivered message, sorted by name and node.
    pub fn barriers(&self) -> impl Iterator<Item = (&BarrierName, NodeId, BarrierRegistration)> {
        let mut all: Vec<_> = self.barriers.registrations.all().collect();
        all.sort_by_key(|&(name, node, _)| (name, node));
        all.into_iter()
    }
}

impl Barriers {
    pub(crate) fn new(me: NodeId) -> Self {
        let registrations = Registrations::default();
        Self {
            me,
            synced_view_size: None,
            registrations,
            local_barriers: BTreeMap::new(),
            last_operation: 0,
        }
    }

    /// Queues the request of a client. If this returns `Ok`, the client gets its reply as an event,
    /// either at once or after the request's operation has been delivered (BR-05).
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

        // Only a registration creates a barrier on this node.
        if !self.local_barriers.contains_key(&name) {
            if !matches!(task, Task::Register { .. }) {
                return Err(BarrierError::NotFound { name });
            }
            if self.local_barriers.len() >= BARRIERS_MAX {
                return Err(BarrierError::TooMany { max: BARRIERS_MAX });
            }
        }

        let local = self
            .local_barriers
            .entry(name.clone())
            .or_insert_with(|| LocalBarrier::new(name.clone()));
        local.queue.push_back(PendingTask { session: Some(session), task });
        self.advance(&name, out);
        Ok(())
    }

    /// Starts the *tasks* of a barrier, which are the queued requests and any cleanup, until one of
    /// them has to wait for the delivery of its operation, or none is left. Drops the local state
    /// of a barrier that is no longer used.
    fn advance(&mut self, name: &BarrierName, out: &mut Outbox) {
        let Some(local) = self.local_barriers.get_mut(name) else { return };
        let registration = self.registrations.of(name, self.me);

        while let Some(pending) = local.next_task(registration, out) {
            if let Some(op) = local.start(&pending, registration, out) {
                self.last_operation += 1;
                let operation =
                    BarrierOperation { number: self.last_operation, name: name.clone(), op };
                out.multicast(&Message::Barrier(operation));
                local.in_flight = Some((self.last_operation, pending));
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

    /// Handles the disconnect of a client. The registrations and waits that only this client needed
    /// are withdrawn (G-18).
    pub(crate) fn close_session(&mut self, session: Session, out: &mut Outbox) {
        for local in self.local_barriers.values_mut() {
            local.close_session(session);
        }
        self.advance_all(out);
    }

    /// Returns when the next wait times out, or [`Instant::FAR`] if none does.
    pub(crate) fn due(&self) -> Instant {
        self.local_barriers.values().map(LocalBarrier::due).min().unwrap_or(Instant::FAR)
    }

    /// Ends the waits that have timed out (BR-08).
    pub(crate) fn on_timeout(&mut self, now: Instant, out: &mut Outbox) {
        if now >= self.due() {
            for local in self.local_barriers.values_mut() {
                local.on_timeout(now);
            }
            self.advance_all(out);
        }
    }

    /// Applies a delivered operation, and finishes the local task that has sent it, if any.
    pub(crate) fn on_operation(
        &mut self,
        sender: NodeId,
        operation: BarrierOperation,
        out: &mut Outbox,
    ) {
        let BarrierOperation { number, name, op } = operation;
        let was_applied = self.registrations.apply(sender, &name, op);
        if sender == self.me
            && let Some(local) = self.local_barriers.get_mut(&name)
            && let Some((_, pending)) = local.in_flight.take_if(|(sent, _)| *sent == number)
        {
            local.finish(pending, was_applied, out);
        }

        self.complete_if_ready(&name, out);
        self.advance(&name, out);
    }

    /// Completes the barrier if enough nodes have arrived (BR-10).
    fn complete_if_ready(&mut self, name: &BarrierName, out: &mut Outbox) {
        let Some(view_size) = self.synced_view_size else { return };
        let released_nodes = self.registrations.remove_completed(name, view_size);
        if released_nodes.contains(&self.me)
            && let Some(local) = self.local_barriers.get_mut(name)
        {
            local.on_complete(out);
        }
    }

    /// Handles a new view. `kept` are the members that are still synchronized with this node, and
    /// `any_lost` says whether others have dropped out.
    pub(crate) fn on_view(&mut self, kept: &NodeSet, any_lost: bool, out: &mut Outbox) {
        self.synced_view_size = None;
        if !any_lost {
            return;
        }

        // A barrier for a fixed number does not say which nodes it expects, so it may have needed a
        // lost node. The waits at such barriers fail instead of lasting for ever (BR-13).
        for (name, local) in &mut self.local_barriers {
            if self.registrations.of(name, self.me).is_some_and(|own| own.nodes != ALL_MEMBERS) {
                local.end_waits(Err(BarrierError::NodeLost { name: name.clone() }), out);
            }
        }
        self.registrations.on_nodes_lost(kept);
        self.advance_all(out);
    }

    /// Returns the registrations of this node, which it reports to the other members.
    pub(crate) fn snapshot(&self) -> NodeRegistrations {
        self.registrations.by_node.get(&self.me).cloned().unwrap_or_default()
    }

    /// Replaces all registrations with those that the members have reported (G-22).
    pub(crate) fn on_synced(&mut self, snapshots: &AllSnapshots) {
        self.registrations.by_node = snapshots
            .iter()
            .filter(|(_, snapshot)| !snapshot.barriers.is_empty())
            .map(|(node, snapshot)| (*node, snapshot.barriers.clone()))
            .collect();
    }

    /// Allows barriers to complete again, now that all members of the view are synchronized. Some
    /// may complete at once, because a missing node has left or a merge has brought more arrivals.
    pub(crate) fn on_all_synced(&mut self, view_size: usize, out: &mut Outbox) {
        self.synced_view_size = Some(view_size);

        let names: BTreeSet<_> = self.registrations.all().map(|(name, ..)| name.clone()).collect();
        for name in names {
            self.complete_if_ready(&name, out);
        }
        self.advance_all(out);
    }
}
