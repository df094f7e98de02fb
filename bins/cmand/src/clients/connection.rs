//! The connection of one client: handshake, requests and events.

mod read_pace;
mod request_reader;

use crate::{
    client_queue::{
        ClientQueue, ConnectionState, error_replies, error_replies::error_reply, socket,
    },
    context::Context,
    engine::{
        Snapshot,
        requests::{group_list, request::NodeRequestKind, session::NodeSession},
    },
    events::subscribers::Topic,
    handlers::{
        self,
        classic::{self, RequestTarget},
        corosync, member_events, quorum_device,
    },
    key_map::statistics::Traffic,
    log::debug,
    start::client_sockets::Access,
};
use bytes::Bytes;
use cman_io::{passed_fds, shared_queue::QueueReader};
use cman_ipc::{
    Channel, ClassicRequest, CorosyncRequest, ErrorCode, ErrorReply, Hello, Message, Reply,
    Request, Welcome, encode,
    hello::{self, Ticket},
    reply::MemberEvents,
};
use cman_services::GroupRequest;
use request_reader::{READ_BYTES_GROUPS, RequestReader};
use rustix::net::{SendFlags, send};
use std::{
    convert::Infallible,
    future::Future,
    io,
    pin::{Pin, pin},
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    sync::watch,
    time::{sleep, timeout},
};

/// How long a client may take to send its first message.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a rejected client may take to close the connection.
const REJECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes read at once. Only group messages are large.
const READ_BYTES: usize = 512;
/// If more than this is queued, the next reply waits until the client has read the last one. Small,
/// because chunks of the flight recorder are large.
const PENDING_REPLY_BYTES_MAX: usize = 128 << 10;
/// If more than this is queued, messages of a client that expects no replies are not read: the
/// client must first read the events that it caused.
const PENDING_EVENT_BYTES_MAX: usize = 32 << 20;

/// How long a reply waits for the events that the request has caused.
const EVENT_WRITE_TIMEOUT: Duration = Duration::from_millis(10);

/// Bytes that are still read after a client has disconnected: more than a socket holds.
const DRAIN_BYTES_MAX: usize = 8 << 20;

