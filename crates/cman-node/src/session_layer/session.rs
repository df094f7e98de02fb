//! What this node knows about each sender of datagrams.
//!
//! An *incarnation* is one run of a node's daemon, identified by a [`MemberId`]. Its first
//! authentic datagram starts a [`PeerSession`]. That datagram could be a recording of a daemon that
//! has long ended, so the session begins *unverified*: this node sends a challenge with a random
//! nonce, and drops the incarnation's frames until the nonce comes back.
//!
//! There are two exceptions. The newest *hello*, with which a node announces itself, is held back
//! and delivered after the response, so that joining need not wait for the next one. And a
//! rejection of this node's present incarnation passes at once, as it cannot be an old recording.
//!
//! Restarts and replays can give one node several sessions. [`NodeSessions`] limits their number.

use super::{Arrival, FIRST_LINK, ReceivedFrame, drop_counters::DropReason};
use crate::input::Lane;
use cman_crypto::{Cipher, ReplayWindow, Seal};
use cman_types::{Incarnation, Instant, Member, MemberId};
use cman_wire::{Assembly, Decoder, Frame, Header, Part};
use core::{net::SocketAddr, time::Duration};

/// The maximum number of sessions for one node.
const SESSIONS_MAX: usize = 4;

/// How many more challenges an incarnation gets if it falls silent without having answered.
const CHALLENGE_RETRIES: u8 = 3;

/// For this long, a new unverified session cannot be evicted to make room for an earlier
/// incarnation. See [`NodeSessions::admit`].
const EVICTION_PROTECTION: Duration = Duration::from_secs(1);

/// How many challenges of one node are answered per second.
const CHALLENGE_RESPONSES_PER_SECOND: u32 = 50;

/// The state for receiving from one incarnation on one lane, that is, on the control or data port.
#[derive(Debug)]
pub(super) struct IncomingLane {
    /// A cache of the sender's keys, each with the id of the cluster key from which it is derived.
    /// There is usually just one.
    seals: Vec<(Option<u8>, Box<dyn Seal>)>,
    pub(super) window: ReplayWindow,
    /// Collects the parts of frames that are too long for one datagram.
    pub(super) assembly: Assembly,
}

impl IncomingLane {
    pub(super) fn new() -> Self {
        Self { seals: Vec::new(), window: ReplayWindow::default(), assembly: Assembly::default() }
    }

    /// Authenticates a datagram, and decrypts its `sealed` part. `clear` is the encoded header.
    pub(super) fn open<'a>(
        &mut self,
        header: &Header,
        cipher: &dyn Cipher,
        clear: &[u8],
        sealed: &'a mut [u8],
    ) -> Result<&'a [u8], DropReason> {
        let cached = self.seals.iter().position(|(key, _)| *key == header.key);
        let index = cached.unwrap_or_else(|| {
            let seal = cipher.derive(header.key, &header.sender, header.lane);
            self.seals.push((header.key, seal));
            self.seals.len() - 1
        });
        let (_, seal) = self.seals.get(index).ok_or(DropReason::Unauthenticated)?;
        seal.open(header.counter, clear, sealed).ok_or(DropReason::Unauthenticated)
    }
}

/// Whether an incarnation has proved that it is alive.
#[derive(Debug)]
enum Trust {
    Unverified {
        /// The random number that the incarnation must send back.
        nonce: u64,
        next_challenge_at: Instant,
        retries_left: u8,
        hello: Option<StoredHello>,
    },
    Verified,
}

/// Why this node considers sending a challenge.
#[derive(Clone, Copy)]
pub(super) enum ChallengeCause {
    /// The incarnation has sent another datagram.
    Datagram,
    /// The previous challenge is still unanswered.
    Timeout,
}

/// The newest hello of an incarnation that is not verified yet.
#[derive(Debug)]
struct StoredHello {
    /// The counter of its datagram, which shows which of two hellos was sent later.
    counter: u64,
    received_at: Instant,
    frame: Box<ReceivedFrame>,
}

