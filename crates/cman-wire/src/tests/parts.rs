//! Tests of how frames are packed into datagrams. Short frames share a datagram, and a long frame
//! is split into parts that the receiver reassembles.
//!
//! A *frame* is a message between nodes. Here a challenge serves as a short one, and a proposal as
//! a long one. `assembly.held()` returns the number of incomplete frames, and their total size.

use super::samples::{challenge, propose};
use crate::{
    Assembly, FRAME_BODY_MAX, Frame, Packer, Part, WIRE_VERSION, WireError,
    codec::{decode, decode_long},
    frame::Change,
    part::KIND,
    parts::{OTHER_PARTS_MAX, PARTIAL_MAX},
};
use proptest::prelude::*;

/// How many bytes of frames fit into a datagram in these tests.
const ROOM: usize = 1331;

/// The kind of the frame `Propose`.
const PROPOSE: u8 = 10;

/// The shortest slice that is valid in any part.
const SLICE: [u8; 256] = [7; 256];

/// Returns part `index` of `count`, of the long frame with the number `message`.
fn part(message: u32, index: u16, count: u16) -> Part<'static> {
    Part { message, index, count, kind: PROPOSE, bytes: &SLICE }
}

/// Returns a proposal with this many changes, each of which takes 21 bytes.
fn long_frame(changes: usize) -> Frame {
    let mut propose = propose();
    let change: Change = propose.changes[0].clone();
    propose.changes = vec![change; changes];
    Frame::Propose(propose)
}

fn packed(frames: &[Frame]) -> Vec<Vec<u8>> {
    let mut datagrams = Vec::new();
    let left_out = Packer::new(ROOM).pack(frames, |bytes| datagrams.push(bytes.to_vec()));
    assert_eq!(left_out, 0);
    datagrams
}

proptest! {
    #[test]
    fn parts_may_come_in_any_order_and_twice(
        changes in 100..1500usize,
        seed in any::<u64>(),
    ) {
        let frame = long_frame(changes);
        let mut datagrams = packed(core::slice::from_ref(&frame));
        // Duplicate the first datagram, and shuffle them all.
        datagrams.extend(datagrams.clone().into_iter().take(1));
        let mut prng = cman_types::Prng::new(seed);
        datagrams.sort_by_cached_key(|_| prng.next_u64());

        let mut assembly = Assembly::default();
        let mut received = Vec::new();
        for bytes in &datagrams {
            for part in decode(WIRE_VERSION, bytes).unwrap().parts {
                if let Some((kind, body)) = assembly.add(&part).unwrap() {
                    received.push(decode_long(WIRE_VERSION, kind, &body).unwrap().unwrap());
                }
            }
        }
        prop_assert!(received == [frame]);
    }

    #[test]
    fn memory_is_bounded(parts in prop::collection::vec((0..9u32, 0..2048u16, 0..4u16), 0..3000)) {
        let mut assembly = Assembly::default();
        for (message, index, more) in parts {
            // `more` parts follow this one. Parts of the same frame may disagree about the count.
            let count = (index + 1 + more).min(2048);
            let _ = assembly.add(&part(message, index.min(count - 1), count));
            let (frames, bytes) = assembly.held();
            prop_assert!(frames <= PARTIAL_MAX && bytes <= FRAME_BODY_MAX);
        }
    }
}

#[test]
fn short_frames_share_a_datagram_and_keep_their_order() {
    // An encoded challenge takes 11 bytes.
    let frames = vec![challenge(); 200];
    let datagrams = packed(&frames);
    assert_eq!(datagrams.len(), (200 * 11_usize).div_ceil(ROOM));

    // To keep the order, short frames before and after a long one do not share a datagram.
    let mixed = [challenge(), long_frame(500), challenge()];
    let datagrams = packed(&mixed);
    assert_eq!(decode(WIRE_VERSION, &datagrams[0]).unwrap().frames, [challenge()]);
    let last = datagrams.last().unwrap();
    assert_eq!(decode(WIRE_VERSION, last).unwrap().frames, [challenge()]);
}

#[test]
fn frames_that_are_too_long_are_left_out() {
    // A change takes more than 17 bytes, so this is well above the limit.
    let too_long = long_frame(FRAME_BODY_MAX / 17 + 1);
    let mut datagrams = Vec::new();
    let frames = [challenge(), too_long, challenge()];
    let left_out = Packer::new(ROOM).pack(&frames, |bytes| datagrams.push(bytes.to_vec()));
    assert_eq!(left_out, 1);
    // Each of the two challenges has a datagram of its own.
    assert_eq!(datagrams.len(), 2);
}