/// How often, and at which interval, the engine is queried until its state belongs to the view that
/// was published last.
const STATUS_TRIES: u32 = 5;
const STATUS_RETRY_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, thiserror::Error)]
enum CloseReason {
    #[error("it closed the connection")]
    Closed,
    #[error("it sent no greeting within {} s", HANDSHAKE_TIMEOUT.as_secs())]
    HandshakeTimeout,
    #[error("it read its events too slowly, or events were lost")]
    Slow,
    #[error("it violated the protocol: {0}")]
    ProtocolViolation(String),
    #[error("it supports only versions {lowest} to {highest}")]
    Version { lowest: u16, highest: u16 },
    #[error("it requested an unsupported kind of connection")]
    Channel,
    #[error("the daemon is stopping")]
    DaemonStopping,
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Rejects a client, and waits until it has closed the connection: if
/// the daemon closed first, a client that sends its request late would see a broken connection
/// instead of the error.
pub(crate) async fn reject(mut stream: UnixStream, error: ErrorReply) {
    send_rejection(&stream, error);
    let wait_for_close = async {
        stream.shutdown().await?;
        let mut ignored = [0; READ_BYTES];
        while stream.read(&mut ignored).await? > 0 {}
        io::Result::Ok(())
    };
    // The client may close early or never.
    let _either = timeout(REJECT_TIMEOUT, wait_for_close).await;
}

/// Sends the error for a rejected client without waiting.
pub(crate) fn send_rejection(stream: &UnixStream, error: ErrorReply) {
    let reply = Message::Reply(Reply::Error(error));
    if let Ok(bytes) = encode(&reply) {
        // Bypasses the runtime, which does not know yet that a new connection is writable. The
        // message always fits, unless the client is gone already.
        let _gone = send(stream, &bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
    }
}

/// Serves one client until it disconnects, violates the protocol, or `stopping` is set.
pub(crate) async fn serve(
    stream: UnixStream,
    access: Access,
    context: Arc<Context>,
    stopping: watch::Receiver<bool>,
) {
    let pid = stream.peer_cred().ok().and_then(|peer| peer.pid()).unwrap_or_default();
    let (reader, writer) = match socket::split(stream) {
        Ok(both) => both,
        Err(error) => return tracing::debug!("cannot serve a client: {error}"),
    };
    let own = ClientQueue::new(context.clients.sessions.queue_memory());
    let mut reader = RequestReader::new(reader, stopping, &context.clients.large_messages);
    let role = handshake(&mut reader, &own, &context).await;
    // A connection for events writes the queue of the connection for requests.
    let replies = match &role {
        Ok(Role::Events(events)) => events.clone(),
        _ => own,
    };
    let connection = async {
        let end = match role {
            Ok(Role::Events(_)) => reader.reject_requests(&replies).await,
            Ok(Role::Requests { events, streaming }) => {
                let replies = replies.clone();
                let _connected = context.clients.sessions.register_client();
                let traffic = Arc::default();
                let statistics = context.key_map.connect(replies.program(), pid, &traffic);
                let mut connection = ClientConnection {
                    access,
                    streaming,
                    written_in_vain: None,
                    replies,
                    events,
                    session: None,
                    polls_device: false,
                    next: None,
                    replies_end: 0,
                    traffic,
                    statistics,
                    context,
                };
                connection.run(&mut reader).await
            }
            Err(end) => end,
        };
        if let CloseReason::ProtocolViolation(what) = &end {
            replies.send(&Message::Reply(Reply::Error(error_replies::protocol_violation(what))));
        }
        replies.close();
        end
    };
    let write = async {
        let written = replies.run_writer(writer).await;
        // If the client cannot be written to, it is gone.
        replies.close();
        written
    };
    // The writer ends when the connection is closing and its queue is empty.
    let (end, written) = tokio::join!(connection, write);
    tracing::debug!(
        "a client disconnected: {end}{}",
        match written {
            Ok(()) => String::new(),
            Err(error) => format!("; writing to it failed: {error}"),
        }
    );
}

enum Role {
    /// Receives the events of another connection.
    Events(Arc<ClientQueue>),
    /// Sends requests. `events` receives its events. With `streaming`, group messages have no
    /// replies and wait for capacity.
    Requests { events: Arc<ClientQueue>, streaming: bool },
}

/// Receives the first message and replies to it.
async fn handshake(
    reader: &mut RequestReader,
    replies: &Arc<ClientQueue>,
    context: &Context,
) -> Result<Role, CloseReason> {
    let message = timeout(HANDSHAKE_TIMEOUT, reader.read_message(replies))
        .await
        .map_err(|_| CloseReason::HandshakeTimeout)??;
    let Message::Hello(hello) = message else {
        return Err(CloseReason::ProtocolViolation(
            "the first message must be a greeting".to_owned(),
        ));
    };
    let refuse = |error| replies.send(&Message::Reply(Reply::Error(error)));
    let Some(version) = hello.common_version() else {
        let Hello { lowest, highest, .. } = hello;
        refuse(error_replies::no_common_version(lowest, highest));
        return Err(CloseReason::Version { lowest, highest });
    };
    replies.set_program(&hello.program);
    tracing::debug!("client {} uses protocol version {version}", replies.program());
    let (role, ticket) = match hello.channel {
        Channel::Stream => (Role::Requests { events: replies.clone(), streaming: true }, None),
        Channel::CallsAndEvents => {
            (Role::Requests { events: replies.clone(), streaming: false }, None)
        }
        Channel::Calls | Channel::StreamedCalls => {
            let (events, ticket) =
                (ClientQueue::new(context.clients.sessions.queue_memory()), random_ticket()?);
            events.set_program(&hello.program);
            context.clients.sessions.register_ticket(ticket, &events);
            let streaming = hello.channel == Channel::StreamedCalls;
            (Role::Requests { events, streaming }, Some(ticket))
        }
        Channel::Events(ticket) => match context.clients.sessions.redeem_ticket(ticket) {
            Some(events) => (Role::Events(events), None),
            None => {
                refuse(error_replies::unknown_ticket());
                return Err(CloseReason::Channel);
            }
        },
        other => {
            refuse(error_replies::unknown_channel(other));
            return Err(CloseReason::Channel);
        }
    };
    let session = Some(hello::Session { node: context.startup.own_node.id, ticket });
    let release = env!("CARGO_PKG_VERSION").to_owned();
    let pid = std::process::id();
    let welcome = Message::Welcome(Welcome { version, pid, release, session });
    match &role {
        Role::Events(events) => events.send_first(&welcome),
        Role::Requests { .. } => replies.send(&welcome),
    }
    Ok(role)
}

fn random_ticket() -> Result<Ticket, CloseReason> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(Ticket(u128::from_ne_bytes(bytes)))
}

/// Waits until one of the two queues is closed.
async fn closed(one: &ClientQueue, other: &ClientQueue) -> CloseReason {
    let state = tokio::select! {
        state = one.closed() => state,
        state = other.closed() => state,
    };
    if state == ConnectionState::Overflowed { CloseReason::Slow } else { CloseReason::Closed }
}

/// A connection for requests.
struct ClientConnection {
    access: Access,
    /// Whether group messages have no replies and wait for capacity.
    streaming: bool,
    replies: Arc<ClientQueue>,
    /// The same queue as `replies`, or that of a second connection.
    events: Arc<ClientQueue>,
    /// How much was written when the client last did not read its events in time.
    written_in_vain: Option<u64>,
    /// Opened with the first request to the node.
    session: Option<NodeSession>,
    /// The client is the program of a quorum device that votes for rings.
    polls_device: bool,
    /// A message that arrived while the client waited for a reply.
    next: Option<Message>,
    /// The write position at the end of the last reply.
    replies_end: u64,
    traffic: Arc<Traffic>,
    /// The name of its statistics in the key map, if it has any.
    statistics: Option<String>,
    context: Arc<Context>,
}

impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.context.events.on_disconnect(self.events.id());
        self.context.key_map.disconnect(self.events.id(), self.statistics.as_deref());
        // The queue for replies is closed after the last message.
        if !Arc::ptr_eq(&self.events, &self.replies) {
            self.events.close();
        }
    }
}

