//! Tests that every frame is decoded to what was encoded, and that damaged or arbitrary bytes
//! cannot make the decoder panic.
//!
//! A *frame* is a message between nodes, encoded as its kind, its length and its body. `decode`
//! reads the frames of a datagram, and `decode_long` reads the bare body of one frame.

use super::{samples, strategies::frame};
use crate::{
    Assembly, Frame, Packer, WIRE_VERSION, WireError,
    codec::{self, decode, decode_long},
    frame_limits::FRAME_HEAD,
};
use proptest::{collection::vec, prelude::*};

/// Whether the decoder insists on the exact length of this frame. It does not for the frames that
/// all releases must understand, because releases may differ in their last fields.
fn has_exact_length(frame: &Frame) -> bool {
    match frame {
        Frame::Hello(_)
        | Frame::Probe(_)
        | Frame::ProbeAck(_)
        | Frame::DataProbe(_)
        | Frame::Reject(_)
        | Frame::Challenge(_)
        | Frame::ChallengeResponse(_) => false,
        Frame::Relay(relay) => has_exact_length(&relay.frame),
        _ => true,
    }
}

fn encode(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(frame, &mut bytes);
    bytes
}

proptest! {
    #[test]
    fn every_frame_survives_a_round_trip(frame in frame()) {
        let bytes = encode(&frame);
        let body = bytes.get(FRAME_HEAD..).unwrap_or_default();
        let from_body = decode_long(WIRE_VERSION, codec::kind(&frame), body);
        prop_assert_eq!(from_body, Ok(Some(frame.clone())));

        // Unless it is too long for its length field, the frame can also be decoded as a datagram.
        if let Ok(length) = u16::try_from(body.len()) {
            let length = length.to_be_bytes();
            prop_assert_eq!(bytes.get(1..FRAME_HEAD), Some(&length[..]));
            let decoded = decode(WIRE_VERSION, &bytes);
            prop_assert_eq!(decoded.map(|decoded| decoded.frames), Ok(vec![frame]));
        }
    }

    #[test]
    fn a_truncated_or_extended_body_is_refused(
        frame in frame().prop_filter("exact length", has_exact_length),
        cut in any::<prop::sample::Index>(),
    ) {
        let bytes = encode(&frame);
        let body = bytes.get(FRAME_HEAD..).unwrap_or_default();

        let shorter = body.get(..cut.index(body.len())).unwrap_or_default();
        prop_assert!(decode_long(WIRE_VERSION, codec::kind(&frame), shorter).is_err());

        let longer = [body, &[0]].concat();
        prop_assert!(decode_long(WIRE_VERSION, codec::kind(&frame), &longer).is_err());
    }

    #[test]
    fn packed_frames_arrive_in_order(frames in vec(frame(), 0..12), room in 512..2000usize) {
        let mut received = Vec::new();
        let mut assembly = Assembly::default();
        let mut errors = Vec::new();

        let left_out = Packer::new(room).pack(&frames, |datagram| {
            if datagram.len() > room {
                errors.push(format!("{} bytes", datagram.len()));
            }
            match decode(WIRE_VERSION, datagram) {
                Ok(decoded) => {
                    received.extend(decoded.frames);
                    for part in &decoded.parts {
                        match assembly.add(part) {
                            Ok(Some((kind, body))) => {
                                let frame = decode_long(WIRE_VERSION, kind, &body);
                                received.extend(frame.ok().flatten());
                            }
                            Ok(None) => {}
                            Err(error) => errors.push(error.to_string()),
                        }
                    }
                }
                Err(error) => errors.push(error.to_string()),
            }
        });

        prop_assert_eq!(errors, Vec::<String>::new());
        prop_assert_eq!(left_out, 0);
        prop_assert_eq!(received, frames);
    }

    #[test]
    fn arbitrary_bytes_cause_no_panic(version: u8, bytes in vec(any::<u8>(), 0..2000)) {
        let _ = decode(version, &bytes);
        if let Some((kind, body)) = bytes.split_first() {
            // Small numbers are more likely to be known kinds.
            let _ = decode_long(version, kind % 32, body);
        }
    }

    /// Slightly damaged frames reach deeper into the decoder than arbitrary bytes. If one can be
    /// decoded, encoding it returns the same bytes.
    #[test]
    fn a_damaged_frame_is_refused_or_encodes_to_the_same_bytes(
        frame in frame().prop_filter("exact length", has_exact_length),
        damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = encode(&frame);
        bytes.drain(..FRAME_HEAD);
        for (at, value) in damage {
            let at = at.index(bytes.len());
            if let Some(byte) = bytes.get_mut(at) {
                *byte = value;
            }
        }

        if let Ok(Some(other)) = decode_long(WIRE_VERSION, codec::kind(&frame), &bytes) {
            let again = encode(&other).split_off(FRAME_HEAD);
            prop_assert_eq!(again, bytes);
        }
    }
}

#[test]
fn unknown_frames_are_skipped() {
    let first = samples::challenge();
    let last = samples::challenge_response();
    let mut bytes = encode(&first);
    bytes.extend_from_slice(&[200, 0, 3, 1, 2, 3]); // kind 200, with a body of 3 bytes
    bytes.extend(encode(&last));

    let decoded = decode(WIRE_VERSION, &bytes).unwrap();
    assert_eq!(decoded.frames, [first, last]);
}

#[test]
fn a_relay_within_a_relay_is_malformed() {
    const RELAY: u8 = 5;
    const ORIGIN_AND_TARGET_SIZE: usize = 56;

    // The body of a relay is its origin, its target, the inner kind and the inner body. So
    // repeating the first three gives 50 nested relays.
    let relay = encode(&samples::relay());
    let mut one_level = relay[FRAME_HEAD..FRAME_HEAD + ORIGIN_AND_TARGET_SIZE].to_vec();
    one_level.push(RELAY);
    let nested = one_level.repeat(50);

    assert_eq!(decode_long(WIRE_VERSION, RELAY, &nested), Err(WireError::NestedRelay));
}
