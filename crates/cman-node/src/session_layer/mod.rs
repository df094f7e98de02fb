//! The session layer in front of the engine: opens, authenticates and seals datagrams.
//!
//! It passes on only frames that are authentic, new, well formed and sent by a living incarnation.
//! An incarnation (node id, incarnation, salt) of another node must first answer a random
//! challenge, or be named by the view of a verified node. So recorded datagrams are never accepted
//! (INV-OUTSIDERS).
//!
//! | module | what |
//! |---|---|
//! | `session` | the state of each incarnation of each node |
//! | `sealing` | counts, packs and seals outgoing frames |
//! | `last_will` | what other nodes learn when this daemon has ended |
//! | `keys` | which keys of the cluster are in use |
//! | `drop_counters` | counts dropped datagrams and reports them |
//! | `unknown_senders` | finds senders that are not configured |
//! | `repeated` | limits how often a problem that persists is reported |
//!
//! Rules: `docs/spec/wire.md`.

mod drop_counters;
mod keys;
mod last_will;
mod repeated;
mod sealing;
mod session;
#[cfg(test)]
mod tests;
mod unknown_senders;

pub use unknown_senders::{UnknownSender, UnknownSenderKind, UnknownSenderNotice};

use crate::{
    input::Lane,
    link_set::LinkSet,
    output::{Destination, Rejected, Transmit},
};
use cman_crypto::Cipher;
use cman_quorum::Timing;
use cman_types::{Instant, Member, MemberId, NodeId, Prng};
use cman_wire::{
    Header, WireError,
    codec::{Decoded, Decoder},
    frame::{Challenge, ChallengeResponse, Frame},
    header::HEADER_SIZE,
    name_hash,
};
use core::{net::SocketAddr, time::Duration};
use drop_counters::{DropCounters, DropReason};
use keys::Keys;
use sealing::OutgoingLane;
pub(crate) use sealing::PAYLOAD_MAX;
use session::{IncomingLane, NodeSessions, PeerSession};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use unknown_senders::UnknownSenders;

/// Most nodes with a session that hold the cluster's key and are not configured here.
const UNCONFIGURED_MAX: usize = 64;

/// Most queued datagrams of the session layer itself; further ones are dropped.
const QUEUED_DATAGRAMS_MAX: usize = 8192;

/// The parameters of a session layer.
#[derive(Clone, Debug)]
pub struct SessionLayerConfig {
    /// This node and its incarnation.
    pub me: MemberId,
    /// The cluster's name.
    pub cluster_name: String,
    /// All configured nodes. Keys are derived for these only.
    pub peers: Vec<NodeId>,
    /// The token: other times are derived from it.
    pub token: Duration,
    /// The keys that are accepted; this node seals with the first one.
    pub keys: Vec<Option<u8>>,
    /// The lowest and the highest wire version of this node.
    pub wire_versions: (u8, u8),
}

/// A frame of a verified incarnation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReceivedFrame {
    /// The sender of the frame.
    pub from: MemberId,
    /// The control address of the datagram's sender.
    pub address: SocketAddr,
    /// Whether the datagram was sent to the group address.
    pub multicast: bool,
    /// The lane of the datagram.
    pub lane: Lane,
    /// The frame.
    pub frame: Frame,
}

/// See the module's documentation.
#[derive(Debug)]
pub struct SessionLayer {
    me: MemberId,
    cluster: u64,
    timing: Timing,
    wire_versions: (u8, u8),
    cipher: Box<dyn Cipher>,
    keys: Keys,
    prng: Prng,
    nodes: BTreeMap<NodeId, NodeSessions>,
    /// When to repeat which challenge.
    due: BTreeSet<(Instant, MemberId)>,
    outgoing: [OutgoingLane; 2],
    queued_datagrams: VecDeque<Transmit>,
    drop_counters: DropCounters,
    /// Each datagram travels on several links: further copies are no problem.
    copies_expected: bool,
    unknown_senders: UnknownSenders,
    /// An incarnation whose last will has arrived.
    ended: Option<MemberId>,
}

