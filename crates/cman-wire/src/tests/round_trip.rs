//! Decoding returns the encoded frames, and arbitrary bytes do no harm.

use super::{samples, strategies::frame};
use crate::{
    Assembly, Frame, Packer, WIRE_VERSION, WireError,
    codec::{self, decode, decode_long},
    frame_limits::FRAME_HEAD,
};
use proptest::{collection::vec, prelude::*};

/// A greeting may be followed by arbitrary bytes, and may lack its last fields.
fn is_exact(frame: &Frame) -> bool {
    match frame {
        Frame::Hello(_)
        | Frame::Probe(_)
        | Frame::ProbeAck(_)
        | Frame::DataProbe(_)
        | Frame::Reject(_)
        | Frame::Challenge(_)
        | Frame::ChallengeResponse(_) => false,
        Frame::Relay(relay) => is_exact(&relay.frame),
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
    fn every_frame_survives(frame in frame()) {
        let bytes = encode(&frame);
        let body = bytes.get(FRAME_HEAD..).unwrap_or_default();
        let whole = decode_long(WIRE_VERSION, codec::kind(&frame), body);
        prop_assert_eq!(whole, Ok(Some(frame.clone())));
        if let Ok(length) = u16::try_from(body.len()) {
            let length = length.to_be_bytes();
            prop_assert_eq!(bytes.get(1..FRAME_HEAD), Some(&length[..]));
            let decoded = decode(WIRE_VERSION, &bytes);
            prop_assert_eq!(decoded.map(|decoded| decoded.frames), Ok(vec![frame]));
        }
    }

    #[test]
    fn no_frame_is_a_prefix_of_itself(
        frame in frame().prop_filter("exact", is_exact),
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
    fn arbitrary_bytes_do_no_harm(version: u8, bytes in vec(any::<u8>(), 0..2000)) {
        let _ = decode(version, &bytes);
        if let Some((kind, body)) = bytes.split_first() {
            let _ = decode_long(version, kind % 24, body);
        }
    }

    /// Slightly damaged frames reach deeper into the decoder than arbitrary bytes. If one can be
    /// decoded, encoding it returns the same bytes.
    #[test]
    fn damaged_frames_do_no_harm(
        frame in frame().prop_filter("exact", is_exact),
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
    let [first, last] = [samples::challenge(), samples::answer()];
    let mut bytes = encode(&first);
    bytes.extend_from_slice(&[200, 0, 3, 1, 2, 3]);
    bytes.extend(encode(&last));
    let decoded = decode(WIRE_VERSION, &bytes).unwrap();
    assert_eq!(decoded.frames, [first, last]);
}

#[test]
fn a_relay_within_a_relay_is_malformed() {
    let relay = encode(&samples::relay());
    let (head, _) = relay.split_at(FRAME_HEAD + 56);
    // A relay whose inner frame is a relay of the same length and so on, without end.
    let mut body = head.get(FRAME_HEAD..).unwrap_or_default().to_vec();
    body.push(5);
    let nested = body.repeat(50);
    assert_eq!(decode_long(WIRE_VERSION, 5, &nested), Err(WireError::NestedRelay));
}