/// The session with one incarnation of another node.
#[derive(Debug)]
pub(super) struct PeerSession {
    id: MemberId,
    /// The address of the incarnation's control port.
    pub(super) address: SocketAddr,
    seen_on_first_link: bool,
    last_received_at: Instant,
    begun_at: Instant,
    trust: Trust,
    control: Option<Box<IncomingLane>>,
    data: Option<Box<IncomingLane>>,
}

impl PeerSession {
    /// Starts a session with the first authentic datagram of an incarnation.
    pub(super) fn new(
        now: Instant,
        id: MemberId,
        address: SocketAddr,
        nonce: u64,
        lane: Lane,
        incoming: IncomingLane,
    ) -> Self {
        let trust = Trust::Unverified {
            nonce,
            next_challenge_at: now,
            retries_left: CHALLENGE_RETRIES,
            hello: None,
        };
        let mut session = Self {
            id,
            address,
            seen_on_first_link: false,
            last_received_at: now,
            begun_at: now,
            trust,
            control: None,
            data: None,
        };
        *session.lane_mut(lane) = Some(Box::new(incoming));
        session
    }

    pub(super) const fn is_verified(&self) -> bool {
        matches!(self.trust, Trust::Verified)
    }

    const fn lane_mut(&mut self, lane: Lane) -> &mut Option<Box<IncomingLane>> {
        match lane {
            Lane::Control => &mut self.control,
            Lane::Data => &mut self.data,
        }
    }

    pub(super) fn incoming(&mut self, lane: Lane) -> &mut IncomingLane {
        self.lane_mut(lane).get_or_insert_with(|| Box::new(IncomingLane::new()))
    }

    /// Drops the cached keys that were derived from the cluster key with this id.
    fn forget_key(&mut self, key: Option<u8>) {
        for lane in [&mut self.control, &mut self.data].into_iter().flatten() {
            lane.seals.retain(|(cached, _)| *cached != key);
        }
    }

    /// Records the time and the source of an authentic datagram. Returns the incarnation's address.
    pub(super) fn record_arrival(&mut self, arrival: Arrival) -> SocketAddr {
        self.last_received_at = arrival.now;

        // Nodes may be connected by several networks, called links, and a node's address is the one
        // on the first link. For a datagram on another link, the caller passes the sender's
        // configured address instead. That may be outdated, so it is used only until a datagram has
        // come on the first link.
        let is_first_link = arrival.link == FIRST_LINK;
        if is_first_link || !self.seen_on_first_link {
            self.address.set_ip(arrival.address.ip());
            // A datagram of the data lane may come from either port of the sender.
            if arrival.lane == Lane::Control {
                self.address.set_port(arrival.address.port());
            }
        }
        self.seen_on_first_link |= is_first_link;
        self.address
    }

    /// Returns when the incarnation may be challenged next, or `None` if it is verified.
    pub(super) const fn next_challenge_at(&self) -> Option<Instant> {
        match self.trust {
            Trust::Unverified { next_challenge_at, .. } => Some(next_challenge_at),
            Trust::Verified => None,
        }
    }

    /// Returns the nonce if a challenge is to be sent now. Challenges are at least `interval`
    /// apart, and stop after a few retries unless the incarnation keeps sending.
    pub(super) fn challenge_if_due(
        &mut self,
        now: Instant,
        interval: Duration,
        cause: ChallengeCause,
    ) -> Option<u64> {
        let Trust::Unverified { nonce, next_challenge_at, retries_left, .. } = &mut self.trust
        else {
            return None;
        };
        if now < *next_challenge_at {
            return None;
        }

        *retries_left = match cause {
            ChallengeCause::Datagram => CHALLENGE_RETRIES,
            ChallengeCause::Timeout => retries_left.checked_sub(1)?,
        };
        *next_challenge_at = now + interval;
        Some(*nonce)
    }

