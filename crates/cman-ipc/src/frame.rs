//! Converts messages to frames, and a stream of bytes back into messages.
//!
//! A frame is a header followed by a body. The header has the length of the body, the protocol
//! version, and the *kind*, a number that says which message this is. Messages to process groups
//! are frequent and may be large, so they have a hand-written encoding and a limit of their own.

use crate::{
    group::{self, GROUP_BODY_MAX, GroupEvent, NameCache},
    header::Header,
    hello::VERSIONS,
    kind,
    message::Message,
    request::Request,
};
use bytes::{Bytes, BytesMut};

pub use crate::header::HEADER_LEN;

/// The longest body in bytes, except for group messages, which have [`GROUP_BODY_MAX`].
pub const BODY_MAX: usize = 1 << 20;

/// The reason why a message cannot be encoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// The message is longer than receivers accept.
    #[error(
        "message of kind {kind:#06x} has a body of {len} bytes, more than {}",
        body_max(*.kind)
    )]
    TooLong {
        /// Its kind.
        kind: u16,
        /// The length of its body.
        len: usize,
    },
    /// The serializer failed.
    #[error("message of kind {kind:#06x} cannot be written: {source}")]
    Body {
        /// Its kind.
        kind: u16,
        /// The error of the serializer.
        source: postcard::Error,
    },
}

/// The reason why bytes cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The body of a message is invalid. The next message can still be read.
    #[error("body of a message of kind {kind:#06x}: {source}")]
    Body {
        /// Its kind.
        kind: u16,
        /// The error of the deserializer.
        source: postcard::Error,
    },
    /// The header announces a longer body than allowed. Nothing after it can be read.
    #[error("message of kind {kind:#06x} announces {len} bytes, more than {}", body_max(*.kind))]
    TooLong {
        /// Its kind.
        kind: u16,
        /// The announced length.
        len: usize,
    },
    /// The body has an unexpected protocol version. The next message can still be read.
    #[error("message of kind {kind:#06x} has protocol version {version}, not {VERSIONS:?}")]
    Version {
        /// Its kind.
        kind: u16,
        /// Its version.
        version: u16,
    },
}

/// The longest body of a message of this kind, in bytes.
const fn body_max(kind: u16) -> usize {
    match kind {
        kind::GROUP_SEND | kind::EVENT_GROUP_MESSAGE => GROUP_BODY_MAX,
        _ => BODY_MAX,
    }
}

/// Encodes a message.
///
/// # Errors
/// Fails when the body is longer than its kind allows.
pub fn encode(message: &Message) -> Result<Vec<u8>, EncodeError> {
    match message {
        Message::Group(GroupEvent::Message(message)) => {
            let mut frame = Vec::with_capacity(group::HEAD_MAX + message.payload.len());
            group::put_message_head(message, &mut frame);
            with_payload(kind::EVENT_GROUP_MESSAGE, frame, &message.payload)
        }
        Message::Request(Request::GroupSend { group, payload, safe }) => {
            let mut frame = Vec::with_capacity(group::HEAD_MAX + payload.len());
            group::put_send_head(group, payload.len(), *safe, &mut frame);
            with_payload(kind::GROUP_SEND, frame, payload)
        }
        message => encode_with_postcard(message),
    }
}

fn with_payload(kind: u16, mut frame: Vec<u8>, payload: &[u8]) -> Result<Vec<u8>, EncodeError> {
    frame.extend_from_slice(payload);
    let len = frame.len().saturating_sub(HEADER_LEN);
    if len > GROUP_BODY_MAX { Err(EncodeError::TooLong { kind, len }) } else { Ok(frame) }
}

fn encode_with_postcard(message: &Message) -> Result<Vec<u8>, EncodeError> {
    let kind = message.kind();
    let mut frame = message
        .write_body(vec![0; HEADER_LEN])
        .map_err(|source| EncodeError::Body { kind, source })?;

    // The header can be filled in only now that the length of the body is known.
    let len = frame.len().saturating_sub(HEADER_LEN);
    let wire_len = match u32::try_from(len) {
        Ok(wire_len) if len <= BODY_MAX => wire_len,
        _ => return Err(EncodeError::TooLong { kind, len }),
    };
    if let Some(header) = frame.first_chunk_mut() {
        *header = Header::new(wire_len, kind).to_bytes();
    }
    Ok(frame)
}

/// Splits a stream of bytes into messages.
///
/// Pass received bytes to [`feed`](Self::feed), or read them directly into
/// [`buffer`](Self::buffer). Then call [`next_message`](Self::next_message) until it returns
/// `None`. The decoder holds at most one frame and the latest bytes. Payloads of group messages are
/// not copied: they share the buffer and keep it allocated.
#[derive(Clone, Debug, Default)]
pub struct Decoder {
    bytes: BytesMut,
    names: NameCache,
}

impl Decoder {
    /// Creates an empty decoder.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds received bytes.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// The buffer for received bytes, with capacity for at least `room` more. New bytes must be
    /// appended.
    pub fn buffer(&mut self, room: usize) -> &mut BytesMut {
        if self.bytes.capacity().saturating_sub(self.bytes.len()) < room {
            // Capacity for several reads, so that the remaining bytes are not moved each time.
            self.bytes.reserve(room.saturating_mul(4));
        }
        &mut self.bytes
    }

    /// Returns the next complete message, or `None` until more bytes arrive.
    ///
    /// # Errors
    /// [`DecodeError::TooLong`] is permanent. After other errors the decoder continues with the
    /// next message.
    pub fn next_message(&mut self) -> Result<Option<Message>, DecodeError> {
        let Some(header) = self.bytes.first_chunk() else { return Ok(None) };
        let Header { len, kind, version } = Header::from_bytes(*header);
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len > body_max(kind) {
            return Err(DecodeError::TooLong { kind, len });
        }

        let end = HEADER_LEN.saturating_add(len);
        if self.bytes.len() < end {
            return Ok(None);
        }
        let body = self.bytes.split_to(end).freeze().split_off(HEADER_LEN);
        decode_body(kind, version, body, &mut self.names).map(Some)
    }

    /// Returns how many bytes the next message still needs, as far as known: first the rest of its
    /// header, then the rest of its body. Zero when [`next_message`](Self::next_message) has a
    /// result. A caller that never adds more than this holds no part of a later message.
    #[must_use]
    pub fn missing(&self) -> usize {
        let Some(header) = self.bytes.first_chunk() else {
            return HEADER_LEN.saturating_sub(self.bytes.len());
        };
        let Header { len, kind, .. } = Header::from_bytes(*header);
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len > body_max(kind) {
            return 0;
        }
        HEADER_LEN.saturating_add(len).saturating_sub(self.bytes.len())
    }

    /// Returns whether a part of a message has arrived. At the end of a stream this means that the
    /// message was cut.
    #[must_use]
    pub fn is_inside_message(&self) -> bool {
        !self.bytes.is_empty()
    }
}

fn decode_body(
    kind: u16,
    version: u16,
    body: Bytes,
    names: &mut NameCache,
) -> Result<Message, DecodeError> {
    // The greetings have the same layout in all versions, because they negotiate the version.
    let is_greeting = (kind & !kind::REPLY) == kind::HELLO;
    if !is_greeting && !VERSIONS.contains(&version) {
        return Err(DecodeError::Version { kind, version });
    }
    Message::read_body(kind, body, names).map_err(|source| DecodeError::Body { kind, source })
}
