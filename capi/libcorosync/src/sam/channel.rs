//! The socket between a program that uses `libsam` and the parent process that supervises it. When
//! the program ends, the socket closes.

use crate::error::{Error, OK, Result};
use rustix::{
    io::retry_on_intr,
    net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socketpair},
};
use std::{
    ffi::c_int,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
};

/// A message of the program. The supervisor answers those that change something.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Message {
    /// The program works. Has no answer.
    Heartbeat,
    /// The program has failed for good. Has no answer, because the program ends.
    Failed,
    /// Supervision begins. The answer comes when the program may run.
    Start,
    /// Supervision pauses.
    Stop,
    /// The signal that warns the program.
    WarnSignal(c_int),
    /// A part of the data that the program wants back after its next restart. Has no answer.
    Data(Vec<u8>),
    /// All parts have been sent.
    Store,
}

/// One end of the connection.
#[derive(Debug)]
pub(super) struct Channel(OwnedFd);

/// The most data in one message. A longer one may not fit into the socket.
pub(super) const PART_SIZE_MAX: usize = 32 << 10;

impl Channel {
    /// Creates both ends.
    pub(super) fn pair() -> Result<(Self, Self)> {
        let ends =
            socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None);
        ends.map(|(one, other)| (Self(one), Self(other))).map_err(|_| Error::LIBRARY)
    }

    /// Sends a message to the supervisor: one byte for its kind, and then its content.
    pub(super) fn send(&self, message: &Message) -> Result<()> {
        let (kind, content) = match message {
            Message::Heartbeat => (0, Vec::new()),
            Message::Failed => (1, Vec::new()),
            Message::Start => (2, Vec::new()),
            Message::Stop => (3, Vec::new()),
            Message::WarnSignal(signal) => (4, signal.to_ne_bytes().to_vec()),
            Message::Data(part) => (5, part.clone()),
            Message::Store => (6, Vec::new()),
        };
        self.send_bytes(&[&[kind], content.as_slice()].concat())
    }

    /// Waits for the answer of the supervisor.
    pub(super) fn outcome(&self) -> Result<()> {
        let answer = self.receive()?.try_into().map_err(|_| Error::LIBRARY)?;
        match c_int::from_ne_bytes(answer) {
            OK => Ok(()),
            error => Err(Error(error)),
        }
    }

    /// The next message of the program; `None` when the program has ended.
    pub(super) fn next(&self) -> Option<Message> {
        let bytes = self.receive().ok()?;
        let (kind, content) = bytes.split_first()?;
        match kind {
            0 => Some(Message::Heartbeat),
            1 => Some(Message::Failed),
            2 => Some(Message::Start),
            3 => Some(Message::Stop),
            4 => Some(Message::WarnSignal(c_int::from_ne_bytes(content.try_into().ok()?))),
            5 => Some(Message::Data(content.to_vec())),
            _ => Some(Message::Store),
        }
    }

    /// Answers a message of the program.
    pub(super) fn answer(&self, result: Result<()>) {
        let number = result.map_or_else(|error| error.0, |()| OK);
        // If the program has ended, it needs no answer.
        let _ended = self.send_bytes(&number.to_ne_bytes());
    }

    fn send_bytes(&self, bytes: &[u8]) -> Result<()> {
        let sent = retry_on_intr(|| send(&self.0, bytes, SendFlags::NOSIGNAL));
        sent.map(drop).map_err(|_| Error::LIBRARY)
    }

    fn receive(&self) -> Result<Vec<u8>> {
        let mut bytes = vec![0; PART_SIZE_MAX + 1];
        let received = retry_on_intr(|| recv(&self.0, bytes.as_mut_slice(), RecvFlags::empty()));
        let Ok((len @ 1.., _)) = received else { return Err(Error::LIBRARY) };
        bytes.truncate(len);
        Ok(bytes)
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_arrive_as_they_were_sent() {
        let (supervisor, program) = Channel::pair().unwrap();
        let messages = [
            Message::Heartbeat,
            Message::Failed,
            Message::Start,
            Message::Stop,
            Message::WarnSignal(10),
            Message::Data(vec![7; PART_SIZE_MAX]),
            Message::Store,
        ];
        for message in messages {
            program.send(&message).unwrap();
            assert_eq!(supervisor.next(), Some(message));
        }
        supervisor.answer(Err(Error::ACCESS));
        supervisor.answer(Ok(()));
        assert_eq!((program.outcome(), program.outcome()), (Err(Error::ACCESS), Ok(())));
        drop(program);
        assert_eq!(supervisor.next(), None);
    }
}