    /// Verifies the incarnation if `answer` is the right nonce, and then returns its stored hello.
    ///
    /// A hello that has waited for longer than `max_age` is dropped, because it describes a state
    /// that the sender may have left.
    pub(super) fn on_challenge_response(
        &mut self,
        arrival: Arrival,
        answer: u64,
        max_age: Duration,
    ) -> Option<ReceivedFrame> {
        let Trust::Unverified { nonce, hello, .. } = &mut self.trust else { return None };
        if answer != *nonce {
            return None;
        }
        let hello = hello.take();
        self.trust = Trust::Verified;

        // Datagrams that were sent before the response may be old recordings, so they count as
        // replays from now on.
        if let Some(incoming) = self.lane_mut(arrival.lane) {
            incoming.window.forget_before(arrival.counter);
        }

        let hello = hello.filter(|hello| arrival.now.since(hello.received_at) <= max_age);
        hello.map(|hello| *hello.frame)
    }

    /// Appends a frame to `accepted` if the incarnation is verified, or if the frame cannot be an
    /// old recording. Otherwise stores the frame if it is the newest hello, or drops it.
    pub(super) fn accept_frame(
        &mut self,
        me: MemberId,
        arrival: Arrival,
        frame: Frame,
        accepted: &mut Vec<ReceivedFrame>,
    ) {
        let Arrival { now, address, multicast, lane, counter, .. } = arrival;
        let received = ReceivedFrame { from: self.id, address, multicast, lane, frame };
        match &mut self.trust {
            Trust::Verified => accepted.push(received),
            Trust::Unverified { .. } if is_rejection_of(&received.frame, &me) => {
                accepted.push(received)
            }
            Trust::Unverified { hello, .. } => {
                let is_newer = hello.as_ref().is_none_or(|stored| counter > stored.counter);
                if is_newer && matches!(received.frame, Frame::Hello(_)) {
                    *hello =
                        Some(StoredHello { counter, received_at: now, frame: Box::new(received) });
                }
            }
        }
    }

    /// Adds a part of a long frame, and returns the frame if it is now complete. Parts from an
    /// unverified incarnation are dropped, so that replays cannot use up memory.
    pub(super) fn assemble(
        &mut self,
        lane: Lane,
        decoder: Decoder,
        part: &Part<'_>,
    ) -> Result<Option<Frame>, DropReason> {
        if !self.is_verified() {
            return Ok(None);
        }
        let Some(incoming) = self.lane_mut(lane) else { return Ok(None) };
        let complete = incoming.assembly.add(part).map_err(|_| DropReason::Malformed)?;
        let Some((kind, body)) = complete else { return Ok(None) };
        decoder.frame(kind, &body).map_err(|_| DropReason::Malformed)
    }
}

/// Whether the frame rejects this very incarnation of this node. Such a frame cannot be an old
/// recording, because `me` contains a random salt that nobody knew before this daemon started.
fn is_rejection_of(frame: &Frame, me: &MemberId) -> bool {
    match frame {
        Frame::Reject(reject) => reject.target == *me,
        _ => false,
    }
}

/// Limits how many challenges of one node are answered per second.
#[derive(Debug, Default)]
pub(super) struct ResponseLimit {
    second_began: Instant,
    used: u32,
}

impl ResponseLimit {
    pub(super) fn allow(&mut self, now: Instant) -> bool {
        if self.second_began + Duration::from_secs(1) <= now {
            *self = Self { second_began: now, used: 0 };
        }
        self.used += 1;
        self.used <= CHALLENGE_RESPONSES_PER_SECOND
    }
}

/// The session with the lowest rank is evicted first. The fields are compared in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct EvictionRank {
    is_verified: bool,
    /// The incarnation number while the session is younger than [`EVICTION_PROTECTION`], and
    /// `None` afterwards, which ranks lower.
    protected_incarnation: Option<Incarnation>,
    last_received_at: Instant,
}

impl EvictionRank {
    fn of(session: &PeerSession, now: Instant) -> Self {
        let is_young = session.begun_at + EVICTION_PROTECTION > now;
        Self {
            is_verified: session.is_verified(),
            protected_incarnation: is_young.then_some(session.id.incarnation),
            last_received_at: session.last_received_at,
        }
    }
}

/// The sessions with all known incarnations of one node.
#[derive(Debug, Default)]
pub(super) struct NodeSessions {
    sessions: Vec<PeerSession>,
    response_limit: ResponseLimit,
    /// If the node is not in this node's configuration: when it appeared, or was removed from it.
    unconfigured_since: Option<Instant>,
}

