//! The queue of client requests to the engine thread.

use super::request::NodeRequest;
use crate::client_queue::ClientQueue;
use cman_io::{lock::Lock, waker::Waker};
use std::{fmt::Debug, sync::Arc};

/// Requests of one session, in order.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) session: u64,
    /// Receives the events of the session. Its quota counts the requests.
    pub(crate) client_queue: Arc<ClientQueue>,
    /// Whether requests wait while the node is at capacity. Otherwise the client receives an error.
    pub(crate) waits_for_capacity: bool,
    pub(crate) requests: Vec<NodeRequest>,
}

/// Larger batches are left to the engine thread, while the service thread reads the next one.
const SHORTCUT_BYTES_MAX: usize = 4 << 10;

/// A way to the node that needs no other thread.
pub(crate) trait Shortcut: Debug + Send + Sync {
    /// Passes the requests of the inbox to the node, without waiting. Returns false if the engine
    /// thread must do it.
    fn try_dispatch(&self) -> bool;
}

/// Clones lead to the same engine thread.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    batches: Arc<Lock<Vec<Batch>>>,
    waker: Waker,
    shortcut: Option<Arc<dyn Shortcut>>,
}

impl Inbox {
    /// `waker` wakes the engine thread.
    pub(crate) fn new(waker: Waker) -> Self {
        Self { batches: Arc::default(), waker, shortcut: None }
    }

    /// The same inbox, for a thread that passes a few requests to the node by itself.
    pub(crate) fn with_shortcut(self, shortcut: Arc<dyn Shortcut>) -> Self {
        Self { shortcut: Some(shortcut), ..self }
    }

    /// Adds a batch. Its bytes count in the client's quota until the requests are done.
    pub(crate) fn push(&self, batch: Batch) {
        let bytes = batch.requests.iter().map(NodeRequest::bytes).sum();
        batch.client_queue.quota().reserve_requests(bytes);
        let mut batches = self.batches.lock();
        let was_empty = batches.is_empty();
        batches.push(batch);
        drop(batches);
        let shortcut = self.shortcut.as_ref().filter(|_| bytes <= SHORTCUT_BYTES_MAX);
        // If it was not empty, the engine thread was woken already.
        if was_empty && !shortcut.is_some_and(|shortcut| shortcut.try_dispatch()) {
            self.waker.wake();
        }
    }

    pub(crate) fn take(&self) -> Vec<Batch> {
        std::mem::take(&mut *self.batches.lock())
    }
}
