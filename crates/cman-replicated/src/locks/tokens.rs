//! Keeps new fencing tokens above those that absent nodes may have granted (LK-14).
//!
//! Each grant of a lock has a *fencing token*, which must be higher than all earlier ones. A token
//! begins with the *epoch*, the number of its view, so tokens grow as long as epochs do. But quorum
//! can pass to a node that has missed the latest views. For example, n1 runs alone for a while and
//! dies, and an operator then declares it off so that n2 can start. n2 does not know which epoch n1
//! had reached.
//!
//! The only thing that the two share is the wall clock, so two rules tie the epochs to it:
//!
//! 1. While a node is absent, nobody grants a lock in an epoch that is more than a margin ahead of
//!    the wall clock, counted in seconds.
//! 2. A node that may have missed views moves on to the epoch "clock plus margin" before it grants
//!    a lock. That epoch is the *floor*.

use cman_types::{Epoch, Instant, NodeId, NodeSet, View};
use core::time::Duration;

/// How far an epoch may be ahead of the wall clock without delaying a grant.
const MARGIN_SECONDS: u64 = 60;
/// The longest wait for the clock. If an epoch is even further ahead, some clock is wrong, and
/// grants do not wait at all, because a wrong clock must not stop the services.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Decides in which epochs this node may grant locks.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct TokenFloor {
    /// The last reading of the wall clock: when it was taken, and its value in seconds.
    clock: Option<(Instant, u64)>,
    members: NodeSet,
    /// Whether this node is the coordinator, and so can start a view with a higher epoch.
    is_coordinator: bool,
    /// Whether the members have a node in common with every earlier quorum.
    pub(crate) is_majority: bool,
    /// Whether nodes can have quorum without being such a majority.
    pub(crate) has_tie_breaker: bool,
    /// Whether this daemon has set a floor before.
    has_been_exclusive: bool,
    /// Whether this node can be sure that no other partition can grant locks.
    is_exclusive: bool,
    /// The lowest epoch whose tokens are above all those that absent nodes may have granted.
    floor: Epoch,
}

impl TokenFloor {
    pub(crate) const fn set_clock(&mut self, now: Instant, wall_seconds: u64) {
        self.clock = Some((now, wall_seconds));
    }

    pub(crate) fn on_view(&mut self, view: &View, me: NodeId) {
        self.members = view.nodes().collect();
        self.is_coordinator = view.id.coordinator.node == me;
    }

    /// Sets the floor at the moment when this partition becomes the only one that can grant locks.
    /// `working` are the nodes that may have held locks.
    pub(super) fn set_exclusive(&mut self, now: Instant, is_exclusive: bool, working: &NodeSet) {
        let becomes_exclusive = is_exclusive && !self.is_exclusive;
        self.is_exclusive = is_exclusive;
        if !becomes_exclusive {
            return;
        }

        let Some((read_at, seconds)) = self.clock else { return };
        let clock = Epoch(seconds + now.since(read_at).as_secs());
        // A sole survivor runs ahead of the clock, and needs no working disk. So after a start, its
        // epoch may be known to nobody.
        let is_first = !core::mem::replace(&mut self.has_been_exclusive, true);
        self.floor = if is_first && self.has_tie_breaker {
            clock.plus(MARGIN_SECONDS)
        } else if self.has_all(working) {
            // Every node that can have granted a lock is here, and has contributed its epoch.
            Epoch(0)
        } else if self.is_majority {
            // A majority shares a node with every earlier quorum, and that node has brought the
            // epoch along. So it needs no margin.
            clock
        } else {
            clock.plus(MARGIN_SECONDS)
        };
    }

    fn has_all(&self, nodes: &NodeSet) -> bool {
        nodes.iter().all(|node| self.members.contains(node))
    }

    /// Until when grants have to wait because `epoch` is too far ahead of the wall clock; `None` if
    /// they need not wait. This is rule 1.
    pub(super) fn wait_end(
        &self,
        now: Instant,
        epoch: Epoch,
        working: &NodeSet,
    ) -> Option<Instant> {
        let (read_at, seconds) = self.clock?;
        // The excess is as of the reading of the clock, which has run on since.
        let seconds_too_far_ahead = epoch.0.checked_sub(seconds + MARGIN_SECONDS)?;
        let wait = Duration::from_secs(seconds_too_far_ahead).saturating_sub(now.since(read_at));

        let must_wait = !wait.is_zero() && wait <= WAIT_MAX && !self.has_all(working);
        must_wait.then(|| now + wait)
    }

    /// The floor, if the `present` epoch is below it and this node has to start a new view. This is
    /// rule 2.
    pub(super) fn needed_epoch(&self, present: Epoch) -> Option<Epoch> {
        (self.is_coordinator && self.is_exclusive && present < self.floor).then_some(self.floor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_quorum_of_a_pair_skips_the_epochs_that_a_survivor_may_not_have_stored() {
        let pair: NodeSet = (1..=2).filter_map(NodeId::new).collect();
        let mut floor =
            TokenFloor { members: pair.clone(), has_tie_breaker: true, ..TokenFloor::default() };
        floor.set_clock(Instant::ZERO, 1000);

        floor.set_exclusive(Instant::ZERO, true, &pair);
        assert_eq!(floor.floor, Epoch(1060));

        floor.set_exclusive(Instant::ZERO, false, &pair);
        floor.set_exclusive(Instant::ZERO, true, &pair);
        assert_eq!(floor.floor, Epoch(0));
    }

    #[test]
    fn grants_wait_for_the_clock_only_if_a_node_is_absent_and_the_wait_is_short() {
        let nodes = |count| (1..=count).filter_map(NodeId::new).collect::<NodeSet>();
        let at = |second| Instant::ZERO + Duration::from_secs(second);
        let mut floor = TokenFloor { members: nodes(2), ..TokenFloor::default() };
        let wall_seconds = 1000;
        floor.set_clock(at(0), wall_seconds);

        // The third of three nodes is absent. At second 10 the clock reads 1010, so with the margin
        // it permits epochs up to 1070.
        assert_eq!(floor.wait_end(at(10), Epoch(1070), &nodes(3)), None);
        assert_eq!(floor.wait_end(at(10), Epoch(1075), &nodes(3)), Some(at(15)));

        assert_eq!(floor.wait_end(at(10), Epoch(1075), &nodes(2)), None, "no node is absent");
        assert_eq!(floor.wait_end(at(10), Epoch::MAX, &nodes(3)), None, "a clock is wrong");
    }
}
