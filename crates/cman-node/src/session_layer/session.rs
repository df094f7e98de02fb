//! The state of each incarnation of each node.

use super::{Arrival, ReceivedFrame, drop_counters::DropReason};
use crate::input::Lane;
use cman_crypto::{Cipher, ReplayWindow, Seal};
use cman_types::{Incarnation, Instant, Member, MemberId};
use cman_wire::{Assembly, Decoder, Frame, Header, Part};
use core::{net::SocketAddr, time::Duration};

/// Most incarnations of one node that have a session.
const SESSIONS_MAX: usize = 4;

/// How often an incarnation that fell silent before it answered is challenged again.
const CHALLENGE_RETRIES: u8 = 3;

/// For this time after its first datagram, an incarnation cannot be replaced by an older one.
const REPLACEMENT_DELAY: Duration = Duration::from_secs(1);

/// Challenges of one node that are answered in a second.
const CHALLENGE_RESPONSES_PER_SECOND: u32 = 50;

/// The receiving side of one incarnation on one lane.
#[derive(Debug)]
pub(super) struct IncomingLane {
    /// Keys of the sender, by those of the cluster from which they are derived: usually one.
    seals: Vec<(Option<u8>, Box<dyn Seal>)>,
    pub(super) window: ReplayWindow,
    assembly: Assembly,
}

impl IncomingLane {
    pub(super) fn new() -> Self {
        Self { seals: Vec::new(), window: ReplayWindow::default(), assembly: Assembly::default() }
    }

    /// Opens the sealed part of a datagram. `clear` is its header.
    pub(super) fn open<'a>(
        &mut self,
        header: &Header,
        cipher: &dyn Cipher,
        clear: &[u8],
        sealed: &'a mut [u8],
    ) -> Result<&'a [u8], DropReason> {
        let known = self.seals.iter().position(|(key, _)| *key == header.key);
        let at = known.unwrap_or_else(|| {
            let seal = cipher.derive(header.key, &header.sender, header.lane);
            self.seals.push((header.key, seal));
            self.seals.len() - 1
        });
        let (_, seal) = self.seals.get(at).ok_or(DropReason::Unauthenticated)?;
        seal.open(header.counter, clear, sealed).ok_or(DropReason::Unauthenticated)
    }
}

/// Whether an incarnation has proved that it is alive.
#[derive(Debug)]
enum Trust {
    Unverified {
        /// The number that it must return.
        nonce: u64,
        /// When it may be challenged next.
        again_at: Instant,
        retries_left: u8,
        /// Its newest hello. It is passed on after the verification.
        hello: Option<StoredHello>,
    },
    Verified,
}

/// The newest hello of an incarnation that is not verified yet.
#[derive(Debug)]
struct StoredHello {
    /// The counter of its datagram.
    counter: u64,
    at: Instant,
    frame: Box<ReceivedFrame>,
}

