//! The framing of the protocol that the original `libcman` (the *old library*) speaks on its
//! sockets.
//!
//! Each message has this header, followed by a C structure (CL-01):
//!
//! | bytes | content |
//! |---|---|
//! | 0..4 | the magic number |
//! | 4..8 | the protocol version |
//! | 8..12 | the length of the message, with this header |
//! | 12..16 | the command |
//! | 16..20 | flags, unused |

use crate::{
    c_struct::{StructReader, StructWriter},
    nodes::number,
    notice::event,
    opcode::DATA,
};
use bytes::{Buf, Bytes, BytesMut};
use cman_ipc::{Notice, notice::ViewNotice};
use cman_types::NodeId;

/// The first four bytes of every message.
const MAGIC: u32 = 0x434d_414e;
/// The protocol version.
pub(crate) const VERSION: u32 = 0x1000_0003;
/// Set in the command of a reply, and of messages that the daemon delivers.
const REPLY: u32 = 0x4000_0000;
/// The command of an event for the program's callback.
const EVENT: u32 = 0x102;
/// The command of a *configuration change*, which is the old library's term for new members.
const CONFCHG: u32 = 0x103;

/// Length of the header in bytes.
const HEADER_LEN: usize = 20;
/// The longest structure that a client may send, in bytes (CL-02).
const BODY_MAX: usize = 1500;

/// Length of an event in bytes.
pub const EVENT_LEN: usize = 28;
/// Length of a delivered message without its payload, in bytes.
pub const DATA_HEAD: usize = 28;
/// Length of a configuration change without its node ids, in bytes.
pub const CONFCHG_HEAD: usize = 32;

/// A message of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LegacyMessage {
    pub(crate) command: u32,
    pub(crate) version: u32,
    /// `None` if the body was too long to be stored.
    pub(crate) body: Option<Bytes>,
}

/// The client does not follow the protocol of the old library.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProtocolError {
    /// The message does not begin with the magic number.
    #[error("a message begins with {0:#010x}, not with {MAGIC:#010x}")]
    Magic(u32),
    /// The message is shorter than its header.
    #[error("a message claims to have {0} bytes, fewer than its header")]
    Length(u32),
    /// The client sends more requests without waiting for its replies.
    #[error("the client sends requests without waiting for its replies")]
    Ahead,
}

/// Splits a stream of bytes into messages. It stores at most the latest read and one message.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    bytes: BytesMut,
    /// The remaining bytes of a message that is too long.
    skip: usize,
}

impl Decoder {
    /// Adds received bytes.
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        let skipped = self.skip.min(bytes.len());
        self.skip -= skipped;
        self.bytes.extend_from_slice(bytes.get(skipped..).unwrap_or_default());
    }

    /// The number of bytes that are not decoded yet.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the next message, or `None` until more bytes arrive.
    ///
    /// # Errors
    /// After an error the stream stays unusable, because the start of the next message is unknown.
    pub(crate) fn next(&mut self) -> Result<Option<LegacyMessage>, ProtocolError> {
        let header = StructReader(&self.bytes);
        let field = |at| header.unsigned(at).ok();
        // Check the magic number first: a client of another protocol may wait for an answer before
        // it has sent a whole header.
        if let Some(magic) = field(0).filter(|magic| *magic != MAGIC) {
            return Err(ProtocolError::Magic(magic));
        }
        let (Some(version), Some(len), Some(command), Some(_flags)) =
            (field(4), field(8), field(12), field(16))
        else {
            return Ok(None);
        };

        let end = usize::try_from(len).unwrap_or(usize::MAX);
        let Some(body_len) = end.checked_sub(HEADER_LEN) else {
            return Err(ProtocolError::Length(len));
        };
        if body_len > BODY_MAX {
            // The message is discarded: what has arrived now, and the rest as it comes.
            let arrived = end.min(self.bytes.len());
            self.bytes.advance(arrived);
            self.skip = end - arrived;
            return Ok(Some(LegacyMessage { command, version, body: None }));
        }

        if self.bytes.len() < end {
            return Ok(None);
        }
        let body = self.bytes.split_to(end).freeze().split_off(HEADER_LEN);
        Ok(Some(LegacyMessage { command, version, body: Some(body) }))
    }
}

/// The reply to a command: a status, or a negative error number, followed by data.
pub(crate) fn reply(command: u32, status: i32, data: &[u8]) -> Vec<u8> {
    message(command | REPLY, &[&status.to_ne_bytes(), data])
}

/// Encodes a notification of the daemon for the client (CL-07). Returns `None` if the old library
/// has nothing like it.
pub(crate) fn notice(notice: &Notice) -> Option<Vec<u8>> {
    match notice {
        Notice::PortMessage { node, port, payload } => {
            let node = number(*node).to_ne_bytes();
            let port = u32::from(*port).to_ne_bytes();
            Some(message(DATA | REPLY, &[&node, &port, payload]))
        }
        Notice::View(ViewNotice { members, left, joined }) => {
            let count = |ids: &[NodeId]| crate::cluster::shortened(ids.len()).to_ne_bytes();
            let ids = members.iter().chain(left).chain(joined);
            let ids: Vec<u8> = ids.flat_map(|id| id.get().to_ne_bytes()).collect();
            Some(message(CONFCHG, &[&count(members), &count(left), &count(joined), &ids]))
        }
        other => {
            let (reason, argument) = event(other)?;
            Some(message(EVENT, &[&reason.to_ne_bytes(), &argument.to_ne_bytes()]))
        }
    }
}

fn message(command: u32, parts: &[&[u8]]) -> Vec<u8> {
    let len = parts.iter().fold(HEADER_LEN, |len, part| len.saturating_add(part.len()));
    let header = StructWriter::new(HEADER_LEN)
        .unsigned(0, MAGIC)
        .unsigned(4, VERSION)
        .unsigned(8, u32::try_from(len).unwrap_or(u32::MAX))
        .unsigned(12, command);
    let mut bytes = header.into_bytes();
    bytes.reserve(len.saturating_sub(HEADER_LEN));
    for part in parts {
        bytes.extend_from_slice(part);
    }
    bytes
}
