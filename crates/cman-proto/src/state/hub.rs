//! The state of the members, recorded by a hub. A hub is the coordinator, or a deputy that acts for
//! it.

use cman_types::{Instant, MemberId, NodeSet, View};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// The state of a hub.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Hub {
    /// This node is a deputy and acts for a silent coordinator.
    pub acting: bool,
    pub since: Instant,
    pub next_heartbeat: Instant,
    /// When the hub must check for silent members again, at the latest.
    pub check_at: Instant,
    pub next_hello: Instant,
    /// Number of hellos sent.
    pub hellos: u32,
    /// When the newest frame of any member arrived.
    pub last_received: Instant,
    /// The end of the last gap in which it received no member.
    pub receives_since: Instant,
    /// All other members. For an acting hub without the coordinator.
    pub members: BTreeMap<MemberId, HubMember>,
    /// The members whose snapshot for the state transfer is late (G-24).
    pub unsynced: NodeSet,
    /// It runs while members lag.
    pub reception_test: Option<ReceptionTest>,
}

/// A coordinator tests whether messages reach it, before it evicts lagging members.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ReceptionTest {
    /// Of its probes.
    pub nonce: u64,
    /// The members that have not answered.
    pub unheard: BTreeSet<MemberId>,
    /// How often the probes were sent.
    pub probes: u32,
    /// Enough members have answered.
    pub passed: bool,
    /// When it evicts if the test is passed; otherwise when it probes again or gives up.
    pub due: Instant,
}

/// Identifies a reply between a member and a hub: the number of the heartbeat that it answers, and
/// how often that one was answered before. It grows with each reply, except that all replies to the
/// same heartbeat from the 256th on share an id.
pub(crate) type ReplyId = (u64, u8);

/// The state of a member, recorded by a hub.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct HubMember {
    /// When its newest reply came, directly or through a relay. Shifted after an own stall.
    pub last_received: Instant,
    /// When its newest direct reply came.
    pub last_direct: Instant,
    /// The latest moment at which it certainly ran. Never shifted.
    pub evidence: Option<Instant>,
    /// Its newest reply; `None` if none came in this view.
    pub newest_reply: Option<ReplyId>,
    /// Whether heartbeats echo that reply: no member has excluded this one since.
    pub is_echoed: bool,
    /// Whether this hub's multicast reaches it; `None` before it has received any heartbeat.
    pub multicast: Option<bool>,
    /// Since when it reports that only unicast arrives.
    pub multicast_lost_since: Option<Instant>,
    /// For a token, only unicast has reached it.
    pub multicast_lost: bool,
    /// The smoothed stall that it reports of itself.
    pub stall: Duration,
    /// Its clients carry state (R-80m).
    pub dirty: bool,
    /// The vote state of this view is on its disk.
    pub votes_stored: bool,
    /// Members that its ballots leave out: its grants give them no lease.
    pub excludes: NodeSet,
    /// Since when it reports that its messages get no sequence numbers.
    pub unordered_since: Option<Instant>,
    /// When an urgent reply of it was last answered.
    pub urgent_answered_at: Instant,
}

impl Hub {
    /// A hub that starts now and sends its first heartbeat at once.
    pub(crate) fn new(now: Instant, me: MemberId, view: &View, acting: bool) -> Self {
        let start = |id: MemberId| (id, HubMember::new(now));
        let members = view.ids().filter(|&id| id != me).map(start).collect();
        Self {
            acting,
            since: now,
            next_heartbeat: now,
            check_at: now,
            next_hello: if acting { Instant::FAR } else { now },
            hellos: 0,
            last_received: now,
            receives_since: now,
            members,
            unsynced: NodeSet::new(),
            reception_test: None,
        }
    }

    /// An echo would give these members a lease that rests on a grant which excludes them.
    pub(crate) fn withhold_echoes(&mut self, excluded: &NodeSet) {
        if !excluded.is_empty() {
            let members = self.members.iter_mut().filter(|(id, _)| excluded.contains(id.node));
            members.for_each(|(_, member)| member.is_echoed = false);
        }
    }

    /// Members of which nothing was received since `limit`.
    pub(crate) fn silent_since(
        &self,
        limit: Instant,
    ) -> impl Iterator<Item = (&MemberId, &HubMember)> {
        self.members.iter().filter(move |(_, member)| member.last_received < limit)
    }
}

impl HubMember {
    /// Whether multicast reaches the member; `None` while a loss may still be chance.
    pub(crate) const fn multicast_passes(&self) -> Option<bool> {
        match (self.multicast, self.multicast_lost) {
            (Some(true), _) => Some(true),
            (_, true) => Some(false),
            _ => None,
        }
    }

    const fn new(now: Instant) -> Self {
        Self {
            last_received: now,
            last_direct: now,
            evidence: None,
            newest_reply: None,
            is_echoed: false,
            multicast: None,
            multicast_lost_since: None,
            multicast_lost: false,
            stall: Duration::ZERO,
            dirty: false,
            votes_stored: false,
            excludes: NodeSet::new(),
            unordered_since: None,
            urgent_answered_at: Instant::ZERO,
        }
    }
}
