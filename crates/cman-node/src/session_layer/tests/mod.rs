//! Tests of the session layer: at least one for each rule.

mod keys;
mod last_will;
mod refusing;
mod verifying;

use super::*;
use cman_crypto::Plain;
use cman_types::{Epoch, Incarnation, NodeSet, Salt, ViewId};
use cman_wire::frame::{Hello, HelloKind, RelayRequest};

const MS: Duration = Duration::from_millis(1);

fn at(ms: u32) -> Instant {
    Instant::ZERO + MS * ms
}

fn member(node: u32, incarnation: u64) -> MemberId {
    let salt = Salt([u8::try_from(incarnation % 256).unwrap(); 16]);
    MemberId { node: NodeId::new(node).unwrap(), incarnation: Incarnation(incarnation), salt }
}

fn address(node: u32) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, u8::try_from(node).unwrap()], 5405))
}

/// A session layer of the cluster "alpha" of nodes 1 to 4; `key` stands for the cluster's key.
fn session_layer_with(me: MemberId, name: &str, key: &str, seed: u64) -> SessionLayer {
    let peers = (1..=4).map(|id| NodeId::new(id).unwrap()).collect();
    let (cluster_name, token) = (name.to_owned(), Duration::from_secs(2));
    let keys = vec![None];
    let wire_versions = cman_wire::WIRE_VERSIONS;
    let setup = SessionLayerConfig { me, cluster_name, peers, token, keys, wire_versions };
    SessionLayer::new(setup, Box::new(Plain::new(key)), Prng::new(seed))
}

fn session_layer(me: MemberId) -> SessionLayer {
    session_layer_with(me, "alpha", "key", u64::from(me.node.get()) * 1000 + me.incarnation.0)
}

fn hello(epoch: u64) -> Frame {
    Frame::Hello(Hello {
        kind: HelloKind::Candidate,
        wire_min: 1,
        wire_max: 1,
        cluster_id: 7,
        config: Default::default(),
        epoch_seen: Epoch(epoch),
        view: None,
        members: NodeSet::new(),
        votes: 1,
        nodes: 1,
        last_view_size: 0,
        receives_from: NodeSet::new(),
        quorate: false,
        dirty: false,
        had_quorum: false,
        config_agreed: Default::default(),
        grants_after: Default::default(),
    })
}

fn view(of: MemberId) -> ViewId {
    ViewId { epoch: Epoch(1), coordinator: of }
}

fn relay_request(of: MemberId) -> Frame {
    Frame::RelayRequest(RelayRequest { view: view(of), hub: of.node })
}

/// The datagrams with which `from` sends these frames.
fn send(from: &mut SessionLayer, frames: &[Frame]) -> Vec<Vec<u8>> {
    let sealed = from.seal(Destination::Multicast, None, Lane::Control, frames);
    sealed.into_iter().map(|transmit| transmit.bytes).collect()
}

fn open(
    session_layer: &mut SessionLayer,
    now: Instant,
    from: SocketAddr,
    bytes: &[u8],
) -> Vec<ReceivedFrame> {
    session_layer.open(now, 0, from, false, &mut bytes.to_vec())
}

/// Delivers the datagrams of both session layers until they send no more. Returns the frames that
/// passed at each, and every datagram.
fn exchange(
    now: Instant,
    a: &mut SessionLayer,
    b: &mut SessionLayer,
) -> (Vec<ReceivedFrame>, Vec<ReceivedFrame>, Vec<Vec<u8>>) {
    let (mut at_a, mut at_b, mut wire) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..10 {
        let (from_a, from_b) = (address(a.me.node.get()), address(b.me.node.get()));
        while let Some(transmit) = a.poll_transmit() {
            if transmit.to == Destination::Unicast(from_b) {
                at_b.extend(open(b, now, from_a, &transmit.bytes));
            }
            wire.push(transmit.bytes);
        }
        while let Some(transmit) = b.poll_transmit() {
            if transmit.to == Destination::Unicast(from_a) {
                at_a.extend(open(a, now, from_b, &transmit.bytes));
            }
            wire.push(transmit.bytes);
        }
    }
    (at_a, at_b, wire)
}

/// Two session layers that have verified each other.
fn verified_pair() -> (SessionLayer, SessionLayer) {
    let (mut a, mut b) = (session_layer(member(1, 10)), session_layer(member(2, 20)));
    for bytes in send(&mut a, &[hello(0)]) {
        open(&mut b, at(0), address(1), &bytes);
    }
    exchange(at(0), &mut a, &mut b);
    assert!(a.is_verified(&b.me) && b.is_verified(&a.me));
    (a, b)
}

fn frames(received: &[ReceivedFrame]) -> Vec<&Frame> {
    received.iter().map(|received| &received.frame).collect()
}
