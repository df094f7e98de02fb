//! Encodes and decodes frames.
//!
//! A frame in a datagram is its kind (u8), the length of its body (u16) and its body, so frames of
//! unknown kinds can be skipped. A frame too long for a datagram is sent in parts: see
//! [`crate::parts`].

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

/// The wire version that this module writes, and the highest that it reads.
pub const WIRE_VERSION: u8 = 12;

/// The lowest and the highest wire version of this release. The lowest is that of release 0.2.0,
/// with which each later release forms a cluster.
pub const WIRE_VERSIONS: (u8, u8) = (12, WIRE_VERSION);

/// Bytes of a datagram that a [`Data`] frame takes besides its payload.
pub const DATA_HEAD: usize = FRAME_HEAD + <Data as Field<'_>>::SIZE_MIN;

macro_rules! frames {
    ($($kind:literal = $frame:ident),+ $(,)?) => {
        /// The number of a frame's kind on the wire.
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

/// The content of an opened datagram.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Decoded<'a> {
    /// Complete frames, in order.
    pub frames: Vec<Frame>,
    /// Parts of longer frames, in order.
    pub parts: Vec<Part<'a>>,
}

/// The kind of [`Relay`].
const RELAY: u8 = 5;

/// Whether this is a greeting, or a relay of one. Nodes exchange greetings before they know each
/// other's versions, so their bodies begin alike in every version.
fn is_greeting(kind: u8, body: &[u8]) -> bool {
    let inner = if kind == RELAY { body.get(2 * MemberId::SIZE_MIN) } else { Some(&kind) };
    matches!(inner, Some(6..=9 | 22 | 23 | 29))
}

/// Appends a frame (kind, length, body) to `out`. The length is wrong if the body does not fit a
/// datagram; [`crate::parts::Packer`] then splits it.
pub fn encode(frame: &Frame, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[kind(frame), 0, 0]);
    write_body(frame, out);
    let length = u16::try_from(out.len() - start - FRAME_HEAD).unwrap_or(u16::MAX);
    if let Some(place) = out.get_mut(start + 1..start + FRAME_HEAD) {
        place.copy_from_slice(&length.to_be_bytes());
    }
}

/// Decodes the frames of one wire version for one receiver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decoder {
    /// Whether the receiver supports that version. If not, it reads only greetings.
    is_supported: bool,
}

impl Decoder {
    /// For a receiver with this lowest and highest version, and a datagram of `wire_version`.
    #[must_use]
    pub const fn new((lowest, highest): (u8, u8), wire_version: u8) -> Self {
        Self { is_supported: lowest <= wire_version && wire_version <= highest }
    }

    /// Decodes an opened datagram. Frames that the receiver cannot read are skipped.
    ///
    /// # Errors
    /// The datagram is malformed, and nothing of it is used.
    pub fn datagram(self, bytes: &[u8]) -> Result<Decoded<'_>, WireError> {
        let mut input = Reader::new(bytes);
        // Nearly all datagrams have one frame, and more capacity would cost more than the frame.
        let mut decoded = Decoded { frames: Vec::with_capacity(1), parts: Vec::new() };
        while !input.rest().is_empty() {
            let kind = input.byte()?;
            let length = u16::read(&mut input)?;
            let body = input.take(usize::from(length))?;
            if kind != part::KIND {
                decoded.frames.extend(self.frame(kind, body)?);
                continue;
            }
            let part = Part::read(body)?;
            // Only the whole body shows what a relay carries.
            if self.is_supported || part.kind == RELAY || is_greeting(part.kind, &[]) {
                decoded.parts.push(part);
            }
        }
        Ok(decoded)
    }

    /// Decodes the whole body of a frame; `None` if the receiver cannot read this kind.
    ///
    /// # Errors
    /// The body is malformed.
    #[inline]
    pub fn frame(self, kind: u8, body: &[u8]) -> Result<Option<Frame>, WireError> {
        let is_greeting = is_greeting(kind, body);
        if !self.is_supported && !is_greeting {
            return Ok(None);
        }
        let mut input = Reader::new(body);
        match read_body(kind, &mut input) {
            // A later release may have appended fields.
            Ok(frame) if is_greeting => Ok(Some(frame)),
            Ok(frame) => input.finish().map(|()| Some(frame)),
            Err(WireError::UnknownKind(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Decodes an opened datagram of this wire version, as a node of this release does.
///
/// # Errors
/// The datagram is malformed, and nothing of it is used.
pub fn decode(wire_version: u8, bytes: &[u8]) -> Result<Decoded<'_>, WireError> {
    Decoder::new(WIRE_VERSIONS, wire_version).datagram(bytes)
}

/// The same for a frame that was sent in parts; `None` if it is skipped.
///
/// # Errors
/// The body is malformed.
pub fn decode_long(wire_version: u8, kind: u8, body: &[u8]) -> Result<Option<Frame>, WireError> {
    Decoder::new(WIRE_VERSIONS, wire_version).frame(kind, body)
}
