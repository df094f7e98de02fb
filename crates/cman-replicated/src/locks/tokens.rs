//! Keeps tokens above those that absent nodes have granted in views that no member knows (LK-14).

use cman_types::{Epoch, Instant, NodeId, NodeSet, View};

/// The lowest epoch in which this node grants locks as the coordinator.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct TokenFloor {
    /// A time, and the seconds of the wall clock then.
    clock: Option<(Instant, u64)>,
    members: NodeSet,
    coordinates: bool,
    /// Whether no other part of the cluster can grant locks.
    is_exclusive: bool,
    floor: Epoch,
}

impl TokenFloor {
    pub(crate) const fn set_clock(&mut self, now: Instant, wall_seconds: u64) {
        self.clock = Some((now, wall_seconds));
    }

    pub(crate) fn on_view(&mut self, view: &View, me: NodeId) {
        (self.members, self.coordinates) = (view.nodes().collect(), view.id.coordinator.node == me);
    }

    /// `working`: the nodes that may have held locks.
    pub(super) fn set_exclusive(&mut self, now: Instant, is_exclusive: bool, working: &NodeSet) {
        let begins = !core::mem::replace(&mut self.is_exclusive, is_exclusive) && is_exclusive;
        if let Some((read_at, seconds)) = self.clock.filter(|_| begins) {
            let is_whole = working.iter().all(|node| self.members.contains(node));
            self.floor = Epoch(if is_whole { 0 } else { seconds + now.since(read_at).as_secs() });
        }
    }

    /// The epoch that this node has to give to a new view, if that of the present one is too low.
    pub(super) fn above(&self, present: Epoch) -> Option<Epoch> {
        (self.coordinates && self.is_exclusive && present < self.floor).then_some(self.floor)
    }
}
