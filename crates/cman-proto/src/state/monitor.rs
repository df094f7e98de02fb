//! What a member records about the *hubs*, the nodes that send it heartbeats.
//!
//! Normally the only hub is the coordinator. If that falls silent, one of the other members, its
//! *deputies*, acts as hub too. A member replies to each hub, and the hub *echoes* the reply in a
//! later heartbeat. Where the direct path is broken, a third member *relays* the frames.
//!
//! A reply usually includes a *promise* to support the hub for a fixed time. The hub has quorum
//! while it holds such promises from a majority.

use cman_quorum::lease::SendTimes;
use cman_types::{Incarnation, Instant, MemberId, NodeId, View};
use cman_wire::frame::Heartbeat;
use core::time::Duration;
use std::collections::BTreeMap;

use super::hub::ReplyId;
use crate::event::Via;

/// A relayed copy of a heartbeat normally arrives just after the direct one. If no direct heartbeat
/// has come for longer than this, the relay is still needed.
const DIRECT_SILENCE_MAX: Duration = Duration::from_millis(50);

/// What a member knows about its connection to the coordinator.
///
/// Silence is measured from `last_received`, `last_direct` and `contact`. If this node is kept from
/// running, these three are moved forward by the length of that stall, so that the coordinator is
/// not blamed for it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct CoordinatorMonitor {
    /// When the coordinator's newest heartbeat came, directly or through a relay.
    pub last_received: Instant,
    /// Like `last_received`, but without relayed heartbeats. It lags if the direct path is broken.
    pub last_direct: Instant,
    /// Like `last_received`, but never moved forward, and `None` before the first heartbeat. It
    /// serves only for status reports, which need the true time.
    pub known_alive_at: Option<Instant>,
    /// When the path last worked in *both* directions: the time at which this node sent the newest
    /// reply that the coordinator has echoed. This decides whether the coordinator counts as dead.
    pub contact: Instant,
    /// This node's rank among the deputies: rank 0 acts first. `None` at the coordinator.
    pub deputy_rank: Option<u32>,
    /// When this node last needed a relay.
    pub relay_needed_at: Instant,
    /// When each member last had trouble reaching the coordinator. For another member, that is when
    /// it asked for a relay. For this node, it is also when it depended on a relay.
    pub troubled_at: BTreeMap<NodeId, Instant>,
    /// How long after a heartbeat of the coordinator this node sends its reply.
    pub reply_delay: Duration,
    /// When the next reply is due.
    pub next_reply: Instant,
    /// When this node may ask for relays to the coordinator again.
    pub next_relay_request: Instant,
    /// The hubs that sent heartbeats in this view.
    pub hubs: BTreeMap<MemberId, HubState>,
}

/// The state of a hub, recorded by a member.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct HubState {
    /// The id of the next reply: the number of the newest heartbeat, and how often it was answered.
    pub next_id: ReplyId,
    /// When the newest replies to it were sent.
    pub reply_times: SendTimes<ReplyId>,
    /// When its newest heartbeat was received.
    pub received: Instant,
    /// When its first heartbeat came.
    pub first_received: Instant,
    /// When its newest multicast heartbeat came.
    pub multicast: Option<Instant>,
    /// When its newest unicast heartbeat came.
    pub unicast: Option<Instant>,
    /// When this node last replied to it.
    pub replied_at: Instant,
    /// What the heartbeat that arrived last said about this node's replies.
    pub reception: Reception,
    /// When this node may ask for relays to it again, if it is a deputy. The requests for relays to
    /// the coordinator have a timer of their own. With a shared one, they would keep these from
    /// being sent.
    pub next_relay_request: Instant,
}

/// What a hub reports of the replies of this node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Reception {
    /// They are late.
    pub late: bool,
    /// They arrive only through relays.
    pub relayed: bool,
}

impl Reception {
    pub(crate) fn of(me: NodeId, heartbeat: &Heartbeat) -> Self {
        Self { late: heartbeat.late.contains(me), relayed: heartbeat.relayed.contains(me) }
    }

    pub(crate) fn is_direct(self) -> bool {
        !self.late && !self.relayed
    }
}