/// How a datagram arrived.
#[derive(Clone, Copy)]
struct Arrival {
    now: Instant,
    link: u8,
    address: SocketAddr,
    lane: Lane,
    multicast: bool,
    counter: u64,
    decoder: Decoder,
}

impl SessionLayer {
    /// Creates a session layer without sessions.
    #[must_use]
    pub fn new(setup: SessionLayerConfig, cipher: Box<dyn Cipher>, prng: Prng) -> Self {
        let cluster = name_hash(&setup.cluster_name);
        let keys = Keys::new(setup.keys);
        let outgoing = [0, 1].map(|lane| {
            OutgoingLane::new(setup.me, cluster, lane, keys.current(), cipher.as_ref())
        });
        Self {
            me: setup.me,
            cluster,
            timing: Timing::new(setup.token),
            wire_versions: setup.wire_versions,
            cipher,
            keys,
            prng,
            nodes: setup.peers.into_iter().map(|peer| (peer, NodeSessions::default())).collect(),
            due: BTreeSet::new(),
            outgoing,
            queued_datagrams: VecDeque::new(),
            drop_counters: DropCounters::default(),
            copies_expected: false,
            unknown_senders: UnknownSenders::default(),
            ended: None,
        }
    }

    /// Handles a datagram, which is opened in place. Returns the frames of verified incarnations.
    /// `link`: the one on which it came.
    pub fn open(
        &mut self,
        now: Instant,
        link: u8,
        from: SocketAddr,
        multicast: bool,
        bytes: &mut [u8],
    ) -> Vec<ReceivedFrame> {
        self.drop_counters.set_now(now);
        match self.open_datagram(now, link, from, multicast, bytes) {
            Ok(received) => received,
            Err(refusal) => {
                self.drop_counters.count(refusal, from);
                Vec::new()
            }
        }
    }

