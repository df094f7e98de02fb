//! Encodes and decodes frames, the messages between nodes.
//!
//! In a datagram, a frame consists of its kind (u8), the length of its body (u16) and the body. The
//! length lets a receiver skip frames of unknown kinds. A frame that is too long for a datagram is
//! sent in parts: see [`crate::parts`].
//!
//! The header of a datagram names the *wire version*, which defines the layout of the bodies. A
//! node skips the frames of any other version than its own, except for *greetings*: the frames
//! that nodes exchange before they know each other's versions. A later version may only append
//! fields to a greeting, so every release can read it.

use cman_types::MemberId;

use crate::{
    error::WireError,
    field::Field,
    frame::{
        Ack, Challenge, ChallengeResponse, ChangeVotes, Configuration, ConfigurationReply, Data,
        DataProbe, FlushReply, Frame, Heartbeat, HeartbeatReply, Hello, Install, InstallPending,
        Leave, Nack, Probe, ProbeAck, Propose, RecoveryPlan, RecoveryStatus, Reject, Relay,
        RelayOffer, RelayRequest, RepairRequest, Sequence, Stopped, ViewSuperseded,
    },
    frame_limits::FRAME_HEAD,
    part::{self, Part},
    reader::Reader,
};

/// The wire version, which defines the bodies of all frames and what nodes do with them. Only nodes
/// with the same version form a cluster.
pub const WIRE_VERSION: u8 = 13;

/// The size in bytes of an encoded [`Data`] frame without its payload.
pub const DATA_HEAD: usize = FRAME_HEAD + <Data as Field<'_>>::SIZE_MIN;

/// Defines `kind`, `write_body` and `read_body` from a table of the kinds of frames.
macro_rules! frames {
    ($($kind:literal = $frame:ident),+ $(,)?) => {
        /// Returns the number that identifies the kind of the frame on the wire.
        #[must_use]
        pub const fn kind(frame: &Frame) -> u8 {
            match frame { $(Frame::$frame(_) => $kind),+ }
        }

        pub(crate) fn write_body(frame: &Frame, out: &mut Vec<u8>) {
            match frame { $(Frame::$frame(body) => body.write(out)),+ }
        }

        pub(crate) fn read_body(kind: u8, input: &mut Reader<'_>) -> Result<Frame, WireError> {
            match kind {
                $($kind => $frame::read(input).map(|body| Frame::$frame(body.into())),)+
                _ => Err(WireError::UnknownKind(kind)),
            }
        }
    };
}

frames! {
    1 = Heartbeat,
    2 = HeartbeatReply,
    3 = RelayRequest,
    4 = RelayOffer,
    5 = Relay,
    6 = Hello,
    7 = Probe,
    8 = ProbeAck,
    9 = Reject,
    10 = Propose,
    11 = FlushReply,
    12 = Nack,
    13 = InstallPending,
    14 = RecoveryPlan,
    15 = RecoveryStatus,
    16 = Install,
    17 = ViewSuperseded,
    18 = Leave,
    19 = Stopped,
    21 = ConfigurationReply,
    22 = Challenge,
    23 = ChallengeResponse,
    24 = Data,
    25 = Sequence,
    26 = RepairRequest,
    27 = Ack,
    28 = ChangeVotes,
    29 = DataProbe,
    30 = Configuration,
}

/// The content of a datagram.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Decoded<'a> {
    /// Complete frames, in order.
    pub frames: Vec<Frame>,
    /// Parts of longer frames, in order.
    pub parts: Vec<Part<'a>>,
}

/// The kind of [`Relay`], a frame that wraps another one so that a third node can forward it.
const RELAY: u8 = 5;

/// The kinds of [`Hello`], [`Probe`], [`ProbeAck`], [`Reject`], [`Challenge`],
/// [`ChallengeResponse`] and [`DataProbe`].
const fn is_greeting_kind(kind: u8) -> bool {
    matches!(kind, 6..=9 | 22 | 23 | 29)
}

