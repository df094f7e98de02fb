//! Tests of what a node reads from a node with another wire version.
//!
//! It skips all frames except *greetings*, which nodes exchange before they know each other's
//! versions. A later version may append fields to a greeting, and an older node ignores them
//!

use super::{golden::bytes_of, samples};
use crate::{
    Assembly, Frame, Packer, WIRE_VERSION, WireError,
    codec::{self, decode, decode_long},
    frame::{Hello, Relay},
    frame_limits::FRAME_HEAD,
};

/// `Hello`, `Probe`, `ProbeAck`, `Reject`, `Challenge`, `ChallengeResponse` and `DataProbe`.
const GREETING_KINDS: [u8; 7] = [6, 7, 8, 9, 22, 23, 29];

/// The versions just below and just above the own one.
const UNSUPPORTED: [u8; 2] = [WIRE_VERSION - 1, WIRE_VERSION + 1];

fn is_greeting(frame: &Frame) -> bool {
    GREETING_KINDS.contains(&codec::kind(frame))
}

/// Wraps the frame in a *relay*, in which a third node can forward it.
fn relayed(frame: Frame) -> Frame {
    let origin = samples::member_id(2);
    let target = samples::member_id(1);
    Frame::Relay(Relay { origin, target, frame: Box::new(frame) })
}

fn encode(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(frame, &mut bytes);
    bytes
}

/// Encodes the frame as a later release might, with an additional field at the end.
fn encode_with_extra_field(frame: &Frame) -> Vec<u8> {
    let body = [&encode(frame)[FRAME_HEAD..], b"new"].concat();
    let length = u16::try_from(body.len()).unwrap();
    [&[codec::kind(frame)][..], &length.to_be_bytes(), &body].concat()
}

#[test]
fn greetings_may_be_longer_in_every_version_and_in_a_relay() {
    // A `DataProbe` is left out, because it would count the extra field as padding.
    let is_unpadded = |frame: &Frame| !matches!(frame, Frame::DataProbe(_));
    for greeting in samples::all().into_iter().filter(is_greeting).filter(is_unpadded) {
        for frame in [greeting.clone(), relayed(greeting)] {
            for version in [0, WIRE_VERSION, WIRE_VERSION + 1, u8::MAX] {
                let read =
                    decode(version, &encode_with_extra_field(&frame)).map(|decoded| decoded.frames);
                assert_eq!(read, Ok(vec![frame.clone()]));
            }
        }
    }
}

#[test]
fn other_frames_of_an_unsupported_version_are_skipped() {
    for other in samples::all().into_iter().filter(|frame| !is_greeting(frame)) {
        // In a supported version, the extra field is an error.
        assert_eq!(
            decode(WIRE_VERSION, &encode_with_extra_field(&other)),
            Err(WireError::Trailing)
        );

        // In other versions, the frame is not even parsed, and a greeting after it is still read.
        let greeting = encode(&samples::challenge());
        let bytes =
            [encode_with_extra_field(&other), encode_with_extra_field(&relayed(other)), greeting]
                .concat();
        for version in UNSUPPORTED {
            assert_eq!(decode(version, &bytes).unwrap().frames, [samples::challenge()]);
        }
    }
}

#[test]
fn long_greetings_of_an_unsupported_version_arrive_in_parts() {
    // Take a hello, which is a greeting, and a heartbeat, which is not. A set of nodes with many
    // gaps makes each of them too long for a datagram.
    let scattered = (1..500).map(|id| samples::node(id * 2));
    let mut frames = samples::all();
    for frame in &mut frames {
        match frame {
            Frame::Hello(Hello { members, .. }) => members.extend(scattered.clone()),
            Frame::Heartbeat(heartbeat) => heartbeat.late.extend(scattered.clone()),
            _ => {}
        }
    }
    frames.retain(|frame| matches!(frame, Frame::Hello(_) | Frame::Heartbeat(_)));
    frames.extend(frames.clone().into_iter().map(relayed));
    let [_heartbeat, hello, _relayed_heartbeat, relayed_hello] = &frames[..] else {
        panic!("expected four frames");
    };

    for version in UNSUPPORTED {
        let mut assembly = Assembly::default();
        let mut read = Vec::new();
        let datagram_size = 1000;
        Packer::new(datagram_size).pack(&frames, |datagram| {
            for part in decode(version, datagram).unwrap().parts {
                if let Some((kind, body)) = assembly.add(&part).unwrap() {
                    read.extend(decode_long(version, kind, &body).unwrap());
                }
            }
        });
        assert_eq!(read, [hello.clone(), relayed_hello.clone()]);
    }
}

/// `greetings.txt` has the sample greetings as wire version 12 wrote them, and must never change.
/// Otherwise nodes with different versions could not tell each other why they cannot join.
#[test]
fn greetings_of_version_12_are_readable_in_both_directions() {
    let lines = include_str!("greetings.txt").lines().filter_map(|line| line.split_once(' '));
    let stored: Vec<Vec<u8>> = lines.map(|(_, hex)| bytes_of(hex)).collect();
    let greetings: Vec<Frame> = samples::all().into_iter().filter(is_greeting).collect();

    assert_eq!(decode(12, &stored.concat()).unwrap().frames, greetings);

    for (ours, theirs) in greetings.iter().zip(&stored) {
        // Version 12 appended a byte to a `ProbeAck`, and also read the frame without that byte.
        let optional_bytes = usize::from(matches!(ours, Frame::ProbeAck(_)));
        let required = &theirs[FRAME_HEAD..theirs.len() - optional_bytes];
        assert!(encode(ours)[FRAME_HEAD..].starts_with(required), "{ours:?}");
    }
}
