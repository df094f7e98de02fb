//! Reads the messages of a client, and detects the end of its connection.
//!
//! Messages arrive on the client's socket, or in a queue in shared memory if the client has asked
//! for one. To limit the memory for unfinished messages, the rest of a large message is read only
//! while the client holds one of the *slots* that all clients share.

use super::read_pace::ReadPace;
use crate::clients::queue::{
    ClientQueue, ConnectionState,
    large_messages::{LargeMessageSlots, Slot},
    socket::{self, ClientReader},
};
use cman_io::shared_queue::QueueReader;
use cman_ipc::{Decoder, Message};
use rustix::net::{RecvFlags, recv};
use std::{io, os::fd::AsFd, sync::Arc};
use tokio::{io::AsyncReadExt, sync::watch};

/// Bytes read at once. Most requests are small and rare. Only messages for other nodes, sent to
/// process groups or ports, are large or frequent.
pub(super) const READ_BYTES: usize = 512;
/// Bytes read at once from a client that sends such messages.
pub(super) const READ_BYTES_GROUPS: usize = 64 << 10;
/// A message of which more than this is missing needs a slot.
const LARGE_MESSAGE_BYTES: usize = 64 << 10;

#[derive(Debug, thiserror::Error)]
pub(super) enum CloseReason {
    #[error("it closed the connection")]
    Closed,
    #[error("it sent no greeting within {} s", .0.as_secs())]
    HandshakeTimeout(core::time::Duration),
    #[error("it read its events too slowly, or events were lost")]
    Slow,
    #[error("it violated the protocol: {0}")]
    ProtocolViolation(String),
    #[error("it was refused: {0}")]
    Refused(String),
    #[error("the daemon is stopping")]
    DaemonStopping,
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// What ends a connection, apart from its client.
pub(super) struct CloseSignals {
    /// The queues for replies and for events, which may be the same.
    pub(super) queues: [Arc<ClientQueue>; 2],
    pub(super) stopping: watch::Receiver<bool>,
}

impl CloseSignals {
    /// Waits until one of the queues is closed, or the daemon stops.
    async fn reason(&mut self) -> CloseReason {
        let state = tokio::select! {
            biased;
            state = self.queues[0].closed() => state,
            state = self.queues[1].closed() => state,
            _ = self.stopping.wait_for(|stopping| *stopping) => return CloseReason::DaemonStopping,
        };
        if state == ConnectionState::Overflowed { CloseReason::Slow } else { CloseReason::Closed }
    }
}

pub(super) struct RequestReader {
    reader: ClientReader,
    /// The queue in shared memory, if requests arrive there instead of on the socket.
    shared: Option<QueueReader>,
    decoder: Decoder,
    /// Bytes to read at once.
    pub(super) read_bytes: usize,
    pub(super) signals: CloseSignals,
    slots: LargeMessageSlots,
    /// Held while a large message arrives.
    slot: Option<Slot>,
    /// Tells the caller when to pause, so that many small messages are read together.
    pub(super) pace: ReadPace,
}

impl RequestReader {
    pub(super) fn new(
        reader: ClientReader,
        signals: CloseSignals,
        slots: &LargeMessageSlots,
    ) -> Self {
        Self {
            reader,
            shared: None,
            decoder: Decoder::new(),
            read_bytes: READ_BYTES,
            signals,
            slots: slots.clone(),
            slot: None,
            pace: ReadPace::default(),
        }
    }

    pub(super) fn socket(&self) -> impl AsFd {
        &self.reader
    }

    /// All later requests arrive in this queue. The client then writes to the socket only to wake
    /// the daemon.
    pub(super) fn read_from(&mut self, shared: QueueReader) {
        self.shared = Some(shared);
        self.read_bytes = READ_BYTES_GROUPS;
    }

    /// Returns the next message that has arrived completely.
    pub(super) fn next_message(&mut self) -> Result<Option<Message>, CloseReason> {
        let message = self.decoder.next_message();
        // The message is complete or invalid, so its slot is no longer needed.
        if !matches!(message, Ok(None)) {
            self.slot = None;
        }
        message.map_err(|error| CloseReason::ProtocolViolation(error.to_string()))
    }

    /// Waits for the next message, unless the connection closes before.
    pub(super) async fn read_message(&mut self) -> Result<Message, CloseReason> {
        loop {
            if let Some(message) = self.next_message()? {
                return Ok(message);
            }
            self.read().await?;
        }
    }

