//! Sends and receives complete messages over the daemon's socket. All calls block, up to a timeout.

use crate::{
    daemon_socket::{DaemonSocket, from_now},
    error::Error,
};
use cman_ipc::{Channel, Decoder, Hello, Message, Reply, Welcome, encode, kind};
use rustix::{event::PollFlags, net::RecvFlags};
use std::{path::Path, time::Duration};

/// The largest number of bytes that one read takes.
const READ_MAX: usize = 16 << 10;

/// A socket that carries messages.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) socket: DaemonSocket,
    decoder: Decoder,
}

impl Wire {
    pub(crate) fn connect(socket: &Path, timeout: Duration) -> Result<Self, Error> {
        Ok(Self { socket: DaemonSocket::connect(socket, timeout)?, decoder: Decoder::new() })
    }

    /// Connects to the daemon and performs the handshake. The daemon then sends nothing until it
    /// gets a request, so no bytes are buffered here, and the caller may keep just the socket.
    pub(crate) fn greet(
        socket: &Path,
        program: &str,
        channel: Channel,
        timeout: Duration,
    ) -> Result<(Self, Welcome), Error> {
        let mut wire = Self::connect(socket, timeout)?;
        wire.send(&Message::Hello(Hello { channel, ..Hello::from_program(program) }), timeout)?;
        match wire.receive_answer(Some(timeout))? {
            Message::Welcome(welcome) => Ok((wire, welcome)),
            _ => Err(Error::Unexpected),
        }
    }

    /// Sends one message, and waits for at most `timeout` whenever the socket is full.
    pub(crate) fn send(&mut self, message: &Message, timeout: Duration) -> Result<(), Error> {
        let frame = encode(message)?;
        let mut rest = frame.as_slice();
        while !rest.is_empty() {
            match self.socket.write(rest) {
                Ok(0) if !self.socket.wait(PollFlags::OUT, from_now(timeout))? => {
                    return Err(Error::TimedOut { after: timeout });
                }
                Ok(sent) => rest = rest.get(sent..).unwrap_or_default(),
                Err(Error::Closed) => {
                    // A daemon that rejects a client sends the reason before it closes.
                    return match self.receive_answer(Some(Duration::ZERO)) {
                        Err(refusal @ Error::Refused(_)) => Err(refusal),
                        _ => Err(Error::Closed),
                    };
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the next message, or `None` when the daemon closed the connection between two
    /// messages. Without `timeout` there is no limit; with zero it returns only what has arrived.
    pub(crate) fn receive(&mut self, timeout: Option<Duration>) -> Result<Option<Message>, Error> {
        let deadline = timeout.and_then(from_now);
        loop {
            match self.decoder.next_message()? {
                // An event of a newer daemon that this release does not know.
                Some(Message::Unknown { kind }) if kind::is_event(kind) => continue,
                Some(message) => return Ok(Some(message)),
                None => {}
            }

            let has_read = match self.socket.feed(&mut self.decoder, READ_MAX, RecvFlags::empty()) {
                Err(Error::Closed) if !self.decoder.is_inside_message() => return Ok(None),
                has_read => has_read?,
            };
            if !has_read && !self.socket.wait(PollFlags::IN, deadline)? {
                return Err(Error::TimedOut { after: timeout.unwrap_or_default() });
            }
        }
    }

    /// Like [`Self::receive`], but returns an error for a closed connection and for an error reply.
    pub(crate) fn receive_answer(&mut self, timeout: Option<Duration>) -> Result<Message, Error> {
        match self.receive(timeout)?.ok_or(Error::Closed)? {
            Message::Reply(Reply::Error(error)) => Err(Error::Refused(error)),
            message => Ok(message),
        }
    }
}
