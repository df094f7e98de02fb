//! The connection on which the daemon sends events to a client.
//!
//! Programs wait for events by calling poll(2) on this socket, so it must be readable whenever an
//! event has yet to be processed. A message that sits in a buffer of this library would break that
//! rule. There are two ways to keep it:
//!
//! - Read exactly one message at a time, and not a byte more.
//! - Copy the last received bytes with `MSG_PEEK`, so that they also stay in the socket and keep it
//!   readable. Such bytes are called *held*. *Releasing* them reads and discards them.

use super::{Progress, Wait, complete, lock};
use crate::{
    connection::{REPLY_TIMEOUT, Socket},
    daemon_socket::{DaemonSocket, from_now},
    error::Error,
    wire::Wire,
};
use cman_ipc::{Channel, Decoder, Hello, Message, Reply, hello::Ticket};
use rustix::{event::PollFlags, io::ioctl_fionread, net::RecvFlags};
use std::{
    os::fd::{AsFd, BorrowedFd},
    path::Path,
    sync::Mutex,
    time::Duration,
};

/// The largest number of bytes that one read takes.
const READ_MAX: usize = 16 << 10;
/// The largest number of bytes that one read takes in [`ReadMode::Ahead`].
const READ_AHEAD_MAX: usize = 64 << 10;
/// How many bytes [`ReadMode::Ahead`] peeks at first. This is enough for a single small message.
const PEEK_MAX: usize = 2 << 10;

/// A connection on which the daemon sends events.
#[derive(Debug)]
pub struct EventConnection {
    socket: DaemonSocket,
    /// Locked briefly, never while this client waits.
    received: Mutex<Received>,
}

/// How much is read from the socket, and whether bytes are held.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReadMode {
    /// One message.
    One,
    /// One message, whose last byte is held.
    OneAndHold,
    /// All messages that have arrived. Bytes are held until the last of them has been taken.
    Ahead,
}

/// The received part of the stream.
#[derive(Debug, Default)]
struct Received {
    decoder: Decoder,
    /// How many bytes at the front of the socket the decoder has already been given.
    held: usize,
}

impl EventConnection {
    /// Opens the event connection of a [`RequestConnection`](super::RequestConnection), through the
    /// same socket.
    ///
    /// # Errors
    /// As [`RequestConnection::open`](super::RequestConnection::open).
    pub fn open(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        ticket: Ticket,
    ) -> Result<Self, Error> {
        Self::open_within(run_dir, socket, program, ticket, REPLY_TIMEOUT)
    }

    /// Like [`open`](Self::open), but waits at most `timeout` for the daemon's greeting.
    pub fn open_within(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        ticket: Ticket,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let deadline = from_now(timeout);
        let mut wire = Wire::connect(&run_dir.join(socket.file()), timeout)?;
        let hello = Hello { channel: Channel::Events(ticket), ..Hello::from_program(program) };
        wire.send(&Message::Hello(hello), timeout)?;

        // Events may follow the daemon's greeting at once. They must stay in the socket, so the
        // greeting is not read through `wire`, which would buffer them.
        let connection = Self { socket: wire.socket, received: Mutex::default() };
        loop {
            match connection.try_take()? {
                Progress::Done(Some(Message::Welcome(_))) => return Ok(connection),
                Progress::Done(Some(_)) => return Err(Error::Unexpected),
                _ if connection.socket.wait(PollFlags::IN, deadline)? => {}
                _ => return Err(Error::TimedOut { after: timeout }),
            }
        }
    }

    /// Returns the next message, or `None` if none has arrived. If a part of a message has arrived,
    /// it waits for the rest.
    ///
    /// # Errors
    /// [`Error::Closed`] when the daemon has ended, [`Error::Refused`] with the reason when the
    /// daemon disconnected this client.
    pub fn take(&self) -> Result<Option<Message>, Error> {
        self.read_complete(ReadMode::One)
    }

    /// Like [`take`](Self::take), but does not wait for the rest of a partial message.
    pub fn try_take(&self) -> Result<Progress<Option<Message>>, Error> {
        self.read(ReadMode::One)
    }

    /// Like [`try_take`](Self::try_take), but leaves the last byte of the message in the socket, so
    /// that the connection stays readable while the program has yet to process the message. The
    /// byte is removed by [`release`](Self::release), or when the next message is read.
    pub fn try_take_and_hold(&self) -> Result<Progress<Option<Message>>, Error> {
        self.read(ReadMode::OneAndHold)
    }

    /// Like [`try_take_and_hold`](Self::try_take_and_hold), but waits for the rest of a partial
    /// message.
    pub fn take_and_hold(&self) -> Result<Option<Message>, Error> {
        self.read_complete(ReadMode::OneAndHold)
    }

    /// As [`take`](Self::take), but reads later messages at the same time, which is faster if there
    /// are many. The connection stays readable until all of them were taken.
    pub fn take_ahead(&self) -> Result<Option<Message>, Error> {
        self.read_complete(ReadMode::Ahead)
    }

