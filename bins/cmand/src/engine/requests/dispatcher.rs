//! Passes the requests of clients to the node, fairly between clients, and collects the node's
//! events for them.
//!
//! The *node* is the state machine of the cluster protocol, and knows each client as a *session*.
//! The *engine thread* runs the node and this dispatcher once after each wake-up, which is called a
//! *run*. Requests come from the *client thread* through the inbox, and events go back through the
//! outbox.
//!
//! The dispatcher also does flow control in both directions:
//!
//! - When the node's send queue is full, the requests of a session are held back until there is
//!   room.
//! - When the client thread is behind with the outbox, the engine thread reads less data from the
//!   network.
//! - When a single client reads slowly, it is reported to the node, which makes its senders wait.

use super::{
    inbox::{Batch, Inbox},
    locks,
    outbox::{Outbox, Outgoing},
    refusals::refusal,
    request::{NodeRequest, NodeRequestKind},
    user_share::{Answer, UserShare},
};
use crate::{
    clients::queue::{ClientQueue, ConnectionState, party::Party},
    engine::EngineEvent,
};
use cman_ipc::{GroupEvent, GroupRefused, Message, Notice, Reply};
use cman_node::{Backlog, Event, Readers, Refused};
use cman_replicated::{ClientError, ClientEvent, ClientRequest, GroupRequest, PortEvent, Session};
use cman_types::Instant;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::sync::oneshot;

/// The most requests that are handled in one run, so that datagrams do not wait long.
const REQUESTS_PER_RUN: usize = 4096;
/// Requests of one session that are handled in a row while other sessions wait.
const REQUESTS_PER_SESSION: usize = 64;
/// Bytes of requests of one session that are handled in a row.
const BYTES_PER_SESSION: usize = 256 << 10;
/// A node whose send queue was full is tried again after this time, even if it did not report free
/// capacity.
const FULL_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Up to this many events, each counted for all its recipients, are written to the clients
/// directly: that costs less than waking the client thread.
const INLINE_EVENTS_MAX: usize = 4;
/// Events of more bytes together are always left to the client thread.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// Events for the whole daemon that may wait for the client thread.
const ENGINE_EVENTS_MAX: usize = 1024;
/// If more bytes of events wait for the client thread, it is behind. A fast network delivers this
/// much in about 20 ms.
const BACKLOG_BYTES_MAX: usize = 2 << 20;
/// It is also behind with more messages than this. A small message costs nearly as much time as a
/// large one, and the events of all other clients wait behind it.
const BACKLOG_MESSAGES_MAX: usize = 2048;
/// How long no data is read while the client thread is behind.
const BACKLOG_PAUSE: Duration = Duration::from_millis(1);
/// Data datagrams read in one run.
const DATAGRAMS_MAX: usize = 1024;
/// Sending one event to this many clients costs about as much as sending it to one. The bytes of an
/// event are counted for each recipient, so they are divided by this to estimate the work.
const RECIPIENTS_AT_COST_OF_ONE: usize = 8;
/// How often the queues of the clients are checked while events flow, or while a client is slow.
const READER_CHECK_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct RequestDispatcher {
    inbox: Inbox,
    outbox: Outbox,
    sessions: BTreeMap<Session, SessionQueue>,
    /// Sessions with requests, in the order in which they are handled.
    ready_sessions: VecDeque<Session>,
    /// Since when sessions have been held back because the node is full.
    full_since: Option<Instant>,
    /// Limits the clients that do not run as root.
    user_share: UserShare,
    /// Detects clients that read slowly, or have stopped reading.
    readers: Readers,
    readers_checked_at: Instant,
    /// What the node has produced in this run.
    outgoing: Outgoing,
    /// How many data datagrams the next run may read without causing more events than the client
    /// thread can take at once. It is small if each message has thousands of recipients.
    datagram_limit: usize,
    /// Whether events for the whole daemon were dropped since the last one was sent.
    events_dropped: bool,
}

#[derive(Debug)]
struct SessionQueue {
    client_queue: Arc<ClientQueue>,
    /// The node has refused the first request, and has not reported free capacity since. Other
    /// sessions may still find room.
    is_held_back: bool,
    /// Whether requests wait while the node is full. Otherwise most of them fail at once.
    waits_for_capacity: bool,
    requests: VecDeque<NodeRequest>,
    /// Receives the reply that the node gives later. A client waits for at most one such reply.
    deferred_reply: Option<oneshot::Sender<Reply>>,
}