impl ClientConnection {
    async fn run(&mut self, reader: &mut RequestReader) -> CloseReason {
        let end = match self.serve_requests(reader).await {
            Ok(never) => match never {},
            Err(end) => end,
        };
        if matches!(end, CloseReason::Closed | CloseReason::Slow | CloseReason::Io(_)) {
            self.drain_one_way(reader);
        }
        if self.polls_device {
            // Its server may give the votes to another part of the cluster at once.
            quorum_device::withdraw_votes(&self.context).await;
        }
        end
    }

    /// PT-13: one-way requests that a client sent before it disconnected are handled, even if they
    /// were not read because of backpressure. Requests that need a reply are dropped.
    fn drain_one_way(&mut self, reader: &mut RequestReader) {
        if self.access == Access::Monitor {
            return;
        }
        let mut room = DRAIN_BYTES_MAX;
        let mut next = self.next.take();
        loop {
            // Anything invalid ends the stream of messages.
            while let Some(message) = next.take().or_else(|| reader.next_message().ok().flatten()) {
                match message {
                    Message::Request(Request::Classic(request)) if !request.is_answered() => {
                        self.handle_one_way(request);
                    }
                    Message::Request(Request::GroupSend { group, payload, safe })
                        if self.streaming =>
                    {
                        self.session().send_to_group(group, payload, safe);
                    }
                    _ => {}
                }
            }
            let length = reader.read_available(room);
            if length == 0 {
                return;
            }
            room = room.saturating_sub(length);
        }
    }

    async fn serve_requests(
        &mut self,
        reader: &mut RequestReader,
    ) -> Result<Infallible, CloseReason> {
        loop {
            match self.next_message(reader).await? {
                Message::Request(request) => self.handle_request(reader, request).await?,
                Message::Unknown { kind } => {
                    self.send_reply(reader, Reply::Error(error_replies::unsupported_request(kind)))
                        .await?;
                }
                other => {
                    let kind = other.kind();
                    return Err(CloseReason::ProtocolViolation(format!(
                        "message {kind:#06x} is not a request"
                    )));
                }
            }
        }
    }

