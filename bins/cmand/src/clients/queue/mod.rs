//! The bounded send queue of one client: replies and events in order, written with few system
//! calls.
//!
//! Normally the *client thread*, which serves all clients, writes the queue to the socket. While
//! the queue is empty, the *engine thread*, which runs the cluster protocol, may write an event
//! itself, so that a single message does not wait for another thread to wake up.
//!
//! Each encoded message is a *frame*. Small frames are copied together into *chunks*, and a large
//! payload is a chunk of its own that all its recipients share. A client whose queue exceeds its
//! limit is disconnected.

pub(crate) mod chunks;
pub(crate) mod error_replies;
pub(crate) mod flow_control;
pub(crate) mod large_messages;
pub(crate) mod party;
pub(crate) mod socket;

use bytes::{Bytes, BytesMut};
use cman_io::lock::Lock;
use cman_ipc::{ErrorCode, GroupMessage, Message, encode, group};
use error_replies::error_reply;
use flow_control::{ClientQuota, QueueMemory, SESSIONLESS_CLIENT_BYTES_MAX};
use rustix::net::{self, SendFlags};
use socket::ClientWriter;
use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    os::fd::OwnedFd,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::sleep,
};

/// Small frames are joined into chunks of about this size.
const CHUNK_BYTES: usize = 64 << 10;
/// Smaller payloads are copied into the queue. Larger ones are shared.
pub(crate) const SHARED_PAYLOAD_BYTES_MIN: usize = 8 << 10;
/// Characters of a client's name that are kept.
const PROGRAM_NAME_MAX: usize = 64;
/// Chunks written with one system call.
const WRITE_CHUNKS: usize = 16;
/// How long a client may leave data unread when its connection is closing.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConnectionState {
    Open,
    /// Nothing is added any more. Queued data is still written.
    Closing,
    /// The client read too slowly or missed an event.
    Overflowed,
}

/// A connection of a client. Ids start at 1, and are never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ClientId(pub(crate) u64);

/// The send queue of one connection.
#[derive(Debug)]
pub(crate) struct ClientQueue {
    id: ClientId,
    quota: ClientQuota,
    /// The name that the client reported.
    program: OnceLock<String>,
    queue: Lock<Queue>,
    /// The client's socket, set when the writer starts. The reference is weak, so that the socket
    /// closes with the connection even if this queue lives longer.
    socket: OnceLock<Weak<OwnedFd>>,
    /// Notified when data is queued.
    ready: Notify,
    /// Notified when data was written.
    written: Notify,
    state: watch::Sender<ConnectionState>,
}

#[derive(Debug, Default)]
struct Queue {
    /// Counts the memory of the chunks.
    memory: Arc<QueueMemory>,
    /// The rest of a frame that is partly written.
    partial_frame: Bytes,
    chunks: VecDeque<Chunk>,
    /// The latest frames, not in a chunk yet.
    tail: BytesMut,
    /// Set while the writer has taken data out of the queue, and may not have written it yet.
    writing: bool,
    /// Whether the client uses groups, ports, barriers or locks. It may then have much more data
    /// waiting.
    has_session: bool,
}

/// Complete frames, or the beginning of one.
#[derive(Debug)]
struct Chunk {
    bytes: Bytes,
    end: ChunkEnd,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ChunkEnd {
    BetweenFrames,
    /// The next chunk may continue the same frame, so the writer must take both together.
    WithinFrame,
}

impl ClientQueue {
    /// `memory` counts what is queued.
    pub(crate) fn new(memory: &Arc<QueueMemory>) -> Arc<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        Arc::new(Self {
            id: ClientId(NEXT_ID.fetch_add(1, Ordering::Relaxed)),
            quota: ClientQuota::new(memory),
            program: OnceLock::new(),
            queue: Queue { memory: memory.clone(), ..Queue::default() }.into(),
            socket: OnceLock::new(),
            ready: Notify::new(),
            written: Notify::new(),
            state: watch::Sender::new(ConnectionState::Open),
        })
    }

    /// Sets the name that the client reported. Control characters are removed, because the name is
    /// logged and shown to users.
    pub(crate) fn set_program(&self, program: &str) {
        let plain = program.chars().filter(|char| !char.is_control()).take(PROGRAM_NAME_MAX);
        // A client reports its name once.
        let _again = self.program.set(plain.collect());
    }

    pub(crate) fn program(&self) -> &str {
        match self.program.get().map(String::as_str) {
            None | Some("") => "an unnamed program",
            Some(program) => program,
        }
    }

