//! The session layer, which sits between the sockets and the membership protocol (the *engine*).
//!
//! It *seals* outgoing frames, which means that it packs them into datagrams and encrypts those, or
//! adds a checksum if encryption is off. It *opens* incoming datagrams, and passes on only frames
//! that are authentic, new and well formed. Datagrams travel on two *lanes*, control and data, each
//! with its own UDP port, counter and replay window.
//!
//! A recorded datagram stays authentic for ever, so authenticity does not show that its sender is
//! still running. This node therefore keeps a *session* for each *incarnation* of a peer, which is
//! one run of the peer's daemon, identified by a [`MemberId`]. An incarnation is *verified* once it
//! has answered a random challenge, or once a verified node has named it in a *view*, an agreed
//! list of members. Until then its frames are not passed on, so a recording cannot bring a dead
//! node back (INV-OUTSIDERS).
//!
//! The rules are in `docs/spec/wire.md`.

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
use session::{ChallengeCause, IncomingLane, NodeSessions, PeerSession};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use unknown_senders::UnknownSenders;

/// The maximum number of nodes that have sessions although they are not in this node's
/// configuration.
const UNCONFIGURED_MAX: usize = 64;

/// The maximum number of queued challenges and responses. Further ones are dropped.
const QUEUED_DATAGRAMS_MAX: usize = 8192;

/// Nodes may be connected by several networks, called links. A node's address is the one that it
/// has on this link.
const FIRST_LINK: u8 = 0;

/// The parameters of a session layer.
#[derive(Clone, Debug)]
pub struct SessionLayerConfig {
    /// This node and its incarnation.
    pub me: MemberId,
    pub cluster_name: String,
    /// All configured nodes.
    pub peers: Vec<NodeId>,
    /// The silence after which a member counts as dead. The other timeouts are derived from it.
    pub token: Duration,
    /// The ids of the accepted keys, with `None` for no encryption. This node seals with the first.
    pub keys: Vec<Option<u8>>,
    /// The wire version of this node.
    pub wire_version: u8,
}

/// A frame that has passed all checks of the session layer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReceivedFrame {
    pub from: MemberId,
    /// The control address of the datagram's sender.
    pub address: SocketAddr,
    /// Whether the datagram was sent to the multicast group, or names no particular receiver.
    pub multicast: bool,
    pub lane: Lane,
    pub frame: Frame,
}

/// Seals and opens the datagrams of one node, and verifies their senders.
#[derive(Debug)]
pub struct SessionLayer {
    me: MemberId,
    cluster_hash: u64,
    timing: Timing,
    wire_version: u8,
    cipher: Box<dyn Cipher>,
    keys: Keys,
    prng: Prng,
    nodes: BTreeMap<NodeId, NodeSessions>,
    /// The unverified incarnations, ordered by the time at which they are challenged again.
    challenge_timers: BTreeSet<(Instant, MemberId)>,
    /// The control lane and the data lane, in this order.
    outgoing: [OutgoingLane; 2],
    /// Challenges and responses that wait for [`Self::poll_transmit`].
    queued_datagrams: VecDeque<Transmit>,
    drop_counters: DropCounters,
    /// See [`Self::expect_copies`].
    copies_expected: bool,
    unknown_senders: UnknownSenders,
    /// See [`Self::poll_ended`].
    ended: Option<MemberId>,
}