/// How much data may be read in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadBudget {
    /// At most this many datagrams.
    Datagrams(usize),
    /// No data before this time.
    PausedUntil(Instant),
}

/// Why the handling of a session's requests ended.
enum BatchEnd {
    /// No requests are left.
    Empty,
    /// The node is at capacity.
    NodeFull,
    /// Requests are left, but it is the turn of other sessions.
    MoreQueued,
}

impl RequestDispatcher {
    pub(crate) fn new(inbox: Inbox, outbox: Outbox) -> Self {
        Self {
            inbox,
            outbox,
            sessions: BTreeMap::new(),
            ready_sessions: VecDeque::new(),
            full_since: None,
            user_share: UserShare::default(),
            readers: Readers::default(),
            readers_checked_at: Instant::ZERO,
            outgoing: Outgoing::default(),
            datagram_limit: DATAGRAMS_MAX,
            events_dropped: false,
        }
    }

    /// Passes requests to the node while it has capacity. A request that `execute` refuses has had
    /// no effect. Returns true if requests are left that can be handled now.
    pub(crate) fn dispatch(
        &mut self,
        now: Instant,
        mut execute: impl FnMut(Session, &NodeRequestKind) -> Result<Reply, Refused>,
    ) -> bool {
        for batch in self.inbox.take() {
            self.enqueue(batch);
        }
        if self.full_since.is_some_and(|since| now.since(since) >= FULL_RETRY_INTERVAL) {
            self.capacity_available();
        }

        // The sessions that cannot go on because the node is full.
        let mut node_full = VecDeque::new();
        let mut left = REQUESTS_PER_RUN;
        while left > 0 {
            let Some(session) = self.ready_sessions.pop_front() else { break };
            match self.dispatch_session(now, session, &mut execute, &mut left) {
                BatchEnd::Empty => {}
                BatchEnd::NodeFull => node_full.push_back(session),
                BatchEnd::MoreQueued => self.ready_sessions.push_back(session),
            }
        }

        let has_more = !self.ready_sessions.is_empty();
        // The sessions that were held back have waited longest, so they stay first.
        node_full.append(&mut self.ready_sessions);
        self.ready_sessions = node_full;
        has_more
    }

    /// The node has capacity again.
    pub(crate) fn capacity_available(&mut self) {
        self.full_since = None;
        for session in &self.ready_sessions {
            if let Some(queue) = self.sessions.get_mut(session) {
                queue.is_held_back = false;
            }
        }
    }

    fn enqueue(&mut self, batch: Batch) {
        let Batch { session, client_queue, waits_for_capacity, requests } = batch;
        let queue = self.sessions.entry(session).or_insert_with(|| SessionQueue {
            is_held_back: false,
            client_queue,
            waits_for_capacity,
            requests: VecDeque::new(),
            deferred_reply: None,
        });
        if queue.requests.is_empty() && !requests.is_empty() {
            self.ready_sessions.push_back(session);
        }
        queue.requests.extend(requests);
    }

    /// Handles some requests of one session. `left` is how many more this run may handle in all.
    fn dispatch_session(
        &mut self,
        now: Instant,
        session: Session,
        mut execute: impl FnMut(Session, &NodeRequestKind) -> Result<Reply, Refused>,
        left: &mut usize,
    ) -> BatchEnd {
        let Some(queue) = self.sessions.get_mut(&session) else { return BatchEnd::Empty };
        if queue.is_held_back {
            return BatchEnd::NodeFull;
        }

        let is_user = queue.client_queue.quota().party() == Party::Users;
        let mut requests = 0;
        let mut bytes = 0;
        let mut closed = false;
        while requests < REQUESTS_PER_SESSION.min(*left) && bytes < BYTES_PER_SESSION {
            let Some(request) = queue.requests.pop_front() else { break };
            // A request that exceeds the share of the users other than root is answered here, and
            // never reaches the node.
            if is_user
                && let Some(answer) =
                    self.user_share.intercept(now, session, &request.kind, &mut execute)
            {
                requests += 1;
                bytes += request.bytes();
                match answer {
                    Answer::Reply(refusal) => drop(reply(request, refusal)),
                    Answer::Event(event) => self.outgoing.add_message(Arc::new([session]), event),
                }
                continue;
            }

            let waits_for_capacity = queue.waits_for_capacity || request.waits_for_capacity();
            let result = execute(session, &request.kind);
            if waits_for_capacity && result == Err(Refused::Full) {
                self.full_since.get_or_insert(now);
                queue.requests.push_front(request);
                queue.is_held_back = true;
                break;
            }
            if is_user && result.is_ok() {
                self.user_share.on_accepted(now, session, &request.kind);
            }

            requests += 1;
            bytes += request.bytes();
            closed |= matches!(request.kind, NodeRequestKind::Close);
            // The node answers requests about barriers and fencing later, by an event. All others
            // are answered now.
            if result.is_ok() && request.has_deferred_reply() {
                queue.deferred_reply = request.reply_to;
            } else if let Some(refused) = reply(request, result.unwrap_or_else(refusal)) {
                let message = Message::Group(GroupEvent::Refused(refused));
                self.outgoing.add_message(Arc::new([session]), message);
            }
        }

        *left -= requests;
        // The handled requests no longer count against the client's limit for pending requests.
        queue.client_queue.quota().release_requests(bytes);
        let end = if queue.requests.is_empty() {
            BatchEnd::Empty
        } else if requests == 0 {
            BatchEnd::NodeFull
        } else {
            // The session has made progress, so it goes to the back even if it is now held back.
            BatchEnd::MoreQueued
        };
        if closed {
            self.sessions.remove(&session);
        }
        end
    }

