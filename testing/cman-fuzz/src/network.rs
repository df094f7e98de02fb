//! Fuzzes the code that reads datagrams from other nodes.
//!
//! A datagram has an unencrypted *header*, followed by *frames*: the messages between nodes. A
//! frame that is too long for one datagram is sent in *parts*.
//!
//! The *session layer* stands between the socket and the protocols. It authenticates each datagram,
//! and challenges each new *incarnation* (one run of a node's daemon), so that replayed datagrams
//! have no effect. A sender that has answered its challenge is *verified*.

use crate::seeds::member;
use cman_crypto::{Cipher, Plain};
use cman_node::{
    input::Lane,
    session_layer::{SessionLayer, SessionLayerConfig},
};
use cman_types::{Instant, MemberId, NodeId, Prng};
use cman_wire::{
    Assembly, Frame, Header, WIRE_VERSION,
    codec::{self, decode, decode_long},
    name_hash,
};
use core::{net::SocketAddr, time::Duration};

const CLUSTER_NAME: &str = "alpha";

/// The offsets of two bytes in the header.
const FLAGS_AT: usize = 6;
const KEY_ID_AT: usize = 8;
/// The only flag that is defined.
const ENCRYPTED: u8 = 1;
/// A frame begins with its kind in one byte, and the length of its body in two.
const FRAME_BODY_AT: usize = 3;

/// Checks that encoding a decoded header gives the same bytes, except for those that the decoder
/// ignores: unknown flags, and the key id of an unencrypted datagram.
pub fn header(bytes: &[u8]) {
    let Ok((header, rest)) = Header::parse(bytes) else { return };
    let mut written = Vec::new();
    header.write(&mut written);

    let mut expected = bytes[..bytes.len() - rest.len()].to_vec();
    expected[FLAGS_AT] &= ENCRYPTED;
    if expected[FLAGS_AT] != ENCRYPTED {
        expected[KEY_ID_AT] = 0;
    }
    assert_eq!(written, expected);
}

/// Treats the input as the decrypted content of a datagram, and checks that each frame is unchanged
/// after it is encoded and decoded again.
pub fn wire(bytes: &[u8]) {
    if let Ok(decoded) = decode(WIRE_VERSION, bytes) {
        let mut assembly = Assembly::default();
        for part in &decoded.parts {
            if let Ok(Some((kind, body))) = assembly.add(part) {
                check_long_frame(kind, &body);
            }
        }
        for frame in &decoded.frames {
            let mut written = Vec::new();
            codec::encode(frame, &mut written);
            let again = decode(WIRE_VERSION, &written).map(|decoded| decoded.frames);
            assert_eq!(again.as_deref(), Ok(std::slice::from_ref(frame)));
        }
    }

    // The datagram could also come from a later release.
    let _ = decode(WIRE_VERSION + 1, bytes);

    // The fuzzer would rarely guess matching parts, so the input is also tried as their result.
    if let [kind, body @ ..] = bytes {
        check_long_frame(*kind, body);
    }
}

/// Does the same check for a frame that was assembled from parts.
fn check_long_frame(kind: u8, body: &[u8]) {
    if let Ok(Some(frame)) = decode_long(WIRE_VERSION, kind, body) {
        let mut written = Vec::new();
        codec::encode(&frame, &mut written);
        // The decoded frames are compared rather than their bytes, because some contain padding.
        assert_eq!(
            decode_long(WIRE_VERSION, written[0], &written[FRAME_BODY_AT..]),
            Ok(Some(frame))
        );
    }
}

/// Builds a datagram from `sender` with the content `plain`. It passes authentication, because the
/// cluster has no key and so only a checksum is needed.
pub(crate) fn authentic(sender: MemberId, lane: u8, counter: u64, plain: &[u8]) -> Vec<u8> {
    let header = Header {
        wire_version: WIRE_VERSION,
        lane,
        key: None,
        cluster: name_hash(CLUSTER_NAME),
        sender,
        receiver: None,
        counter,
    };

    let mut clear = Vec::new();
    header.write(&mut clear);
    let mut bytes = clear.clone();
    Plain::new(CLUSTER_NAME).derive(None, &sender, lane).seal(counter, &clear, plain, &mut bytes);
    bytes
}

/// What the first byte of a piece of the input says about its datagram.
struct Selector(u8);

impl Selector {
    /// Whether the datagram repeats the counter of the previous one, as a replay would.
    const fn repeats_counter(&self) -> bool {
        self.0 & 1 == 0
    }

    /// This uses the same bit as [`Self::repeats_counter`], because all others are taken.
    const fn is_multicast(&self) -> bool {
        self.0 & 1 == 0
    }

    const fn lane(&self) -> Lane {
        if self.0 & 2 == 0 { Lane::Control } else { Lane::Data }
    }

    /// Bits 2 to 4 are the node, and bits 5 to 7 its incarnation. Node 0 gives `None`.
    fn sender(&self) -> Option<MemberId> {
        member(u32::from(self.0 >> 2 & 7), u64::from(self.0 >> 5))
    }
}

/// Feeds datagrams to a session layer, and checks that no sender becomes verified. The only frame
/// that may pass from an unverified sender is a rejection that names this very incarnation.
///
/// The input is a series of pieces. Each has a selector byte, a byte with the time to wait before
/// it in units of 10 ms, a size byte, and that much content. If the selector names a sender, the
/// content is wrapped in an authentic datagram. Otherwise it is the datagram itself.
pub fn session_layer(mut bytes: &[u8]) {
    let Some(me) = member(1, 1) else { return };
    let setup = SessionLayerConfig {
        me,
        cluster_name: CLUSTER_NAME.to_owned(),
        peers: (1..=4).filter_map(NodeId::new).collect(),
        token: Duration::from_secs(1),
        keys: vec![None],
        wire_version: WIRE_VERSION,
    };
    // The challenges are seeded by a hash of the input, so the fuzzer cannot learn to answer them.
    let seed = bytes.iter().fold(1, |seed: u64, byte| {
        (seed ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23)
    });
    let mut session_layer =
        SessionLayer::new(setup, Box::new(Plain::new(CLUSTER_NAME)), Prng::new(seed));
    let mut now = Instant::ZERO;
    let mut counter = 0;

    while let [selector, wait, size, rest @ ..] = bytes {
        let (content, rest) = rest.split_at(usize::from(*size).min(rest.len()));
        bytes = rest;
        now += Duration::from_millis(u64::from(*wait) * 10);

        let from = SocketAddr::from(([10, 0, 0, *selector], 5405));
        let selector = Selector(*selector);
        if !selector.repeats_counter() {
            counter += 1;
        }
        let lane_number = u8::from(selector.lane() == Lane::Data);
        let mut datagram = match selector.sender() {
            Some(sender) => authentic(sender, lane_number, counter, content),
            None => content.to_vec(),
        };

        let link = 0;
        let frames = session_layer.open(now, link, from, selector.is_multicast(), &mut datagram);
        for received in frames {
            assert!(!session_layer.is_verified(&received.from));
            match received.frame {
                Frame::Reject(reject) => assert_eq!(reject.target, me),
                other => panic!("passed without being verified: {other:?}"),
            }
        }

        // The timers and the outputs must not panic either.
        session_layer.handle_timeout(now);
        while session_layer.poll_transmit().is_some() {}
        let _ = session_layer.poll_notice();
        let _ = session_layer.poll_timeout();
        let _ = session_layer.unknown_senders();
    }
}