    pub(crate) const fn id(&self) -> ClientId {
        self.id
    }

    pub(crate) const fn quota(&self) -> &ClientQuota {
        &self.quota
    }

    /// Queues complete frames. Disconnects the client if its queue is full.
    pub(crate) fn push(&self, frames: &[u8]) {
        self.push_with(|queue| {
            queue.append(frames);
            frames.len()
        });
    }

    /// Queues a message.
    pub(crate) fn send(&self, message: &Message) {
        if let Some(frame) = encode_frame(message) {
            self.push(&frame);
        }
    }

    /// Queues a message before all others.
    pub(crate) fn send_first(&self, message: &Message) {
        if let Ok(frame) = encode(message) {
            self.push_with(|queue| {
                let len = frame.len();
                queue
                    .chunks
                    .push_front(Chunk { bytes: frame.into(), end: ChunkEnd::BetweenFrames });
                len
            });
        }
    }

    /// Queues a group message. Returns false if the client was disconnected because its queue is
    /// full. A payload of [`SHARED_PAYLOAD_BYTES_MIN`] or more is shared by its recipients, so the
    /// caller must have counted it once in [`QueueMemory`].
    pub(crate) fn push_group_message(&self, message: &GroupMessage) -> bool {
        self.push_with(|queue| queue.append_message(message))
    }

    /// Like [`Self::push_group_message`], for a frame that is already encoded.
    pub(crate) fn push_shared(&self, frame: &Bytes) -> bool {
        self.push_with(|queue| {
            queue.append_shared(frame);
            frame.len()
        })
    }

    /// Whether the client is connected, and nothing waits for it.
    pub(crate) fn is_idle(&self) -> bool {
        self.socket.get().is_some() && self.quota.queued_bytes() == 0
    }

    /// Writes a message to the socket, without waiting and without waking another thread. What
    /// cannot be written now is queued.
    pub(crate) fn send_now(&self, message: &Message) {
        let Some(frame) = encode_frame(message) else { return };
        let mut queue = self.queue.lock();
        let is_next = queue.is_empty() && !queue.writing && self.state() == ConnectionState::Open;
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        let written = match self.socket.get().and_then(Weak::upgrade) {
            Some(socket) if is_next => net::send(&socket, &frame, flags).ok(),
            _ => None,
        };
        // After an error, the frame is queued too. The writer then meets the error, and reports it.
        let Some(written) = written else {
            drop(queue);
            return self.push(&frame);
        };

        // The queue is empty, and a single frame is always allowed. The whole frame is counted
        // first, because `on_written` subtracts the written part.
        let _fits = self.quota.reserve_events(frame.len());
        self.quota.on_written(written);
        self.written.notify_one();
        if written < frame.len() {
            queue.partial_frame = frame.slice(written..);
            self.ready.notify_one();
        }
    }

    /// Adds data with `put`, which returns the number of bytes. Returns false if that has exceeded
    /// the limit, and the client was disconnected. Does nothing if the connection is not open.
    fn push_with(&self, put: impl FnOnce(&mut Queue) -> usize) -> bool {
        if self.state() != ConnectionState::Open {
            return true;
        }
        let mut queue = self.queue.lock();
        let was_empty = queue.is_empty();
        let fits = self.quota.reserve_events(put(&mut queue))
            && (queue.has_session || self.quota.queued_bytes() <= SESSIONLESS_CLIENT_BYTES_MAX);
        drop(queue);
        if was_empty {
            self.ready.notify_one();
        }
        if !fits {
            self.disconnect_slow();
        }
        fits
    }

    /// Applies the higher limits for clients that use groups, ports, barriers or locks.
    pub(crate) fn use_session_limits(&self) {
        self.queue.lock().has_session = true;
    }

    /// Closes the connection after everything queued is written.
    pub(crate) fn close(&self) {
        self.set_state(ConnectionState::Closing);
    }

    /// Disconnects a client that read too slowly or missed an event. Drops its queue and sends an
    /// error instead.
    pub(crate) fn disconnect_slow(&self) {
        if self.state() != ConnectionState::Open {
            return;
        }
        let mut queue = self.queue.lock();
        self.quota.release_events(queue.clear());
        let text = "this client missed events because it read them too slowly";
        let advice = "connect again and request the current state";
        if let Ok(frame) = encode(&Message::Reply(error_reply(ErrorCode::Failed, text, advice))) {
            // The queue is empty, except for a frame that is partly written.
            let _fits = self.quota.reserve_events(frame.len());
            queue.append(&frame);
        }
        drop(queue);
        self.set_state(ConnectionState::Overflowed);
    }

