//! Serves the connection of one client: reads its requests, and sends their replies.
//!
//! Most requests have a reply, and are handled one at a time. *One-way* requests, such as messages
//! to other nodes, have none, and are passed on in batches. A client receives its events either on
//! the same connection or on a second one.
//!
//! Requests about process groups, ports, barriers and locks go to the *node*, which is the state
//! machine of the cluster protocol. It runs on another thread, the *engine*, and knows the client
//! as a *session*. Other requests go to [`handlers`].

use super::{
    handshake::{self, Role},
    request_reader::{CloseReason, CloseSignals, READ_BYTES_GROUPS, RequestReader},
};
use crate::{
    clients::{
        access::{client_sockets::Access, peer::Peer},
        queue::{
            ClientQueue, encode_frame,
            error_replies::{error_reply, unsupported_request},
            socket,
        },
    },
    context::{Clients, Context},
    corosync::key_map::statistics::Traffic,
    engine::{
        Snapshot,
        requests::{group_list, locks, request::NodeRequestKind, session::NodeSession},
    },
    events::subscribers::Topic,
    handlers::{self, classic, corosync, member_events, quorum_device, witness},
    log::debug,
};
use bytes::Bytes;
use cman_io::{passed_fds, shared_queue::QueueReader};
use cman_ipc::{
    ClassicRequest, CorosyncRequest, ErrorCode, Message, Reply, Request, access::Permission,
    encode, reply::MemberEvents,
};
use std::{
    convert::Infallible,
    io,
    pin::{Pin, pin},
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};
use tokio::{
    net::UnixStream,
    sync::watch,
    time::{sleep, timeout},
};

/// If more than this is queued, the next reply waits until the client has read the last one. This
/// keeps a long series of large replies, such as a debug recording, from filling the queue.
const PENDING_REPLY_BYTES_MAX: usize = 128 << 10;
/// If more than this is queued, messages of a client that expects no replies are not read: the
/// client must first read the events that it caused.
const PENDING_EVENT_BYTES_MAX: usize = 32 << 20;

/// How long a reply waits for the events that the request has caused.
const EVENT_WRITE_TIMEOUT: Duration = Duration::from_millis(10);

/// Bytes that are still read after a client has disconnected: more than a socket holds.
const DRAIN_BYTES_MAX: usize = 8 << 20;

/// How often, and at which interval, the engine is queried until its state belongs to the view
/// (agreed list of members) that was last published to clients.
const STATUS_TRIES: u32 = 5;
const STATUS_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Serves one client until it disconnects, violates the protocol, or `stopping` is set.
pub(crate) async fn serve(
    stream: UnixStream,
    peer: Peer,
    context: Arc<Context>,
    stopping: watch::Receiver<bool>,
) {
    let (reader, writer) = match socket::split(stream) {
        Ok(both) => both,
        Err(error) => return tracing::debug!("cannot serve a client: {error}"),
    };
    let mut replies = context.clients.sessions.new_queue(peer.party());
    // The connection ends if its queue of replies or of events is closed. Until the greeting says
    // otherwise, both are the same queue.
    let signals = CloseSignals { queues: [replies.clone(), replies.clone()], stopping };
    let slots = context.clients.large_messages.for_party(peer.party());
    let mut reader = RequestReader::new(reader, signals, &slots);

    let role = handshake::greet(&mut reader, &replies, &context).await;
    if let Ok(Role::Events(events)) = &role {
        // This is the client's second connection. It writes the queue of events that was created
        // with the first.
        replies = events.clone();
        reader.signals.queues.fill(events.clone());
    }

    let connection = async {
        let end = match role {
            // A client sends nothing here, so this only waits for the end of the connection.
            Ok(Role::Events(_)) => reader.read_message().await.err().unwrap_or_else(|| {
                CloseReason::ProtocolViolation("this connection is only for events".to_owned())
            }),
            Ok(Role::Requests { events, streaming }) => {
                reader.signals.queues = [replies.clone(), events];
                ClientConnection::new(reader, peer, streaming, context).run().await
            }
            Err(end) => end,
        };
        if let CloseReason::ProtocolViolation(what) = &end {
            let text = format!("the client violated the protocol: {what}");
            let advice = "use a client of the same release as the daemon";
            replies.send(&Message::Reply(error_reply(ErrorCode::Malformed, text, advice)));
        }
        replies.close();
        end
    };
    let write = async {
        let written = replies.run_writer(writer).await;
        // If the client cannot be written to, it is gone.
        replies.close();
        written.err().map(|error| format!("; writing to it failed: {error}"))
    };
    // The writer ends when the connection is closing and its queue is empty.
    let (end, failure) = tokio::join!(connection, write);
    tracing::debug!("a client disconnected: {end}{}", failure.unwrap_or_default());
}

