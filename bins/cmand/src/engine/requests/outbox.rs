//! The queue of events from the engine thread to the service thread, in the order of the node.

use crate::engine::EngineEvent;
use bytes::Bytes;
use cman_io::lock::Lock;
use cman_ipc::Message;
use cman_services::Session;
use cman_types::NodeId;
use std::sync::Arc;
use tokio::sync::Notify;

#[derive(Debug)]
pub(crate) enum OutboundEvent {
    /// The same message for these clients.
    Clients { recipients: Arc<[Session]>, message: Message },
    /// A message of the daemon of another node.
    Daemon { from: NodeId, payload: Bytes },
    /// For the whole daemon.
    Engine(EngineEvent),
}

/// Clones lead to the same service thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    pending: Lock<Pending>,
    ready: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    events: Vec<OutboundEvent>,
    /// How many of `events` are [`OutboundEvent::Engine`].
    engine_events: usize,
    /// Bytes of the events for clients.
    bytes: usize,
    /// All events were taken and delivered.
    drained: bool,
}

impl Outbox {
    /// Moves all events of `batch` into the queue. So many are for the whole daemon, and the others
    /// have so many bytes.
    pub(crate) fn push(&self, batch: &mut Vec<OutboundEvent>, engine_events: usize, bytes: usize) {
        if batch.is_empty() {
            return;
        }
        let mut pending = self.0.pending.lock();
        pending.bytes = pending.bytes.saturating_add(bytes);
        let was_empty = pending.events.is_empty();
        pending.drained = false;
        pending.engine_events = pending.engine_events.saturating_add(engine_events);
        if was_empty {
            std::mem::swap(&mut pending.events, batch);
            // The next batch is likely to have a similar length.
            batch.reserve(pending.events.len());
        } else {
            pending.events.append(batch);
        }
        drop(pending);
        // Otherwise the service thread was woken already.
        if was_empty {
            self.0.ready.notify_one();
        }
    }

    /// The number of queued events for the whole daemon.
    pub(crate) fn engine_events(&self) -> usize {
        self.0.pending.lock().engine_events
    }

    /// Queued bytes of events for clients.
    pub(crate) fn bytes(&self) -> usize {
        self.0.pending.lock().bytes
    }

    /// Whether all events were delivered, so that a message sent now by another path cannot
    /// overtake one.
    pub(crate) fn is_drained(&self) -> bool {
        self.0.pending.lock().drained
    }

    /// Waits for events and takes all. Only one task may call this, after it has delivered the
    /// events that it took before.
    pub(crate) async fn next(&self) -> Vec<OutboundEvent> {
        loop {
            let events = self.take();
            if !events.is_empty() {
                return events;
            }
            self.0.ready.notified().await;
        }
    }

    /// Takes all queued events.
    pub(crate) fn take(&self) -> Vec<OutboundEvent> {
        let mut pending = self.0.pending.lock();
        let taken = std::mem::take(&mut *pending).events;
        pending.drained = taken.is_empty();
        taken
    }
}
