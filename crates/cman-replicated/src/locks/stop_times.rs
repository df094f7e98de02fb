//! The wait for absent nodes whose units have a longer stop time (LK-12).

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

/// The time in which the unit of a service ends after its lock is lost.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct StopTime(pub Duration);

record!(StopTime(Duration));

impl Item<'_> for StopTime {
    const LIST: &'static str = "stop times";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

impl StopTime {
    /// How long a successor waits. Each of the two clocks may be 1 % wrong.
    #[must_use]
    pub fn wait(self) -> Duration {
        let extra = self.0.saturating_sub(STOP_TIME);
        wait_after_loss(LockKind::Unit) + extra + extra / 50
    }
}

impl Gate {
    /// Sets the absent nodes on which a unit may run. A new one went with the last loss, or before.
    pub(super) fn set_possible_holders(&mut self, nodes: impl Iterator<Item = NodeId>) {
        let since = |node| self.possible_holders.get(&node).copied().unwrap_or(self.lost_at);
        self.possible_holders = nodes.map(|node| (node, since(node))).collect();
    }

    /// Each possible holder, with a time at which its lease had ended; `None` without quorum.
    pub(super) fn lease_ends(&self) -> impl Iterator<Item = (NodeId, Option<Instant>)> {
        let ended = |absent_since: Instant| self.quorate_since.map(|it| it.max(absent_since));
        self.possible_holders.iter().map(move |(node, since)| (*node, ended(*since)))
    }

    /// When the unit of a lock has ended on all absent nodes; `None` if LK-04 suffices.
    pub(super) fn stopped_at(&self, name: &LockName) -> Option<Instant> {
        let stop_time = self.rules.stop_times.get(name)?;
        Some(self.lease_ends().filter_map(|(_, ended)| ended).max()? + stop_time.wait())
    }
}
