//! The queue that carries the requests of clients from the *client thread*, which serves them, to
//! the *engine thread*, which runs the cluster protocol (the *node*).
//!
//! Waking the engine thread costs more than a small request itself. So while that thread is idle,
//! the client thread takes a shortcut, and passes small batches to the node directly.

use super::request::NodeRequest;
use crate::{clients::queue::ClientQueue, engine::thread::SharedDriver};
use cman_io::{lock::Lock, waker::Waker};
use cman_replicated::Session;
use std::sync::Arc;

/// Requests of one client, in order. The node knows each client as a *session*.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) session: Session,
    /// Receives the events of the session. Its quota counts the requests.
    pub(crate) client_queue: Arc<ClientQueue>,
    /// Whether requests wait while the node is at capacity. Otherwise the client receives an error.
    pub(crate) waits_for_capacity: bool,
    pub(crate) requests: Vec<NodeRequest>,
}

impl Batch {
    pub(super) const fn new(session: Session, queue: Arc<ClientQueue>, waits: bool) -> Self {
        Self { session, client_queue: queue, waits_for_capacity: waits, requests: Vec::new() }
    }
}

/// Larger batches are left to the engine thread, while the client thread reads the next one.
const SHORTCUT_BYTES_MAX: usize = 4 << 10;

/// Clones share the queue.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    batches: Arc<Lock<Vec<Batch>>>,
    waker: Waker,
    /// Gives the calling thread access to the node.
    shortcut: Option<Arc<SharedDriver>>,
}

impl Inbox {
    /// `waker` wakes the engine thread.
    pub(crate) fn new(waker: Waker) -> Self {
        Self { batches: Arc::default(), waker, shortcut: None }
    }

    /// The same inbox, for a thread that passes a few requests to the node by itself.
    pub(crate) fn with_shortcut(self, shortcut: Arc<SharedDriver>) -> Self {
        Self { shortcut: Some(shortcut), ..self }
    }

    /// Adds a batch. Its bytes count against the client's quota (its limit for pending requests)
    /// until the requests are done.
    pub(crate) fn push(&self, batch: Batch) {
        let bytes = batch.requests.iter().map(NodeRequest::bytes).sum();
        batch.client_queue.quota().reserve_requests(bytes);

        let mut batches = self.batches.lock();
        let was_empty = batches.is_empty();
        batches.push(batch);
        drop(batches);
        if !was_empty {
            // The engine thread was woken already.
            return;
        }

        let is_dispatched = bytes <= SHORTCUT_BYTES_MAX
            && self.shortcut.as_ref().is_some_and(|driver| driver.try_dispatch());
        if !is_dispatched {
            self.waker.wake();
        }
    }

    pub(crate) fn take(&self) -> Vec<Batch> {
        std::mem::take(&mut *self.batches.lock())
    }
}