/// A connection for requests. It handles one request with a reply at a time, so replies have the
/// order of their requests.
struct ClientConnection {
    reader: RequestReader,
    peer: Peer,
    /// Whether messages to groups are one-way requests. They then wait, instead of being refused,
    /// while the node has no room for more messages.
    streaming: bool,
    replies: Arc<ClientQueue>,
    /// The same queue as `replies`, or that of a second connection.
    events: Arc<ClientQueue>,
    /// Set if the last wait for the client to read its events has timed out. It is the number of
    /// bytes that had been written by then.
    stalled_at: Option<u64>,
    /// Opened with the first request to the node.
    session: Option<NodeSession>,
    /// Whether the client reports the votes of a quorum device through corosync's interface.
    polls_device: bool,
    /// Whether the client has registered as the witness, a quorum device on shared storage.
    has_witness: bool,
    /// A message that arrived while the client waited for a reply.
    next: Option<Message>,
    /// How many bytes will have been written to the client when the last reply is complete.
    replies_end: u64,
    traffic: Arc<Traffic>,
    /// The name under which corosync's key-value interface shows this client's statistics, if any.
    statistics: Option<String>,
    context: Arc<Context>,
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.context.clients.sessions.on_disconnect();
        self.context.events.on_disconnect(self.events.id());
        self.context.key_map.disconnect(self.events.id(), self.statistics.as_deref());
        // `serve` closes the queue for replies, because it may still have to send an error.
        if !Arc::ptr_eq(&self.events, &self.replies) {
            self.events.close();
        }
    }
}

impl ClientConnection {
    fn new(reader: RequestReader, peer: Peer, streaming: bool, context: Arc<Context>) -> Self {
        context.clients.sessions.on_connect();
        let [replies, events] = reader.signals.queues.clone();
        let traffic = Arc::default();
        Self {
            statistics: context.key_map.connect(replies.program(), peer.pid, &traffic),
            reader,
            peer,
            streaming,
            replies,
            events,
            stalled_at: None,
            session: None,
            polls_device: false,
            has_witness: false,
            next: None,
            replies_end: 0,
            traffic,
            context,
        }
    }

    async fn run(mut self) -> CloseReason {
        let Err(end) = self.serve_requests().await;
        if matches!(end, CloseReason::Closed | CloseReason::Slow | CloseReason::Io(_)) {
            self.drain_one_way();
        }
        if self.polls_device {
            // The device's server may give its votes to another partition as soon as this client is
            // gone, so they must stop counting here.
            quorum_device::withdraw_votes(&self.context).await;
        }
        if self.has_witness {
            witness::unregister(&self.context).await;
        }
        end
    }

    /// Handles the one-way requests that a client sent before it disconnected, including those that
    /// were not read yet because of backpressure. Requests that need a reply are dropped (PT-13).
    fn drain_one_way(&mut self) {
        // A client of the status socket may not send any one-way request.
        if self.peer.access == Access::Monitor {
            return;
        }
        let mut room = DRAIN_BYTES_MAX;
        loop {
            // Anything invalid ends the stream of messages.
            while let Ok(Some(_)) = self.handle_one_way() {}
            match self.reader.read_available(room) {
                0 => return,
                length => room = room.saturating_sub(length),
            }
        }
    }

    async fn serve_requests(&mut self) -> Result<Infallible, CloseReason> {
        loop {
            match self.next_message().await? {
                Message::Request(request) => self.handle_request(request).await?,
                Message::Unknown { kind } => self.send_reply(unsupported_request(kind)).await?,
                other => {
                    let what = format!("message {:#06x} is not a request", other.kind());
                    return Err(CloseReason::ProtocolViolation(what));
                }
            }
        }
    }

