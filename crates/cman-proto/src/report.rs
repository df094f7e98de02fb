//! Read-only questions about the engine, for status commands and for the simulator's checkers.
//!
//! Only the *hub*, the node that sends the heartbeats, hears from all members. Any other member
//! observes just the coordinator. A *ballot* is a proposed view, and a *lease* is a node's
//! permission to act, which rests on the promises of a majority.

use cman_types::{Instant, MemberId, NodeSet, ViewId};
use core::time::Duration;

use crate::{
    engine::Engine,
    state::phase::{Frozen, Phase},
};

/// The state of a member, as this node observes it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct PeerReport {
    /// The latest moment at which the member certainly ran. It is never later than the arrival of
    /// the frame that proves it.
    pub last_evidence: Option<Instant>,
    /// Frames reach the member only through a relay.
    pub relayed: bool,
    /// Whether multicast passes between the member and this node, as unicast does; `None` if that
    /// is unknown, for instance because no direct frame came lately.
    pub multicast: Option<bool>,
    /// The extra delay that the member reports because it was recently kept from running.
    pub stall_delay: Duration,
}

impl Engine {
    /// Whether this node has confirmed a ballot, and installed no view since. The checkers
    /// cannot tell that from the frames, because a proposer confirms its own ballot without sending
    /// one.
    #[must_use]
    pub fn has_confirmed(&self, ballot: ViewId) -> bool {
        self.ballots.pending.iter().any(|pending| pending.propose.ballot == ballot)
    }

    /// The members that have been silent for suspiciously long, but are not yet dead. A
    /// member that is not a hub observes only the coordinator.
    #[must_use]
    pub fn late_members(&self, now: Instant) -> NodeSet {
        let Some(heartbeats) = self.heartbeats() else { return NodeSet::new() };
        let limit = now.before(self.cfg.timing.late());
        let members = heartbeats.hub.iter().flat_map(|hub| hub.silent_since(limit));
        let coordinator =
            self.coordinator().filter(|&id| id != self.me() && heartbeats.monitor.contact < limit);
        members.map(|(&id, _)| id).chain(coordinator).map(|id| id.node).collect()
    }

    /// After the token timeout was lowered: until when leases of the earlier length may run. This
    /// node removes no silent member before then.
    #[must_use]
    pub const fn long_leases_until(&self) -> Instant {
        self.detection.stall.long_leases_until()
    }

    /// The earliest time at which a view without the late members can be installed, as far as this
    /// node knows.
    #[must_use]
    pub fn earliest_removal(&self, now: Instant) -> Instant {
        // If this node has proposed that view already, it may be waiting for their leases to end.
        if let Phase::Frozen(Frozen::Proposer(proposer)) = &self.phase {
            return proposer.plan_held_until.filter(|&at| at < Instant::FAR).unwrap_or(now);
        }

        // Otherwise it is proposed when the longest silence reaches the token timeout.
        let Some(heartbeats) = self.working_heartbeats() else { return now };
        let members = heartbeats.hub.iter().flat_map(|hub| hub.members.values());
        let coordinator_contact = (!self.coordinates()).then_some(heartbeats.monitor.contact);
        let oldest = members.map(|member| member.last_received).chain(coordinator_contact).min();
        oldest.map_or(now, |at| at + self.cfg.timing.token).max(self.long_leases_until())
    }

    /// After a restart or a change of the votes, this node cannot tell whose leases it supported.
    /// Returns for how long that still delays a view that leaves out a member.
    #[must_use]
    pub fn unknown_promise_left(&self, now: Instant) -> Duration {
        self.votes.lease.unknown_promise_left(now)
    }

    /// When this node may begin to support leases after its start.
    #[must_use]
    pub const fn grants_from(&self) -> Instant {
        self.votes.lease.wait_until()
    }

    /// If the quorum device has cast a vote that does not count yet, returns when it will.
    #[must_use]
    pub fn device_counts_from(&self, now: Instant) -> Option<Instant> {
        Some(self.votes.device.due(now)).filter(|&at| at < Instant::FAR)
    }

    /// The members that the ballot under way leaves out, although they have not asked to leave.
    #[must_use]
    pub fn excluded_members(&self) -> NodeSet {
        let Some(propose) = self.phase.proposal() else { return NodeSet::new() };
        let proposed = propose.nodes();
        let members = self.view.iter().flat_map(|view| view.nodes());
        members.filter(|node| !self.is_departing(*node)).collect::<NodeSet>().without(&proposed)
    }

    /// When this node accepted the ballot under way.
    #[must_use]
    pub const fn frozen_since(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Frozen(frozen) => Some(frozen.ballot().since),
            _ => None,
        }
    }

    /// The state of a member of this view. A member that is not a hub observes only the
    /// coordinator.
    #[must_use]
    pub fn peer_report(&self, now: Instant, id: &MemberId) -> PeerReport {
        let Some(heartbeats) = self.working_heartbeats() else { return PeerReport::default() };
        let timing = &self.cfg.timing;
        let monitor = &heartbeats.monitor;
        let late = now.before(timing.late());

        // Without recent direct frames, a lack of multicast says nothing about multicast itself.
        if let Some(member) = heartbeats.hub.as_ref().and_then(|hub| hub.members.get(id)) {
            return PeerReport {
                last_evidence: member.known_alive_at,
                relayed: member.last_direct < late && member.last_received >= late,
                multicast: member.multicast_passes().filter(|_| member.last_direct >= late),
                stall_delay: member.stall,
            };
        }
        if self.coordinator() != Some(*id) {
            return PeerReport::default();
        }
        PeerReport {
            last_evidence: monitor.known_alive_at,
            relayed: monitor.last_direct < late && monitor.last_received >= late,
            multicast: monitor
                .hubs
                .get(id)
                .and_then(|hub| hub.multicast_passes(now, timing.base_token))
                .filter(|_| monitor.last_direct >= late),
            stall_delay: Duration::ZERO,
        }
    }
}