    /// Returns the client's next message. Collected requests are sent before this function waits.
    /// No message is read while too many requests are pending.
    async fn next_message(&mut self, reader: &mut RequestReader) -> Result<Message, CloseReason> {
        if let Some(message) = self.next.take() {
            return Ok(message);
        }
        loop {
            if let Some(message) = reader.next_message()? {
                return Ok(message);
            }
            let Self { session, replies, events, streaming, .. } = self;
            if let Some(session) = session {
                session.flush();
                let may_read = async {
                    session.requests_allowed().await;
                    // A client with another connection for events may not read while it sends.
                    if *streaming && Arc::ptr_eq(replies, events) {
                        events.drained_to(PENDING_EVENT_BYTES_MAX).await;
                    }
                };
                reader.wait(may_read, closed(replies, events)).await?;
            }
            if *streaming && let Some(pause) = reader.pace.pause(Instant::now()) {
                reader.wait(sleep(pause), closed(replies, events)).await?;
            }
            reader.read(closed(replies, events)).await?;
        }
    }

    async fn handle_request(
        &mut self,
        reader: &mut RequestReader,
        request: Request,
    ) -> Result<(), CloseReason> {
        self.traffic.requests.fetch_add(1, Ordering::Relaxed);
        if !self.access.permits(&request) {
            return self.send_reply(reader, Reply::Error(error_replies::not_permitted())).await;
        }
        let kind = match request {
            Request::Classic(request) => return self.handle_classic_request(reader, request).await,
            Request::Corosync(CorosyncRequest::CloseSession) => {
                return self.close_session(reader).await;
            }
            Request::Corosync(CorosyncRequest::ShareMemory) => {
                return self.share_memory(reader).await;
            }
            Request::Corosync(request) => {
                self.polls_device |= matches!(request, CorosyncRequest::PollDevice { .. });
                let reply = corosync::handle(&self.context, &self.events, request).await;
                self.write_events(reader).await?;
                return self.send_reply(reader, reply).await;
            }
            Request::Subscribe => return self.subscribe(reader).await,
            Request::PastEvents => return self.send_recent_events(reader).await,
            Request::MemberEvents => return self.send_member_events(reader).await,
            Request::GroupSend { group, payload, safe } if self.streaming => {
                reader.read_bytes = READ_BYTES_GROUPS;
                self.session().send_to_group(group, payload, safe);
                return Ok(());
            }
            Request::GroupSend { group, payload, safe } => {
                NodeRequestKind::Service(GroupRequest::Send { group, payload, safe }.into())
            }
            Request::GroupFlush => NodeRequestKind::Flush,
            Request::GroupJoin { group, pid } => {
                NodeRequestKind::Service(GroupRequest::Join { group, pid }.into())
            }
            Request::GroupLeave { group } => {
                NodeRequestKind::Service(GroupRequest::Leave { group }.into())
            }
            Request::GroupList => NodeRequestKind::ListGroups,
            Request::GroupMembers { group } => NodeRequestKind::GroupMembers(group),
            request => {
                for reply in handlers::handle_request(&self.context, request).await {
                    self.send_reply(reader, reply).await?;
                }
                return Ok(());
            }
        };
        let reply = self.session().request(kind);
        let reply = reader.wait(reply, closed(&self.replies, &self.events)).await?;
        for part in group_list::split_reply(reply) {
            self.send_reply(reader, part).await?;
        }
        Ok(())
    }

    /// The client may look for an event of its request as soon as it has the reply. If it does not
    /// read, earlier events wait for it, and only the first reply waits for them.
    async fn write_events(&mut self, reader: &mut RequestReader) -> Result<(), CloseReason> {
        if self.written_in_vain != Some(self.events.quota().written_total()) {
            let written = timeout(EVENT_WRITE_TIMEOUT, self.events.drained_to(0));
            let written = reader.wait(written, closed(&self.replies, &self.events)).await?;
            self.written_in_vain = written.err().map(|_| self.events.quota().written_total());
        }
        Ok(())
    }

