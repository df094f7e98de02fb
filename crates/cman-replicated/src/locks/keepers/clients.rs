//! Handles what the clients of this node ask of the locks, and the end of their connections.
//!
//! A client that requests a lock and runs work under it is a *keeper*. Its request is multicast,
//! and so enters the lock table of every member. A request may win only if it is a *candidate*.
//! Other requests just carry a note or a payload to all members.

use super::{ClientRequestId, Locks, OwnRequest, Phase, show, show_abandoned};
use crate::{
    ClientEvent,
    locks::{
        Hindrance, LockError, LockEvent, LockName, LockOperation, LockOutcome, LockRequest,
        LockTerms, MoveTarget,
    },
    message::Message,
    output::{Outbox, Session},
};
use cman_reports::{Content, HolderState, PlannedStop, ServiceReport};
use cman_types::{
    Instant,
    lock::{NOTE_BYTES_MAX, REQUESTS_MAX},
};

impl Locks {
    pub(crate) fn on_client(
        &mut self,
        now: Instant,
        session: Session,
        request: LockRequest,
        out: &mut Outbox,
    ) -> Result<(), LockError> {
        match request {
            LockRequest::Acquire { id, terms } => {
                if let Err(outcome) = self.acquire(now, (session, id), terms, out) {
                    out.notify(Some(session), ClientEvent::Lock(LockEvent { id, outcome }));
                }
            }
            LockRequest::Release { id } => match self.numbers.get(&(session, id)) {
                Some(&number) => self.release(number, out),
                // The request may have ended already, but the client still expects an answer.
                None => {
                    let event = LockEvent { id, outcome: LockOutcome::Released };
                    out.notify(Some(session), ClientEvent::Lock(event));
                }
            },
            LockRequest::Describe { id, note } => {
                if let Some(&number) = self.numbers.get(&(session, id)) {
                    self.update(number, out, |terms| terms.note = truncate_note(note));
                }
            }
            LockRequest::Amend { id, payload } => {
                if let Some(&number) = self.numbers.get(&(session, id)) {
                    self.update(number, out, |terms| terms.payload = payload);
                }
            }
            LockRequest::Sweep { remaining } => self.sweep(session, &remaining, out),
            LockRequest::Move { name, target } => self.request_move(name, target, out)?,
        }
        Ok(())
    }

    /// Adds a request. If it ends at once, the error is the only event that its client gets.
    fn acquire(
        &mut self,
        now: Instant,
        client: ClientRequestId,
        mut terms: LockTerms,
        out: &mut Outbox,
    ) -> Result<(), LockOutcome> {
        terms.note = truncate_note(terms.note);
        self.check_request(client, &terms).map_err(LockOutcome::Refused)?;
        // A *hindrance* is a reason why the work could not start now, even if the lock were free.
        let hindrance = self.hindrance(now, &terms);
        if let Some(hindrance) = &hindrance
            && gives_up(&terms, hindrance)
        {
            return Err(LockOutcome::Busy(hindrance.clone()));
        }

        if self.is_leaving {
            withdraw_for_leaving(&mut terms);
        }
        let is_uncontested = self.table.of(&terms.name).is_empty() && terms.is_candidate;
        let number = self.add(Some(client), terms.clone(), Phase::Waiting);
        out.multicast(&Message::Lock(LockOperation::Request { number, terms }));

        // A request becomes the holder by a second message, `Take`. Sending that right behind the
        // request saves a round trip. If another request gets in first, the table ignores the
        // `Take`.
        if is_uncontested && hindrance.is_none() {
            self.take(number, out);
        }
        Ok(())
    }

    fn check_request(&self, client: ClientRequestId, terms: &LockTerms) -> Result<(), LockError> {
        if self.numbers.contains_key(&client) {
            Err(LockError::NumberInUse)
        } else if self.own.len() >= REQUESTS_MAX {
            Err(LockError::TooMany)
        } else if !terms.is_within_limits() {
            Err(LockError::TooLarge)
        } else if self.gate.rules.lacks_fencing(terms.kind, self.me) {
            Err(LockError::NoFencing)
        } else {
            Ok(())
        }
    }

