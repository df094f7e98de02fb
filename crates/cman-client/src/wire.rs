//! Sends and receives whole messages, for one thread that blocks.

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
    pub(crate) fn connect(socket: &Path, patience: Duration) -> Result<Self, Error> {
        Ok(Self { socket: DaemonSocket::connect(socket, patience)?, decoder: Decoder::new() })
    }

    /// Connects to the socket of a daemon and exchanges greetings. On a connection for requests the
    /// daemon then sends nothing until it receives one, so the caller may take the socket.
    pub(crate) fn greet(
        socket: &Path,
        program: &str,
        channel: Channel,
        patience: Duration,
    ) -> Result<(Self, Welcome), Error> {
        let mut wire = Self::connect(socket, patience)?;
        wire.send(&Message::Hello(Hello { channel, ..Hello::from_program(program) }), patience)?;
        match wire.receive_answer(Some(patience))? {
            Message::Welcome(welcome) => Ok((wire, welcome)),
            _ => Err(Error::Unexpected),
        }
    }

    /// Sends one message. Waits at most `patience` while the socket is full. A daemon that refuses
    /// a client may send its error and close before that: this error is returned.
    pub(crate) fn send(&mut self, message: &Message, patience: Duration) -> Result<(), Error> {
        let frame = encode(message)?;
        let mut rest = frame.as_slice();
        while !rest.is_empty() {
            match self.socket.write(rest) {
                Ok(0) if !self.socket.wait(PollFlags::OUT, from_now(patience))? => {
                    return Err(Error::TimedOut { after: patience });
                }
                Ok(sent) => rest = rest.get(sent..).unwrap_or_default(),
                Err(Error::Closed) => {
                    let reason = self.receive_answer(Some(Duration::ZERO)).err();
                    return Err(reason.filter(|why| why.code().is_some()).unwrap_or(Error::Closed));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the next message, or `None` when the daemon closed the connection between two
    /// messages. Without `patience` there is no limit; with zero it returns only what has arrived.
    pub(crate) fn receive(&mut self, patience: Option<Duration>) -> Result<Option<Message>, Error> {
        let deadline = patience.and_then(from_now);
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
                return Err(Error::TimedOut { after: patience.unwrap_or_default() });
            }
        }
    }

    /// Does the same where a message has to come: a refusal and the end are errors.
    pub(crate) fn receive_answer(&mut self, patience: Option<Duration>) -> Result<Message, Error> {
        match self.receive(patience)?.ok_or(Error::Closed)? {
            Message::Reply(Reply::Error(error)) => Err(Error::Refused(error)),
            message => Ok(message),
        }
    }
}
