//! The vote of local clients on a shutdown of this node.
//!
//! All registered clients vote, and each may object. The vote ends when all have answered, or at
//! its deadline. Until then a client may change its answer. The answer of a client that disconnects
//! is discarded.

use crate::client_queue::ClientId;
use cman_types::Instant;
use core::fmt;
use std::{collections::BTreeMap, time::Duration};

/// How the node is to leave.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LeaveRequest {
    /// Whether the node leaves even if clients object.
    pub(crate) anyway: bool,
    /// Whether the remaining nodes reduce the expected votes.
    pub(crate) remove: bool,
    /// Whether the node stays in any case: the configuration may not name it any more, and then it
    /// leaves later.
    pub(crate) only_asks: bool,
}

impl LeaveRequest {
    /// The notification for the voters.
    pub(crate) const fn notice(self) -> cman_ipc::Notice {
        let Self { anyway, remove, .. } = self;
        cman_ipc::Notice::TryShutdown { anyway, remove }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ShutdownVote {
    /// Registered clients and their names.
    voters: BTreeMap<ClientId, String>,
    vote: Option<OpenVote>,
    /// Whether the node is leaving: a vote was successful, or none was needed.
    is_leaving: bool,
}

#[derive(Debug)]
struct OpenVote {
    requester: ClientId,
    request: LeaveRequest,
    /// The clients that were asked and are still connected.
    answers: BTreeMap<ClientId, Voter>,
    limit: Duration,
    deadline: Instant,
}

#[derive(Debug)]
struct Voter {
    program: String,
    /// `None` until the client answers.
    agrees: Option<bool>,
}

/// Why no vote can start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum VoteConflict {
    VoteOpen,
    Leaving,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum VoteOutcome {
    /// The node leaves. Objections were overruled.
    Leave { request: LeaveRequest, objections: Objections },
    /// The node does not leave.
    Stay(Objections),
}

/// The clients that did not agree.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Objections {
    objected: Vec<String>,
    /// Clients that did not answer within `limit`.
    unanswered: Vec<String>,
    limit: Duration,
}

impl ShutdownVote {
    /// Registers a client. Returns the request that it must vote on, if a vote is open.
    pub(crate) fn add_voter(&mut self, client: ClientId, program: &str) -> Option<LeaveRequest> {
        self.voters.insert(client, program.to_owned());
        let vote = self.vote.as_mut()?;
        if vote.answers.contains_key(&client) {
            return None;
        }
        vote.add_voter(client, program);
        Some(vote.request)
    }

    /// Removes a client from future votes. It remains in an open vote.
    pub(crate) fn remove_voter(&mut self, client: ClientId) {
        self.voters.remove(&client);
    }

    /// A client has disconnected. If it requested the shutdown, the vote is cancelled.
    pub(crate) fn disconnected(&mut self, client: ClientId) {
        self.voters.remove(&client);
        if let Some(vote) = &mut self.vote {
            vote.answers.remove(&client);
        }
        if self.vote.as_ref().is_some_and(|vote| vote.requester == client) {
            self.vote = None;
        }
    }

    /// Starts a vote of all registered clients.
    ///
    /// # Errors
    /// A vote is open, or the node is leaving already.
    pub(crate) fn start(
        &mut self,
        now: Instant,
        requester: ClientId,
        request: LeaveRequest,
        limit: Duration,
    ) -> Result<(), VoteConflict> {
        if self.is_leaving {
            return Err(VoteConflict::Leaving);
        }
        if self.vote.is_some() {
            return Err(VoteConflict::VoteOpen);
        }
        let answers = BTreeMap::new();
        let mut vote = OpenVote { requester, request, answers, limit, deadline: now + limit };
        for (client, program) in &self.voters {
            vote.add_voter(*client, program);
        }
        self.vote = Some(vote);
        Ok(())
    }

    /// Records an answer. It has no effect if the client was not asked.
    pub(crate) fn record_answer(&mut self, client: ClientId, agrees: bool) {
        let vote = self.vote.as_mut();
        if let Some(voter) = vote.and_then(|vote| vote.answers.get_mut(&client)) {
            voter.agrees = Some(agrees);
        }
    }

    /// Returns the outcome of a finished vote once, with the client that requested it.
    pub(crate) fn take_outcome(&mut self, now: Instant) -> Option<(ClientId, VoteOutcome)> {
        let vote = self.vote.take_if(|vote| vote.is_over(now))?;
        let OpenVote { requester, request, answers, limit, .. } = vote;
        let mut objections = Objections { limit, ..Objections::default() };
        for Voter { program, agrees } in answers.into_values() {
            match agrees {
                Some(true) => {}
                Some(false) => objections.objected.push(program),
                None => objections.unanswered.push(program),
            }
        }
        let stay = request.only_asks || !request.anyway && !objections.is_empty();
        self.is_leaving = !stay;
        let outcome = if stay {
            VoteOutcome::Stay(objections)
        } else {
            VoteOutcome::Leave { request, objections }
        };
        Some((requester, outcome))
    }

    /// Decides that the node leaves, and cancels an open vote. Returns false if it was leaving
    /// already.
    pub(crate) fn overrule(&mut self) -> bool {
        self.vote = None;
        !std::mem::replace(&mut self.is_leaving, true)
    }

    /// The latest time at which [`Self::take_outcome`] returns an outcome.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.vote.as_ref().map(|vote| vote.deadline)
    }
}

impl OpenVote {
    fn add_voter(&mut self, client: ClientId, program: &str) {
        self.answers.insert(client, Voter { program: program.to_owned(), agrees: None });
    }

    fn is_over(&self, now: Instant) -> bool {
        now >= self.deadline || self.answers.values().all(|voter| voter.agrees.is_some())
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
