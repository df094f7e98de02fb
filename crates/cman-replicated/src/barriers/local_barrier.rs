//! The state of one barrier that only this node has.
//!
//! The requests of clients are handled one after another (BR-05): while an operation is in flight,
//! the others wait in a queue. So a decision made when an operation is sent still holds when it is
//! delivered, unless other nodes changed the barrier.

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

/// A barrier of this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LocalBarrier {
    name: BarrierName,
    /// The connected clients that registered it.
    holders: BTreeSet<Session>,
    autodelete: bool,
    /// The timeout of waits in seconds; 0 for none.
    timeout: u32,
    /// Whether all nodes have arrived. Then the registration has ended, but the clients have not
    /// deleted the barrier yet.
    complete: bool,
    waiters: Vec<Waiter>,
    /// The entry whose operation was sent and not delivered yet, with the number of that.
    pub(crate) in_flight: Option<(u64, PendingOp)>,
    pub(crate) queue: VecDeque<PendingOp>,
}

/// A waiting client whose operation was delivered.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Waiter {
    session: Session,
    /// When the wait times out; [`Instant::FAR`] for never.
    deadline: Instant,
    /// Whether the wait has timed out.
    late: bool,
}

/// A queued request or cleanup.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PendingOp {
    /// The client that gets the reply; `None` if it is gone, has its reply, or there was none.
    pub(crate) session: Option<Session>,
    pub(crate) task: Task,
}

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
    /// The last wait timed out, or its client is gone.
    StopWaiting,
}

impl LocalBarrier {
    pub(crate) const fn new(name: BarrierName) -> Self {
        Self {
            name,
            holders: BTreeSet::new(),
            autodelete: false,
            timeout: 0,
            complete: false,
            waiters: Vec::new(),
            in_flight: None,
            queue: VecDeque::new(),
        }
    }

    /// Whether the barrier can be dropped, provided that this node has no registration.
    pub(crate) fn is_idle(&self) -> bool {
        let nobody = self.holders.is_empty() && self.waiters.is_empty();
        nobody && self.queue.is_empty() && self.in_flight.is_none()
    }

    /// The next entry to handle; `None` while an operation is in flight.
    pub(crate) fn next(
        &mut self,
        registration: Option<BarrierRegistration>,
        out: &mut Outbox,
    ) -> Option<PendingOp> {
        if self.in_flight.is_some() {
            return None;
        }
        let given_up = registration.is_some_and(|own| own.waiting && !own.enabled)
            && self.waiters.iter().all(|waiter| waiter.late);
        if !given_up {
            self.end_late(out);
        }
        if let Some(pending) = self.queue.pop_front() {
            return Some(pending);
        }
        let task = if registration.is_some() && self.is_idle() {
            // The last client is gone.
            Task::Delete
        } else if given_up {
            Task::StopWaiting
        } else {
            return None;
        };
        Some(PendingOp { session: None, task })
    }

