//! A request in progress, and its reply.
//!
//! The caller may stop at any step. The daemon still answers each request that it received, so the
//! connection counts the replies that no caller waits for any more.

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
    /// One caller waits for its reply. The others wait for their turn.
    taken: bool,
    /// Replies still to come whose callers have stopped.
    unwanted: u64,
}

/// The unsent rest of a frame of which the socket took only a part.
#[derive(Debug, Default)]
pub(super) struct SendBuffer {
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
    /// Writes a frame as soon as the socket has room. Returns `false` while the frame, or the rest
    /// of an earlier one, waits for room. Once a part of a frame is written, the next writer
    /// completes it.
    fn write(&self, frame: &mut Option<Vec<u8>>) -> Result<bool, Error> {
        let mut outgoing = lock(&self.outgoing);
        let SendBuffer { rest, shared } = &mut *outgoing;
        loop {
            if !self.write_some(rest, shared)? {
                return Ok(false);
            }
            let Some(mut next) = frame.take() else { return Ok(true) };
            let len = next.len();
            let whole = self.write_some(&mut next, shared)?;
            if next.len() == len {
                *frame = Some(next);
                return Ok(whole);
            }
            *rest = next;
        }
    }

    /// Appends as much as there is room for, and wakes the daemon if it waits. Nothing else would
    /// show that the daemon has ended, so this is checked now and then.
    fn write_shared(&self, shared: &mut SharedQueue, bytes: &mut Vec<u8>) -> Result<(), Error> {
        match shared.queue.write(bytes) {
            written if written == bytes.len() => bytes.clear(),
            written => drop(bytes.drain(..written)),
        }
        if shared.queue.must_wake_reader() {
            // A full socket wakes the daemon, too.
            return self.socket.write(&[0]).map(drop);
        }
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
                Some(Message::Reply(_)) if replies.unwanted > 0 => replies.unwanted -= 1,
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
    calls: &'a RequestConnection,
    /// `None` once the frame is handed over.
    frame: Option<Vec<u8>>,
}

impl<'a> PendingSend<'a> {
    pub(super) fn new(calls: &'a RequestConnection, request: Request) -> Result<Self, Error> {
        Ok(Self { calls, frame: Some(encode(&Message::Request(request))?) })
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
        Ok(match self.calls.write(&mut self.frame)? {
            true => Progress::Done(()),
            // Shared memory does not notify anyone of its room.
            false if self.calls.shares_memory => Progress::Waits(Wait::Turn),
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
        match self.go_on() {
            Ok(Progress::Done(Reply::Error(error))) => Err(Error::Refused(error)),
            Err(error) => {
                // Later replies could no longer be matched to their requests.
                self.sending.calls.close();
                Err(error)
            }
            progress => progress,
        }
    }

    fn go_on(&mut self) -> Result<Progress<Reply>, Error> {
        let calls = self.sending.calls;
        if !self.has_turn {
            let taken = &mut lock(&calls.replies).taken;
            if *taken {
                return Ok(Progress::Waits(Wait::Turn));
            }
            (*taken, self.has_turn) = (true, true);
        }
        if let Progress::Waits(wait) = self.sending.step()? {
            return Ok(Progress::Waits(wait));
        }
        let Some(reply) = calls.reply()? else { return Ok(Progress::Waits(Wait::Arrival)) };
        self.is_answered = true;
        Ok(Progress::Done(reply))
    }
}

impl Drop for PendingReply<'_> {
    fn drop(&mut self) {
        if self.has_turn {
            let mut replies = lock(&self.sending.calls.replies);
            replies.taken = false;
            let is_sent = self.sending.frame.is_none();
            replies.unwanted += u64::from(is_sent && !self.is_answered);
        }
    }
}
