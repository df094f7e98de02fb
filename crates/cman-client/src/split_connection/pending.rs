//! Sends a request and receives its reply in non-blocking steps, on a connection that threads
//! share.
//!
//! Replies do not say which request they answer, so callers take turns: only one at a time sends a
//! request and waits for its reply.
//!
//! A caller may abandon its request after any step, and that must not confuse the next caller. If a
//! frame was only partly written, the next writer completes it. The daemon still replies to an
//! abandoned request, so the connection counts such replies and discards them.

use super::{Progress, RequestConnection, Wait, lock};
use crate::error::Error;
use cman_io::shared_queue::QueueWriter;
use cman_ipc::{Decoder, Message, Reply, Request, encode};
use rustix::net::RecvFlags;
use std::time::{Duration, Instant};

/// The largest number of bytes that one read of a reply takes.
const READ_MAX: usize = 4 << 10;

/// How often this side checks whether a daemon that reads shared memory still runs.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// The receiving side of a connection for requests.
#[derive(Debug, Default)]
pub(super) struct ReplyQueue {
    pub(super) decoder: Decoder,
    /// Whether a caller is sending its request, or waiting for its reply.
    is_turn_taken: bool,
    /// How many replies to abandoned requests are still to come.
    abandoned: u64,
}

/// The sending side of a connection for requests.
#[derive(Debug, Default)]
pub(super) struct SendBuffer {
    /// The unsent rest of a frame that was only partly written.
    rest: Vec<u8>,
    pub(super) shared: Option<SharedQueue>,
}

/// Memory that the daemon reads instead of the socket.
#[derive(Debug)]
pub(super) struct SharedQueue {
    queue: QueueWriter,
    /// When this side last saw that the daemon runs.
    checked_at: Instant,
}

impl SharedQueue {
    pub(super) fn new(queue: QueueWriter) -> Self {
        Self { queue, checked_at: Instant::now() }
    }
}

impl RequestConnection {
    /// Writes the rest of an earlier frame, and then `frame`, as far as there is room. Returns
    /// whether both are completely written. `frame` becomes `None` as soon as any of it is written,
    /// because the connection is then responsible for the rest.
    fn write(&self, frame: &mut Option<Vec<u8>>) -> Result<bool, Error> {
        let mut outgoing = lock(&self.outgoing);
        let SendBuffer { rest, shared } = &mut *outgoing;
        loop {
            if !self.write_some(rest, shared)? {
                return Ok(false);
            }

            let Some(mut next) = frame.take() else { return Ok(true) };
            let len = next.len();
            let is_complete = self.write_some(&mut next, shared)?;
            if next.len() == len {
                // Nothing was written, so the caller can still abandon the frame.
                *frame = Some(next);
                return Ok(is_complete);
            }
            *rest = next;
        }
    }

    /// Moves as many bytes as fit into the shared queue, and wakes the daemon if it is asleep.
    fn write_shared(&self, shared: &mut SharedQueue, bytes: &mut Vec<u8>) -> Result<(), Error> {
        match shared.queue.write(bytes) {
            written if written == bytes.len() => bytes.clear(),
            written => drop(bytes.drain(..written)),
        }

        if shared.queue.must_wake_reader() {
            // If the socket has no room for this byte, the bytes in it will wake the daemon.
            return self.socket.write(&[0]).map(drop);
        }

        // Writing to shared memory succeeds even if the daemon has ended, so check the socket now
        // and then.
        if shared.checked_at.elapsed() < CHECK_INTERVAL {
            return Ok(());
        }
        shared.checked_at = Instant::now();
        if self.is_closed() { Err(Error::Closed) } else { Ok(()) }
    }

