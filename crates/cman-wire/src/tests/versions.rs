//! What a node reads of wire versions that it does not support.

use super::{golden::bytes_of, samples};
use crate::{
    Assembly, Frame, Packer, WIRE_VERSION, WIRE_VERSIONS, WireError,
    codec::{self, decode, decode_long},
    frame::{Appended, Hello, ProbeAck, Relay},
};

const GREETINGS: [u8; 7] = [6, 7, 8, 9, 22, 23, 29];

/// The versions just outside of those of this release.
const UNSUPPORTED: [u8; 2] = [WIRE_VERSIONS.0 - 1, WIRE_VERSION + 1];

/// One frame of each kind, as wire version 11 wrote it.
const VERSION_11: &str = include_str!("../../../../testing/releases/0.1.0/frames.txt");

fn is_greeting(frame: &Frame) -> bool {
    GREETINGS.contains(&codec::kind(frame))
}

fn relayed(frame: Frame) -> Frame {
    let (origin, target) = (samples::member_id(2), samples::member_id(1));
    Frame::Relay(Relay { origin, target, frame: Box::new(frame) })
}

fn encode(frame: &Frame) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(frame, &mut bytes);
    bytes
}

/// The frame with a field that a later release has appended.
fn longer(frame: &Frame) -> Vec<u8> {
    let body = [&encode(frame)[3..], b"new"].concat();
    [&[codec::kind(frame)][..], &u16::try_from(body.len()).unwrap().to_be_bytes(), &body].concat()
}

#[test]
fn greetings_may_be_longer_in_every_version_and_in_a_relay() {
    // The padding of a probe takes up whatever follows.
    let is_unpadded = |frame: &Frame| !matches!(frame, Frame::DataProbe(_));
    for greeting in samples::all().into_iter().filter(is_greeting).filter(is_unpadded) {
        for frame in [greeting.clone(), relayed(greeting)] {
            for version in [0, WIRE_VERSION, WIRE_VERSION + 1, u8::MAX] {
                let read = decode(version, &longer(&frame)).map(|decoded| decoded.frames);
                assert_eq!(read, Ok(vec![frame.clone()]));
            }
        }
    }
}

#[test]
fn other_frames_of_an_unsupported_version_are_skipped() {
    for other in samples::all().into_iter().filter(|frame| !is_greeting(frame)) {
        assert_eq!(decode(WIRE_VERSION, &longer(&other)), Err(WireError::Trailing));
        let greeting = encode(&samples::challenge());
        let bytes = [longer(&other), longer(&relayed(other)), greeting].concat();
        for version in UNSUPPORTED {
            assert_eq!(decode(version, &bytes).unwrap().frames, [samples::challenge()]);
        }
    }
}

#[test]
fn long_greetings_of_an_unsupported_version_arrive_in_parts() {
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
    for version in UNSUPPORTED {
        let (mut assembly, mut read) = (Assembly::default(), Vec::new());
        Packer::new(1000).pack(&frames, |datagram| {
            for part in decode(version, datagram).unwrap().parts {
                let whole = assembly.add(&part).unwrap();
                read.extend(
                    whole.and_then(|(kind, body)| decode_long(version, kind, &body).unwrap()),
                );
            }
        });
        assert_eq!(read, [frames[1].clone(), frames[3].clone()]);
    }
}

#[test]
fn greetings_of_version_11_are_readable_in_both_directions() {
    let lines = VERSION_11.lines().filter_map(|line| line.split_once(' '));
    let stored: Vec<Vec<u8>> = lines.map(|(_, hex)| bytes_of(hex)).collect();
    let as_version_11 = |frame| match frame {
        Frame::ProbeAck(ack) => Frame::ProbeAck(ProbeAck { wire_max: Appended(0), ..ack }),
        frame => frame,
    };
    let greetings: Vec<Frame> = samples::all().into_iter().filter(is_greeting).collect();
    let expected: Vec<Frame> = greetings.iter().cloned().map(as_version_11).collect();
    assert_eq!(decode(11, &stored.concat()).unwrap().frames, expected);
    let theirs = stored.iter().filter(|bytes| GREETINGS.contains(&bytes[0]));
    for (ours, theirs) in greetings.iter().zip(theirs) {
        assert!(encode(ours)[3..].starts_with(&theirs[3..]), "{ours:?}");
    }
}