/// One incarnation of another node.
#[derive(Debug)]
pub(super) struct PeerSession {
    id: MemberId,
    pub(super) address: SocketAddr,
    /// Whether a datagram on the first link has shown the address.
    came_on_first_link: bool,
    received_at: Instant,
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
            again_at: now,
            retries_left: CHALLENGE_RETRIES,
            hello: None,
        };
        let mut session = Self {
            id,
            address,
            came_on_first_link: false,
            received_at: now,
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

    /// Forgets what was derived from this key of the cluster.
    fn forget_key(&mut self, key: Option<u8>) {
        for lane in [&mut self.control, &mut self.data].into_iter().flatten() {
            lane.seals.retain(|(known, _)| *known != key);
        }
    }

    /// Records the time and the source of the last datagram. Returns the address of the node. On
    /// further links it is the configured one, which may be outdated. Datagrams to the data
    /// port come from either port, so only those to the control port show which one it is.
    pub(super) fn touch(
        &mut self,
        now: Instant,
        link: u8,
        lane: Lane,
        source: SocketAddr,
    ) -> SocketAddr {
        self.received_at = now;
        if link == 0 || !self.came_on_first_link {
            self.address.set_ip(source.ip());
            if lane == Lane::Control {
                self.address.set_port(source.port());
            }
        }
        self.came_on_first_link |= link == 0;
        self.address
    }

    /// When the incarnation may be challenged next; `None` if it is verified.
    pub(super) const fn challenge_at(&self) -> Option<Instant> {
        match self.trust {
            Trust::Unverified { again_at, .. } => Some(again_at),
            Trust::Verified => None,
        }
    }

    /// The nonce of a challenge to send now, if one is due. `received`: whether the reason is a
    /// datagram, and not silence.
    pub(super) fn challenge(
        &mut self,
        now: Instant,
        patience: Duration,
        received: bool,
    ) -> Option<u64> {
        let Trust::Unverified { nonce, again_at, retries_left, .. } = &mut self.trust else {
            return None;
        };
        if now < *again_at {
            return None;
        }
        *retries_left = if received { CHALLENGE_RETRIES } else { retries_left.checked_sub(1)? };
        *again_at = now + patience;
        Some(*nonce)
    }

    /// Handles a challenge response. If the nonce is ours, the incarnation is verified, and its
    /// last hello is returned, unless it is older than `max_age`. Datagrams that it sealed earlier
    /// and that arrive later are dropped.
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
        if let Some(incoming) = self.lane_mut(arrival.lane) {
            incoming.window.forget_before(arrival.counter);
        }
        let hello = hello.filter(|hello| arrival.now.since(hello.at) <= max_age);
        hello.map(|hello| *hello.frame)
    }

    /// Passes on a frame if the incarnation is verified or the frame proves its own freshness.
    /// Otherwise keeps only the newest hello.
    pub(super) fn accept_frame(
        &mut self,
        me: MemberId,
        arrival: Arrival,
        frame: Frame,
        received: &mut Vec<ReceivedFrame>,
    ) {
        let Arrival { now: at, address, multicast, lane, counter, .. } = arrival;
        let this = ReceivedFrame { from: self.id, address, multicast, lane, frame };
        match &mut self.trust {
            Trust::Verified => received.push(this),
            Trust::Unverified { .. } if names_this_incarnation(&this.frame, &me) => {
                received.push(this)
            }
            Trust::Unverified { hello, .. } => {
                let newer = hello.as_ref().is_none_or(|kept| counter > kept.counter);
                if newer && matches!(this.frame, Frame::Hello(_)) {
                    *hello = Some(StoredHello { counter, at, frame: Box::new(this) });
                }
            }
        }
    }

    /// Adds a part of a long frame and returns the completed frame. Parts of unverified
    /// incarnations are dropped, so that they take no memory.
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
        let whole = incoming.assembly.add(part).map_err(|_| DropReason::Malformed)?;
        let Some((kind, body)) = whole else { return Ok(None) };
        decoder.frame(kind, &body).map_err(|_| DropReason::Malformed)
    }
}

/// Whether the frame names this incarnation of this node with its salt. Then it is fresh, because
/// no other node knew the salt before this node started.
fn names_this_incarnation(frame: &Frame, me: &MemberId) -> bool {
    match frame {
        Frame::Reject(reject) => reject.target == *me,
        _ => false,
    }
}

/// Limits the challenge responses in each second.
#[derive(Debug, Default)]
pub(super) struct Rate {
    second_began: Instant,
    used: u32,
}

impl Rate {
    pub(super) fn allow(&mut self, now: Instant) -> bool {
        if self.second_began + Duration::from_secs(1) <= now {
            *self = Self { second_began: now, used: 0 };
        }
        self.used += 1;
        self.used <= CHALLENGE_RESPONSES_PER_SECOND
    }
}

/// The sessions of one node.
#[derive(Debug, Default)]
pub(super) struct NodeSessions {
    sessions: Vec<PeerSession>,
    answers: Rate,
    /// Since when the node is known, if it is not configured here.
    unconfigured_since: Option<Instant>,
}

