//! Datagrams from the network.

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

/// A clear header: encoding the decoded header gives the same bytes, except for unknown flags and
/// the id of a key that is not used.
pub fn header(bytes: &[u8]) {
    let Ok((header, rest)) = Header::parse(bytes) else { return };
    let mut written = Vec::new();
    header.write(&mut written);
    let mut read = bytes[..bytes.len() - rest.len()].to_vec();
    read[6] &= 1;
    read[8] *= read[6];
    assert_eq!(written, read);
}

/// The content of an opened datagram: encoding the decoded frames gives the same bytes.
pub fn wire(bytes: &[u8]) {
    if let Ok(decoded) = decode(WIRE_VERSION, bytes) {
        let mut assembly = Assembly::default();
        for part in &decoded.parts {
            if let Ok(Some((kind, body))) = assembly.add(part) {
                whole(kind, &body);
            }
        }
        for frame in &decoded.frames {
            let mut written = Vec::new();
            codec::encode(frame, &mut written);
            let again = decode(WIRE_VERSION, &written).map(|decoded| decoded.frames);
            assert_eq!(again.as_deref(), Ok(std::slice::from_ref(frame)));
        }
    }
    let _ = decode(WIRE_VERSION + 1, bytes);
    if let [kind, body @ ..] = bytes {
        whole(*kind, body);
    }
}

/// A long frame that arrived in parts.
fn whole(kind: u8, body: &[u8]) {
    if let Ok(Some(frame)) = decode_long(WIRE_VERSION, kind, body) {
        let mut written = Vec::new();
        codec::encode(&frame, &mut written);
        // Probes are padded, and the padding is not compared.
        assert_eq!(decode_long(WIRE_VERSION, written[0], &written[3..]), Ok(Some(frame)));
    }
}

const NAME: &str = "alpha";

/// An authentic datagram of this cluster and this incarnation, with any content.
pub(crate) fn authentic(sender: MemberId, lane: u8, counter: u64, plain: &[u8]) -> Vec<u8> {
    let header = Header {
        wire_version: WIRE_VERSION,
        lane,
        key: None,
        cluster: name_hash(NAME),
        sender,
        receiver: None,
        counter,
    };
    let mut clear = Vec::new();
    header.write(&mut clear);
    let mut bytes = clear.clone();
    Plain::new(NAME).derive(None, &sender, lane).seal(counter, &clear, plain, &mut bytes);
    bytes
}

/// A session layer that receives one datagram after the other. Each begins with a byte that selects
/// the sender, a byte with the time that passes before, and the size of the content.
pub fn session_layer(mut bytes: &[u8]) {
    let Some(me) = member(1, 1) else { return };
    let setup = SessionLayerConfig {
        me,
        cluster_name: NAME.to_owned(),
        peers: (1..=4).filter_map(NodeId::new).collect(),
        token: Duration::from_secs(1),
        keys: vec![None],
        wire_versions: cman_wire::WIRE_VERSIONS,
    };
    // Any change of the input changes the challenges, so the fuzzer cannot learn to answer them.
    let seed = bytes.iter().fold(1, |seed: u64, byte| {
        (seed ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23)
    });
    let mut session_layer = SessionLayer::new(setup, Box::new(Plain::new(NAME)), Prng::new(seed));
    let mut now = Instant::ZERO;
    let mut counter = 0;
    while let [selector, wait, size, rest @ ..] = bytes {
        let (content, rest) = rest.split_at(usize::from(*size).min(rest.len()));
        bytes = rest;
        now += Duration::from_millis(u64::from(*wait) * 10);
        counter += u64::from(selector & 1);
        let lane = if selector & 2 == 0 { Lane::Control } else { Lane::Data };
        let mut datagram = match member(u32::from(selector >> 2 & 7), u64::from(selector >> 5)) {
            Some(sender) => authentic(sender, u8::from(lane == Lane::Data), counter, content),
            None => content.to_vec(),
        };
        let from = SocketAddr::from(([10, 0, 0, *selector], 5405));
        let received = session_layer.open(now, 0, from, selector & 1 == 0, &mut datagram);
        for received in received {
            // No sender here can answer a challenge.
            assert!(!session_layer.is_verified(&received.from));
            match received.frame {
                Frame::Reject(reject) => assert_eq!(reject.target, me),
                other => panic!("passed without being verified: {other:?}"),
            }
        }
        session_layer.handle_timeout(now);
        while session_layer.poll_transmit().is_some() {}
        let _ = (
            session_layer.poll_notice(),
            session_layer.poll_timeout(),
            session_layer.unknown_senders(),
        );
    }
}
