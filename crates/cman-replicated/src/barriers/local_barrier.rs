//! The part of a barrier that is not replicated: which clients of this node use it, and what they
//! have asked for.
//!
//! The other members know only the node's *registration*. It says how many nodes the barrier needs,
//! and whether this node has *arrived*, either because a client is waiting or because a client has
//! enabled the barrier without waiting. To change its registration, the node multicasts an
//! *operation*, which takes effect when it is delivered.
//!
//! Each request of a client becomes a [`Task`], and tasks run one after another (BR-05). The caller
//! takes one from [`LocalBarrier::next_task`] and passes it to [`LocalBarrier::start`]. If that
//! returns an operation, the task is *in flight* until the operation is delivered, and the caller
//! then calls [`LocalBarrier::finish`]. So no other local request can change the registration
//! between the check of a request and its effect.

use super::{
    BarrierChange, BarrierError, BarrierEvent, BarrierOptions,
    registrations::{BarrierRegistration, RegistrationOp},
};
use crate::{
    ClientEvent,
    output::{Outbox, Session},
};
use cman_types::{BarrierName, Instant};
use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

/// The value of `timeout_seconds` that lets clients wait without a limit.
const NO_TIMEOUT: u32 = 0;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LocalBarrier {
    name: BarrierName,
    /// The clients that have registered the barrier and are still connected.
    registrants: BTreeSet<Session>,
    /// Whether the barrier is forgotten as soon as it completes.
    autodelete: bool,
    timeout_seconds: u32,
    /// Whether enough nodes have arrived. Completion removes the registration, but the node
    /// remembers the barrier until its clients delete it, so that a late wait succeeds at once.
    is_complete: bool,
    waiters: Vec<Waiter>,
    /// The task whose operation has been sent but not delivered, with the operation's number.
    pub(crate) in_flight: Option<(u64, PendingTask)>,
    pub(crate) queue: VecDeque<PendingTask>,
}

/// A client whose `Wait` operation has been delivered, and that has not had its reply yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Waiter {
    session: Session,
    /// When the wait times out, or [`Instant::FAR`] if it never does.
    deadline: Instant,
    has_timed_out: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PendingTask {
    /// The client that gets the reply. It is `None` if the client has disconnected or already has
    /// its reply, and for a cleanup that no client has requested.
    pub(crate) session: Option<Session>,
    pub(crate) task: Task,
}

/// The request of a client, or a cleanup that the node starts by itself.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Task {
    Change(BarrierChange),
    Delete,
    Register {
        nodes: u32,
        options: BarrierOptions,
    },
    Wait {
        requested_at: Instant,
    },
    /// Withdraws the node's arrival, after its last waiter has timed out or disconnected.
    StopWaiting,
}

impl LocalBarrier {
    pub(crate) const fn new(name: BarrierName) -> Self {
        Self {
            name,
            registrants: BTreeSet::new(),
            autodelete: false,
            timeout_seconds: NO_TIMEOUT,
            is_complete: false,
            waiters: Vec::new(),
            in_flight: None,
            queue: VecDeque::new(),
        }
    }

    /// Whether no client uses the barrier, and no task is left.
    pub(crate) fn is_idle(&self) -> bool {
        let has_clients = !self.registrants.is_empty() || !self.waiters.is_empty();
        !has_clients && self.queue.is_empty() && self.in_flight.is_none()
    }

    /// Returns the next queued request, or else a cleanup that is due. Returns `None` while an
    /// operation is in flight. `registration` is this node's registration of the barrier.
    pub(crate) fn next_task(
        &mut self,
        registration: Option<BarrierRegistration>,
        out: &mut Outbox,
    ) -> Option<PendingTask> {
        if self.in_flight.is_some() {
            return None;
        }

        // If the node counts as arrived only because of waiters that have given up, it must
        // withdraw its arrival. The barrier can still complete until that is delivered, so those
        // waiters are told of their timeout only then. Otherwise they are told now (BR-08).
        let has_arrived_by_waiting = registration.is_some_and(|own| own.waiting && !own.enabled);
        let must_withdraw_arrival =
            has_arrived_by_waiting && self.waiters.iter().all(|waiter| waiter.has_timed_out);
        if !must_withdraw_arrival {
            self.end_timed_out_waits(out);
        }

        if let Some(pending) = self.queue.pop_front() {
            return Some(pending);
        }

        let task = if registration.is_some() && self.is_idle() {
            // The last client has disconnected without deleting the barrier.
            Task::Delete
        } else if must_withdraw_arrival {
            Task::StopWaiting
        } else {
            return None;
        };
        Some(PendingTask { session: None, task })
    }

