//! The messages of the old library, written by hand: see `docs/spec/classic.md`.

use anyhow::{Context, Result, bail, ensure};
use cman_e2e::{node::Node, timeout::TIMEOUT};
use std::{
    collections::VecDeque,
    io::{ErrorKind, Read, Write},
    os::unix::net::UnixStream,
    time::Instant,
};

/// The head of every message.
const MAGIC: u32 = 0x434d_414e;
const VERSION: u32 = 0x1000_0003;
const REPLY: u32 = 0x4000_0000;

/// A socket of the daemon.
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

/// An event, which a client receives without a request.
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
    /// Members, those that left, and those that joined.
    View([Vec<i32>; 3]),
}

/// A program with the old library in it.
#[derive(Debug)]
pub(super) struct OldClient {
    stream: UnixStream,
    reported: VecDeque<Notice>,
}

/// Numbers of C, one behind the other.
pub(super) fn ints(values: &[i32]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_ne_bytes()).collect()
}

/// The number at this place.
pub(super) fn int(bytes: &[u8], at: usize) -> Result<i32> {
    let field = bytes.get(at..).and_then(<[u8]>::first_chunk);
    Ok(i32::from_ne_bytes(*field.with_context(|| format!("nothing at {at} of {bytes:?}"))?))
}

/// The text at this place.
pub(super) fn text(bytes: &[u8], at: usize) -> Result<String> {
    let field = bytes.get(at..).and_then(|rest| rest.split(|byte| *byte == 0).next());
    Ok(String::from_utf8(field.context("no text")?.to_vec())?)
}

/// A command as the library writes it.
pub(super) fn message(command: u32, body: &[u8]) -> Result<Vec<u8>> {
    let len = u32::try_from(20 + body.len())?;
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
        Ok(Self { stream, reported: VecDeque::new() })
    }

    /// Sends a request without a reply.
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
            self.reported.push_back(reported(number, &body)?);
        }
    }

    /// The next event.
    pub(super) fn next(&mut self) -> Result<Notice> {
        if let Some(reported) = self.reported.pop_front() {
            return Ok(reported);
        }
        let (number, body) = self.read()?;
        reported(number, &body)
    }

    /// Waits for this event.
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

    fn read(&mut self) -> Result<(u32, Vec<u8>)> {
        let mut header = [0; 20];
        self.stream.read_exact(&mut header).context("no message came")?;
        let field = |at| int(&header, at).map(i32::cast_unsigned);
        ensure!(field(0)? == MAGIC, "a message begins with {:#x}", field(0)?);
        let len = usize::try_from(field(8)?)?.checked_sub(20).context("a length below 20")?;
        let mut body = vec![0; len];
        self.stream.read_exact(&mut body).context("half a message came")?;
        Ok((field(12)?, body))
    }
}

fn reported(number: u32, body: &[u8]) -> Result<Notice> {
    Ok(match number {
        0x102 => Notice::Event { reason: int(body, 0)?, argument: int(body, 4)? },
        0x103 => {
            let mut at = 12;
            let mut ids = |count| {
                let ids = (0..count).map(|_| {
                    at += 4;
                    int(body, at - 4)
                });
                ids.collect::<Result<Vec<_>>>()
            };
            Notice::View([ids(int(body, 0)?)?, ids(int(body, 4)?)?, ids(int(body, 8)?)?])
        }
        0x4000_0100 => {
            let payload = body.get(8..).unwrap_or_default().to_vec();
            Notice::Data { node: int(body, 0)?, port: int(body, 4)?, payload }
        }
        other => bail!("message {other:#x} came: {body:?}"),
    })
}
