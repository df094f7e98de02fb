//! The queue from the *engine thread*, which runs the cluster protocol (the *node*), to the *client
//! thread*, which serves the clients.
//!
//! It carries messages for particular clients, and events that concern the whole daemon. They are
//! kept in separate lists, but are delivered in the order in which the node has produced them.

use crate::engine::EngineEvent;
use cman_io::{clock, lock::Lock};
use cman_ipc::{GroupEvent, Message, Notice, group::HEAD_MAX};
use cman_replicated::Session;
use cman_types::Instant;
use std::sync::Arc;
use tokio::sync::Notify;

/// Memory for one process in a change of group members.
const PROCESS_BYTES: usize = 16;

/// What the node has produced after one wake-up, or after several.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    /// Each message with its recipients. The client thread copies it for them, because there may
    /// be thousands.
    pub(crate) messages: Vec<(Arc<[Session]>, Message)>,
    /// Bytes of the messages, for all their recipients together.
    pub(crate) bytes: usize,
    pub(crate) events: Vec<QueuedEvent>,
}

/// An event for the whole daemon, with its time and its place among the messages.
#[derive(Debug)]
pub(crate) struct QueuedEvent {
    pub(crate) messages_before: usize,
    /// The wall clock in nanoseconds since 1970.
    pub(crate) wall_ns: u64,
    /// The clock that runs since boot.
    pub(crate) at: Instant,
    pub(crate) event: EngineEvent,
}

impl Outgoing {
    pub(super) fn add_message(&mut self, recipients: Arc<[Session]>, message: Message) {
        let bytes = memory_bytes(&message).saturating_mul(recipients.len());
        self.bytes = self.bytes.saturating_add(bytes);
        self.messages.push((recipients, message));
    }

    pub(super) fn add_event(&mut self, event: EngineEvent) {
        let wall_ns = u64::try_from(clock::wall().as_nanos()).unwrap_or(u64::MAX);
        let messages_before = self.messages.len();
        self.events.push(QueuedEvent { messages_before, wall_ns, at: clock::now(), event });
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.events.is_empty()
    }

    /// Moves everything of `later` to the end.
    fn append(&mut self, later: &mut Self) {
        for event in &mut later.events {
            event.messages_before += self.messages.len();
        }
        self.events.append(&mut later.events);
        self.messages.append(&mut later.messages);
        self.bytes = self.bytes.saturating_add(std::mem::take(&mut later.bytes));
    }
}

/// Approximate memory that a message takes until its client has read it: a header and a body. For
/// messages without a payload, the size of a header also serves as the estimate for the body.
fn memory_bytes(message: &Message) -> usize {
    HEAD_MAX
        + match message {
            Message::Group(GroupEvent::Message(message)) => message.payload.len(),
            Message::Group(GroupEvent::Config(config)) => {
                let processes = config.members.len() + config.left.len() + config.joined.len();
                processes.saturating_mul(PROCESS_BYTES)
            }
            Message::Notice(Notice::PortMessage { payload, .. }) => payload.len(),
            _ => HEAD_MAX,
        }
}

/// Clones share the queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    pending: Lock<Pending>,
    ready: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    outgoing: Outgoing,
    /// Whether the client thread has delivered everything. That is known when it comes back for
    /// more and finds the queue empty.
    drained: bool,
}

impl Outbox {
    /// Moves everything of `batch` into the queue.
    pub(super) fn push(&self, batch: &mut Outgoing) {
        if batch.is_empty() {
            return;
        }
        let mut pending = self.0.pending.lock();
        pending.drained = false;
        if !pending.outgoing.is_empty() {
            // The client thread was woken already.
            return pending.outgoing.append(batch);
        }
        std::mem::swap(&mut pending.outgoing, batch);
        // The next batch is likely to have a similar length.
        batch.messages.reserve(pending.outgoing.messages.len());
        drop(pending);
        self.0.ready.notify_one();
    }

    /// The number of queued events for the whole daemon.
    pub(super) fn event_count(&self) -> usize {
        self.0.pending.lock().outgoing.events.len()
    }

    /// Queued bytes of messages.
    pub(super) fn bytes(&self) -> usize {
        self.0.pending.lock().outgoing.bytes
    }

    /// The number of queued messages.
    pub(super) fn message_count(&self) -> usize {
        self.0.pending.lock().outgoing.messages.len()
    }

    /// Whether everything was delivered, so that a message sent now by another path cannot overtake
    /// anything.
    pub(super) fn is_drained(&self) -> bool {
        self.0.pending.lock().drained
    }

    /// Waits until something is queued, and takes it. Only one task may call this, after it has
    /// delivered what it took before.
    pub(crate) async fn next(&self) -> Outgoing {
        loop {
            let outgoing = self.take();
            if !outgoing.is_empty() {
                return outgoing;
            }
            self.0.ready.notified().await;
        }
    }

    /// Takes everything that is queued.
    pub(crate) fn take(&self) -> Outgoing {
        let mut pending = self.0.pending.lock();
        pending.drained = pending.outgoing.is_empty();
        std::mem::take(&mut pending.outgoing)
    }
}