    /// Handles an event of the node for one client.
    pub(crate) fn deliver(&mut self, session: Session, event: ClientEvent) {
        let result = match event {
            ClientEvent::Barrier(event) => event.result.map_err(ClientError::from),
            ClientEvent::Fence(event) => event.result.map_err(ClientError::from),
            ClientEvent::Lock(event) => {
                self.user_share.on_lock_event(session, &event);
                return self.send(Arc::new([session]), locks::event(event));
            }
            ClientEvent::Port(event) => {
                return self.send(Arc::new([session]), Message::Notice(port_notice(event)));
            }
        };

        // An event about a barrier or about fencing is the deferred reply to a request.
        let queue = self.sessions.get_mut(&session);
        if let Some(reply_to) = queue.and_then(|queue| queue.deferred_reply.take()) {
            let reply = result.map_err(Refused::Client).map_or_else(refusal, |()| Reply::Done);
            // The client may have disconnected.
            let _gone = reply_to.send(reply);
        }
    }

    /// Sends a message of the node to clients.
    pub(crate) fn send(&mut self, recipients: Arc<[Session]>, message: Message) {
        self.outgoing.add_message(recipients, message);
    }

    /// Sends an event for the whole daemon. If the queue is full, the event is dropped and the loss
    /// is reported later. An event about a configuration is never dropped, because the cluster
    /// waits for this daemon's answer to it.
    pub(crate) fn publish(&mut self, event: EngineEvent) {
        if !self.is_event_queue_full() {
            self.report_dropped_events();
        } else if !matches!(&event, EngineEvent::Node(event) if concerns_configuration(event)) {
            self.events_dropped = true;
            return;
        }
        self.outgoing.add_event(event);
    }

    fn is_event_queue_full(&self) -> bool {
        self.outgoing.events.len() + self.outbox.event_count() >= ENGINE_EVENTS_MAX
    }

    /// Reports dropped events, if there are any.
    fn report_dropped_events(&mut self) {
        if std::mem::take(&mut self.events_dropped) {
            self.outgoing.add_event(EngineEvent::Dropped);
        }
    }

    /// Writes the messages of this run to the clients, or passes them to the client thread.
    pub(crate) fn flush(&mut self) {
        if self.events_dropped && !self.is_event_queue_full() {
            self.report_dropped_events();
        }
        let is_small = self.outgoing.events.is_empty() && self.outgoing.bytes <= INLINE_BYTES_MAX;
        if is_small && self.try_send_inline() {
            self.outgoing.messages.clear();
            self.outgoing.bytes = 0;
        }
        self.outbox.push(&mut self.outgoing);
    }

    /// Writes all messages of this run directly to their clients, or none. Returns whether it has.
    fn try_send_inline(&self) -> bool {
        let mut writes = Vec::new();
        for (recipients, message) in &self.outgoing.messages {
            for session in recipients.iter() {
                let Some(SessionQueue { client_queue, .. }) = self.sessions.get(session) else {
                    return false;
                };
                if writes.len() == INLINE_EVENTS_MAX || !client_queue.is_idle() {
                    return false;
                }
                writes.push((client_queue, message));
            }
        }

        // The messages must not overtake others that the client thread has not delivered yet.
        if !self.outbox.is_drained() {
            return false;
        }
        for (client_queue, message) in writes {
            client_queue.send_now(message);
        }
        true
    }

