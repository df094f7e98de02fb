//! When a member stands in for a silent coordinator, and when it steps back.
//!
//! The coordinator's heartbeats renew the leases of all members. If it dies, those leases would
//! expire before the token timeout allows a new view, and a healthy majority would lose quorum. So
//! every other member is a *deputy*, which can *act*: send the heartbeats in the coordinator's
//! place, in the same view. A node that sends heartbeats is called a *hub*.
//!
//! Suppose that the coordinator n1 dies, and the deputies are ranked n2, n3. A third of a token
//! timeout after its last *contact*, the last proof that n1 could both hear and reach it, n2 begins
//! to act. n3 would follow a little later, but holds back because it receives n2's heartbeats. If
//! n1 turns out to be alive, n2 stops acting. Otherwise n2 proposes a view without n1.

use cman_types::{Instant, MemberId};
use core::time::Duration;
use tracing::debug;

use crate::{
    engine::Engine,
    state::monitor::{CoordinatorMonitor, seniority},
};

/// After the first deputy, this many follow at intervals of `deputy_step`. That is far enough apart
/// for each to receive the heartbeats of the one before.
const DEPUTIES_SLOW: u32 = 3;
/// After those, this many follow at the shorter intervals of `deputy_step_quick`. They matter only
/// if about half of the cluster dies at once. All later ranks start together with the last of them.
const DEPUTIES_QUICK: u32 = 12;

impl Engine {
    /// Whether it is time for this node to act, and no other deputy does so already.
    pub(super) fn must_act(&self, now: Instant) -> bool {
        let start = self.heartbeats().and_then(|state| self.deputy_start(now, &state.monitor));
        let is_due = start.is_some_and(|start| now >= start);
        is_due && !self.other_deputy_acts(now, self.cfg.timing.late())
    }

    /// When this node should begin to act if the coordinator stays silent, or `None` if it is the
    /// coordinator itself.
    pub(super) fn deputy_start(
        &self,
        now: Instant,
        monitor: &CoordinatorMonitor,
    ) -> Option<Instant> {
        let timing = &self.cfg.timing;
        let rank = monitor.deputy_rank?;
        let slow_steps = rank.min(DEPUTIES_SLOW);
        let quick_steps = (rank - slow_steps).min(DEPUTIES_QUICK);
        let earliest = monitor.contact + timing.deputy_after();
        let by_rank =
            earliest + timing.deputy_step() * slow_steps + timing.deputy_step_quick() * quick_steps;

        // The deputies that rank before this one may still be in contact with the coordinator, and
        // then never act. So if this node has a lease that would expire before its turn, it starts
        // sooner. The ranks beyond the quick ones must not do that, or all members of a large view
        // could begin at once.
        if rank > DEPUTIES_SLOW + DEPUTIES_QUICK || !self.is_quorate(now) {
            return Some(by_rank);
        }
        let by_lease = self.votes.lease.end().before(timing.deputy_lease_margin());
        Some(by_lease.clamp(earliest, by_rank))
    }

    /// Whether a heartbeat of another deputy has arrived within the given time.
    pub(super) fn other_deputy_acts(&self, now: Instant, within: Duration) -> bool {
        let coordinator = self.coordinator();
        let hubs = self.heartbeats().into_iter().flat_map(|heartbeats| &heartbeats.monitor.hubs);
        let mut deputies = hubs.filter(|(id, _)| Some(**id) != coordinator);
        deputies.any(|(_, hub)| now.since(hub.received) <= within)
    }

    /// Called for each heartbeat of another hub. If this node is acting, it stops when the sender
    /// is a deputy that ranks before this one, or is the coordinator and in contact with all
    /// members again.
    pub(super) fn stop_acting_if_replaced(
        &mut self,
        now: Instant,
        from: MemberId,
        is_coordinator: bool,
    ) {
        if !self.acts_as_hub() {
            return;
        }
        let me = self.me();
        let late = self.cfg.timing.late();
        let Some(heartbeats) = self.heartbeats_mut() else { return };

        // Under heavy loss, this node may regain contact by chance while the others do not. If it
        // stopped then, the next deputy would begin too late to save their leases. So it also
        // requires that no other member has recently reported trouble with the coordinator.
        let monitor = &heartbeats.monitor;
        let coordinator_is_back = is_coordinator
            && now.since(monitor.contact) < late
            && monitor.troubled_since(now.before(late)).all(|node| node == me.node);
        let is_senior_deputy = !is_coordinator && seniority(&from) < seniority(&me);
        if coordinator_is_back || is_senior_deputy {
            debug!("acts as hub no longer: node {} does", from.node);
            heartbeats.hub = None;
        }
    }
}