/// Whether a frame is a greeting, or a relay that carries one.
fn is_greeting(kind: u8, body: &[u8]) -> bool {
    if kind != RELAY {
        return is_greeting_kind(kind);
    }
    // The kind of the inner frame follows the relay's origin and target.
    body.get(2 * MemberId::SIZE_MIN).is_some_and(|&inner_kind| is_greeting_kind(inner_kind))
}

/// Appends the kind, the length and the body of a frame to `out`.
///
/// The length saturates at `u16::MAX`. A frame of that size is never sent as it is, because
/// [`crate::parts::Packer`] splits its body into parts.
pub fn encode(frame: &Frame, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[kind(frame), 0, 0]);
    write_body(frame, out);

    // Now that the length is known, it replaces the two zeros.
    let length = u16::try_from(out.len() - start - FRAME_HEAD).unwrap_or(u16::MAX);
    if let Some(length_field) = out.get_mut(start + 1..start + FRAME_HEAD) {
        length_field.copy_from_slice(&length.to_be_bytes());
    }
}

/// Decodes frames that were sent in one particular wire version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decoder {
    /// Whether the receiver supports that version. If not, only greetings are decoded.
    is_supported: bool,
}

impl Decoder {
    /// Creates a decoder for frames of `wire_version`, at a receiver that has `own_version`.
    #[must_use]
    pub const fn new(own_version: u8, wire_version: u8) -> Self {
        Self { is_supported: wire_version == own_version }
    }

    /// Decodes the decrypted content of a datagram. Frames of an unknown kind or an unsupported
    /// version are skipped, but one malformed frame makes the whole datagram an error.
    pub fn datagram(self, bytes: &[u8]) -> Result<Decoded<'_>, WireError> {
        let mut input = Reader::new(bytes);
        // Nearly all datagrams have a single frame, and an empty `Vec` would allocate room for
        // several on its first push.
        let mut decoded = Decoded { frames: Vec::with_capacity(1), parts: Vec::new() };

        while !input.rest().is_empty() {
            let kind = input.byte()?;
            let length = u16::read(&mut input)?;
            let body = input.take(usize::from(length))?;
            if kind != part::KIND {
                decoded.frames.extend(self.frame(kind, body)?);
                continue;
            }

            // This is a part of a long frame. In an unsupported version, only greetings matter. But
            // whether a relay carries a greeting can be checked only after reassembly, so the parts
            // of relays are kept too.
            let part = Part::read(body)?;
            if self.is_supported || part.kind == RELAY || is_greeting_kind(part.kind) {
                decoded.parts.push(part);
            }
        }
        Ok(decoded)
    }

    /// Decodes the complete body of a frame. Returns `None` if the frame is to be skipped, because
    /// its kind is unknown or its version unsupported.
    #[inline]
    pub fn frame(self, kind: u8, body: &[u8]) -> Result<Option<Frame>, WireError> {
        let is_greeting = is_greeting(kind, body);
        if !self.is_supported && !is_greeting {
            return Ok(None);
        }

        let mut input = Reader::new(body);
        match read_body(kind, &mut input) {
            // Bytes may be left over after a greeting, as a later release may have appended fields.
            Ok(frame) if is_greeting => Ok(Some(frame)),
            Ok(frame) => input.finish().map(|()| Some(frame)),
            Err(WireError::UnknownKind(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Calls [`Decoder::datagram`] for a receiver that has [`WIRE_VERSION`].
pub fn decode(wire_version: u8, bytes: &[u8]) -> Result<Decoded<'_>, WireError> {
    Decoder::new(WIRE_VERSION, wire_version).datagram(bytes)
}

/// Calls [`Decoder::frame`] for a receiver that has [`WIRE_VERSION`]. It is meant
/// for a body that has been reassembled from parts.
pub fn decode_long(wire_version: u8, kind: u8, body: &[u8]) -> Result<Option<Frame>, WireError> {
    Decoder::new(WIRE_VERSION, wire_version).frame(kind, body)
}