    /// Releases the locks of services that an earlier keeper has left behind. The new keeper,
    /// `session`, has stopped the work under all of them but the `remaining` ones (LK-07).
    fn sweep(&mut self, session: Session, remaining: &[LockName], out: &mut Outbox) {
        self.sweeper = Some(session);

        let is_swept = |own: &OwnRequest| {
            let is_abandoned = own.client.is_none() && matches!(own.phase, Phase::Ending { .. });
            is_abandoned && own.terms.name.is_reserved() && !remaining.contains(&own.terms.name)
        };
        for number in self.numbers_where(is_swept) {
            self.release(number, out);
        }
    }

    /// Asks the holder of a lock to hand it over to a waiting request that fits `target` (LK-08).
    fn request_move(
        &self,
        name: LockName,
        target: MoveTarget,
        out: &mut Outbox,
    ) -> Result<(), LockError> {
        if self.table.move_target(&name, self.me, target).is_some() {
            out.multicast(&Message::Lock(LockOperation::Move { name, target }));
            return Ok(());
        }

        // No waiting request fits. That is no error if the lock is already where it should be.
        let entries = self.table.of(&name);
        let holds = |node| entries.iter().any(|entry| entry.node == node && entry.is_holder());
        match target {
            MoveTarget::Node(node) if !holds(node) => Err(LockError::NotWaiting(node)),
            MoveTarget::Elsewhere => Err(LockError::NoSuccessor),
            MoveTarget::Node(_) | MoveTarget::HereIfBetter => Ok(()),
        }
    }

    /// Ends the requests of a client that has disconnected (G-18). A lock that it holds is not
    /// released at once, because the keeper's child processes may outlive its connection (LK-07).
    pub(crate) fn close_session(&mut self, now: Instant, session: Session, out: &mut Outbox) {
        if self.sweeper == Some(session) {
            self.sweeper = None;
        }

        let of_session = self.numbers.range((session, 0)..=(session, u64::MAX));
        let numbers: Vec<u64> = of_session.map(|(_, number)| *number).collect();
        for number in numbers {
            self.detach(number);
            match self.phase(number) {
                Some(Phase::Holding { .. }) => {
                    self.begin_ending(number, now);
                    self.update(number, out, show_abandoned);
                }
                // The lock was lost before, and the keeper may have ended before it could say that
                // its work is stopping. It must not go on to count as running.
                Some(Phase::Ending { .. }) => self.update(number, out, |terms| {
                    if seems_to_run(terms) {
                        show_abandoned(terms);
                    }
                }),
                _ => self.release(number, out),
            }
        }
    }

    /// Prepares for leaving the cluster. This node's waiting requests can no longer win, and the
    /// next [`Self::advance`] asks its holders to release their locks (LK-09).
    pub(crate) fn hand_over(&mut self, out: &mut Outbox) {
        self.is_leaving = true;

        let is_waiting = |own: &OwnRequest| {
            matches!(own.phase, Phase::Waiting | Phase::Taking | Phase::Yielding)
        };
        for number in self.numbers_where(is_waiting) {
            self.update(number, out, withdraw_for_leaving);
        }
        self.examine_all();
    }
}

/// Whether a request ends at this hindrance, instead of waiting. Only a *try* does so, which is a
/// request whose client does not want to wait for another holder, for quorum or for fencing. Even a
/// try sits out the other waits, such as the time in which the work of absent nodes stops.
pub(super) const fn gives_up(terms: &LockTerms, hindrance: &Hindrance) -> bool {
    terms.is_try && !matches!(hindrance, Hindrance::Waiting)
}

fn withdraw_for_leaving(terms: &mut LockTerms) {
    terms.is_candidate = false;
    // An occupying request keeps its report, which says why all nodes have to wait.
    if !terms.is_occupied {
        show(terms, &ServiceReport::Obstacle(PlannedStop::NodeLeaves.into()));
    }
}

/// Whether nothing in the request of a holder tells that its work is in trouble, or is ending.
fn seems_to_run(terms: &LockTerms) -> bool {
    match ServiceReport::of(terms) {
        Some(report) => report == ServiceReport::Holder(HolderState::Running),
        None => terms.note.is_empty(),
    }
}

fn truncate_note(mut note: String) -> String {
    while note.len() > NOTE_BYTES_MAX {
        note.pop();
    }
    note
}