    /// Returns the next message that needs a reply, and handles the others. Collected requests are
    /// sent before this function waits. No message is read while too many requests are pending.
    /// Nothing is lost if the future is dropped.
    async fn next_message(&mut self) -> Result<Message, CloseReason> {
        if let Some(message) = self.next.take() {
            return Ok(message);
        }
        loop {
            if let Some(message) = self.handle_one_way()? {
                return Ok(message);
            }
            let Self { reader, session, replies, events, streaming, .. } = self;
            if let Some(session) = session {
                session.flush();
                let may_read = async {
                    events.quota().requests_allowed().await;
                    // Wait for the client to read its events only if they share this connection. A
                    // client with a second connection may be unable to read while it sends.
                    if *streaming && Arc::ptr_eq(replies, events) {
                        events.drained_to(PENDING_EVENT_BYTES_MAX).await;
                    }
                };
                reader.wait(may_read).await?;
            }
            // Let many small messages accumulate, so that they are read together.
            if *streaming && let Some(pause) = reader.pace.pause(Instant::now()) {
                reader.wait(sleep(pause)).await?;
            }
            reader.read().await?;
        }
    }

    /// Handles the one-way requests that have arrived, up to the first other message.
    fn handle_one_way(&mut self) -> Result<Option<Message>, CloseReason> {
        loop {
            let request = match self.reader.next_message()? {
                Some(Message::Request(request)) => request,
                other => return Ok(other),
            };
            self.traffic.requests.fetch_add(1, Ordering::Relaxed);
            let is_one_way = match &request {
                Request::Classic(request) => !request.is_answered(),
                Request::Keeper(_) => true,
                request => self.streaming && matches!(request, Request::GroupSend { .. }),
            };

            // A request that may lack permission takes the normal path, which can refuse it.
            if !is_one_way || !self.peer.has(request.permission()) {
                return Ok(Some(Message::Request(request)));
            }
            self.context.clients.access_log.on_request(&self.peer, self.events.program(), &request);
            // A client that sends such requests may send many or large ones, so read more at once.
            self.reader.read_bytes = READ_BYTES_GROUPS;
            if let Request::Classic(request) = &request {
                debug::log_request(self.events.program(), request);
            }

            // `Err` gives back a request that is not for the node.
            match NodeRequestKind::of(request) {
                Ok(kind) => self.session().send_one_way(kind),
                Err(Request::Classic(ClassicRequest::ShutdownReply { agree })) => {
                    self.context.events.shutdown.record_answer(self.events.id(), agree);
                }
                Err(_) => {}
            }
        }
    }

    async fn handle_request(&mut self, request: Request) -> Result<(), CloseReason> {
        let Clients { access_log, pacemaker_account, .. } = &self.context.clients;
        if !self.peer.may_send(&request, pacemaker_account).await {
            access_log.on_refused_request(&self.peer, self.events.program(), &request);
            let text = "this request needs more rights than this socket gives";
            let refusal = error_reply(ErrorCode::NotPermitted, text, "repeat the request as root");
            return self.send_reply(refusal).await;
        }
        access_log.on_request(&self.peer, self.events.program(), &request);

        let replies = match request {
            Request::Corosync(CorosyncRequest::ShareMemory) => return self.share_memory().await,
            Request::Subscribe => return self.subscribe().await,
            Request::Classic(request) => vec![self.handle_classic(request).await?],
            Request::Corosync(request) => vec![self.handle_corosync(request).await?],
            Request::LockChanges { is_for_all, seen } => {
                let control = self.context.engine.control.clone();
                let changes = &control.lock_changes;
                let counter = if is_for_all { &changes.of_all } else { &changes.of_services };
                vec![Reply::LockChanges(self.wait_for(counter.differs_from(seen)).await?)]
            }
            Request::PastEvents => {
                self.send_frames(self.context.events.history.latest()).await?;
                vec![Reply::Done]
            }
            Request::ClusterState { measures_paths } => {
                match handlers::cluster_state(&self.context, measures_paths).await {
                    Ok((events, replies)) => {
                        self.send_frames(events).await?;
                        replies
                    }
                    Err(error) => vec![error.into()],
                }
            }
            Request::MemberEvents => {
                for (node, events) in
                    self.reader.wait(member_events::collect(&self.context)).await?
                {
                    let member = MemberEvents { node, answered: events.is_some() };
                    self.send_reply(Reply::MemberEvents(member)).await?;
                    self.send_frames(events.unwrap_or_default()).await?;
                }
                vec![Reply::Done]
            }
            request => match NodeRequestKind::of(request) {
                Ok(kind) => {
                    let reply = self.session().request(kind);
                    let reply = self.reader.wait(reply).await?;
                    self.prepare_lists(reply)
                }
                Err(request) => handlers::handle_request(&self.context, request).await,
            },
        };
        for reply in replies {
            self.send_reply(reply).await?;
        }
        Ok(())
    }

