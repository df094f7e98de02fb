//! The vote of local clients on a shutdown of this node.
//!
//! All registered clients vote, and each may object. The vote ends when all have answered, or at
//! its deadline. Until then a client may change its answer. The answer of a client that disconnects
//! is discarded. This module also keeps the state of the shutdown after the vote, until the daemon
//! ends.

use super::subscribers::{Subscribers, Topic};
use crate::clients::queue::{ClientId, ClientQueue};
use cman_io::lock::Lock;
use cman_ipc::{Message, Notice, Reply};
use core::fmt;
use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout_at},
};

/// How the node is to leave.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LeaveRequest {
    /// Whether the node leaves even if clients object.
    pub(crate) anyway: bool,
    /// Whether the remaining nodes reduce the expected votes.
    pub(crate) remove: bool,
}

/// The voters are the subscribers of [`Topic::ShutdownVote`].
#[derive(Debug)]
pub(crate) struct ShutdownVote {
    subscribers: Subscribers,
    state: Lock<State>,
    /// Notified when the open vote may have ended.
    changed: Notify,
    /// The reply to the client that requested the shutdown, once the daemon ends.
    last_reply: watch::Sender<Option<Reply>>,
}

#[derive(Debug, Default)]
struct State {
    open: Option<OpenVote>,
    /// Whether it is decided that the node leaves, after a vote or without one.
    is_leaving: bool,
    /// Whether the departure is forced, so that it does not wait for other nodes.
    is_forced: bool,
    /// Whether the node has begun to wait for other nodes to stop their work, because its departure
    /// will end their quorum (LK-17).
    awaits_others: bool,
}

#[derive(Debug)]
struct OpenVote {
    request: LeaveRequest,
    /// For each client that was asked and is still connected: its name, and whether it agrees, or
    /// `None` until it answers.
    answers: BTreeMap<ClientId, (String, Option<bool>)>,
    deadline: Instant,
}

/// Ends the open vote when it is dropped, so that no vote outlives its requester.
struct VoteGuard<'a>(&'a Lock<State>);

impl Drop for VoteGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().open = None;
    }
}

/// Why no vote can start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum VoteConflict {
    VoteOpen,
    Leaving,
}

/// The clients that did not agree.
#[derive(Debug)]
pub(crate) struct Objections {
    objected: Vec<String>,
    /// Clients that did not answer within `limit`.
    unanswered: Vec<String>,
    limit: Duration,
}

impl ShutdownVote {
    pub(crate) fn new(subscribers: Subscribers) -> Self {
        Self {
            subscribers,
            state: Lock::default(),
            changed: Notify::new(),
            last_reply: watch::Sender::default(),
        }
    }

    /// Registers or unregisters a client as a voter. If a vote is open, a new voter is asked at
    /// once, and a former voter still has to answer.
    pub(crate) fn set_voter(&self, client: &Arc<ClientQueue>, on: bool) {
        self.subscribers.set(Topic::ShutdownVote, client, on);
        if on && let Some(vote) = &mut self.state.lock().open {
            vote.ask(client);
        }
    }

    /// Asks the voters, which must answer within `limit`. Dropping the future cancels the vote. The
    /// future never completes if [`Self::decide_to_leave`] overrules the vote.
    pub(crate) async fn hold(
        &self,
        request: LeaveRequest,
        limit: Duration,
    ) -> Result<Objections, VoteConflict> {
        let deadline = Instant::now() + limit;
        let _guard = self.open(OpenVote { request, answers: BTreeMap::new(), deadline })?;

        let is_waiting = || self.state.lock().open.as_ref().is_some_and(OpenVote::lacks_answers);
        // Wait until all have answered, or until the deadline.
        while is_waiting() && timeout_at(deadline, self.changed.notified()).await.is_ok() {}

        let vote = self.state.lock().open.take();
        // The vote is gone if `decide_to_leave` has overruled it.
        let Some(OpenVote { answers, .. }) = vote else { return pending().await };
        let programs_with = |answer| {
            let voters = answers.values().filter(|(_, given)| *given == answer);
            voters.map(|(program, _)| program.clone()).collect()
        };
        Ok(Objections {
            objected: programs_with(Some(false)),
            unanswered: programs_with(None),
            limit,
        })
    }

