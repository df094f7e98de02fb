//! What a *hub* records about the other members.
//!
//! The hub is the node that sends heartbeats: the coordinator, or a deputy that acts for it. A
//! member's reply is usually a *grant*, a promise that supports the hub's *lease*, its permission
//! to act. The hub renews a member's lease by *echoing* its reply in a heartbeat. A *stall* is a
//! period in which a node did not run, which must not count as silence of the others.

use cman_types::{Instant, MemberId, NodeSet, View};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Hub {
    /// This node is a deputy and acts for a silent coordinator.
    pub acting: bool,
    pub since: Instant,
    pub next_heartbeat: Instant,
    /// When the hub must check for silent members again, at the latest.
    pub check_at: Instant,
    /// When the coordinator next announces the view to nodes outside it.
    pub next_hello: Instant,
    /// How many of those announcements (*hellos*) it has sent.
    pub hellos: u32,
    /// When the newest frame of any member arrived.
    pub last_received: Instant,
    /// When the hub last began to hear members again after hearing none for a while. The fault may
    /// have been its own, so silence counts from this time.
    pub receives_since: Instant,
    /// All other members. A deputy leaves out the coordinator.
    pub members: BTreeMap<MemberId, HubMember>,
    /// The members that are late in sending their replicated state after a view change (G-24).
    pub unsynced: NodeSet,
    /// Set while some members hold up the delivery of messages.
    pub reception_test: Option<ReceptionTest>,
}

/// If members hold up the delivery of messages, the fault may lie with the coordinator's own port.
/// So before it evicts them, it sends probes to test whether messages reach it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ReceptionTest {
    /// The number that an answer must repeat to count for this test.
    pub nonce: u64,
    /// The members that have not answered.
    pub unheard: BTreeSet<MemberId>,
    /// How often the probes were sent.
    pub probes: u32,
    /// Enough members have answered.
    pub passed: bool,
    /// When the coordinator takes the next step. If the test is passed, that is the eviction.
    /// Otherwise it probes again, or gives up its view.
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
    /// The latest time at which it was certainly alive. A stall of the hub does not move this.
    pub known_alive_at: Option<Instant>,
    /// Its newest reply; `None` if none came in this view.
    pub newest_reply: Option<ReplyId>,
    /// Whether heartbeats echo that reply. They do not if another member has since listed this one
    /// in `excludes`.
    pub is_echoed: bool,
    /// Whether this hub's multicast reaches it; `None` before it has received any heartbeat.
    pub multicast: Option<bool>,
    /// Since when it reports that only unicast arrives.
    pub multicast_lost_since: Option<Instant>,
    /// Whether that has lasted for a whole token timeout.
    pub multicast_lost: bool,
    /// The extra delay that it reports because of its own recent stalls.
    pub stall: Duration,
    /// Whether its programs hold state, such as locks, that must not be merged with the state of
    /// another partition (R-80m).
    pub dirty: bool,
    /// Whether it has written to its disk how votes are counted in this view.
    pub votes_stored: bool,
    /// The members that it is about to leave behind in a view change. Its grants must not be used
    /// to renew their leases.
    pub excludes: NodeSet,
    /// Since when it reports that its messages get no sequence numbers.
    pub unordered_since: Option<Instant>,
    /// When the hub last answered its request for an immediate renewal.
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

    /// Stops echoing the replies of these members, which would renew their leases.
    pub(crate) fn withhold_echoes(&mut self, excluded: &NodeSet) {
        if excluded.is_empty() {
            return;
        }
        for (id, member) in &mut self.members {
            if excluded.contains(id.node) {
                member.is_echoed = false;
            }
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
            known_alive_at: None,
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