    /// Writes as much as the socket takes and keeps the rest. Returns whether everything was
    /// written.
    fn write_some(
        &self,
        bytes: &mut Vec<u8>,
        shared: &mut Option<SharedQueue>,
    ) -> Result<bool, Error> {
        match shared {
            _ if bytes.is_empty() => {}
            Some(shared) => self.write_shared(shared, bytes)?,
            None => drop(bytes.drain(..self.socket.write(bytes)?)),
        }
        Ok(bytes.is_empty())
    }

    /// Returns the reply to the caller whose turn it is, if it has arrived.
    fn reply(&self) -> Result<Option<Reply>, Error> {
        let mut replies = lock(&self.replies);
        loop {
            match replies.decoder.next_message()? {
                Some(Message::Reply(_)) if replies.abandoned > 0 => replies.abandoned -= 1,
                Some(Message::Reply(reply)) => return Ok(Some(reply)),
                Some(_) => return Err(Error::Unexpected),
                None => {
                    if !self.socket.feed(&mut replies.decoder, READ_MAX, RecvFlags::empty())? {
                        return Ok(None);
                    }
                }
            }
        }
    }
}

/// A request that has no reply, or whose reply is not awaited yet.
#[derive(Debug)]
pub struct PendingSend<'a> {
    connection: &'a RequestConnection,
    /// The encoded request. `None` once any of it has been written.
    frame: Option<Vec<u8>>,
}

impl<'a> PendingSend<'a> {
    pub(super) fn new(connection: &'a RequestConnection, request: Request) -> Result<Self, Error> {
        Ok(Self { connection, frame: Some(encode(&Message::Request(request))?) })
    }

    /// Whether a part of the request was sent. The connection then sends the rest in any case.
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.frame.is_none()
    }

    /// Continues as far as possible without blocking.
    ///
    /// # Errors
    /// Fails when the connection is unusable.
    pub fn step(&mut self) -> Result<Progress<()>, Error> {
        Ok(match self.connection.write(&mut self.frame)? {
            true => Progress::Done(()),
            // Shared memory does not notify anyone of its room.
            false if self.connection.shares_memory => Progress::Waits(Wait::Turn),
            false => Progress::Waits(Wait::Room),
        })
    }
}

/// A request and its pending reply. Dropping it discards the reply.
#[derive(Debug)]
pub struct PendingReply<'a> {
    sending: PendingSend<'a>,
    has_turn: bool,
    is_answered: bool,
}

impl<'a> PendingReply<'a> {
    pub(super) const fn new(sending: PendingSend<'a>) -> Self {
        Self { sending, has_turn: false, is_answered: false }
    }

    /// Continues as far as possible without blocking.
    ///
    /// # Errors
    /// [`Error::Refused`] when the daemon refuses. After any other error the connection is
    /// unusable.
    pub fn step(&mut self) -> Result<Progress<Reply>, Error> {
        match self.advance() {
            Ok(Progress::Done(Reply::Error(error))) => Err(Error::Refused(error)),
            Err(error) => {
                // Later replies could no longer be matched to their requests.
                self.sending.connection.close();
                Err(error)
            }
            progress => progress,
        }
    }

    fn advance(&mut self) -> Result<Progress<Reply>, Error> {
        let connection = self.sending.connection;
        if !self.has_turn {
            let mut replies = lock(&connection.replies);
            if replies.is_turn_taken {
                return Ok(Progress::Waits(Wait::Turn));
            }
            replies.is_turn_taken = true;
            self.has_turn = true;
        }

        if let Progress::Waits(wait) = self.sending.step()? {
            return Ok(Progress::Waits(wait));
        }

        let Some(reply) = connection.reply()? else { return Ok(Progress::Waits(Wait::Arrival)) };
        self.is_answered = true;
        Ok(Progress::Done(reply))
    }
}

impl Drop for PendingReply<'_> {
    fn drop(&mut self) {
        if self.has_turn {
            let mut replies = lock(&self.sending.connection.replies);
            replies.is_turn_taken = false;
            if self.sending.has_begun() && !self.is_answered {
                replies.abandoned += 1;
            }
        }
    }
}
