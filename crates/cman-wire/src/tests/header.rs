//! Tests of the unencrypted header at the start of every datagram.

use super::samples::member_id;
use crate::{HEADER_SIZE, Header, WireError, name_hash};
use cman_types::NodeId;
use proptest::{collection::vec, prelude::*};

// The offsets of fields in the header.
const VERSION_AT: usize = 4;
const FLAGS_AT: usize = 6;
const SENDER_AT: usize = 17;
const RECEIVER_AT: usize = 45;

fn header() -> Header {
    Header {
        wire_version: 1,
        lane: 1,
        key: Some(7),
        cluster: name_hash("alpha"),
        sender: member_id(2),
        receiver: NodeId::new(0x0a0b),
        counter: 0x0102_0304_0506_0708,
    }
}

fn bytes(header: &Header) -> Vec<u8> {
    let mut bytes = Vec::new();
    header.write(&mut bytes);
    bytes
}

/// Parses the sample header after overwriting one of its bytes.
fn parse_with_byte(at: usize, value: u8) -> Result<Header, WireError> {
    let mut bytes = bytes(&header());
    bytes[at] = value;
    Header::parse(&bytes).map(|(header, _)| header)
}

#[test]
fn the_layout_has_not_changed() {
    let mut expected = b"CMAN".to_vec();
    expected.extend_from_slice(&[2, 1, 1, 1, 7]); // both versions, flags, lane, key id
    expected.extend_from_slice(&0x8ac6_25bb_85ed_202b_u64.to_be_bytes()); // cluster
    expected.extend_from_slice(&[0, 0, 0, 2]); // sender
    expected.extend_from_slice(&1_763_821_000_125_u64.to_be_bytes()); // its incarnation
    expected.extend_from_slice(&[2; 16]); // its salt
    expected.extend_from_slice(&[0, 0, 0x0a, 0x0b]); // receiver
    expected.extend_from_slice(&[1, 2, 3, 4, 5, 6, 7, 8]); // counter

    assert_eq!(bytes(&header()), expected);
    assert_eq!(expected.len(), HEADER_SIZE);
}

#[test]
fn names_are_hashed_by_fnv_1a() {
    // These are the reference test vectors of FNV-1a.
    assert_eq!(name_hash(""), 0xcbf2_9ce4_8422_2325);
    assert_eq!(name_hash("a"), 0xaf63_dc4c_8601_ec8c);
    assert_eq!(name_hash("foobar"), 0x8594_4171_f739_67e8);
}

#[test]
fn parse_returns_the_bytes_after_the_header() {
    let mut datagram = bytes(&header());
    datagram.extend_from_slice(b"rest");
    assert_eq!(Header::parse(&datagram), Ok((header(), &b"rest"[..])));
}

#[test]
fn a_truncated_header_is_refused() {
    let good = bytes(&header());
    for size in 0..HEADER_SIZE {
        let error = if size < 4 { WireError::NoMagic } else { WireError::Truncated };
        assert_eq!(Header::parse(&good[..size]), Err(error));
    }
}

#[test]
fn invalid_header_fields_are_refused() {
    assert_eq!(parse_with_byte(0, b'X'), Err(WireError::NoMagic));
    assert_eq!(parse_with_byte(VERSION_AT, 1), Err(WireError::HeaderVersion(1)));
    // Clearing the lowest byte of the sender gives the node id 0.
    assert_eq!(parse_with_byte(SENDER_AT + 3, 0), Err(WireError::Value("a node id")));
}

#[test]
fn unknown_flags_are_ignored() {
    // Only the lowest bit, which means "encrypted", makes a difference.
    assert_eq!(parse_with_byte(FLAGS_AT, 0xff), Ok(header()));
    assert_eq!(parse_with_byte(FLAGS_AT, 0xfe).map(|header| header.key), Ok(None));
}

#[test]
fn receiver_0_stands_for_all_nodes() {
    let mut datagram = bytes(&header());
    datagram[RECEIVER_AT..RECEIVER_AT + 4].fill(0);
    assert_eq!(Header::parse(&datagram).map(|(header, _)| header.receiver), Ok(None));
}

proptest! {
    #[test]
    fn arbitrary_bytes_cause_no_panic(bytes in vec(any::<u8>(), 0..200)) {
        let _ = Header::parse(&bytes);
        let _ = Header::parse(&[b"CMAN\x02", &bytes[..]].concat());
    }
}
