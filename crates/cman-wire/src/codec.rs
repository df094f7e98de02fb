//! Encodes and decodes frames.
//!
//! A frame in a datagram is its kind (u8), the length of its body (u16) and its body, so frames of
//! unknown kinds can be skipped. A frame too long for a datagram is sent in parts: see
//! [`crate::parts`].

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
pub const WIRE_VERSION: u8 = 11;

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

/// Whether nodes exchange this frame before they agree on a wire version. Every version can read
/// the beginning of these bodies as version 1 wrote them; of `Configuration`, as version 10 did.
const fn is_greeting(kind: u8) -> bool {
    matches!(kind, 6..=9 | 22 | 23 | 29 | 30)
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

/// Decodes an opened datagram of this wire version. Frames of unknown kinds are skipped. With a
/// newer version than ours only greetings are read.
///
/// # Errors
/// The datagram is malformed, and nothing of it is used.
pub fn decode(wire_version: u8, bytes: &[u8]) -> Result<Decoded<'_>, WireError> {
    let newer = wire_version > WIRE_VERSION;
    let mut input = Reader::new(bytes);
    // Nearly all datagrams have one frame, and more capacity would cost more than the frame.
    let mut decoded = Decoded { frames: Vec::with_capacity(1), parts: Vec::new() };
    while !input.rest().is_empty() {
        let kind = input.byte()?;
        let length = u16::read(&mut input)?;
        let body = input.take(usize::from(length))?;
        if newer && !is_greeting(kind) {
            continue;
        }
        if kind == part::KIND {
            decoded.parts.push(Part::read(body)?);
            continue;
        }
        match decode_body(kind, body, newer) {
            Ok(frame) => decoded.frames.push(frame),
            Err(WireError::UnknownKind(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(decoded)
}

/// Decodes a frame that was sent in parts; `None` if its kind is unknown.
///
/// # Errors
/// The body is malformed.
pub fn decode_long(wire_version: u8, kind: u8, body: &[u8]) -> Result<Option<Frame>, WireError> {
    let newer = wire_version > WIRE_VERSION;
    if newer && !is_greeting(kind) {
        return Ok(None);
    }
    match decode_body(kind, body, newer) {
        Ok(frame) => Ok(Some(frame)),
        Err(WireError::UnknownKind(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Decodes a body. `longer` allows bytes that a newer version appended.
fn decode_body(kind: u8, body: &[u8], longer: bool) -> Result<Frame, WireError> {
    let mut input = Reader::new(body);
    let frame = read_body(kind, &mut input)?;
    if !longer {
        input.finish()?;
    }
    Ok(frame)
}