/// Neither transmission of the frame arrives completely, but together they do.
#[test]
fn a_repeated_frame_completes_the_first_one() {
    let repeated = long_frame(1000);
    let other = long_frame(1001);
    let mut packer = Packer::new(ROOM);
    let mut assembly = Assembly::default();
    let mut received = Vec::new();

    // First the even parts of `repeated` arrive, then the even parts of `other`, and finally the
    // odd parts of `repeated`.
    for (frame, first_to_arrive) in [(&repeated, 0), (&other, 0), (&repeated, 1)] {
        let mut datagrams = Vec::new();
        packer.pack(core::slice::from_ref(frame), |bytes| datagrams.push(bytes.to_vec()));
        assert!(datagrams.len() > 4);
        for bytes in datagrams.iter().skip(first_to_arrive).step_by(2) {
            for part in decode(WIRE_VERSION, bytes).unwrap().parts {
                if let Some((kind, body)) = assembly.add(&part).unwrap() {
                    received.push(decode_long(WIRE_VERSION, kind, &body).unwrap().unwrap());
                }
            }
        }
    }

    assert!(received == [repeated]);
}

#[test]
fn a_frame_with_contradictory_parts_is_dropped() {
    let mut assembly = Assembly::default();
    let error = Err(WireError::Value("a part's count or kind"));

    // The second part has a different count.
    assert_eq!(assembly.add(&part(1, 0, 3)), Ok(None));
    assert_eq!(assembly.add(&part(1, 1, 2)), error);
    assert_eq!(assembly.held(), (0, 0));

    // The second part has a different kind.
    assert_eq!(assembly.add(&part(1, 0, 3)), Ok(None));
    assert_eq!(assembly.add(&Part { kind: 11, ..part(1, 1, 3) }), error);
}

#[test]
fn a_fifth_frame_displaces_the_least_recently_updated_one() {
    let mut assembly = Assembly::default();
    for message in [1, 2, 3, 4, 1] {
        assert_eq!(assembly.add(&part(message, 0, 3)), Ok(None));
    }
    assert_eq!(assembly.add(&part(5, 1, 3)), Ok(None));
    assert_eq!(assembly.held().0, PARTIAL_MAX);

    // Frame 1 was updated a second time, so it was kept, and its other two parts complete it.
    assert_eq!(assembly.add(&part(1, 1, 3)), Ok(None));
    assert!(assembly.add(&part(1, 2, 3)).unwrap().is_some());

    // Frame 2 has lost its first part.
    assert_eq!(assembly.add(&part(2, 1, 3)), Ok(None));
    assert_eq!(assembly.add(&part(2, 2, 3)), Ok(None));
}

#[test]
fn an_incomplete_frame_expires_after_many_other_parts() {
    let mut assembly = Assembly::default();
    assert_eq!(assembly.add(&part(1, 0, 2)), Ok(None));
    for _ in 0..OTHER_PARTS_MAX {
        assert_eq!(assembly.add(&part(2, 0, 2)), Ok(None));
    }
    assert_eq!(assembly.held().0, 2);

    // One more part of frame 2 makes frame 1 expire.
    assert_eq!(assembly.add(&part(2, 0, 2)), Ok(None));
    assert_eq!(assembly.held().0, 1);
}

#[test]
fn parts_with_an_invalid_size_index_or_count_are_refused() {
    let decode_part = |index: u16, count: u16, size: u8| {
        let mut bytes = vec![KIND, 0, 9 + size]; // the fields before the slice take 9 bytes
        bytes.extend_from_slice(&[0, 0, 0, 1]); // the number of the long frame
        bytes.extend_from_slice(&index.to_be_bytes());
        bytes.extend_from_slice(&count.to_be_bytes());
        bytes.push(PROPOSE);
        bytes.extend(core::iter::repeat_n(0, usize::from(size)));
        decode(WIRE_VERSION, &bytes).map(|decoded| decoded.parts.len())
    };

    assert_eq!(decode_part(1, 2, 10), Ok(1), "the last part may be short");
    assert_eq!(decode_part(0, 2, 200), Err(WireError::Value("a part's size")));

    let error = Err(WireError::Value("a part's index or count"));
    assert_eq!(decode_part(2, 2, 10), error);
    assert_eq!(decode_part(0, 0, 10), error);
    assert_eq!(decode_part(8192, 8193, 10), error, "a frame has at most 8192 parts");
}

#[test]
fn no_more_bytes_are_held_than_the_longest_frame_has() {
    let slice = [7; 1300];
    let part = |message, index| Part { message, index, count: 2000, kind: PROPOSE, bytes: &slice };
    let mut assembly = Assembly::default();
    let parts_that_fit = u16::try_from(FRAME_BODY_MAX / slice.len()).unwrap();
    for index in 0..parts_that_fit {
        assert_eq!(assembly.add(&part(1, index)), Ok(None));
    }

    // One more part of the same frame would exceed the limit.
    let too_many = WireError::TooMany("bytes in the parts of a frame");
    assert_eq!(assembly.clone().add(&part(1, parts_that_fit)), Err(too_many));
    assert_eq!(assembly.held(), (1, usize::from(parts_that_fit) * slice.len()));

    // A part of a second frame displaces the first frame.
    assert_eq!(assembly.add(&part(2, 0)), Ok(None));
    assert_eq!(assembly.held(), (1, slice.len()));
}