    /// Returns how much data may be read in this run. While the client thread is behind, it needs
    /// the processor more than this thread does.
    pub(crate) fn read_budget(&self, now: Instant) -> ReadBudget {
        if self.outbox.bytes() > BACKLOG_BYTES_MAX
            || self.outbox.message_count() > BACKLOG_MESSAGES_MAX
        {
            return ReadBudget::PausedUntil(now + BACKLOG_PAUSE);
        }
        ReadBudget::Datagrams(self.datagram_limit)
    }

    /// Updates `datagram_limit` after a run that has read this many data datagrams. The new limit
    /// is the number of such datagrams whose events would just fill the outbox. Call this after the
    /// events have been collected, and before [`Self::flush`].
    pub(crate) fn after_read(&mut self, datagrams: usize) {
        let event_bytes = self.outgoing.bytes / RECIPIENTS_AT_COST_OF_ONE;
        if let Some(bytes_per_datagram) = event_bytes.checked_div(datagrams) {
            let messages_per_datagram = self.outgoing.messages.len() / datagrams;
            // The estimate may be too high: messages that cannot be delivered yet cause their
            // events only later. So the limit at most doubles.
            let datagram_limit = (BACKLOG_BYTES_MAX / bytes_per_datagram.max(1))
                .min(BACKLOG_MESSAGES_MAX / messages_per_datagram.max(1))
                .min(self.datagram_limit.saturating_mul(2));
            self.datagram_limit = datagram_limit.clamp(1, DATAGRAMS_MAX);
        }
    }

    /// Checks how far the clients are behind with reading. Returns the list of slow clients if it
    /// has changed.
    pub(crate) fn check_readers(&mut self, now: Instant) -> Option<Vec<Session>> {
        if now < self.readers_checked_at + READER_CHECK_INTERVAL {
            return None;
        }
        self.readers_checked_at = now;

        let mut backlogs = Vec::new();
        for (&session, SessionQueue { client_queue, .. }) in &self.sessions {
            let unread_bytes = client_queue.quota().queued_bytes();
            if unread_bytes > 0 && client_queue.state() == ConnectionState::Open {
                let read_bytes = client_queue.quota().written_total();
                backlogs.push(Backlog { session, unread_bytes, read_bytes });
            }
        }

        let changed = self.readers.observe(now, &backlogs);
        for (&session, queue) in &self.sessions {
            queue.client_queue.quota().set_stalled(self.readers.has_stopped(session));
        }
        changed
    }

    /// When the next check is due. Nothing else wakes this thread when a slow client catches up.
    pub(crate) fn readers_due(&self) -> Option<Instant> {
        self.readers.slow().next().map(|_| self.readers_checked_at + READER_CHECK_INTERVAL)
    }

    /// The program that has been holding senders back for a while.
    pub(crate) fn slow_program(&self) -> Option<&str> {
        Some(self.sessions.get(&self.readers.bottleneck()?)?.client_queue.program())
    }
}

const fn concerns_configuration(event: &Event) -> bool {
    matches!(
        event,
        Event::ConfigReceived { .. } | Event::ConfigSwitched { .. } | Event::ConfigRefused { .. }
    )
}

fn port_notice(event: PortEvent) -> Notice {
    match event {
        PortEvent::Opened { node } => Notice::PortOpened { node },
        PortEvent::Closed { node } => Notice::PortClosed { node },
        PortEvent::Message { node, port, payload } => Notice::PortMessage { node, port, payload },
    }
}

/// Sends the reply to a request. A group message may be sent without expecting a reply. If such a
/// message was refused, returns the event that tells the client so.
fn reply(request: NodeRequest, reply: Reply) -> Option<GroupRefused> {
    match (request.reply_to, reply, request.kind) {
        (Some(reply_to), reply, _) => {
            // The client may have disconnected.
            let _gone = reply_to.send(reply);
            None
        }
        (
            None,
            Reply::Error(error),
            NodeRequestKind::Service(ClientRequest::Group(GroupRequest::Send { group, .. })),
        ) => Some(GroupRefused { group, error }),
        (None, _, _) => None,
    }
}

#[cfg(test)]
mod tests;