impl NodeSessions {
    /// Whether nothing of the node has arrived.
    pub(super) const fn is_silent(&self) -> bool {
        self.sessions.is_empty()
    }

    /// The sessions of a node that holds the cluster's key, but is not configured here.
    pub(super) fn unconfigured(now: Instant) -> Self {
        Self { unconfigured_since: Some(now), ..Self::default() }
    }

    /// Whether the node is configured may change while this one runs.
    pub(super) fn set_configured(&mut self, now: Instant, configured: bool) {
        self.unconfigured_since =
            if configured { None } else { self.unconfigured_since.or(Some(now)) };
    }

    pub(super) const fn is_unconfigured(&self) -> bool {
        self.unconfigured_since.is_some()
    }

    /// Whether the node is not configured here, and sent nothing since `limit`.
    pub(super) fn is_silent_unconfigured(&self, limit: Instant) -> bool {
        let last = self.sessions.iter().map(|session| session.received_at).max();
        self.unconfigured_since.is_some_and(|since| last.unwrap_or(since) < limit)
    }

    /// Forgets what was derived from this key of the cluster.
    pub(super) fn forget_key(&mut self, key: Option<u8>) {
        self.sessions.iter_mut().for_each(|session| session.forget_key(key));
    }

    pub(super) fn get(&self, id: &MemberId) -> Option<&PeerSession> {
        self.sessions.iter().find(|session| session.id == *id)
    }

    pub(super) fn get_mut(&mut self, id: &MemberId) -> Option<&mut PeerSession> {
        self.sessions.iter_mut().find(|session| session.id == *id)
    }

    /// A session, and the limit of challenge responses for its node.
    pub(super) fn get_with_answers(
        &mut self,
        id: &MemberId,
    ) -> Option<(&mut PeerSession, &mut Rate)> {
        let session = self.sessions.iter_mut().find(|session| session.id == *id)?;
        Some((session, &mut self.answers))
    }

    /// Drops silent incarnations if a later one of the same node is active.
    pub(super) fn prune(&mut self, now: Instant, silence: Duration) {
        if self.sessions.len() < 2 {
            return;
        }
        let newest = self.sessions.iter().filter(|s| s.is_verified()).map(|s| s.received_at).max();
        let Some(newest) = newest else { return };
        self.sessions.retain(|s| s.received_at >= newest || s.received_at + silence > now);
    }

    /// Adds a session; returns false if there is no room. Unverified incarnations are replaced
    /// first. A replay of many old incarnations must not displace the one that is being challenged.
    /// So among recently challenged ones the highest incarnation stays. That is the living one,
    /// unless its state was lost *and* its clock was set back; then it succeeds a second later.
    pub(super) fn admit(&mut self, now: Instant, session: PeerSession) -> bool {
        if self.sessions.len() >= SESSIONS_MAX {
            let quorum_status = |s: &PeerSession| -> (bool, Option<Incarnation>, Instant) {
                let protected = s.begun_at + REPLACEMENT_DELAY > now;
                (s.is_verified(), protected.then_some(s.id.incarnation), s.received_at)
            };
            let least = (0..self.sessions.len())
                .min_by_key(|at| self.sessions.get(*at).map(quorum_status))
                .unwrap_or(0);
            let stays = |s: &PeerSession| {
                let (_, protected_as, _) = quorum_status(s);
                !s.is_verified() && protected_as > Some(session.id.incarnation)
            };
            if self.sessions.get(least).is_some_and(stays) {
                return false;
            }
            self.sessions.remove(least);
        }
        self.sessions.push(session);
        debug_assert!(self.sessions.len() <= SESSIONS_MAX, "the number of sessions is bounded");
        true
    }

    /// Marks an incarnation as alive because a view names it.
    pub(super) fn mark_verified(&mut self, now: Instant, member: &Member) {
        if let Some(session) = self.get_mut(&member.id) {
            session.trust = Trust::Verified;
            return;
        }
        let session = PeerSession {
            id: member.id,
            address: member.address,
            came_on_first_link: false,
            received_at: now,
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