    /// Splits a long list into several replies, and removes what this client may not see.
    fn prepare_lists(&self, reply: Reply) -> Vec<Reply> {
        match reply {
            Reply::LockList(list) if self.peer.has(Permission::Secrets) => locks::split_list(list),
            Reply::LockList(list) => locks::split_list(locks::without_internal(list)),
            reply => group_list::split_reply(reply),
        }
    }

    /// Handles a request of the libraries that emulate corosync's.
    async fn handle_corosync(&mut self, request: CorosyncRequest) -> Result<Reply, CloseReason> {
        if request == CorosyncRequest::CloseSession {
            let Some(mut session) = self.session.take() else { return Ok(Reply::Done) };
            // The client has left all its groups when it receives the reply.
            let reply = session.request(NodeRequestKind::Close);
            drop(session);
            return self.reader.wait(reply).await;
        }

        self.polls_device |= matches!(
            request,
            CorosyncRequest::PollDevice { .. } | CorosyncRequest::PollDeviceDated { .. }
        );
        let registers = request == CorosyncRequest::WitnessRegister;
        let reply = corosync::handle(&self.context, &self.events, request).await;
        self.has_witness |= registers && matches!(reply, Ok(Reply::Done));

        // The client may expect the events of its request to be readable as soon as it has the
        // reply, so wait briefly until they are written. If such a wait has timed out and the
        // client has read nothing since, waiting again would only delay each reply.
        if self.stalled_at != Some(self.events.quota().written_total()) {
            let written = timeout(EVENT_WRITE_TIMEOUT, self.events.drained_to(0));
            let written = self.reader.wait(written).await?;
            self.stalled_at = written.err().map(|_| self.events.quota().written_total());
        }
        Ok(reply.unwrap_or_else(Reply::from))
    }

    /// Creates a queue in shared memory for all later requests, and passes its descriptor to the
    /// client with the reply.
    async fn share_memory(&mut self) -> Result<(), CloseReason> {
        let (queue, descriptor) = match QueueReader::create() {
            Ok(created) => created,
            Err(error) => {
                let text = format!("there is no memory to share: {error}");
                return self.send_reply(error_reply(ErrorCode::Failed, text, "")).await;
            }
        };
        // The reply is written directly to the socket, so earlier replies must have been written.
        self.reader.wait(self.replies.drained_to(0)).await?;
        let reply = encode(&Message::Reply(Reply::Done)).map_err(io::Error::other)?;
        passed_fds::send(self.reader.socket(), &reply, descriptor)?;
        self.reader.read_from(queue);
        Ok(())
    }

    /// Handles a request of the `libcman` interface.
    async fn handle_classic(&mut self, request: ClassicRequest) -> Result<Reply, CloseReason> {
        debug::log_request(self.events.program(), &request);
        let is_barrier_wait = matches!(request, ClassicRequest::BarrierWait { .. });
        match NodeRequestKind::of_classic(request) {
            Ok(kind) if is_barrier_wait => self.wait_at_barrier(kind).await,
            Ok(kind) => {
                let reply = self.session().request(kind);
                self.wait_for(reply).await
            }
            Err(request) => {
                let context = self.context.clone();
                let events = self.events.clone();
                let reply = self.wait_for(classic::handle(&context, &events, request)).await?;
                Ok(reply.unwrap_or_else(Reply::from))
            }
        }
    }