impl NodeSessions {
    pub(super) const fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Creates the entry for a node that has the cluster's key, but is not configured here.
    pub(super) fn unconfigured(now: Instant) -> Self {
        Self { unconfigured_since: Some(now), ..Self::default() }
    }

    pub(super) fn set_configured(&mut self, now: Instant, configured: bool) {
        self.unconfigured_since =
            if configured { None } else { self.unconfigured_since.or(Some(now)) };
    }

    pub(super) const fn is_unconfigured(&self) -> bool {
        self.unconfigured_since.is_some()
    }

    pub(super) fn is_unconfigured_and_silent_since(&self, cutoff: Instant) -> bool {
        let last_received_at = self.sessions.iter().map(|session| session.last_received_at).max();
        self.unconfigured_since.is_some_and(|since| last_received_at.unwrap_or(since) < cutoff)
    }

    pub(super) fn forget_key(&mut self, key: Option<u8>) {
        for session in &mut self.sessions {
            session.forget_key(key);
        }
    }

    pub(super) fn get(&self, id: &MemberId) -> Option<&PeerSession> {
        self.sessions.iter().find(|session| session.id == *id)
    }

    pub(super) fn get_mut(&mut self, id: &MemberId) -> Option<&mut PeerSession> {
        self.sessions.iter_mut().find(|session| session.id == *id)
    }

    pub(super) fn get_with_response_limit(
        &mut self,
        id: &MemberId,
    ) -> Option<(&mut PeerSession, &mut ResponseLimit)> {
        let session = self.sessions.iter_mut().find(|session| session.id == *id)?;
        Some((session, &mut self.response_limit))
    }

    /// Drops each session that has been silent for `timeout`, provided that a verified incarnation
    /// of the same node was heard more recently.
    pub(super) fn prune(&mut self, now: Instant, timeout: Duration) {
        if self.sessions.len() < 2 {
            return;
        }
        let verified = self.sessions.iter().filter(|session| session.is_verified());
        let Some(latest) = verified.map(|session| session.last_received_at).max() else { return };
        self.sessions.retain(|session| {
            session.last_received_at >= latest || session.last_received_at + timeout > now
        });
    }

    /// Adds a session, and evicts another one if there is no room. Returns `false` if the new
    /// session is refused instead.
    ///
    /// An attacker could replay many old incarnations in order to evict the running one before it
    /// has answered its challenge. So for its first second, an unverified session does not give way
    /// to a lower incarnation number. The running incarnation has the highest number, unless its
    /// node has lost its stored state *and* had its clock set back. In that case it is admitted
    /// once the protection of the replayed sessions has ended.
    pub(super) fn admit(&mut self, now: Instant, session: PeerSession) -> bool {
        if self.sessions.len() >= SESSIONS_MAX {
            let ranks = self.sessions.iter().map(|other| EvictionRank::of(other, now));
            if let Some((index, lowest)) = ranks.enumerate().min_by_key(|(_, rank)| *rank) {
                let is_protected = lowest
                    .protected_incarnation
                    .is_some_and(|other| other > session.id.incarnation);
                if is_protected && !lowest.is_verified {
                    return false;
                }
                self.sessions.remove(index);
            }
        }

        self.sessions.push(session);
        debug_assert!(self.sessions.len() <= SESSIONS_MAX, "the number of sessions is bounded");
        true
    }

    /// Verifies an incarnation without a challenge, because a verified node lists it as a member.
    pub(super) fn mark_verified(&mut self, now: Instant, member: &Member) {
        if let Some(session) = self.get_mut(&member.id) {
            session.trust = Trust::Verified;
            return;
        }
        let session = PeerSession {
            id: member.id,
            address: member.address,
            seen_on_first_link: false,
            last_received_at: now,
            begun_at: now,
            trust: Trust::Verified,
            control: None,
            data: None,
        };
        self.admit(now, session);
    }

    pub(super) fn forget_others(&mut self, id: &MemberId) {
        self.sessions.retain(|session| session.id == *id);
    }

    pub(super) fn forget(&mut self, id: &MemberId) {
        self.sessions.retain(|session| session.id != *id);
    }
}