    /// Later requests arrive in memory that the client shares. The reply has the descriptor.
    async fn share_memory(&mut self, reader: &mut RequestReader) -> Result<(), CloseReason> {
        let (queue, descriptor) = match QueueReader::create() {
            Ok(created) => created,
            Err(error) => {
                let text = format!("there is no memory to share: {error}");
                return self.send_reply(reader, error_reply(ErrorCode::Failed, text, "")).await;
            }
        };
        // Bypasses the queue of replies, which has to be empty for this.
        reader.wait(self.replies.drained_to(0), closed(&self.replies, &self.events)).await?;
        let reply = encode(&Message::Reply(Reply::Done)).map_err(io::Error::other)?;
        passed_fds::send(reader.socket(), &reply, descriptor)?;
        reader.read_from(queue);
        Ok(())
    }

    /// The client has left all its groups when it receives the reply.
    async fn close_session(&mut self, reader: &mut RequestReader) -> Result<(), CloseReason> {
        let reply = match self.session.take() {
            None => Reply::Done,
            Some(session) => {
                reader.wait(session.close(), closed(&self.replies, &self.events)).await?
            }
        };
        self.send_reply(reader, reply).await
    }

    async fn handle_classic_request(
        &mut self,
        reader: &mut RequestReader,
        request: ClassicRequest,
    ) -> Result<(), CloseReason> {
        if !request.is_answered() {
            reader.read_bytes = READ_BYTES_GROUPS;
            self.handle_one_way(request);
            return Ok(());
        }
        debug::log_request(self.events.program(), &request);
        let waits = matches!(request, ClassicRequest::BarrierWait { .. });
        let reply = match classic::target_of(request) {
            RequestTarget::Node(kind) if waits => self.wait_at_barrier(reader, kind).await?,
            RequestTarget::Node(kind) => {
                let reply = self.session().request(kind);
                self.wait_for(reader, reply).await?
            }
            RequestTarget::Service(request) => {
                let answer = classic::handle(self.context.clone(), self.events.clone(), request);
                self.wait_for(reader, answer).await?
            }
        };
        self.send_reply(reader, reply).await
    }

    /// PT-16: waits until the client sends another request, because the other nodes may never
    /// arrive at the barrier.
    async fn wait_at_barrier(
        &mut self,
        reader: &mut RequestReader,
        kind: NodeRequestKind,
    ) -> Result<Reply, CloseReason> {
        // BR-15: closing a separate session ends only this wait.
        let mut session =
            NodeSession::open(&self.context.clients.sessions, &self.events, self.streaming);
        let reply = pin!(session.request(kind));
        let reply = self.wait_until_next_request(reader, reply).await?;
        Ok(reply.unwrap_or_else(error_replies::stopped_waiting))
    }

    /// Handles a request that has no reply.
    fn handle_one_way(&mut self, request: ClassicRequest) {
        debug::log_request(self.events.program(), &request);
        match classic::target_of(request) {
            RequestTarget::Node(kind) => self.session().send_one_way(kind),
            RequestTarget::Service(request) => {
                classic::handle_one_way(&self.context, &self.events, &request)
            }
        }
    }

    /// PT-16: waits for a reply that may take any time. One-way requests are handled meanwhile, and
    /// a disconnect is detected. Other requests wait.
    async fn wait_for<T>(
        &mut self,
        reader: &mut RequestReader,
        answer: impl Future<Output = T>,
    ) -> Result<T, CloseReason> {
        let mut answer = pin!(answer);
        match self.wait_until_next_request(reader, answer.as_mut()).await? {
            Some(answer) => Ok(answer),
            None => reader.wait_without_reading(answer, closed(&self.replies, &self.events)).await,
        }
    }

    /// Does the same, but returns `None` when the client sends a request that needs a reply.
    async fn wait_until_next_request<T>(
        &mut self,
        reader: &mut RequestReader,
        mut answer: Pin<&mut impl Future<Output = T>>,
    ) -> Result<Option<T>, CloseReason> {
        loop {
            self.process_one_way(reader)?;
            let Self { session, replies, events, next, .. } = self;
            if next.is_some() {
                return Ok(None);
            }
            let received = async {
                let may_read = async {
                    if let Some(session) = session {
                        session.requests_allowed().await;
                    }
                };
                reader.wait(may_read, closed(replies, events)).await?;
                reader.read(closed(replies, events)).await
            };
            tokio::select! {
                biased;
                answer = answer.as_mut() => return Ok(Some(answer)),
                received = received => received?,
            }
        }
    }

