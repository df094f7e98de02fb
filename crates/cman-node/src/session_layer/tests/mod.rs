//! Helpers for the tests of the session layer, which carry datagrams between layers by hand.
//!
//! The session layer *seals* frames into authenticated datagrams, and *opens* those that arrive. It
//! passes on a sender's frames only after the sender has answered a challenge, and so is
//! *verified*.

mod keys;
mod last_will;
mod refusing;
mod verifying;

use super::*;
use cman_crypto::Plain;
use cman_types::{Epoch, Incarnation, NodeSet, Salt, ViewId};
use cman_wire::frame::{Hello, HelloKind, RelayRequest};

const MS: Duration = Duration::from_millis(1);

// How a datagram has arrived.
const BY_UNICAST: bool = false;
const BY_MULTICAST: bool = true;

fn at(ms: u32) -> Instant {
    Instant::ZERO + MS * ms
}

/// Returns the identity of one incarnation, that is, of one run of a node's daemon.
fn member(node: u32, incarnation: u64) -> MemberId {
    let salt = Salt([u8::try_from(incarnation % 256).unwrap(); 16]);
    MemberId { node: NodeId::new(node).unwrap(), incarnation: Incarnation(incarnation), salt }
}

fn address(node: u32) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, u8::try_from(node).unwrap()], 5405))
}

/// Creates a session layer for a cluster of nodes 1 to 4. It does not really encrypt, but `key`
/// goes into the checksum, so layers with different keys refuse each other's datagrams.
fn session_layer_with(me: MemberId, name: &str, key: &str, seed: u64) -> SessionLayer {
    let setup = SessionLayerConfig {
        me,
        cluster_name: name.to_owned(),
        peers: (1..=4).map(|id| NodeId::new(id).unwrap()).collect(),
        token: Duration::from_secs(2),
        keys: vec![None],
        wire_version: cman_wire::WIRE_VERSION,
    };
    SessionLayer::new(setup, Box::new(Plain::new(key)), Prng::new(seed))
}

fn session_layer(me: MemberId) -> SessionLayer {
    // Each incarnation gets its own seed, and so its own nonces.
    let seed = u64::from(me.node.get()) * 1000 + me.incarnation.0;
    session_layer_with(me, "alpha", "key", seed)
}

/// Returns a hello, the frame with which a node announces itself. `epoch` tells hellos apart.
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

/// Returns an ordinary frame, to which the session layer gives no special treatment.
fn ordinary_frame(of: MemberId) -> Frame {
    Frame::RelayRequest(RelayRequest { view: view(of), hub: of.node })
}

/// Seals the frames for all nodes, and returns the datagrams without delivering them.
fn send(from: &mut SessionLayer, frames: &[Frame]) -> Vec<Vec<u8>> {
    let sealed = from.seal(Destination::Multicast, None, Lane::Control, frames);
    sealed.into_iter().map(|transmit| transmit.bytes).collect()
}

/// Delivers a copy of a datagram, and returns the frames that the session layer passes on.
fn open(
    session_layer: &mut SessionLayer,
    now: Instant,
    from: SocketAddr,
    bytes: &[u8],
) -> Vec<ReceivedFrame> {
    session_layer.open(now, FIRST_LINK, from, BY_UNICAST, &mut bytes.to_vec())
}

/// The outcome of [`exchange`].
#[derive(Default)]
struct Exchanged {
    /// The frames that the session layer `b` has passed on.
    received_by_b: Vec<ReceivedFrame>,
    /// The datagrams of both directions, as an eavesdropper would record them.
    datagrams: Vec<Vec<u8>>,
}

/// Delivers the queued challenges and responses between two session layers, until none are left.
fn exchange(now: Instant, a: &mut SessionLayer, b: &mut SessionLayer) -> Exchanged {
    let address_of_a = address(a.me.node.get());
    let address_of_b = address(b.me.node.get());
    let mut exchanged = Exchanged::default();

    // Ten round trips are more than any handshake needs.
    for _ in 0..10 {
        while let Some(transmit) = a.poll_transmit() {
            if transmit.to == Destination::Unicast(address_of_b) {
                exchanged.received_by_b.extend(open(b, now, address_of_a, &transmit.bytes));
            }
            exchanged.datagrams.push(transmit.bytes);
        }
        while let Some(transmit) = b.poll_transmit() {
            if transmit.to == Destination::Unicast(address_of_a) {
                open(a, now, address_of_b, &transmit.bytes);
            }
            exchanged.datagrams.push(transmit.bytes);
        }
    }
    exchanged
}

/// Returns incarnation 10 of node 1 and incarnation 20 of node 2, which have not met yet.
fn unverified_pair() -> (SessionLayer, SessionLayer) {
    (session_layer(member(1, 10)), session_layer(member(2, 20)))
}

/// Returns the layers of [`unverified_pair`] after each has answered the other's challenge.
fn verified_pair() -> (SessionLayer, SessionLayer) {
    let (mut n1, mut n2) = unverified_pair();
    for bytes in send(&mut n1, &[hello(0)]) {
        open(&mut n2, at(0), address(1), &bytes);
    }
    exchange(at(0), &mut n1, &mut n2);
    assert!(n1.is_verified(&n2.me) && n2.is_verified(&n1.me));
    (n1, n2)
}

fn frames(received: &[ReceivedFrame]) -> Vec<&Frame> {
    received.iter().map(|received| &received.frame).collect()
}
