//! Keeps the users other than root within their half of the node's limits for group memberships,
//! lock requests and barriers, so that they cannot lock out root's programs. A *barrier* is a named
//! point at which programs wait for other nodes.
//!
//! The *node*, which is the state machine of the cluster protocol, knows each client only as a
//! *session*, and not its user. So this module counts the requests of these users on the way to the
//! node, and refuses the requests that exceed the users' share.

use super::{locks, request::NodeRequestKind};
use crate::clients::queue::error_replies::error_reply;
use cman_ipc::{
    ErrorCode, ErrorReply, Message, Reply,
    locks::{KeeperEvent, LockChange},
};
use cman_node::Refused;
use cman_replicated::{
    BarrierChange, BarrierError, BarrierRequest, ClientError, ClientRequest, GroupRequest,
    LockError, LockEvent, LockOutcome, LockRequest, Session,
};
use cman_types::{
    BarrierName, GroupName, Instant,
    lock::{REQUESTS_MAX, STOP_TIME},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// Half of the node's 16,384 memberships.
const MEMBERSHIPS_MAX: usize = 8192;
const LOCK_REQUESTS_MAX: usize = REQUESTS_MAX / 2;
/// Half of the node's 1024 barriers.
const BARRIERS_MAX: usize = 512;

/// The node keeps a membership or a lock for a while after its client has gone, and does not report
/// when it lets go. So they are counted for this much longer. A lock is kept for [`STOP_TIME`], so
/// this leaves a margin.
const ENDING_TIME: Duration = STOP_TIME.saturating_mul(2);

/// How many barriers are checked for their existence with each registration. This keeps the number
/// of counted barriers close to the true one.
const BARRIER_CHECKS: usize = 8;

/// How a request is answered if it is not passed to the node.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Answer {
    Reply(Reply),
    /// Lock requests have no replies.
    Event(Message),
}

#[derive(Debug, Default)]
pub(super) struct UserShare {
    sessions: BTreeMap<Session, Held>,
    memberships: Usage,
    lock_requests: Usage,
    /// The barriers that users have registered, the one that was checked longest ago first.
    barriers: VecDeque<BarrierName>,
}

/// What one session has in the node.
#[derive(Debug, Default)]
struct Held {
    groups: BTreeSet<GroupName>,
    lock_ids: BTreeSet<u64>,
}

/// How much of one limit is in use.
#[derive(Debug, Default)]
struct Usage {
    count: usize,
    /// The items that were given up are still included in `count`. This has the time at which each
    /// of them stops counting, the earliest first.
    ending: VecDeque<Instant>,
}

impl Usage {
    fn count_at(&mut self, now: Instant) -> usize {
        let ended = self.ending.partition_point(|end| *end <= now);
        self.ending.drain(..ended);
        self.count -= ended;
        self.count
    }

    fn release_later(&mut self, now: Instant, count: usize) {
        self.ending.extend(std::iter::repeat_n(now + ENDING_TIME, count));
    }
}

impl UserShare {
    /// Returns the answer to a user's request if the node must not get it. `execute` lets this
    /// module send requests of its own to the node.
    pub(super) fn intercept(
        &mut self,
        now: Instant,
        session: Session,
        kind: &NodeRequestKind,
        execute: impl FnMut(Session, &NodeRequestKind) -> Result<Reply, Refused>,
    ) -> Option<Answer> {
        let NodeRequestKind::Service(request) = kind else { return None };
        match request {
            ClientRequest::Group(GroupRequest::Join { .. })
                if self.memberships.count_at(now) >= MEMBERSHIPS_MAX =>
            {
                Some(refusal(MEMBERSHIPS_MAX, "group memberships"))
            }
            ClientRequest::Barrier(BarrierRequest::Register { name, .. }) => {
                self.forget_ended_barriers(execute);
                if self.barriers.len() < BARRIERS_MAX || self.barriers.contains(name) {
                    return None;
                }
                Some(refusal(BARRIERS_MAX, "barriers"))
            }
            ClientRequest::Lock(request) => {
                self.intercept_lock(now, session, request).map(Answer::Event)
            }
            _ => None,
        }
    }

