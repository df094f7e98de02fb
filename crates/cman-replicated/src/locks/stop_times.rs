//! The longer wait for services whose systemd units need more than the default time to stop
//! (LK-12).
//!
//! If a database may take 30 s to stop, its successor has to wait until every absent node that
//! could be running it has been without a *lease*, its time-limited proof of quorum, for that long.
//! Those nodes are the *possible holders*. This file extends the [`Gate`], which holds the grants
//! of locks back meanwhile.

use super::{
    LockKind, LockName,
    gate::{Gate, wait_after_loss},
};
use cman_types::{
    Instant, NodeId,
    lock::{REQUESTS_MAX, STOP_TIME},
};
use cman_wire::{field::Item, record};
use core::time::Duration;

/// The clocks of two nodes may each be off by 1 %, so they differ by one part in this many.
pub(super) const DRIFT_DIVISOR: u32 = 50;

/// The time within which the unit of a service stops after its lock is lost.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct StopTime(pub Duration);

record!(StopTime(Duration));

impl Item<'_> for StopTime {
    const LIST: &'static str = "stop times";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

impl StopTime {
    /// How long the next holder waits. The wait for the default stop time has a margin already, so
    /// only the time beyond that gets one for the drift of the clocks.
    #[must_use]
    pub fn wait(self) -> Duration {
        let extra = self.0.saturating_sub(STOP_TIME);
        wait_after_loss(LockKind::Unit) + extra + extra / DRIFT_DIVISOR
    }
}

impl Gate {
    /// Sets the absent nodes that may be running a unit. A node that is new in this set counts as
    /// absent since the most recent loss, because it cannot have dropped out any later.
    pub(super) fn set_possible_holders(&mut self, nodes: impl Iterator<Item = NodeId>) {
        let since = |node| self.possible_holders.get(&node).copied().unwrap_or(self.lost_at);
        self.possible_holders = nodes.map(|node| (node, since(node))).collect();
    }

    /// Each possible holder, with a time by which its lease had certainly ended: the time since
    /// when this node has had quorum without it. That is `None` while this node has no quorum.
    pub(super) fn lease_ends(&self) -> impl Iterator<Item = (NodeId, Option<Instant>)> {
        self.possible_holders.iter().map(|(&node, &absent_since)| {
            (node, self.quorate_since.map(|quorate_since| quorate_since.max(absent_since)))
        })
    }

    /// When this lock's unit has certainly stopped on all absent nodes; `None` if there is nothing
    /// to wait for beyond the time for which every lock waits (LK-04).
    pub(super) fn stopped_at(&self, name: &LockName) -> Option<Instant> {
        let stop_time = self.rules.stop_times.get(name)?;
        let last_lease_end = self.lease_ends().filter_map(|(_, ended_at)| ended_at).max()?;
        Some(last_lease_end + stop_time.wait())
    }
}