    /// Starts a task. Returns the operation that has to be multicast for it, or `None` if the task
    /// needs no operation and the client has had its reply.
    pub(crate) fn start(
        &mut self,
        pending: &PendingTask,
        registration: Option<BarrierRegistration>,
        out: &mut Outbox,
    ) -> Option<RegistrationOp> {
        let result = match (&pending.task, registration) {
            (Task::Register { nodes, .. }, Some(registration)) if registration.nodes != *nodes => {
                Err(self.other_count(*nodes))
            }
            (Task::Register { nodes, options }, _) => {
                return Some(RegistrationOp::Register { nodes: *nodes, enable: options.enabled });
            }

            // Without a registration, the barrier is either unknown or complete. If it is complete,
            // a wait or a change has nothing left to do, and succeeds.
            (_, None) if !self.is_complete => Err(self.not_found()),
            (Task::Delete, None) => {
                self.on_deleted(out);
                Ok(())
            }
            (_, None) => Ok(()),

            (Task::Change(change), Some(own)) => match *change {
                // The number of nodes and the timeout cannot change after the arrival (BR-07).
                BarrierChange::Nodes(_) | BarrierChange::Timeout(_) if own.has_arrived() => {
                    Err(BarrierError::AlreadyArrived { name: self.name.clone() })
                }
                BarrierChange::Nodes(nodes) => return Some(RegistrationOp::SetNodes(nodes)),
                BarrierChange::Enable => return Some(RegistrationOp::Enable),
                BarrierChange::Autodelete(autodelete) => {
                    self.autodelete = autodelete;
                    Ok(())
                }
                BarrierChange::Timeout(seconds) => {
                    self.timeout_seconds = seconds;
                    Ok(())
                }
                BarrierChange::Nothing => Ok(()),
            },
            (Task::Wait { .. }, Some(_)) => return Some(RegistrationOp::Wait),
            (Task::StopWaiting, Some(_)) => return Some(RegistrationOp::StopWaiting),
            (Task::Delete, Some(_)) => return Some(RegistrationOp::Unregister),
        };
        self.reply(pending.session, result, out);
        None
    }

    /// Finishes a task whose operation has been delivered. `was_applied` is false if the members
    /// have rejected the operation, because another node has registered a different number of
    /// nodes, or because the barrier has completed meanwhile.
    pub(crate) fn finish(&mut self, pending: PendingTask, was_applied: bool, out: &mut Outbox) {
        let PendingTask { session, task } = pending;
        let result = match task {
            Task::Register { nodes, .. } if !was_applied => Err(self.other_count(nodes)),
            Task::Register { options, .. } => {
                self.on_registered(session, options);
                Ok(())
            }
            Task::Wait { requested_at } if was_applied => {
                // The client gets its reply when the wait ends.
                return self.begin_wait(session, requested_at);
            }
            // A request that was rejected because the barrier has completed counts as a success.
            Task::Change(_) | Task::Wait { .. } if was_applied || self.is_complete => Ok(()),
            Task::Change(_) | Task::Wait { .. } => Err(self.not_found()),
            Task::Delete => {
                self.on_deleted(out);
                Ok(())
            }
            Task::StopWaiting => return self.end_timed_out_waits(out),
        };
        self.reply(session, result, out);
    }

    /// Records the client and its options. A completed barrier starts a new round, in which the
    /// registrants of the previous round have no part (BR-06).
    fn on_registered(&mut self, session: Option<Session>, options: BarrierOptions) {
        if core::mem::take(&mut self.is_complete) {
            self.registrants.clear();
        }
        if let Some(session) = session {
            self.registrants.insert(session);
            self.autodelete = options.autodelete;
            self.timeout_seconds = NO_TIMEOUT;
        }
    }