    /// Changes the state, unless the connection is already closing or has overflowed.
    fn set_state(&self, to: ConnectionState) {
        self.state.send_if_modified(|state| {
            let open = *state == ConnectionState::Open;
            if open {
                *state = to;
            }
            open
        });
        self.ready.notify_one();
        self.written.notify_one();
    }

    pub(crate) fn state(&self) -> ConnectionState {
        *self.state.borrow()
    }

    /// Takes queued data as if the client had read it.
    #[cfg(test)]
    pub(crate) fn take(&self) -> Vec<Bytes> {
        let chunks = self.queue.lock().take();
        self.quota.release_events(chunks.iter().map(Bytes::len).sum());
        chunks
    }

    /// Waits until the connection is closing.
    pub(crate) async fn closed(&self) -> ConnectionState {
        let mut state = self.state.subscribe();
        // The sender lives as long as `self`.
        state
            .wait_for(|state| *state != ConnectionState::Open)
            .await
            .map_or(ConnectionState::Closing, |state| *state)
    }

    /// Waits until at most `bytes` are queued. Only one task may call this.
    pub(crate) async fn drained_to(&self, bytes: usize) {
        self.written_up_to(u64::MAX, bytes).await;
    }

    /// Waits until everything up to `position` is written (see [`ClientQuota::write_position`]), or
    /// at most `bytes` are queued. Only one task may call this.
    pub(crate) async fn written_up_to(&self, position: u64, bytes: usize) {
        while self.quota.written_total() < position
            && self.quota.queued_bytes() > bytes
            && self.state() == ConnectionState::Open
        {
            self.written.notified().await;
        }
    }

    /// Writes queued data until the connection is closing and the queue is empty. Fails if the
    /// socket cannot be written to, or a closing client does not read in time.
    pub(crate) async fn run_writer(&self, writer: ClientWriter) -> io::Result<()> {
        let _only_once = self.socket.set(Arc::downgrade(writer.socket()));
        loop {
            let chunks = self.queue.lock().take();
            if !chunks.is_empty() {
                self.write_chunks(&writer, chunks).await?;
            } else if self.state() != ConnectionState::Open {
                return Ok(());
            } else {
                self.ready.notified().await;
            }
        }
    }