    /// Refuses a lock request that exceeds the limit.
    ///
    /// A repeated or an unknown id is answered here too, as the node would answer it. If that event
    /// came from the node, [`Self::on_lock_event`] would mistake it for the end of a counted
    /// request.
    fn intercept_lock(
        &mut self,
        now: Instant,
        session: Session,
        request: &LockRequest,
    ) -> Option<Message> {
        let held = self.sessions.get(&session);
        let is_known = |id| held.is_some_and(|held| held.lock_ids.contains(&id));
        let event = |id, outcome| Some(locks::event(LockEvent { id, outcome }));
        match *request {
            LockRequest::Release { id } if !is_known(id) => event(id, LockOutcome::Released),
            LockRequest::Acquire { id, .. } if is_known(id) => {
                event(id, LockOutcome::Refused(LockError::NumberInUse))
            }
            LockRequest::Acquire { id, .. }
                if self.lock_requests.count_at(now) >= LOCK_REQUESTS_MAX =>
            {
                let change = LockChange::Refused(ErrorReply {
                    code: ErrorCode::Refused,
                    text: refusal_text(LOCK_REQUESTS_MAX, "requests for locks"),
                    advice: ADVICE.to_owned(),
                });
                Some(Message::Keeper(KeeperEvent::Changed { id, change }))
            }
            _ => None,
        }
    }

    /// A barrier can end without a request of the client that registered it, so the node is asked.
    fn forget_ended_barriers(
        &mut self,
        mut execute: impl FnMut(Session, &NodeRequestKind) -> Result<Reply, Refused>,
    ) {
        for _ in 0..BARRIER_CHECKS.min(self.barriers.len()) {
            let Some(name) = self.barriers.pop_front() else { return };
            // An empty change only tests whether the barrier exists.
            let check =
                BarrierRequest::Change { name: name.clone(), change: BarrierChange::Nothing };
            let has_ended = matches!(
                execute(Session::DAEMON, &NodeRequestKind::Service(check.into())),
                Err(Refused::Client(ClientError::Barrier(BarrierError::NotFound { .. })))
            );
            if !has_ended {
                self.barriers.push_back(name);
            }
        }
    }

    /// Counts a user's request that the node has accepted.
    pub(super) fn on_accepted(&mut self, now: Instant, session: Session, kind: &NodeRequestKind) {
        let request = match kind {
            NodeRequestKind::Service(request) => request,
            NodeRequestKind::Close => return self.on_close(now, session),
            _ => return,
        };
        match request {
            ClientRequest::Group(GroupRequest::Join { group, .. }) => {
                let is_new = self.held_by(session).groups.insert(group.clone());
                self.memberships.count += usize::from(is_new);
            }
            ClientRequest::Group(GroupRequest::Leave { group }) => {
                let was_member = self.held_by(session).groups.remove(group);
                self.memberships.release_later(now, usize::from(was_member));
            }
            ClientRequest::Lock(LockRequest::Acquire { id, .. }) => {
                let is_new = self.held_by(session).lock_ids.insert(*id);
                self.lock_requests.count += usize::from(is_new);
            }
            ClientRequest::Barrier(BarrierRequest::Register { name, .. })
                if !self.barriers.contains(name) =>
            {
                self.barriers.push_back(name.clone());
            }
            _ => {}
        }
    }

    /// Stops counting a lock request if this event is its last one.
    pub(super) fn on_lock_event(&mut self, session: Session, event: &LockEvent) {
        let has_ended = matches!(
            event.outcome,
            LockOutcome::Busy(_) | LockOutcome::Refused(_) | LockOutcome::Released
        );
        if has_ended
            && let Some(held) = self.sessions.get_mut(&session)
            && held.lock_ids.remove(&event.id)
        {
            self.lock_requests.count -= 1;
        }
    }

    fn on_close(&mut self, now: Instant, session: Session) {
        let held = self.sessions.remove(&session).unwrap_or_default();
        self.memberships.release_later(now, held.groups.len());
        self.lock_requests.release_later(now, held.lock_ids.len());
    }

    fn held_by(&mut self, session: Session) -> &mut Held {
        self.sessions.entry(session).or_default()
    }
}

const ADVICE: &str = "end the program that keeps so many";

fn refusal_text(limit: usize, what: &str) -> String {
    format!("users other than root already have {limit} {what} on this node, which is their limit")
}