    /// Adds a waiter (BR-08). If the client has disconnected meanwhile, none is added, and
    /// [`Self::next_task`] withdraws the arrival unless another client needs it.
    fn begin_wait(&mut self, session: Option<Session>, requested_at: Instant) {
        let Some(session) = session else { return };
        let deadline = match self.timeout_seconds {
            NO_TIMEOUT => Instant::FAR,
            seconds => requested_at + Duration::from_secs(seconds.into()),
        };
        self.waiters.push(Waiter { session, deadline, has_timed_out: false });
    }

    /// Forgets the barrier for all clients of this node, and fails their waits (BR-09).
    fn on_deleted(&mut self, out: &mut Outbox) {
        self.is_complete = false;
        self.registrants.clear();
        self.end_waits(Err(self.not_found()), out);
    }

    /// Releases the waiters, now that enough nodes have arrived (BR-10).
    pub(crate) fn on_complete(&mut self, out: &mut Outbox) {
        self.end_waits(Ok(()), out);

        // Changes and waits that are in flight or queued were requested before the completion, so
        // they succeed too.
        let in_flight = self.in_flight.iter_mut().map(|(_, pending)| pending);
        let sessions: Vec<_> = in_flight
            .chain(&mut self.queue)
            .filter(|pending| pending.is_answered_by_completion())
            .map(|pending| pending.session.take())
            .collect();
        for session in sessions {
            self.reply(session, Ok(()), out);
        }
        self.queue.retain(|pending| !pending.is_answered_by_completion());

        // The completion is remembered only while a client has the barrier registered.
        if self.autodelete {
            self.registrants.clear();
        }
        self.is_complete = !self.registrants.is_empty();
    }

    /// Forgets a client that has disconnected (G-18). An operation that is in flight cannot be
    /// recalled, so its task stays and only loses its client.
    pub(crate) fn close_session(&mut self, session: Session) {
        self.registrants.remove(&session);
        self.waiters.retain(|waiter| waiter.session != session);
        self.queue.retain(|pending| pending.session != Some(session));
        if let Some((_, pending)) = &mut self.in_flight {
            pending.session.take_if(|requester| *requester == session);
        }
    }

    /// Returns when the next wait times out.
    pub(crate) fn due(&self) -> Instant {
        let waits = self.waiters.iter().filter(|waiter| !waiter.has_timed_out);
        waits.map(|waiter| waiter.deadline).min().unwrap_or(Instant::FAR)
    }

    /// Marks the waits that have timed out. [`Self::next_task`] decides when they are answered.
    pub(crate) fn on_timeout(&mut self, now: Instant) {
        for waiter in self.waiters.iter_mut().filter(|waiter| waiter.deadline <= now) {
            waiter.has_timed_out = true;
        }
    }

    pub(crate) fn end_waits(&mut self, result: Result<(), BarrierError>, out: &mut Outbox) {
        for waiter in core::mem::take(&mut self.waiters) {
            self.reply(Some(waiter.session), result.clone(), out);
        }
    }

    fn end_timed_out_waits(&mut self, out: &mut Outbox) {
        let timed_out: Vec<Waiter> =
            self.waiters.extract_if(.., |waiter| waiter.has_timed_out).collect();
        for waiter in timed_out {
            let error = BarrierError::TimedOut { name: self.name.clone() };
            self.reply(Some(waiter.session), Err(error), out);
        }
    }

    fn reply(&self, session: Option<Session>, result: Result<(), BarrierError>, out: &mut Outbox) {
        out.notify(session, ClientEvent::Barrier(BarrierEvent { name: self.name.clone(), result }));
    }

    fn not_found(&self) -> BarrierError {
        BarrierError::NotFound { name: self.name.clone() }
    }

    fn other_count(&self, nodes: u32) -> BarrierError {
        BarrierError::OtherCount { name: self.name.clone(), nodes }
    }
}

impl PendingTask {
    const fn is_answered_by_completion(&self) -> bool {
        matches!(self.task, Task::Change(_) | Task::Wait { .. })
    }
}