    /// Waits for data, unless the connection closes before.
    pub(super) async fn read(&mut self) -> Result<(), CloseReason> {
        let Self { reader, shared, decoder, read_bytes, signals, slots, slot, .. } = self;
        let arrives = async {
            if slot.is_none() && decoder.missing() > LARGE_MESSAGE_BYTES {
                tokio::select! {
                    free = slots.take() => *slot = Some(free),
                    closed = socket::peer_closed(reader) => {
                        return closed.map(|()| 0).map_err(CloseReason::Io);
                    }
                }
            }

            let read = async {
                match shared {
                    Some(shared) => read_shared(reader, shared, decoder, *read_bytes).await,
                    None => reader.read_buf(decoder.buffer(*read_bytes)).await,
                }
            };
            // A client that takes too long must give up its slot when others need it.
            let Some(slot) = slot else { return Ok(read.await?) };
            tokio::select! {
                length = read => Ok(length?),
                () = slots.wait_reclaim(slot) => {
                    let what = "a large message did not arrive completely in time".to_owned();
                    Err(CloseReason::ProtocolViolation(what))
                }
            }
        };

        let length = tokio::select! {
            length = arrives => length?,
            end = signals.reason() => return Err(end),
        };
        self.pace.count(length);
        if length == 0 { Err(CloseReason::Closed) } else { Ok(()) }
    }

    /// Reads available data without waiting, at most `bytes_max`. Returns the number of bytes.
    pub(super) fn read_available(&mut self, bytes_max: usize) -> usize {
        if let Some(shared) = &mut self.shared {
            return take_shared(shared, &mut self.decoder, bytes_max).unwrap_or(0);
        }
        let mut bytes = vec![0; READ_BYTES_GROUPS.min(bytes_max)];
        // Bypasses the runtime, which may not know yet that the socket is readable.
        let length = match recv(&self.reader, bytes.as_mut_slice(), RecvFlags::DONTWAIT) {
            Ok((length, _)) => length,
            Err(_) => 0,
        };
        self.decoder.feed(bytes.get(..length).unwrap_or_default());
        length
    }

    /// Waits for a future, unless the connection closes before.
    pub(super) async fn wait<T>(
        &mut self,
        future: impl Future<Output = T>,
    ) -> Result<T, CloseReason> {
        tokio::select! {
            biased;
            done = future => Ok(done),
            end = self.signals.reason() => Err(end),
        }
    }

    /// Like [`Self::wait`], but also ends when the client disconnects, even if some of its data has
    /// not been read yet.
    pub(super) async fn wait_without_reading<T>(
        &mut self,
        future: impl Future<Output = T>,
    ) -> Result<T, CloseReason> {
        tokio::select! {
            biased;
            done = future => Ok(done),
            end = self.signals.reason() => Err(end),
            closed = socket::peer_closed(&self.reader) => {
                Err(closed.map_or_else(CloseReason::Io, |()| CloseReason::Closed))
            }
        }
    }
}

/// Waits for data in a shared queue. Returns the number of bytes, 0 when the client has
/// disconnected and nothing is left.
async fn read_shared(
    socket: &mut ClientReader,
    shared: &mut QueueReader,
    decoder: &mut Decoder,
    bytes_max: usize,
) -> io::Result<usize> {
    loop {
        let length = take_shared(shared, decoder, bytes_max)?;
        if length > 0 {
            return Ok(length);
        }
        // `wait` asks the client for a wake-up, and returns false if data has arrived meanwhile. If
        // the socket is closed instead, take what the client has written last.
        if shared.wait() && socket.read(&mut [0; READ_BYTES]).await? == 0 {
            return take_shared(shared, decoder, bytes_max);
        }
    }
}

fn take_shared(
    shared: &mut QueueReader,
    decoder: &mut Decoder,
    bytes_max: usize,
) -> io::Result<usize> {
    let available = shared.available().map_err(io::Error::other)?;
    let length = available.min(bytes_max);
    if length > 0 {
        let bytes = decoder.buffer(length);
        let before = bytes.len();
        bytes.resize(before + length, 0);
        shared.read(bytes.get_mut(before..).unwrap_or_default());
    }
    Ok(length)
}
