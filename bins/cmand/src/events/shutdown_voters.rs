//! Connects the [vote on a shutdown](super::shutdown_vote) with the clients that take part in it.

use super::{
    shutdown_vote::{LeaveRequest, ShutdownVote, VoteConflict, VoteOutcome},
    subscribers::{Subscribers, Topic},
};
use crate::client_queue::{ClientId, ClientQueue};
use cman_io::lock::Lock;
use cman_ipc::{Message, Reply};
use cman_types::Instant;
use std::{sync::Arc, time::Duration};
use tokio::sync::{Notify, oneshot};

/// The requester if no client requests the shutdown.
pub(crate) const NO_CLIENT: ClientId = ClientId(0);

#[derive(Debug)]
pub(crate) struct ShutdownVoters {
    subscribers: Subscribers,
    vote: Lock<ShutdownVote>,
    /// The name of the requester, and where it waits for the result.
    requester: Lock<Option<(String, oneshot::Sender<Reply>)>>,
    /// Notified when the state of a vote has changed.
    changed: Notify,
}

#[derive(Debug)]
pub(crate) struct VoteResult {
    /// The program or signal that requested the shutdown.
    pub(crate) requester: String,
    pub(crate) outcome: VoteOutcome,
}

impl ShutdownVoters {
    pub(crate) fn new(subscribers: Subscribers) -> Self {
        let (vote, requester, changed) = Default::default();
        Self { subscribers, vote, requester, changed }
    }

    /// Whether a client takes part in later votes. If a vote is open, a new voter receives the
    /// question at once.
    pub(crate) fn set_voter(&self, client: &Arc<ClientQueue>, on: bool) {
        self.subscribers.set(Topic::ShutdownVote, client, on);
        if !on {
            self.vote.lock().remove_voter(client.id());
        } else if let Some(request) = self.vote.lock().add_voter(client.id(), client.program()) {
            client.send(&Message::Notice(request.notice()));
        }
    }

    /// Asks the voters, which must answer within `limit`. The reply arrives after the node has
    /// left, or when the vote has ended otherwise.
    ///
    /// # Errors
    /// A vote is open, or the node is leaving already.
    pub(crate) fn start(
        &self,
        now: Instant,
        (requester, name): (ClientId, &str),
        request: LeaveRequest,
        limit: Duration,
    ) -> Result<oneshot::Receiver<Reply>, VoteConflict> {
        self.vote.lock().start(now, requester, request, limit)?;
        let (sender, answer) = oneshot::channel();
        *self.requester.lock() = Some((name.to_owned(), sender));
        self.subscribers.publish(Topic::ShutdownVote, &Message::Notice(request.notice()));
        self.changed.notify_one();
        Ok(answer)
    }

    /// Decides that this node leaves, without a vote. Returns false if it was leaving already.
    pub(crate) fn overrule(&self) -> bool {
        self.vote.lock().overrule()
    }

    /// Records the vote of a client. It has no effect if the client is no voter.
    pub(crate) fn record_answer(&self, client: ClientId, agrees: bool) {
        self.vote.lock().record_answer(client, agrees);
        self.changed.notify_one();
    }

    pub(crate) fn on_disconnect(&self, client: ClientId) {
        self.vote.lock().disconnected(client);
        self.changed.notify_one();
    }

    /// Returns the result of the vote once.
    pub(crate) fn take_result(&self, now: Instant) -> Option<VoteResult> {
        let (_, outcome) = self.vote.lock().take_outcome(now)?;
        let requester = self.requester.lock().as_ref().map(|(name, _)| name.clone());
        Some(VoteResult { requester: requester.unwrap_or_default(), outcome })
    }

    /// The latest time at which the vote ends; `None` if none is open.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.vote.lock().deadline()
    }

    /// Waits until the state of a vote changes. Only one task may call this.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Sends the reply to the client that requested the shutdown, if there is one.
    pub(crate) fn reply_to_requester(&self, reply: &Reply) {
        if let Some((_, reply_to)) = self.requester.lock().take() {
            let _disconnected = reply_to.send(reply.clone());
        }
    }
}

#[cfg(test)]
mod tests;