    async fn write_chunks(&self, writer: &ClientWriter, mut chunks: Vec<Bytes>) -> io::Result<()> {
        let mut first = 0;
        while let Some(rest) = chunks.get_mut(first..).filter(|rest| !rest.is_empty()) {
            let slices: Vec<_> = rest.iter().map(|chunk| IoSlice::new(chunk)).collect();
            let mut written = match writer.try_write(&slices) {
                Ok(written) => written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.wait_writable(writer).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            self.quota.on_written(written);
            self.written.notify_one();

            // Remove the written bytes from the chunks.
            for chunk in rest {
                let taken = written.min(chunk.len());
                drop(chunk.split_to(taken));
                written -= taken;
                if !chunk.is_empty() {
                    break;
                }
                first += 1;
            }
        }
        Ok(())
    }

    /// Waits until the socket has room, or the connection has been closing for too long.
    async fn wait_writable(&self, writer: &ClientWriter) -> io::Result<()> {
        let limit = async {
            self.closed().await;
            sleep(WRITE_TIMEOUT).await;
        };
        tokio::select! {
            writable = writer.writable() => writable,
            () = limit => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// Encodes a message. If it is too large, a reply is replaced by an error and an event is dropped.
pub(crate) fn encode_frame(message: &Message) -> Option<Bytes> {
    let encoded = encode(message).or_else(|error| {
        tracing::warn!("cannot encode a message for a client: {error}");
        let Message::Reply(_) = message else { return Err(error) };
        let text = format!("the reply is too large to send: {error}");
        let advice = "look at the log of the daemon";
        encode(&Message::Reply(error_reply(ErrorCode::Failed, text, advice)))
    });
    encoded.ok().map(Bytes::from)
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.partial_frame.is_empty() && self.chunks.is_empty() && self.tail.is_empty()
    }

    fn append(&mut self, frames: &[u8]) {
        self.tail.extend_from_slice(frames);
        if self.tail.len() >= CHUNK_BYTES {
            self.end_chunk(ChunkEnd::BetweenFrames);
        }
    }

    fn append_message(&mut self, message: &GroupMessage) -> usize {
        let before = self.tail.len();
        group::put_message_head(message, &mut self.tail);
        let head = self.tail.len() - before;
        self.append_shared(&message.payload);
        head + message.payload.len()
    }

    /// Appends a complete frame, or the end of one.
    fn append_shared(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_PAYLOAD_BYTES_MIN {
            self.append(bytes);
        } else {
            // The tail may end with the head of this frame.
            self.end_chunk(ChunkEnd::WithinFrame);
            self.chunks.push_back(Chunk { bytes: bytes.clone(), end: ChunkEnd::BetweenFrames });
        }
    }

    /// Turns the tail into a chunk.
    fn end_chunk(&mut self, end: ChunkEnd) {
        if !self.tail.is_empty() {
            let bytes = self.memory.track(self.tail.split().freeze());
            self.chunks.push_back(Chunk { bytes, end });
        }
    }

    /// Takes some complete frames from the front.
    fn take(&mut self) -> Vec<Bytes> {
        if self.chunks.is_empty() && !self.tail.is_empty() {
            self.end_chunk(ChunkEnd::BetweenFrames);
        }

        let mut taken = Vec::with_capacity(self.chunks.len().min(WRITE_CHUNKS) + 1);
        if !self.partial_frame.is_empty() {
            taken.push(std::mem::take(&mut self.partial_frame));
        }
        let mut is_within_frame = false;
        while taken.len() < WRITE_CHUNKS || is_within_frame {
            let Some(chunk) = self.chunks.pop_front() else { break };
            is_within_frame = chunk.end == ChunkEnd::WithinFrame;
            taken.push(chunk.bytes);
        }
        self.writing = !taken.is_empty();
        taken
    }

    /// Drops everything except a frame that is partly written. Returns the number of bytes.
    fn clear(&mut self) -> usize {
        let chunks: usize = self.chunks.drain(..).map(|chunk| chunk.bytes.len()).sum();
        let tail = self.tail.len();
        self.tail.clear();
        chunks + tail
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::queue::socket::split;
    use cman_ipc::{Decoder, GroupEvent};
    use cman_types::{GroupName, Incarnation, NodeId, Process};
    use tokio::{io::AsyncReadExt, net::UnixStream, task::yield_now};

    fn message(number: u64, len: usize) -> Message {
        Message::Group(GroupEvent::Message(GroupMessage {
            group: GroupName::new(b"g").unwrap(),
            sender: Process { node: NodeId::new(1).unwrap(), pid: 9 },
            incarnation: Incarnation(1),
            number,
            payload: vec![7; len].into(),
        }))
    }

    /// A queue with a running writer, and its client.
    async fn open() -> (Arc<ClientQueue>, UnixStream) {
        let (stream, client) = UnixStream::pair().unwrap();
        let queue = ClientQueue::new(&Arc::default());
        let writing = queue.clone();
        tokio::spawn(async move { writing.run_writer(split(stream).unwrap().1).await });
        yield_now().await;
        (queue, client)
    }

    async fn read(client: &mut UnixStream, count: usize) -> Vec<Message> {
        let mut decoder = Decoder::new();
        let mut messages = vec![];
        while messages.len() < count {
            client.read_buf(decoder.buffer(1 << 16)).await.unwrap();
            while let Some(message) = decoder.next_message().unwrap() {
                messages.push(message);
            }
        }
        messages
    }

    #[tokio::test(flavor = "current_thread")]
    async fn direct_write_never_overtakes_queued_messages() {
        let (queue, mut client) = open().await;
        queue.send_now(&message(1, 10));
        assert!(queue.is_idle(), "the message went directly into the socket");

        // Message 3 has to wait behind message 2.
        queue.send(&message(2, 10));
        queue.send_now(&message(3, 10));
        assert!(!queue.is_idle());
        assert_eq!(read(&mut client, 3).await, [1, 2, 3].map(|number| message(number, 10)));
        yield_now().await;
        assert!(queue.is_idle());

        // Nothing is written after the close.
        queue.close();
        queue.send_now(&message(4, 10));
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn partly_written_message_is_queued() {
        let (queue, mut client) = open().await;

        // Write directly until a message does not fit into the socket, and then add another.
        let mut sent = vec![];
        while queue.is_idle() {
            sent.push(message(u64::try_from(sent.len()).unwrap(), 100_000));
            queue.send_now(sent.last().unwrap());
        }
        queue.send_now(&message(9999, 1));
        sent.push(message(9999, 1));

        assert!(read(&mut client, sent.len()).await == sent, "complete and in order");
        yield_now().await;
        assert_eq!(queue.quota().queued_bytes(), 0);
    }
}