    /// Waits until the other nodes have arrived at the barrier. That may never happen, so the wait
    /// also ends when the client sends another request (PT-16).
    async fn wait_at_barrier(&mut self, kind: NodeRequestKind) -> Result<Reply, CloseReason> {
        // The wait gets a session of its own. Dropping that session cancels the wait, and leaves
        // the client's ports and groups alone (G-18).
        let mut session =
            NodeSession::open(&self.context.clients.sessions, &self.events, self.streaming);
        let reply = self.wait_until_next_request(pin!(session.request(kind))).await?;
        let text = "the client stopped waiting: it has sent another request";
        Ok(reply.unwrap_or_else(|| error_reply(ErrorCode::TimedOut, text, "")))
    }

    /// Waits for a reply that may take any time. One-way requests are handled meanwhile, and
    /// a disconnect is detected. Other requests wait (PT-16).
    async fn wait_for<T>(&mut self, answer: impl Future<Output = T>) -> Result<T, CloseReason> {
        let mut answer = pin!(answer);
        match self.wait_until_next_request(answer.as_mut()).await? {
            Some(answer) => Ok(answer),
            None => self.reader.wait_without_reading(answer).await,
        }
    }

    /// Like [`Self::wait_for`], but returns `None` when the client sends a request that needs a
    /// reply.
    async fn wait_until_next_request<T>(
        &mut self,
        answer: Pin<&mut impl Future<Output = T>>,
    ) -> Result<Option<T>, CloseReason> {
        self.flush_session();
        tokio::select! {
            biased;
            answer = answer => return Ok(Some(answer)),
            next = self.next_message() => self.next = Some(next?),
        }
        self.flush_session();
        Ok(None)
    }

    fn flush_session(&mut self) {
        if let Some(session) = &mut self.session {
            session.flush();
        }
    }

    /// Opens the session on first use. A client with a session is told when the daemon ends.
    fn session(&mut self) -> &mut NodeSession {
        let Self { session, events, streaming, context, .. } = self;
        session.get_or_insert_with(|| {
            context.events.subscribers.set(Topic::End, events, true);
            NodeSession::open(&context.clients.sessions, events, *streaming)
        })
    }

    /// Sends the current state and subscribes to all later events, without a gap between them.
    async fn subscribe(&mut self) -> Result<(), CloseReason> {
        let snapshot = self.current_status().await;
        self.send_reply(Reply::Done).await?;

        // There is no `await` from here on, so no event can be published in between.
        let has_lease = self.context.lease_is_valid();
        let status = snapshot.as_ref().map(|snapshot| &snapshot.status);
        let current_state = self.context.events.membership_log().current_state(has_lease, status);
        for event in current_state {
            self.events.send(&Message::Event(event));
        }
        for topic in [Topic::Cluster, Topic::End] {
            self.context.events.subscribers.set(topic, &self.events, true);
        }
        Ok(())
    }

    /// The state of the node in the view that was published last. `None` if the engine does not
    /// reply: the client then receives the votes of the last event.
    async fn current_status(&self) -> Option<Snapshot> {
        for _ in 0..STATUS_TRIES {
            let snapshot = self.context.engine.status().await.ok()?;
            if self.context.events.membership_log().matches_last_view(&snapshot.status) {
                return Some(snapshot);
            }
            // The next view has not reached the client thread yet.
            sleep(STATUS_RETRY_INTERVAL).await;
        }
        None
    }

    async fn send_reply(&mut self, reply: Reply) -> Result<(), CloseReason> {
        self.send_frames(encode_frame(&Message::Reply(reply))).await?;
        self.traffic.responses.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Sends the parts of a reply. Each waits until the previous part has been written, or little
    /// is queued. It does not wait for an empty queue, which a client that receives more events
    /// than it can read would never have.
    async fn send_frames(
        &mut self,
        frames: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), CloseReason> {
        for frame in frames {
            let room = self.replies.written_up_to(self.replies_end, PENDING_REPLY_BYTES_MAX);
            self.reader.wait(room).await?;
            self.replies.push(&frame);
            self.replies_end = self.replies.quota().write_position();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