fn refusal(limit: usize, what: &str) -> Answer {
    Answer::Reply(error_reply(ErrorCode::Refused, refusal_text(limit, what), ADVICE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_replicated::BarrierOptions;
    use cman_types::lock::{LockName, LockTerms};

    const SESSION: Session = Session(1);

    /// Returns whether the request reaches the node, in which no barrier ends.
    fn passes(share: &mut UserShare, now: Instant, request: impl Into<ClientRequest>) -> bool {
        let kind = NodeRequestKind::Service(request.into());
        let passes = share.intercept(now, SESSION, &kind, |_, _| Ok(Reply::Done)).is_none();
        if passes {
            share.on_accepted(now, SESSION, &kind);
        }
        passes
    }

    fn acquire(id: usize) -> LockRequest {
        let terms = LockTerms::new(LockName::new("job").unwrap());
        LockRequest::Acquire { id: id.try_into().unwrap(), terms }
    }

    fn share_with_all_locks() -> UserShare {
        let mut share = UserShare::default();
        for id in 0..LOCK_REQUESTS_MAX {
            assert!(passes(&mut share, Instant::ZERO, acquire(id)));
        }
        share
    }

    #[test]
    fn a_released_lock_makes_room_at_once() {
        let mut share = share_with_all_locks();
        assert!(!passes(&mut share, Instant::ZERO, acquire(LOCK_REQUESTS_MAX)));

        share.on_lock_event(SESSION, &LockEvent { id: 0, outcome: LockOutcome::Released });
        assert!(passes(&mut share, Instant::ZERO, acquire(LOCK_REQUESTS_MAX)));
    }

    #[test]
    fn the_locks_of_a_disconnected_client_count_until_they_have_ended() {
        let mut share = share_with_all_locks();
        share.on_accepted(Instant::ZERO, SESSION, &NodeRequestKind::Close);

        assert!(!passes(&mut share, Instant::ZERO + STOP_TIME, acquire(0)));
        assert!(passes(&mut share, Instant::ZERO + ENDING_TIME, acquire(0)));
    }

    #[test]
    fn repeated_and_unknown_ids_do_not_reach_the_node() {
        let mut share = UserShare::default();
        assert!(!passes(&mut share, Instant::ZERO, LockRequest::Release { id: 1 }));
        assert!(passes(&mut share, Instant::ZERO, acquire(1)));
        assert!(!passes(&mut share, Instant::ZERO, acquire(1)));
        assert!(passes(&mut share, Instant::ZERO, LockRequest::Release { id: 1 }));
    }

    #[test]
    fn leaving_a_group_makes_room_after_a_while() {
        let group = |number: usize| GroupName::new(number.to_string().as_bytes()).unwrap();
        let join = |number| GroupRequest::Join { group: group(number), pid: 1 };
        let mut share = UserShare::default();
        for number in 0..MEMBERSHIPS_MAX {
            assert!(passes(&mut share, Instant::ZERO, join(number)));
        }

        assert!(passes(&mut share, Instant::ZERO, GroupRequest::Leave { group: group(0) }));
        assert!(!passes(&mut share, Instant::ZERO, join(0)));
        assert!(passes(&mut share, Instant::ZERO + ENDING_TIME, join(0)));
    }

    #[test]
    fn barriers_count_until_the_node_has_forgotten_them() {
        let name = |number: usize| BarrierName::new(number.to_string().as_bytes()).unwrap();
        let options = BarrierOptions { autodelete: true, enabled: false };
        let register = |number| BarrierRequest::Register { name: name(number), nodes: 2, options };
        let mut share = UserShare::default();
        for number in 0..BARRIERS_MAX {
            assert!(passes(&mut share, Instant::ZERO, register(number)));
        }
        assert!(!passes(&mut share, Instant::ZERO, register(BARRIERS_MAX)));
        assert!(passes(&mut share, Instant::ZERO, register(0)), "this one exists");

        // Now the node reports each barrier that is checked as gone, so there is room for a new
        // one.
        let not_found = Refused::Client(BarrierError::NotFound { name: name(0) }.into());
        let kind = NodeRequestKind::Service(register(BARRIERS_MAX).into());
        let answer = share.intercept(Instant::ZERO, SESSION, &kind, |_, _| Err(not_found.clone()));
        assert_eq!(answer, None);
    }
}
