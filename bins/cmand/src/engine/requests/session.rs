//! Collects the requests of one client, and sends them in batches to the *engine thread*, which
//! runs the cluster protocol (the *node*). The node knows each client as a *session*.

use super::{
    inbox::Batch,
    request::{NodeRequest, NodeRequestKind},
    session_table::SessionTable,
};
use crate::{
    clients::queue::{ClientQueue, party::Party},
    engine::EngineError,
};
use cman_ipc::Reply;
use cman_replicated::Session;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The most requests that are collected before they are sent to the engine thread.
const BATCH_REQUESTS_MAX: usize = 1024;

/// When a session is dropped, the node treats the client as a process that died.
#[derive(Debug)]
pub(crate) struct NodeSession {
    /// The requests that are not sent to the engine thread yet.
    batch: Batch,
    sessions: Arc<SessionTable>,
    /// Whether `Close` has been sent, so that dropping need not send it.
    is_closed: bool,
}

impl NodeSession {
    /// `queue` receives the events of the session. With `waits_for_capacity`, requests wait while
    /// the node's send queue is full, instead of failing.
    pub(crate) fn open(
        sessions: &Arc<SessionTable>,
        queue: &Arc<ClientQueue>,
        waits_for_capacity: bool,
    ) -> Self {
        // A client with a session may have more unread events than other clients.
        queue.use_session_limits();
        let batch = Batch::new(sessions.open(queue), queue.clone(), waits_for_capacity);
        Self { batch, sessions: sessions.clone(), is_closed: false }
    }

    /// Opens the session through which the daemon itself talks to the daemons of other nodes. There
    /// is only one such session.
    pub(crate) fn of_daemon(sessions: &Arc<SessionTable>) -> Self {
        let waits_for_capacity = true;
        let batch =
            Batch::new(Session::DAEMON, sessions.new_queue(Party::Root), waits_for_capacity);
        Self { batch, sessions: sessions.clone(), is_closed: false }
    }

    /// Sends a request without a reply, with the next [`Self::flush`] at the latest.
    pub(crate) fn send_one_way(&mut self, kind: NodeRequestKind) {
        self.batch.requests.push(NodeRequest { kind, reply_to: None });
        if self.batch.requests.len() >= BATCH_REQUESTS_MAX {
            self.flush();
        }
    }

    /// Sends a request after all earlier ones. The returned future is the reply.
    pub(crate) fn request(&mut self, kind: NodeRequestKind) -> impl Future<Output = Reply> + use<> {
        self.is_closed |= matches!(kind, NodeRequestKind::Close);
        let (sender, answer) = oneshot::channel();
        self.batch.requests.push(NodeRequest { kind, reply_to: Some(sender) });
        self.flush();
        async { answer.await.unwrap_or_else(|_| EngineError::Ended.into()) }
    }

    /// Sends all collected requests to the engine thread.
    pub(crate) fn flush(&mut self) {
        if self.batch.requests.is_empty() {
            return;
        }
        // The next batch is likely to have a similar length.
        let next = Vec::with_capacity(self.batch.requests.len());
        let requests = std::mem::replace(&mut self.batch.requests, next);
        let client_queue = self.batch.client_queue.clone();
        self.sessions.inbox.push(Batch { requests, client_queue, ..self.batch });
    }
}

impl Drop for NodeSession {
    fn drop(&mut self) {
        if !self.is_closed {
            self.send_one_way(NodeRequestKind::Close);
            self.flush();
        }
        self.sessions.close(self.batch.session);
    }
}
