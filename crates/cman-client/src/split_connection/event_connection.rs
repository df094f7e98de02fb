//! The connection for events.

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
/// The same when later messages may be read, too.
const READ_AHEAD_MAX: usize = 64 << 10;
/// The first read of these only copies so many bytes, which is enough for a single small message.
const PEEK_MAX: usize = 2 << 10;

/// A connection on which the daemon sends events.
#[derive(Debug)]
pub struct EventConnection {
    socket: DaemonSocket,
    /// Locked briefly, never while this client waits.
    frames: Mutex<Frames>,
}

/// How much is read from the socket, and when it stays readable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reading {
    /// One message.
    One,
    /// One message, of which a byte stays in the socket.
    OneAndHold,
    /// All messages that have arrived. A byte stays in the socket while one of them waits here.
    Ahead,
}

/// The received part of the stream.
#[derive(Debug, Default)]
struct Frames {
    decoder: Decoder,
    /// So many of the last received bytes were also left in the socket, to keep that readable.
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

    /// The same with another limit for the daemon's answer.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_within(
        run_dir: &Path,
        socket: Socket,
        program: &str,
        ticket: Ticket,
        patience: Duration,
    ) -> Result<Self, Error> {
        let end = from_now(patience);
        let mut wire = Wire::connect(&run_dir.join(socket.file()), patience)?;
        let hello = Hello { channel: Channel::Events(ticket), ..Hello::from_program(program) };
        wire.send(&Message::Hello(hello), patience)?;
        // Events may follow the greeting, and must stay in the socket.
        let line = Self { socket: wire.socket, frames: Mutex::default() };
        loop {
            match line.try_take()? {
                Progress::Done(Some(Message::Welcome(_))) => return Ok(line),
                Progress::Done(Some(_)) => return Err(Error::Unexpected),
                _ if line.socket.wait(PollFlags::IN, end)? => {}
                _ => return Err(Error::TimedOut { after: patience }),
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
        self.read_whole(Reading::One)
    }

    /// The same without waiting for the rest of a partial message.
    ///
    /// # Errors
    /// As [`take`](Self::take).
    pub fn try_take(&self) -> Result<Progress<Option<Message>>, Error> {
        self.read(Reading::One)
    }

    /// As [`try_take`](Self::try_take), but leaves one byte of the message in the socket. So the
    /// connection stays readable for programs that still have to process the message, until
    /// [`release`](Self::release) removes the byte. The next message replaces it.
    ///
    /// # Errors
    /// As [`take`](Self::take).
    pub fn try_take_and_hold(&self) -> Result<Progress<Option<Message>>, Error> {
        self.read(Reading::OneAndHold)
    }

    /// The same without a limit for the rest of a partial message.
    ///
    /// # Errors
    /// As [`take`](Self::take).
    pub fn take_and_hold(&self) -> Result<Option<Message>, Error> {
        self.read_whole(Reading::OneAndHold)
    }

    /// As [`take`](Self::take), but reads later messages at the same time, which is faster if there
    /// are many. The connection stays readable until all of them were taken.
    ///
    /// # Errors
    /// As [`take`](Self::take).
    pub fn take_ahead(&self) -> Result<Option<Message>, Error> {
        self.read_whole(Reading::Ahead)
    }

    /// Ends the effect of [`try_take_and_hold`](Self::try_take_and_hold): the connection is
    /// readable only if another message has arrived.
    pub fn release(&self) {
        let mut frames = lock(&self.frames);
        if frames.decoder.missing() > 0 {
            frames.release(&self.socket);
        }
    }

    /// Closes the connection. Threads that wait on it wake up.
    pub fn close(&self) {
        self.socket.close();
    }

    /// Waits for the rest of a partial message.
    fn read_whole(&self, reading: Reading) -> Result<Option<Message>, Error> {
        let wait = |_| {
            // A byte that is held would end the wait at once.
            self.release();
            self.socket.wait(PollFlags::IN, None).map(drop)
        };
        complete(|| self.read(reading), wait)
    }

    /// Returns the next message if all of it has arrived.
    fn read(&self, reading: Reading) -> Result<Progress<Option<Message>>, Error> {
        let mut frames = lock(&self.frames);
        while let missing @ 1.. = frames.decoder.missing() {
            let room = missing.min(READ_MAX);
            let has_read = match reading {
                Reading::One => frames.receive(&self.socket, room)?,
                Reading::OneAndHold => frames.receive_and_hold(&self.socket, room)?,
                Reading::Ahead if frames.held == 0 => frames.peek(&self.socket)?,
                Reading::Ahead => frames.receive_and_hold(&self.socket, READ_AHEAD_MAX)?,
            };
            if !has_read {
                let is_partial = frames.decoder.is_inside_message();
                return Ok(if is_partial {
                    Progress::Waits(Wait::Arrival)
                } else {
                    Progress::Done(None)
                });
            }
        }
        let message = frames.decoder.next_message();
        if reading != Reading::OneAndHold && frames.decoder.missing() > 0 {
            frames.release(&self.socket);
        }
        match message? {
            Some(Message::Reply(Reply::Error(error))) => Err(Error::Refused(error)),
            message => Ok(Progress::Done(message)),
        }
    }
}

impl Frames {
    /// Receives at most `room` bytes. Returns whether there were any.
    fn receive(&mut self, socket: &DaemonSocket, room: usize) -> Result<bool, Error> {
        self.release(socket);
        socket.feed(&mut self.decoder, room, RecvFlags::empty())
    }

    /// Does the same with one system call, but leaves all in the socket. Nothing must be held.
    fn peek(&mut self, socket: &DaemonSocket) -> Result<bool, Error> {
        let before = self.decoder.buffer(PEEK_MAX).len();
        let has_read = socket.feed(&mut self.decoder, PEEK_MAX, RecvFlags::PEEK)?;
        self.held = self.decoder.buffer(0).len().saturating_sub(before);
        Ok(has_read)
    }

    /// Does the same, but leaves the last byte in the socket, which is never empty meanwhile.
    fn receive_and_hold(&mut self, socket: &DaemonSocket, room: usize) -> Result<bool, Error> {
        let held = self.held;
        let waiting = ioctl_fionread(socket).map_err(|error| socket.failed(error))?;
        let waiting = usize::try_from(waiting).unwrap_or(usize::MAX);
        if waiting <= held {
            return if socket.is_closed() { Err(Error::Closed) } else { Ok(false) };
        }
        let removed = room.saturating_add(held).min(waiting).saturating_sub(1);
        let before = self.decoder.buffer(removed.saturating_add(1)).len();
        if removed > 0 {
            socket.feed(&mut self.decoder, removed, RecvFlags::empty())?;
        }
        if !socket.feed(&mut self.decoder, 1, RecvFlags::PEEK)? {
            return Ok(false);
        }
        // The bytes that were held are part of an earlier read.
        let bytes = self.decoder.buffer(0);
        bytes.copy_within(before.saturating_add(held).., before);
        bytes.truncate(bytes.len().saturating_sub(held));
        self.held = 1;
        Ok(true)
    }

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
