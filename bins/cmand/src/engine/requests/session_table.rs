//! All sessions of clients, for the client thread.

use super::inbox::Inbox;
use crate::{
    client_queue::{
        ClientQueue, SHARED_PAYLOAD_BYTES_MIN, encode_frame, flow_control::QueueMemory,
    },
    log::rate_limit::RateLimitedLog,
};
use cman_io::{clock, lock::Lock};
use cman_ipc::{GroupEvent, Message, hello::Ticket};
use cman_replicated::Session;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU32, Ordering},
    },
};

#[derive(Debug)]
pub(crate) struct SessionTable {
    pub(super) inbox: Inbox,
    /// The memory of all client queues.
    queue_memory: Arc<QueueMemory>,
    inner: Lock<Inner>,
    client_count: AtomicU32,
}

#[derive(Debug, Default)]
struct Inner {
    last_id: u64,
    queues: BTreeMap<Session, Arc<ClientQueue>>,
    /// Queues for events that wait for a second connection of the same client.
    tickets: BTreeMap<Ticket, Weak<ClientQueue>>,
    slow_log: RateLimitedLog,
}

impl SessionTable {
    /// Requests of the sessions go to `inbox`.
    pub(crate) fn new(inbox: Inbox) -> Arc<Self> {
        let (queue_memory, inner, client_count) = Default::default();
        Arc::new(Self { inbox, queue_memory, inner, client_count })
    }

    /// A queue whose memory counts for all clients together.
    pub(crate) fn new_queue(&self) -> Arc<ClientQueue> {
        ClientQueue::new(&self.queue_memory)
    }

    /// Counts a new client. A client with one connection for requests and one for events counts
    /// once.
    pub(crate) fn on_connect(&self) {
        self.client_count.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn on_disconnect(&self) {
        self.client_count.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn client_count(&self) -> u32 {
        self.client_count.load(Ordering::Relaxed)
    }

    /// Opens a session whose events go to `queue`.
    pub(super) fn open(&self, queue: &Arc<ClientQueue>) -> Session {
        let mut inner = self.inner.lock();
        inner.last_id += 1;
        let id = Session(inner.last_id);
        inner.queues.insert(id, queue.clone());
        id
    }

    pub(super) fn close(&self, id: Session) {
        self.inner.lock().queues.remove(&id);
    }

    /// A connection that presents this ticket receives the events of `events`.
    pub(crate) fn register_ticket(&self, ticket: Ticket, events: &Arc<ClientQueue>) {
        let mut inner = self.inner.lock();
        inner.tickets.retain(|_, queue| queue.strong_count() > 0);
        inner.tickets.insert(ticket, Arc::downgrade(events));
    }

    /// Returns the queue for a ticket. Each ticket is valid once.
    pub(crate) fn redeem_ticket(&self, ticket: Ticket) -> Option<Arc<ClientQueue>> {
        self.inner.lock().tickets.remove(&ticket)?.upgrade()
    }

    /// Sends a message of the node to the clients that are still connected. Memory that they share
    /// counts once.
    pub(crate) fn send(&self, recipients: &[Session], message: Message) {
        match message {
            Message::Group(GroupEvent::Message(mut message)) => {
                if message.payload.len() >= SHARED_PAYLOAD_BYTES_MIN {
                    message.payload = self.queue_memory.track(message.payload);
                }
                self.push_to(recipients, |queue| queue.push_group_message(&message));
            }
            message => {
                let frame = self.queue_memory.track(encode_frame(&message).unwrap_or_default());
                self.push_to(recipients, |queue| queue.push_shared(&frame));
            }
        }
    }

    /// `push` returns false if it has disconnected the client.
    fn push_to(&self, recipients: &[Session], push: impl Fn(&ClientQueue) -> bool) {
        let Inner { queues, slow_log, .. } = &mut *self.inner.lock();
        let queues = recipients.iter().filter_map(|id| queues.get(id));
        for program in queues.filter(|queue| !push(queue)).map(|queue| queue.program()) {
            let what =
                || format!("disconnected the client {program}: it read its events too slowly");
            slow_log.warn(clock::now(), what);
        }
    }
}