impl CoordinatorMonitor {
    /// A monitor that starts with the installation of a view. The coordinator was in contact just
    /// before.
    pub(crate) fn new(now: Instant, me: MemberId, view: &View) -> Self {
        let rank = deputies(view).iter().position(|&id| id == me);
        Self {
            deputy_rank: rank.and_then(|rank| u32::try_from(rank).ok()),
            last_received: now,
            last_direct: now,
            known_alive_at: None,
            contact: now,
            relay_needed_at: Instant::ZERO,
            troubled_at: BTreeMap::new(),
            reply_delay: Duration::ZERO,
            next_reply: now,
            next_relay_request: now,
            hubs: BTreeMap::new(),
        }
    }

    /// The members that have needed a relay to the coordinator since that time.
    pub(crate) fn troubled_since(&self, since: Instant) -> impl Iterator<Item = NodeId> {
        self.troubled_at.iter().filter(move |(_, at)| **at > since).map(|(&node, _)| node)
    }

    /// Records a heartbeat of the coordinator. If it echoes a reply of this node, `echoed` is when
    /// that reply was sent, and the path worked in both directions at that time.
    pub(crate) fn record_heartbeat(
        &mut self,
        arrived_at: Instant,
        via: Via,
        reception: Reception,
        echoed: Option<Instant>,
    ) {
        self.last_received = self.last_received.max(arrived_at);
        self.known_alive_at = self.known_alive_at.max(Some(arrived_at));
        let relayed = matches!(via, Via::Relay(_));
        if !relayed {
            self.last_direct = self.last_direct.max(arrived_at);
        }

        let is_only_relayed = relayed && arrived_at.since(self.last_direct) > DIRECT_SILENCE_MAX;
        if !reception.is_direct() || is_only_relayed {
            self.relay_needed_at = arrived_at;
        }
        self.contact = self.contact.max(echoed.unwrap_or(Instant::ZERO));
    }
}

impl HubState {
    /// A hub whose first heartbeat of this view came now.
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            next_id: (0, 0),
            reply_times: SendTimes::default(),
            received: now,
            first_received: now,
            multicast: None,
            unicast: None,
            replied_at: Instant::ZERO,
            reception: Reception::default(),
            next_relay_request: now,
        }
    }

    /// Whether the hub's multicast arrives; `None` until a multicast heartbeat came, or `timeout`
    /// has passed since the first heartbeat.
    pub(crate) fn multicast_passes(&self, now: Instant, timeout: Duration) -> Option<bool> {
        let passes = self.multicast.is_some_and(|at| now.since(at) <= timeout);
        (passes || now.since(self.first_received) > timeout).then_some(passes)
    }

    /// Records a heartbeat of this hub. Returns whether it is newer than all before.
    pub(crate) fn record_heartbeat(&mut self, now: Instant, via: Via, number: u64) -> bool {
        match via {
            Via::Multicast => self.multicast = Some(now),
            Via::Unicast => self.unicast = Some(now),
            Via::Relay(_) => {}
        }
        let is_newer = number > self.next_id.0;
        if is_newer {
            self.next_id = (number, 0);

            // This node's promise to support the hub lasts for a fixed time from here. The frame
            // may have waited in the socket, but that only makes the promise last longer, which is
            // safe.
            self.received = now;
        }
        is_newer
    }

    /// Records that a reply is sent to this hub now, and returns its id.
    pub(crate) fn record_reply(&mut self, now: Instant) -> ReplyId {
        let id = self.next_id;
        self.replied_at = now;
        self.reply_times.record(id, now);
        self.next_id.1 = id.1.saturating_add(1);
        id
    }
}

/// The members in the order in which they act for the coordinator: the one that has run longest
/// first.
pub(crate) fn deputies(view: &View) -> Vec<MemberId> {
    let mut ids: Vec<MemberId> = view.ids().filter(|&id| id != view.id.coordinator).collect();
    ids.sort_unstable_by_key(seniority);
    ids
}

/// Sort key of the deputies: the lowest acts first.
pub(crate) const fn seniority(id: &MemberId) -> (Incarnation, NodeId) {
    (id.incarnation, id.node)
}