    /// Ends the effect of [`try_take_and_hold`](Self::try_take_and_hold): the connection is
    /// readable only if another message has arrived.
    pub fn release(&self) {
        let mut received = lock(&self.received);
        // If another complete message has been read ahead, the socket must stay readable.
        if received.decoder.missing() > 0 {
            received.release(&self.socket);
        }
    }

    /// Closes the connection. Threads that wait on it wake up.
    pub fn close(&self) {
        self.socket.close();
    }

    /// Like [`Self::read`], but waits for the rest of a partial message.
    fn read_complete(&self, mode: ReadMode) -> Result<Option<Message>, Error> {
        let wait = |_| {
            // A byte that is held would end the wait at once.
            self.release();
            self.socket.wait(PollFlags::IN, None).map(drop)
        };
        complete(|| self.read(mode), wait)
    }

    /// Returns the next message if all of it has arrived.
    fn read(&self, mode: ReadMode) -> Result<Progress<Option<Message>>, Error> {
        let mut received = lock(&self.received);
        while let missing @ 1.. = received.decoder.missing() {
            let max_len = missing.min(READ_MAX);
            let has_read = match mode {
                ReadMode::One => received.receive(&self.socket, max_len)?,
                ReadMode::OneAndHold => received.receive_and_hold(&self.socket, max_len)?,
                ReadMode::Ahead if received.held == 0 => received.peek(&self.socket)?,
                ReadMode::Ahead => received.receive_and_hold(&self.socket, READ_AHEAD_MAX)?,
            };
            if !has_read {
                let is_partial = received.decoder.is_inside_message();
                return Ok(if is_partial {
                    Progress::Waits(Wait::Arrival)
                } else {
                    Progress::Done(None)
                });
            }
        }

        // Unless the caller wants to hold this message, release once no complete message is left.
        let message = received.decoder.next_message();
        if mode != ReadMode::OneAndHold && received.decoder.missing() > 0 {
            received.release(&self.socket);
        }
        match message? {
            Some(Message::Reply(Reply::Error(error))) => Err(Error::Refused(error)),
            message => Ok(Progress::Done(message)),
        }
    }
}

impl Received {
    /// Receives at most `max_len` bytes. Returns whether there were any.
    fn receive(&mut self, socket: &DaemonSocket, max_len: usize) -> Result<bool, Error> {
        self.release(socket);
        socket.feed(&mut self.decoder, max_len, RecvFlags::empty())
    }

    /// Receives up to [`PEEK_MAX`] bytes with a single system call, and holds all of them. No bytes
    /// may be held yet. Returns whether there were any.
    fn peek(&mut self, socket: &DaemonSocket) -> Result<bool, Error> {
        let before = self.decoder.buffer(PEEK_MAX).len();
        let has_read = socket.feed(&mut self.decoder, PEEK_MAX, RecvFlags::PEEK)?;
        self.held = self.decoder.buffer(0).len().saturating_sub(before);
        Ok(has_read)
    }

    /// Receives at most `max_len` new bytes, and holds the last one. The socket never becomes empty
    /// in between, so a thread that polls it misses nothing. Returns whether there were new bytes.
    fn receive_and_hold(&mut self, socket: &DaemonSocket, max_len: usize) -> Result<bool, Error> {
        let held = self.held;
        let in_socket = ioctl_fionread(socket).map_err(|error| socket.failed(error))?;
        let in_socket = usize::try_from(in_socket).unwrap_or(usize::MAX);
        if in_socket <= held {
            return if socket.is_closed() { Err(Error::Closed) } else { Ok(false) };
        }

        // Consume the held bytes and all new ones but the last, and only peek at that one.
        let to_consume = max_len.saturating_add(held).min(in_socket).saturating_sub(1);
        let before = self.decoder.buffer(to_consume.saturating_add(1)).len();
        if to_consume > 0 {
            socket.feed(&mut self.decoder, to_consume, RecvFlags::empty())?;
        }
        if !socket.feed(&mut self.decoder, 1, RecvFlags::PEEK)? {
            return Ok(false);
        }

        // The decoder now has the previously held bytes twice, so cut out the second copy.
        let bytes = self.decoder.buffer(0);
        bytes.copy_within(before.saturating_add(held).., before);
        bytes.truncate(bytes.len().saturating_sub(held));
        self.held = 1;
        Ok(true)
    }

    /// Removes the held bytes from the socket. The decoder has them already, so they are discarded.
    fn release(&mut self, socket: &DaemonSocket) {
        let held = core::mem::take(&mut self.held);
        if held > 0 {
            let before = self.decoder.buffer(held).len();
            // The bytes are in the socket, unless this side has closed it.
            let _closed = socket.feed(&mut self.decoder, held, RecvFlags::empty());
            self.decoder.buffer(0).truncate(before);
        }
    }
}

impl AsFd for EventConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