    /// Repeats the challenges that are due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.drop_counters.set_now(now);
        while let Some((at, id)) = self.due.first().copied() {
            if at > now {
                break;
            }
            self.due.pop_first();
            let patience = self.timing.challenge_interval();
            let session = self.nodes.get_mut(&id.node).and_then(|node| node.get_mut(&id));
            let Some(session) = session else { continue };
            if let Some(nonce) = session.challenge(now, patience, false) {
                let address = session.address;
                self.send(address, id.node, &[Frame::Challenge(Challenge { nonce })]);
                self.due.insert((now + patience, id));
            }
        }
    }

    /// When to call [`SessionLayer::handle_timeout`] at the latest.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let again = self.due.first().map(|(at, _)| *at);
        [again, self.drop_counters.due(), self.unknown_senders.due()].into_iter().flatten().min()
    }

    /// The next challenge or challenge response to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.queued_datagrams.pop_front()
    }

    /// A sentence about dropped datagrams, at most every 10 s. A cause that persists is reported
    /// once an hour.
    pub fn poll_notice(&mut self) -> Option<String> {
        self.drop_counters.poll_notice()
    }

    /// Returns and clears the unknown senders, each address at most every 10 s. The caller sends a
    /// rejection to those that may belong to this cluster.
    pub fn unknown_senders(&mut self) -> Vec<UnknownSender> {
        self.unknown_senders.take()
    }

    /// A notice about unknown senders, for each kind at most every 10 s, and for each address that
    /// persists once an hour.
    pub fn poll_unknown_sender_notice(&mut self, now: Instant) -> Option<UnknownSenderNotice> {
        self.unknown_senders.poll_notice(now)
    }

    /// Seals frames in the lowest wire version, for receivers whose versions are unknown.
    pub fn seal(
        &mut self,
        to: Destination,
        receiver: Option<NodeId>,
        lane: Lane,
        frames: &[Frame],
    ) -> Vec<Transmit> {
        self.seal_in(self.wire_versions.0, to, receiver, lane, frames)
    }

    /// Seals frames into datagrams, in the given order. Only `receiver` can open them; all nodes
    /// can if it is `None`.
    pub fn seal_in(
        &mut self,
        wire_version: u8,
        to: Destination,
        receiver: Option<NodeId>,
        lane: Lane,
        frames: &[Frame],
    ) -> Vec<Transmit> {
        let mut datagrams = Vec::with_capacity(1);
        let [control, data] = &mut self.outgoing;
        let outgoing = match lane {
            Lane::Control => control,
            Lane::Data => data,
        };
        let is_known = |node| self.nodes.get(&node).is_some_and(|node| !node.is_silent());
        let key = self.keys.of_receiver(receiver, is_known);
        outgoing.set_key(key, self.cipher.as_ref());
        outgoing.seal(wire_version, receiver, frames, |bytes| {
            datagrams.push(Transmit { to, lane, links: LinkSet::ALL, bytes });
        });
        datagrams
    }

    /// Datagrams that were sealed with this key of the cluster are accepted, too.
    pub fn accept_key(&mut self, key: Option<u8>) {
        if self.keys.accept(key) {
            // An earlier key with this id may have been refused.
            self.nodes.values_mut().for_each(|node| node.forget_key(key));
        }
    }

    /// Undoes [`Self::accept_key`], unless the key is in use by now or was accepted before.
    pub fn withdraw_key(&mut self) {
        self.keys.withdraw();
    }

    /// Whether datagrams that were sealed with this key of the cluster are accepted.
    #[must_use]
    pub fn accepts_key(&self, key: Option<u8>) -> bool {
        self.keys.is_accepted(key)
    }

    /// Whether copies of datagrams are no problem to report.
    pub const fn expect_copies(&mut self, expected: bool) {
        self.copies_expected = expected;
    }

    /// This node seals with this key of the cluster from now on.
    pub fn set_key(&mut self, key: Option<u8>) {
        let known = self.nodes.iter().filter(|(_, sessions)| !sessions.is_silent());
        self.keys.switch_to(key, known.map(|(node, _)| *node));
    }

    /// Whether a datagram for this node alone may reach it while those for all do not. If both
    /// sides of a split have rotated, only an earlier key is common to them.
    #[must_use]
    pub fn may_need_earlier_key(&self, node: NodeId) -> bool {
        self.keys.may_need_earlier(node, self.nodes.get(&node).is_none_or(NodeSessions::is_silent))
    }

    /// Only datagrams that were sealed with the present key are accepted from now on.
    pub fn retire_keys(&mut self) {
        for key in self.keys.retire() {
            self.nodes.values_mut().for_each(|node| node.forget_key(key));
        }
    }

    /// These nodes are configured from now on. Sessions of others go on as long as they send.
    pub fn set_peers(&mut self, now: Instant, peers: &BTreeSet<NodeId>) {
        for (node, sessions) in &mut self.nodes {
            sessions.set_configured(now, peers.contains(node));
        }
        for &peer in peers {
            self.nodes.entry(peer).or_default();
        }
        self.unknown_senders.forget(peers);
    }

    /// Sets the token, from which other times are derived.
    pub const fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// Marks an incarnation as alive because the view or proposal of a verified node names it
    ///
    pub fn mark_verified(&mut self, now: Instant, member: &Member) {
        if member.id == self.me {
            return;
        }
        if let Some(node) = self.nodes.get_mut(&member.id.node) {
            node.mark_verified(now, member);
        }
    }

    /// Forgets an incarnation that has ended. It is challenged again if it sends anything.
    pub fn forget(&mut self, member: &MemberId) {
        if let Some(node) = self.nodes.get_mut(&member.node) {
            node.forget(member);
        }
    }

    /// Keeps the sessions of the members of a new view. All other incarnations of their nodes, and
    /// those in `gone`, must prove again that they are alive: their last datagrams may have been
    /// recorded and withheld.
    pub fn retain_members(&mut self, members: &[Member], gone: &[MemberId]) {
        self.keys.set_members(members);
        for member in members {
            if let Some(node) = self.nodes.get_mut(&member.id.node) {
                node.forget_others(&member.id);
            }
        }
        for member in gone {
            self.forget(member);
        }
    }

    /// The last known address of an incarnation.
    #[must_use]
    pub fn address_of(&self, member: &MemberId) -> Option<SocketAddr> {
        self.nodes.get(&member.node)?.get(member).map(|session| session.address)
    }

    /// Whether this incarnation has proved that it is alive.
    #[must_use]
    pub fn is_verified(&self, member: &MemberId) -> bool {
        let session = self.nodes.get(&member.node).and_then(|node| node.get(member));
        session.is_some_and(PeerSession::is_verified)
    }

    /// Dropped datagrams by cause.
    #[must_use]
    pub const fn rejected(&self) -> Rejected {
        self.drop_counters.counts()
    }

    /// Authenticates and decodes a datagram, with the cheapest checks first.
    fn open_datagram(
        &mut self,
        now: Instant,
        link: u8,
        from: SocketAddr,
        multicast: bool,
        bytes: &mut [u8],
    ) -> Result<Vec<ReceivedFrame>, DropReason> {
        let (header, _) = Header::parse(bytes).map_err(|error| match error {
            WireError::HeaderVersion(theirs) => DropReason::OtherVersion(theirs),
            _ => DropReason::Malformed,
        })?;
        if header.cluster != self.cluster {
            return Err(DropReason::ForeignCluster);
        }
        let sender = header.sender;
        if sender == self.me {
            return Ok(Vec::new());
        }
        if !self.keys.is_accepted(header.key) {
            return Err(DropReason::Unauthenticated);
        }
        if header.receiver.is_some_and(|receiver| receiver != self.me.node) {
            return Err(DropReason::Replayed);
        }
        let counter = header.counter;
        let (clear, sealed) = bytes.split_at_mut(HEADER_SIZE);
        if header.lane == last_will::LANE {
            return self.open_last_will(&header, clear, sealed).map(|()| Vec::new());
        }
        // While the port changes, both lanes may share a socket (CF-09).
        let lane = lane_of(header.lane).ok_or(DropReason::Malformed)?;
        let address = lane.control_address_of(from);
        let known = self.nodes.get_mut(&sender.node).and_then(|node| {
            node.prune(now, self.timing.session_timeout());
            node.get_mut(&sender)
        });
        let plain = if let Some(session) = known {
            let incoming = session.incoming(lane);
            if !incoming.window.is_new(counter) {
                if self.copies_expected {
                    return Ok(Vec::new());
                }
                return Err(DropReason::Replayed);
            }
            let plain = incoming.open(&header, self.cipher.as_ref(), clear, sealed)?;
            incoming.window.insert(counter);
            plain
        } else {
            let mut incoming = IncomingLane::new();
            let plain = incoming.open(&header, self.cipher.as_ref(), clear, sealed)?;
            incoming.window.insert(counter);
            let nonce = self.prng.next_u64();
            let session = PeerSession::new(now, sender, address, nonce, lane, incoming);
            // Any node id can be forged without the cluster's key, but not so far.
            if !self.nodes.contains_key(&sender.node) && !self.add_unconfigured(now, sender.node) {
                self.unknown_senders.note(now, sender, address, UnknownSenderKind::NotConfigured);
                return Err(DropReason::Unauthenticated);
            }
            let node = self.nodes.get_mut(&sender.node);
            if !node.is_some_and(|node| node.admit(now, session)) {
                return Err(DropReason::Replayed);
            }
            plain
        };
        self.keys.on_received(sender.node, header.key);
        let decoder = Decoder::new(self.wire_versions, header.wire_version);
        let decoded = decoder.datagram(plain).map_err(|_| DropReason::Malformed)?;
        // The copies for nodes that multicasts do not reach count as such.
        let multicast = multicast || header.receiver.is_none();
        let arrival = Arrival { now, link, address, lane, multicast, counter, decoder };
        self.handle_frames(sender, arrival, decoded)
    }

    /// Keeps sessions for a node that is not configured here, if there is space. Only its hellos,
    /// configurations and rejections reach the engine.
    fn add_unconfigured(&mut self, now: Instant, node: NodeId) -> bool {
        let limit = now.before(self.timing.session_timeout());
        self.nodes.retain(|_, sessions| !sessions.is_silent_unconfigured(limit));
        let unconfigured = self.nodes.values().filter(|sessions| sessions.is_unconfigured());
        let has_space = unconfigured.count() < UNCONFIGURED_MAX;
        if has_space {
            self.nodes.insert(node, NodeSessions::unconfigured(now));
        }
        has_space
    }

    /// Handles the frames of an authentic datagram.
    fn handle_frames(
        &mut self,
        sender: MemberId,
        arrival: Arrival,
        decoded: Decoded<'_>,
    ) -> Result<Vec<ReceivedFrame>, DropReason> {
        let patience = self.timing.challenge_interval();
        // An older hello would describe a state that the sender may have left.
        let hello_age = self.timing.held_hello_max();
        let Some(node) = self.nodes.get_mut(&sender.node) else { return Ok(Vec::new()) };
        let is_unconfigured = node.is_unconfigured();
        let Some((session, answers)) = node.get_with_answers(&sender) else {
            return Ok(Vec::new());
        };
        let challenge_at = session.challenge_at();
        let address = session.touch(arrival.now, arrival.link, arrival.lane, arrival.address);
        let arrival = Arrival { address, ..arrival };
        let mut received = Vec::with_capacity(decoded.frames.len());
        let mut reply = Vec::new();
        for frame in decoded.frames {
            match frame {
                Frame::Challenge(Challenge { nonce }) => {
                    if answers.allow(arrival.now) {
                        reply.push(Frame::ChallengeResponse(ChallengeResponse { nonce }));
                    }
                }
                Frame::ChallengeResponse(ChallengeResponse { nonce }) => {
                    received.extend(session.on_challenge_response(arrival, nonce, hello_age))
                }
                frame => session.accept_frame(self.me, arrival, frame, &mut received),
            }
        }
        for part in &decoded.parts {
            if let Some(frame) = session.assemble(arrival.lane, arrival.decoder, part)? {
                session.accept_frame(self.me, arrival, frame, &mut received);
            }
        }
        if let Some(nonce) = session.challenge(arrival.now, patience, true) {
            reply.push(Frame::Challenge(Challenge { nonce }));
        }
        if session.challenge_at() != challenge_at {
            self.due.extend(session.challenge_at().map(|at| (at, sender)));
            challenge_at.map(|at| self.due.remove(&(at, sender)));
        }
        if sender.node == self.me.node {
            // This is either another living node with this node's id or a replay of this node's
            // earlier incarnation. Only the first can be verified. It may reject this
            // node; its other frames never reach the engine.
            if session.is_verified() {
                let kind = UnknownSenderKind::SameNodeId;
                self.unknown_senders.note(arrival.now, sender, arrival.address, kind);
            }
            received.retain(|received| matches!(received.frame, Frame::Reject(_)));
        }
        if is_unconfigured {
            let kind = UnknownSenderKind::NotConfigured;
            self.unknown_senders.note(arrival.now, sender, arrival.address, kind);
            let may_send = |frame: &Frame| {
                matches!(frame, Frame::Hello(_) | Frame::Configuration(_) | Frame::Reject(_))
            };
            received.retain(|received| may_send(&received.frame));
        }
        if !reply.is_empty() {
            self.send(arrival.address, sender.node, &reply);
        }
        Ok(received)
    }

    /// Queues control frames of the session layer itself.
    fn send(&mut self, address: SocketAddr, node: NodeId, frames: &[Frame]) {
        if self.queued_datagrams.len() < QUEUED_DATAGRAMS_MAX {
            let to = Destination::Unicast(address);
            let datagrams = self.seal(to, Some(node), Lane::Control, frames);
            self.queued_datagrams.extend(datagrams);
        }
    }
}

fn lane_of(sent: u8) -> Option<Lane> {
    [Lane::Control, Lane::Data].into_iter().find(|lane| number(*lane) == sent)
}

/// The number of the lane in the header and in the derivation of keys.
const fn number(lane: Lane) -> u8 {
    match lane {
        Lane::Control => 0,
        Lane::Data => 1,
    }
}