    /// Handles one-way requests up to the first message that needs a reply.
    fn process_one_way(&mut self, reader: &mut RequestReader) -> Result<(), CloseReason> {
        while self.next.is_none() {
            match reader.next_message()? {
                Some(Message::Request(Request::Classic(request)))
                    if !request.is_answered() && self.access != Access::Monitor =>
                {
                    self.handle_one_way(request);
                }
                Some(other) => self.next = Some(other),
                None => break,
            }
        }
        if let Some(session) = &mut self.session {
            session.flush();
        }
        Ok(())
    }

    fn session(&mut self) -> &mut NodeSession {
        let Self { session, events, streaming, context, .. } = self;
        session.get_or_insert_with(|| {
            context.events.subscribers.set(Topic::End, events, true);
            NodeSession::open(&context.clients.sessions, events, *streaming)
        })
    }

    /// Sends the current state and subscribes to all later events, without a gap between them.
    async fn subscribe(&mut self, reader: &mut RequestReader) -> Result<(), CloseReason> {
        let now = self.current_status().await;
        self.send_reply(reader, Reply::Done).await?;
        let good = self.context.lease_is_valid();
        let present = self
            .context
            .events
            .membership_log()
            .current_state(good, now.as_ref().map(|now| &now.status));
        for event in present {
            self.events.send(&Message::Event(event));
        }
        for topic in [Topic::Cluster, Topic::End] {
            self.context.events.subscribers.set(topic, &self.events, true);
        }
        Ok(())
    }

    /// The state of the node in the view that was published last. `None` if the engine does not
    /// reply: the client then receives the numbers of the last event.
    async fn current_status(&self) -> Option<Snapshot> {
        for _ in 0..STATUS_TRIES {
            let now = self.context.engine.status().await.ok()?;
            if self.context.events.membership_log().matches_last_view(&now.status) {
                return Some(now);
            }
            // The next view has not reached the service thread yet.
            sleep(STATUS_RETRY_INTERVAL).await;
        }
        None
    }

    /// Sends the latest events, oldest first, and then the reply.
    async fn send_recent_events(&mut self, reader: &mut RequestReader) -> Result<(), CloseReason> {
        let frames = self.context.events.membership_log().recent_events();
        self.send_events(reader, frames).await?;
        self.send_reply(reader, Reply::Done).await
    }

    /// Sends the latest events of all members, and then the reply.
    async fn send_member_events(&mut self, reader: &mut RequestReader) -> Result<(), CloseReason> {
        let context = self.context.clone();
        let members = member_events::collect(&context);
        let members = reader.wait(members, closed(&self.replies, &self.events)).await?;
        for (node, events) in members {
            let member = MemberEvents { node, answered: events.is_some() };
            self.send_reply(reader, Reply::MemberEvents(member)).await?;
            self.send_events(reader, events.unwrap_or_default()).await?;
        }
        self.send_reply(reader, Reply::Done).await
    }

    /// Sends encoded events as a part of a reply.
    async fn send_events(
        &mut self,
        reader: &mut RequestReader,
        frames: Vec<Bytes>,
    ) -> Result<(), CloseReason> {
        for frame in frames {
            self.wait_for_room(reader).await?;
            self.replies.push(&frame);
            self.replies_end = self.replies.quota().write_position();
        }
        Ok(())
    }

    async fn send_reply(
        &mut self,
        reader: &mut RequestReader,
        reply: Reply,
    ) -> Result<(), CloseReason> {
        self.wait_for_room(reader).await?;
        self.traffic.responses.fetch_add(1, Ordering::Relaxed);
        self.replies.send(&Message::Reply(reply));
        self.replies_end = self.replies.quota().write_position();
        Ok(())
    }

    /// Waits until the client has read the last reply, or little is queued. So a client that
    /// receives more events than it can read still gets its reply.
    async fn wait_for_room(&self, reader: &mut RequestReader) -> Result<(), CloseReason> {
        let room = self.replies.written_up_to(self.replies_end, PENDING_REPLY_BYTES_MAX);
        reader.wait(room, closed(&self.replies, &self.events)).await
    }
}

#[cfg(test)]
mod tests;
