//! Maps each *session*, which is a client as the cluster protocol knows it, to the queue of events
//! that are written to that client.
//!
//! The memory of all queues is limited. It is counted separately for two *parties*, root and all
//! other users, so that those users cannot crowd out root's programs.

use super::inbox::Inbox;
use crate::{
    clients::queue::{
        ClientQueue, SHARED_PAYLOAD_BYTES_MIN, encode_frame, flow_control::QueueMemory,
        party::Party,
    },
    log::rate_limit::RateLimitedLog,
};
use bytes::Bytes;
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
    /// The memory that the client queues of each party use.
    root_memory: Arc<QueueMemory>,
    users_memory: Arc<QueueMemory>,
    inner: Lock<Inner>,
    client_count: AtomicU32,
}

#[derive(Debug, Default)]
struct Inner {
    last_id: u64,
    queues: BTreeMap<Session, Arc<ClientQueue>>,
    /// A client may receive its events on a second connection, which identifies itself with a
    /// ticket. These queues are waiting for that connection.
    tickets: BTreeMap<Ticket, Weak<ClientQueue>>,
    /// Logs the clients that are disconnected because they read too slowly.
    slow_log: RateLimitedLog,
}

impl SessionTable {
    /// Requests of the sessions go to `inbox`.
    pub(crate) fn new(inbox: Inbox) -> Arc<Self> {
        let root_memory = Arc::new(QueueMemory::default());
        let users_memory = Arc::new(root_memory.for_party(Party::Users));
        Arc::new(Self {
            inbox,
            root_memory,
            users_memory,
            inner: Lock::default(),
            client_count: AtomicU32::new(0),
        })
    }

    /// Creates a queue whose memory counts against the limit that the party's clients share.
    pub(crate) fn new_queue(&self, party: Party) -> Arc<ClientQueue> {
        ClientQueue::new(self.memory(party))
    }

    const fn memory(&self, party: Party) -> &Arc<QueueMemory> {
        match party {
            Party::Root => &self.root_memory,
            Party::Users => &self.users_memory,
        }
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

    /// Sends a message of the node to the clients that are still connected.
    pub(crate) fn send(&self, recipients: &[Session], message: Message) {
        match message {
            // A small payload is copied into each queue, and a large one is shared between them.
            Message::Group(GroupEvent::Message(message))
                if message.payload.len() < SHARED_PAYLOAD_BYTES_MIN =>
            {
                self.push_to(recipients, |queue| queue.push_group_message(&message));
            }
            Message::Group(GroupEvent::Message(mut message)) => {
                let mut payload_for = self.share(message.payload.clone());
                self.push_to(recipients, |queue| {
                    message.payload = payload_for(queue);
                    queue.push_group_message(&message)
                });
            }
            message => {
                let mut frame_for = self.share(encode_frame(&message).unwrap_or_default());
                self.push_to(recipients, |queue| queue.push_shared(&frame_for(queue)));
            }
        }
    }

    /// Returns a function that provides these bytes for a queue. The bytes are not copied. They
    /// count once against the memory of each party that receives them, until all clients of that
    /// party have read them. So a user who does not read cannot tie up root's memory.
    fn share(&self, bytes: Bytes) -> impl FnMut(&ClientQueue) -> Bytes {
        let mut for_root = None;
        let mut for_users = None;
        move |queue| {
            let party = queue.quota().party();
            let tracked = match party {
                Party::Root => &mut for_root,
                Party::Users => &mut for_users,
            };
            tracked.get_or_insert_with(|| self.memory(party).track(bytes.clone())).clone()
        }
    }

    /// Calls `push` for the queue of each recipient. It returns false if the queue has overflowed,
    /// which disconnects the client.
    fn push_to(&self, recipients: &[Session], mut push: impl FnMut(&ClientQueue) -> bool) {
        let Inner { queues, slow_log, .. } = &mut *self.inner.lock();
        for queue in recipients.iter().filter_map(|id| queues.get(id)) {
            if !push(queue) {
                let program = queue.program();
                let what =
                    || format!("disconnected the client {program}: it read its events too slowly");
                slow_log.warn(clock::now(), what);
            }
        }
    }
}