/// The circumstances in which an authentic datagram arrived, which apply to all its frames.
#[derive(Clone, Copy)]
struct Arrival {
    now: Instant,
    link: u8,
    /// The control address of the sender.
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
        let cluster_hash = name_hash(&setup.cluster_name);
        let keys = Keys::new(setup.keys);
        let outgoing = [Lane::Control, Lane::Data].map(|lane| {
            OutgoingLane::new(
                setup.me,
                cluster_hash,
                lane_number(lane),
                keys.current(),
                cipher.as_ref(),
            )
        });
        Self {
            me: setup.me,
            cluster_hash,
            timing: Timing::new(setup.token),
            wire_version: setup.wire_version,
            cipher,
            keys,
            prng,
            nodes: setup.peers.into_iter().map(|peer| (peer, NodeSessions::default())).collect(),
            challenge_timers: BTreeSet::new(),
            outgoing,
            queued_datagrams: VecDeque::new(),
            drop_counters: DropCounters::default(),
            copies_expected: false,
            unknown_senders: UnknownSenders::default(),
            ended: None,
        }
    }

    /// Decrypts a datagram in place, and returns the frames that the engine may handle. A datagram
    /// that fails a check is dropped and counted.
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
            Err(reason) => {
                self.drop_counters.count(reason, from);
                Vec::new()
            }
        }
    }

    /// Repeats the challenges that are due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.drop_counters.set_now(now);
        let interval = self.timing.challenge_interval();
        while let Some((at, id)) = self.challenge_timers.first().copied() {
            if at > now {
                break;
            }
            self.challenge_timers.pop_first();

            let session = self.nodes.get_mut(&id.node).and_then(|node| node.get_mut(&id));
            let Some(session) = session else { continue };
            if let Some(nonce) = session.challenge_if_due(now, interval, ChallengeCause::Timeout) {
                let address = session.address;
                self.send(address, id.node, &[Frame::Challenge(Challenge { nonce })]);
                self.challenge_timers.insert((now + interval, id));
            }
        }
    }

    /// Returns the latest time at which to call [`SessionLayer::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let next_challenge = self.challenge_timers.first().map(|(at, _)| *at);
        let timeouts = [
            next_challenge,
            self.drop_counters.next_notice_at(),
            self.unknown_senders.next_notice_at(),
        ];
        timeouts.into_iter().flatten().min()
    }

    /// Returns the next challenge or challenge response to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.queued_datagrams.pop_front()
    }

    /// Returns a log message about dropped datagrams, at most every 10 s. A cause that persists is
    /// reported once an hour.
    pub fn poll_notice(&mut self) -> Option<String> {
        self.drop_counters.poll_notice()
    }

    /// Returns the senders found since the last call that are not configured, or that use this
    /// node's id, so that the caller can reject them. Each is returned at most every 10 s.
    pub fn unknown_senders(&mut self) -> Vec<UnknownSender> {
        self.unknown_senders.take()
    }

    /// Returns unknown senders to log, at most every 10 s for each kind. An address that keeps
    /// sending is reported once an hour.
    pub fn poll_unknown_sender_notice(&mut self, now: Instant) -> Option<UnknownSenderNotice> {
        self.unknown_senders.poll_notice(now)
    }

    /// Seals frames into datagrams, in the given order. If there is a `receiver`, all other
    /// nodes refuse them.
    pub fn seal(
        &mut self,
        to: Destination,
        receiver: Option<NodeId>,
        lane: Lane,
        frames: &[Frame],
    ) -> Vec<Transmit> {
        let [control, data] = &mut self.outgoing;
        let outgoing = match lane {
            Lane::Control => control,
            Lane::Data => data,
        };
        let has_session = |node| self.nodes.get(&node).is_some_and(|sessions| !sessions.is_empty());
        let key = self.keys.choose_for(receiver, has_session);
        outgoing.set_key(key, self.cipher.as_ref());

        let mut datagrams = Vec::with_capacity(1);
        outgoing.seal(self.wire_version, receiver, frames, |bytes| {
            datagrams.push(Transmit { to, lane, links: LinkSet::ALL, bytes });
        });
        datagrams
    }

    /// Starts to accept the key of an upcoming configuration, besides the keys accepted so far.
    pub fn accept_key(&mut self, key: Option<u8>) {
        if self.keys.accept(key) {
            // The sessions may have cached a different key with the same id, for example from a
            // configuration that was called off.
            for sessions in self.nodes.values_mut() {
                sessions.forget_key(key);
            }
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

    /// Sets whether each datagram travels on several links. If so, duplicates are normal, and are
    /// dropped without being counted as replays.
    pub const fn expect_copies(&mut self, expected: bool) {
        self.copies_expected = expected;
    }

    /// Makes `key` the current key, with which this node seals. The previous key stays accepted.
    pub fn set_key(&mut self, key: Option<u8>) {
        let with_session = self.nodes.iter().filter(|(_, sessions)| !sessions.is_empty());
        self.keys.switch_to(key, with_session.map(|(node, _)| *node));
    }

    /// Whether `node` may lack the current key but share an earlier one with this node, for example
    /// because both sides of a split have rotated their keys. The caller then sends it a copy that
    /// names it as the receiver, as only such a datagram can use an earlier key.
    #[must_use]
    pub fn may_need_earlier_key(&self, node: NodeId) -> bool {
        let has_session = self.nodes.get(&node).is_some_and(|sessions| !sessions.is_empty());
        self.keys.may_need_earlier(node, has_session)
    }

    /// Stops accepting all keys but the current one.
    pub fn retire_keys(&mut self) {
        for key in self.keys.retire() {
            for sessions in self.nodes.values_mut() {
                sessions.forget_key(key);
            }
        }
    }

    /// Replaces the set of configured nodes. A removed node keeps its sessions while it still
    /// sends.
    pub fn set_peers(&mut self, now: Instant, peers: &BTreeSet<NodeId>) {
        for (node, sessions) in &mut self.nodes {
            sessions.set_configured(now, peers.contains(node));
        }
        for &peer in peers {
            self.nodes.entry(peer).or_default();
        }
        self.unknown_senders.forget_configured(peers);
    }

    /// Applies the timeouts of a new configuration.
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

    /// Forgets an incarnation that may have ended. It is challenged again if it sends anything.
    pub fn forget(&mut self, member: &MemberId) {
        if let Some(node) = self.nodes.get_mut(&member.node) {
            node.forget(member);
        }
    }

    /// Handles the installation of a view with these members. `gone` lists the members of the
    /// previous view that are not in this one.
    ///
    /// Those incarnations may have ended, as may any other incarnations of the members' nodes. An
    /// attacker could have withheld their last datagrams and deliver them now, so their sessions
    /// are dropped, and they have to be verified again.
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

    /// Returns the last known address of an incarnation.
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

    /// Returns how many datagrams were dropped, by cause.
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
        if header.cluster != self.cluster_hash {
            return Err(DropReason::ForeignCluster);
        }
        let sender = header.sender;
        if sender == self.me {
            // This node's own multicast has come back.
            return Ok(Vec::new());
        }
        if !self.keys.is_accepted(header.key) {
            return Err(DropReason::Unauthenticated);
        }
        if header.receiver.is_some_and(|receiver| receiver != self.me.node) {
            // It was meant for another node, so someone may have recorded and redirected it.
            return Err(DropReason::Replayed);
        }

        let counter = header.counter;
        let (clear, sealed) = bytes.split_at_mut(HEADER_SIZE);
        if header.lane == last_will::LANE {
            return self.open_last_will(&header, clear, sealed).map(|()| Vec::new());
        }
        // The lane is taken from the header, because both lanes may share a socket while the
        // cluster changes its port (CF-09).
        let lane = lane_from_number(header.lane).ok_or(DropReason::Malformed)?;
        let address = lane.control_address_of(from);

        let existing_session = self.nodes.get_mut(&sender.node).and_then(|node| {
            node.prune(now, self.timing.session_timeout());
            node.get_mut(&sender)
        });
        let plain = if let Some(session) = existing_session {
            let incoming = session.incoming(lane);
            if !incoming.window.is_new(counter) {
                // With several links, each datagram normally arrives more than once.
                if self.copies_expected {
                    return Ok(Vec::new());
                }
                return Err(DropReason::Replayed);
            }
            let plain = incoming.open(&header, self.cipher.as_ref(), clear, sealed)?;
            incoming.window.insert(counter);
            plain
        } else {
            // Anyone can forge a header, so nothing is stored until the datagram has opened.
            let mut incoming = IncomingLane::new();
            let plain = incoming.open(&header, self.cipher.as_ref(), clear, sealed)?;
            incoming.window.insert(counter);
            let nonce = self.prng.next_u64();
            let session = PeerSession::new(now, sender, address, nonce, lane, incoming);
            self.add_session(now, sender, session)?;
            plain
        };
        self.keys.on_received(sender.node, header.key);

        let decoder = Decoder::new(self.wire_version, header.wire_version);
        let decoded = decoder.datagram(plain).map_err(|_| DropReason::Malformed)?;
        // On a link that does not pass multicasts, the sender sends unicast copies of them. These
        // name no receiver, and count as multicasts.
        let multicast = multicast || header.receiver.is_none();
        let arrival = Arrival { now, link, address, lane, multicast, counter, decoder };
        self.handle_frames(sender, arrival, decoded)
    }

    /// Stores the session of a new incarnation, or fails if there is no room for it.
    fn add_session(
        &mut self,
        now: Instant,
        sender: MemberId,
        session: PeerSession,
    ) -> Result<(), DropReason> {
        // A node that is not configured gets an entry too, as long as there is room. Without one it
        // can only be noted for a rejection.
        if !self.nodes.contains_key(&sender.node) && !self.add_unconfigured(now, sender.node) {
            self.unknown_senders.note(
                now,
                sender,
                session.address,
                UnknownSenderKind::NotConfigured,
            );
            return Err(DropReason::Unauthenticated);
        }

        // A node may have only a few sessions. If later incarnations hold all of them, this one is
        // most likely a replay.
        let node = self.nodes.get_mut(&sender.node);
        let is_admitted = node.is_some_and(|node| node.admit(now, session));
        if is_admitted { Ok(()) } else { Err(DropReason::Replayed) }
    }

    /// Adds a node that has the cluster's key but is not in this node's configuration. Returns
    /// `false` if there are too many such nodes.
    fn add_unconfigured(&mut self, now: Instant, node: NodeId) -> bool {
        let cutoff = now.before(self.timing.session_timeout());
        self.nodes.retain(|_, sessions| !sessions.is_unconfigured_and_silent_since(cutoff));

        let unconfigured = self.nodes.values().filter(|sessions| sessions.is_unconfigured());
        let has_space = unconfigured.count() < UNCONFIGURED_MAX;
        if has_space {
            self.nodes.insert(node, NodeSessions::unconfigured(now));
        }
        has_space
    }

    /// Handles the challenges and responses in an authentic datagram, and returns the other frames
    /// that may be passed on. That depends on whether the sender is verified and configured.
    fn handle_frames(
        &mut self,
        sender: MemberId,
        arrival: Arrival,
        decoded: Decoded<'_>,
    ) -> Result<Vec<ReceivedFrame>, DropReason> {
        let Some(node) = self.nodes.get_mut(&sender.node) else { return Ok(Vec::new()) };
        let is_unconfigured = node.is_unconfigured();
        let Some((session, response_limit)) = node.get_with_response_limit(&sender) else {
            return Ok(Vec::new());
        };
        let old_timer = session.next_challenge_at();
        let address = session.record_arrival(arrival);
        let arrival = Arrival { address, ..arrival };

        let mut received = Vec::with_capacity(decoded.frames.len());
        let mut reply = Vec::new();
        for frame in decoded.frames {
            match frame {
                Frame::Challenge(Challenge { nonce }) => {
                    if response_limit.allow(arrival.now) {
                        reply.push(Frame::ChallengeResponse(ChallengeResponse { nonce }));
                    }
                }
                Frame::ChallengeResponse(ChallengeResponse { nonce }) => {
                    // A *hello*, with which a node announces itself, is held back until its sender
                    // is verified.
                    let max_age = self.timing.held_hello_max();
                    let held_hello = session.on_challenge_response(arrival, nonce, max_age);
                    received.extend(held_hello);
                }
                frame => session.accept_frame(self.me, arrival, frame, &mut received),
            }
        }
        // A frame that is too long for one datagram arrives in parts.
        for part in &decoded.parts {
            if let Some(frame) = session.assemble(arrival.lane, arrival.decoder, part)? {
                session.accept_frame(self.me, arrival, frame, &mut received);
            }
        }

        // Challenge the sender if it is still unverified, and move or cancel its timer.
        let interval = self.timing.challenge_interval();
        if let Some(nonce) =
            session.challenge_if_due(arrival.now, interval, ChallengeCause::Datagram)
        {
            reply.push(Frame::Challenge(Challenge { nonce }));
        }
        let new_timer = session.next_challenge_at();
        if new_timer != old_timer {
            if let Some(at) = new_timer {
                self.challenge_timers.insert((at, sender));
            }
            if let Some(at) = old_timer {
                self.challenge_timers.remove(&(at, sender));
            }
        }

        if sender.node == self.me.node {
            // Either another machine runs with this node's id, or someone replays an earlier
            // incarnation of this node. Only a running machine can be verified. It may
            // reject this node, but its other frames never reach the engine.
            if session.is_verified() {
                let kind = UnknownSenderKind::SameNodeId;
                self.unknown_senders.note(arrival.now, sender, arrival.address, kind);
            }
            received.retain(|received| matches!(received.frame, Frame::Reject(_)));
        }
        if is_unconfigured {
            let kind = UnknownSenderKind::NotConfigured;
            self.unknown_senders.note(arrival.now, sender, arrival.address, kind);
            // This node's configuration may be the outdated one. So the engine gets the frames
            // which can show that nodes with another configuration have quorum.
            received.retain(|received| {
                matches!(
                    received.frame,
                    Frame::Hello(_) | Frame::Configuration(_) | Frame::Reject(_)
                )
            });
        }

        if !reply.is_empty() {
            self.send(arrival.address, sender.node, &reply);
        }
        Ok(received)
    }

    /// Seals and queues challenges and responses, unless the queue is full.
    fn send(&mut self, address: SocketAddr, node: NodeId, frames: &[Frame]) {
        if self.queued_datagrams.len() < QUEUED_DATAGRAMS_MAX {
            let to = Destination::Unicast(address);
            let datagrams = self.seal(to, Some(node), Lane::Control, frames);
            self.queued_datagrams.extend(datagrams);
        }
    }
}

fn lane_from_number(number: u8) -> Option<Lane> {
    [Lane::Control, Lane::Data].into_iter().find(|lane| lane_number(*lane) == number)
}

/// The number of the lane in the header and in the derivation of keys.
const fn lane_number(lane: Lane) -> u8 {
    match lane {
        Lane::Control => 0,
        Lane::Data => 1,
    }
}
