//! A client that talks to the daemon as the original `libcman` did, following
//! `docs/spec/classic.md`.
//!
//! Every message has a header of five 32-bit numbers: magic, version, length, command and flags.
//! The daemon answers a request with a status, which is a negative error number on failure, and
//! then any data. Between its answers, it may send notifications.

use super::protocol::notification;
use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{node::Node, timeout::TIMEOUT};
use std::{
    collections::VecDeque,
    io::{ErrorKind, Read, Write},
    os::unix::net::UnixStream,
    time::Instant,
};

const MAGIC: u32 = 0x434d_414e;
const VERSION: u32 = 0x1000_0003;
const HEADER_LEN: usize = 20;
/// The bit that turns the number of a command into that of its answer.
const REPLY: u32 = 0x4000_0000;

/// The daemon's two sockets. Only the one for administrators accepts commands that change the
/// cluster.
#[derive(Clone, Copy, Debug)]
pub(super) enum SocketKind {
    Client,
    Admin,
}

impl SocketKind {
    pub(super) fn file(self) -> &'static str {
        match self {
            Self::Client => "cman_client",
            Self::Admin => "cman_admin",
        }
    }
}

/// A notification, which a client receives without a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Notice {
    Event {
        reason: i32,
        argument: i32,
    },
    Data {
        node: i32,
        port: i32,
        payload: Vec<u8>,
    },
    /// A change of membership: the ids of all members, of those that left, and of those that
    /// joined.
    View([Vec<i32>; 3]),
}

#[derive(Debug)]
pub(super) struct OldClient {
    stream: UnixStream,
    /// Notifications that arrived while the client was waiting for an answer.
    pending: VecDeque<Notice>,
}

/// Encodes the values as consecutive C `int`s.
pub(super) fn ints(values: &[i32]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_ne_bytes()).collect()
}

/// Reads the C `int` at the offset `at`.
pub(super) fn int(bytes: &[u8], at: usize) -> Result<i32> {
    let field = bytes.get(at..).and_then(<[u8]>::first_chunk);
    Ok(i32::from_ne_bytes(*field.with_context(|| format!("nothing at {at} of {bytes:?}"))?))
}

/// Reads the NUL-terminated string at the offset `at`.
pub(super) fn text(bytes: &[u8], at: usize) -> Result<String> {
    let field = bytes.get(at..).and_then(|rest| rest.split(|byte| *byte == 0).next());
    Ok(String::from_utf8(field.context("no text")?.to_vec())?)
}

/// Encodes a command with its header.
pub(super) fn message(command: u32, body: &[u8]) -> Result<Vec<u8>> {
    let len = u32::try_from(HEADER_LEN + body.len())?;
    let mut bytes = [MAGIC, VERSION, len, command, 0].map(u32::to_ne_bytes).concat();
    bytes.extend_from_slice(body);
    Ok(bytes)
}

impl OldClient {
    pub(super) fn open(node: &Node, socket: SocketKind) -> Result<Self> {
        let path = node.run_dir().join(socket.file());
        let stream = UnixStream::connect(&path);
        let stream = stream.with_context(|| format!("cannot connect to {}", path.display()))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Self { stream, pending: VecDeque::new() })
    }

    /// Sends a command, and does not wait for an answer.
    pub(super) fn send_command(&mut self, command: u32, body: &[u8]) -> Result<()> {
        Ok(self.stream.write_all(&message(command, body)?)?)
    }

    /// Sends a request and waits for the reply: its status and data.
    pub(super) fn request(&mut self, command: u32, body: &[u8]) -> Result<(i32, Vec<u8>)> {
        self.send_command(command, body)?;
        self.answer(command)
    }

    /// Sends a request whose reply is only a status.
    pub(super) fn status(&mut self, command: u32, body: &[u8]) -> Result<i32> {
        let (status, rest) = self.request(command, body)?;
        ensure!(rest.is_empty(), "{command:#x} was answered with {rest:?}");
        Ok(status)
    }

    /// Waits for the reply to a command.
    pub(super) fn answer(&mut self, command: u32) -> Result<(i32, Vec<u8>)> {
        loop {
            let (number, body) = self.read()?;
            if number == command | REPLY {
                return Ok((int(&body, 0)?, body.get(4..).unwrap_or_default().to_vec()));
            }
            self.pending.push_back(parse_notice(number, &body)?);
        }
    }

    /// Waits for the next notification.
    pub(super) fn next(&mut self) -> Result<Notice> {
        if let Some(notice) = self.pending.pop_front() {
            return Ok(notice);
        }
        let (number, body) = self.read()?;
        parse_notice(number, &body)
    }

    /// Waits for this notification, and skips any others.
    pub(super) fn wait_for(&mut self, expected: &Notice) -> Result<()> {
        let end = Instant::now() + TIMEOUT;
        let mut before = Vec::new();
        while Instant::now() < end {
            let next = self.next().with_context(|| format!("no {expected:?} after {before:?}"))?;
            if next == *expected {
                return Ok(());
            }
            before.push(next);
        }
        bail!("no {expected:?} after {before:?}")
    }

    /// Waits until the daemon closes the connection, ignoring earlier messages.
    pub(super) fn wait_for_the_end(mut self) -> Result<()> {
        let mut rest = Vec::new();
        match self.stream.read_to_end(&mut rest) {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == ErrorKind::ConnectionReset => Ok(()),
            Err(error) => Err(error).context("the daemon does not hang up"),
        }
    }

    /// Reads one message, and returns its command and its body.
    fn read(&mut self) -> Result<(u32, Vec<u8>)> {
        let mut header = [0; HEADER_LEN];
        self.stream.read_exact(&mut header).context("no message came")?;
        let field = |at| int(&header, at).map(i32::cast_unsigned);
        ensure!(field(0)? == MAGIC, "a message begins with {:#x}", field(0)?);

        // The length is at offset 8, and includes the header. The command is at offset 12.
        let len =
            usize::try_from(field(8)?)?.checked_sub(HEADER_LEN).context("a length below 20")?;
        let mut body = vec![0; len];
        self.stream.read_exact(&mut body).context("half a message came")?;
        Ok((field(12)?, body))
    }
}

fn parse_notice(number: u32, body: &[u8]) -> Result<Notice> {
    Ok(match number {
        notification::EVENT => Notice::Event { reason: int(body, 0)?, argument: int(body, 4)? },
        notification::VIEW => {
            // Three counts are followed by three lists of node ids.
            let mut offset = 12;
            let mut lists: [Vec<i32>; 3] = Default::default();
            for (index, list) in lists.iter_mut().enumerate() {
                for _ in 0..int(body, 4 * index)? {
                    list.push(int(body, offset)?);
                    offset += 4;
                }
            }
            Notice::View(lists)
        }
        notification::DATA => {
            let payload = body.get(8..).unwrap_or_default().to_vec();
            Notice::Data { node: int(body, 0)?, port: int(body, 4)?, payload }
        }
        other => bail!("message {other:#x} came: {body:?}"),
    })
}