    fn open(&self, mut vote: OpenVote) -> Result<VoteGuard<'_>, VoteConflict> {
        let mut state = self.state.lock();
        if state.is_leaving {
            return Err(VoteConflict::Leaving);
        }
        if state.open.is_some() {
            return Err(VoteConflict::VoteOpen);
        }

        self.subscribers.each(Topic::ShutdownVote, |client| vote.ask(client));
        state.open = Some(vote);
        Ok(VoteGuard(&self.state))
    }

    /// Records an answer. It has no effect if the client was not asked.
    pub(crate) fn record_answer(&self, client: ClientId, agrees: bool) {
        if let Some(vote) = &mut self.state.lock().open {
            vote.answers.entry(client).and_modify(|(_, answer)| *answer = Some(agrees));
            self.changed.notify_one();
        }
    }

    pub(super) fn on_disconnect(&self, client: ClientId) {
        if let Some(vote) = &mut self.state.lock().open {
            vote.answers.remove(&client);
            self.changed.notify_one();
        }
    }

    pub(crate) fn note_wait_for_others(&self) {
        self.state.lock().awaits_others = true;
    }

    pub(crate) fn awaits_others(&self) -> bool {
        self.state.lock().awaits_others
    }

    /// Decides that the node leaves, and cancels an open vote. Returns false if it was leaving
    /// already.
    pub(crate) fn decide_to_leave(&self) -> bool {
        let mut state = self.state.lock();
        state.open = None;
        !std::mem::replace(&mut state.is_leaving, true)
    }

    /// Notes a request to leave. If the node is leaving already and the request says `anyway`, the
    /// operator wants it to stop waiting, so the departure becomes forced.
    pub(crate) fn note_request(&self, request: LeaveRequest) {
        let mut state = self.state.lock();
        state.is_forced |= state.is_leaving && request.anyway;
    }

    pub(crate) fn is_forced(&self) -> bool {
        self.state.lock().is_forced
    }

    /// The latest time at which the vote ends; `None` if none is open.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.state.lock().open.as_ref().map(|vote| vote.deadline)
    }

    /// The daemon ends, with this reply for the client that requested the shutdown.
    pub(crate) fn set_last_reply(&self, reply: Reply) {
        self.last_reply.send_replace(Some(reply));
    }

    /// Waits until [`Self::set_last_reply`] has been called, and returns that reply.
    pub(crate) async fn last_reply(&self) -> Option<Reply> {
        self.last_reply.subscribe().wait_for(Option::is_some).await.ok()?.clone()
    }
}

impl OpenVote {
    /// Sends the question to a client, once.
    fn ask(&mut self, client: &ClientQueue) {
        let LeaveRequest { anyway, remove } = self.request;
        self.answers.entry(client.id()).or_insert_with(|| {
            client.send(&Message::Notice(Notice::TryShutdown { anyway, remove }));
            (client.program().to_owned(), None)
        });
    }

    fn lacks_answers(&self) -> bool {
        self.answers.values().any(|(_, answer)| answer.is_none())
    }
}

impl Objections {
    /// Whether all clients agreed.
    pub(crate) const fn is_empty(&self) -> bool {
        self.objected.is_empty() && self.unanswered.is_empty()
    }
}

/// A clause such as `clvmd objects`.
impl fmt::Display for Objections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { objected, unanswered, limit } = self;
        if !objected.is_empty() {
            let objects = if objected.len() == 1 { "objects" } else { "object" };
            write!(f, "{} {objects}", list(objected))?;
        }
        if !unanswered.is_empty() {
            let and = if objected.is_empty() { "" } else { ", and " };
            let has = if unanswered.len() == 1 { "has" } else { "have" };
            let limit = limit.as_millis();
            write!(f, "{and}{} {has} not answered within {limit} ms", list(unanswered))?;
        }
        Ok(())
    }
}

/// Joins the first few names.
fn list(programs: &[String]) -> String {
    const SHOWN_MAX: usize = 5;
    let mut shown: Vec<_> = programs.iter().take(SHOWN_MAX).cloned().collect();
    let more = programs.len() - shown.len();
    if more > 0 {
        shown.push(format!("{more} more"));
    }
    let last = shown.pop().unwrap_or_default();
    if shown.is_empty() { last } else { format!("{} and {last}", shown.join(", ")) }
}

#[cfg(test)]
mod tests;