    /// Starts an entry: replies to it, or returns the operation to send first.
    pub(crate) fn start(
        &mut self,
        pending: &PendingOp,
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
            (_, None) if !self.complete => Err(self.not_found()),
            (Task::Delete, None) => {
                self.forget(out);
                Ok(())
            }
            (_, None) => Ok(()),
            // The number of nodes and the timeout cannot change after the arrival (BR-07).
            (Task::Change(change), Some(own)) => match *change {
                BarrierChange::Nodes(_) | BarrierChange::Timeout(_) if own.has_arrived() => {
                    Err(BarrierError::AlreadyArrived { name: self.name.clone() })
                }
                BarrierChange::Nodes(nodes) => return Some(RegistrationOp::SetNodes(nodes)),
                BarrierChange::Enable => return Some(RegistrationOp::Enable),
                BarrierChange::Autodelete(on) => {
                    self.autodelete = on;
                    Ok(())
                }
                BarrierChange::Timeout(seconds) => {
                    self.timeout = seconds;
                    Ok(())
                }
                BarrierChange::Nothing => Ok(()),
            },
            (Task::Wait { .. }, Some(_)) => return Some(RegistrationOp::Wait),
            (Task::StopWaiting, Some(_)) => return Some(RegistrationOp::StopWaiting),
            (Task::Delete, Some(_)) => return Some(RegistrationOp::Unregister),
        };
        self.answer(pending.session, result, out);
        None
    }

    /// Finishes an entry after its operation was delivered. `possible`: whether it was applied.
    pub(crate) fn finish(&mut self, pending: PendingOp, possible: bool, out: &mut Outbox) {
        let PendingOp { session, task } = pending;
        let result = match task {
            Task::Register { nodes, .. } if !possible => Err(self.other_count(nodes)),
            Task::Register { options, .. } => {
                self.registered(session, options);
                Ok(())
            }
            Task::Wait { requested_at } if possible => {
                return self.begin_wait(session, requested_at);
            }
            Task::Change(_) | Task::Wait { .. } if possible || self.complete => Ok(()),
            Task::Change(_) | Task::Wait { .. } => Err(self.not_found()),
            Task::Delete => {
                self.forget(out);
                Ok(())
            }
            Task::StopWaiting => return self.end_late(out),
        };
        self.answer(session, result, out);
    }

    /// A registration restarts a completed barrier (BR-06).
    fn registered(&mut self, session: Option<Session>, options: BarrierOptions) {
        if core::mem::take(&mut self.complete) {
            self.holders.clear();
        }
        if let Some(session) = session {
            self.holders.insert(session);
            self.autodelete = options.autodelete;
            self.timeout = 0;
        }
    }

    /// Starts a wait (BR-08). If the client is gone, [`Self::next`] ends the wait.
    fn begin_wait(&mut self, session: Option<Session>, requested_at: Instant) {
        let Some(session) = session else { return };
        let deadline = match self.timeout {
            0 => Instant::FAR,
            seconds => requested_at + Duration::from_secs(seconds.into()),
        };
        self.waiters.push(Waiter { session, deadline, late: false });
    }

    /// Ends all waits without success (BR-09).
    fn forget(&mut self, out: &mut Outbox) {
        self.complete = false;
        self.holders.clear();
        self.wake(Err(self.not_found()), out);
    }

    /// All nodes have arrived (BR-10). Earlier requests that wait for this get their replies.
    pub(crate) fn completed(&mut self, out: &mut Outbox) {
        self.wake(Ok(()), out);
        let in_flight = self.in_flight.iter_mut().map(|(_, pending)| pending);
        let ended = in_flight.chain(&mut self.queue).filter(|it| it.ends_with_completion());
        for session in ended.map(|pending| pending.session.take()).collect::<Vec<_>>() {
            self.answer(session, Ok(()), out);
        }
        self.queue.retain(|pending| !pending.ends_with_completion());
        if self.autodelete {
            self.holders.clear();
        }
        self.complete = !self.holders.is_empty();
    }

    /// Ends the session of a client (G-18).
    pub(crate) fn close(&mut self, session: Session) {
        self.holders.remove(&session);
        self.waiters.retain(|waiter| waiter.session != session);
        self.queue.retain(|pending| pending.session != Some(session));
        if let Some((_, pending)) = &mut self.in_flight {
            pending.session.take_if(|one| *one == session);
        }
    }

    /// When the next wait times out.
    pub(crate) fn due(&self) -> Instant {
        let waits = self.waiters.iter().filter(|waiter| !waiter.late);
        waits.map(|waiter| waiter.deadline).min().unwrap_or(Instant::FAR)
    }

    /// Marks the waits that have timed out.
    pub(crate) fn on_timeout(&mut self, now: Instant) {
        for waiter in self.waiters.iter_mut().filter(|waiter| waiter.deadline <= now) {
            waiter.late = true;
        }
    }

    /// Ends all waits with this result.
    pub(crate) fn wake(&mut self, result: Result<(), BarrierError>, out: &mut Outbox) {
        for waiter in core::mem::take(&mut self.waiters) {
            self.answer(Some(waiter.session), result.clone(), out);
        }
    }

    /// Answers the waits that have timed out (BR-08).
    fn end_late(&mut self, out: &mut Outbox) {
        let late: Vec<Waiter> = self.waiters.extract_if(.., |waiter| waiter.late).collect();
        for waiter in late {
            let error = BarrierError::TimedOut { name: self.name.clone() };
            self.answer(Some(waiter.session), Err(error), out);
        }
    }

    fn answer(&self, session: Option<Session>, result: Result<(), BarrierError>, out: &mut Outbox) {
        out.notify(session, ClientEvent::Barrier(BarrierEvent { name: self.name.clone(), result }));
    }

    fn not_found(&self) -> BarrierError {
        BarrierError::NotFound { name: self.name.clone() }
    }

    fn other_count(&self, nodes: u32) -> BarrierError {
        BarrierError::OtherCount { name: self.name.clone(), nodes }
    }
}

impl PendingOp {
    /// Whether the request gets its reply when all nodes have arrived.
    const fn ends_with_completion(&self) -> bool {
        matches!(self.task, Task::Change(_) | Task::Wait { .. })
    }
}
