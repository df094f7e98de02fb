//! Remembers that a service has cost a fencing, so that it does not cost another one (KP-44).
//!
//! A stop that fails on one node may well fail on every node, and each of them would then be fenced
//! in turn. So the node that asks to be fenced publishes that. It is gone soon afterwards, which is
//! why the other nodes copy what they hear while the service is in trouble. Each node forgets the
//! fencing once it has seen the service healthy for a while.

use super::{Action, back_off::RECOVERED_AFTER};
use cman_types::Instant;

#[derive(Debug, Default)]
pub(super) struct FencingMemory {
    /// Whether this node remembers a fencing, of its own or of another node.
    is_remembered: bool,
    /// Whether another node publishes one.
    is_heard: bool,
    /// What the cluster has received on the current connection.
    is_published: bool,
    /// Whether this machine has stored that it was fenced, so that it knows that after its reboot.
    is_stored: bool,
    /// Since when the service has been running well, on whichever node.
    healthy_since: Option<Instant>,
}

impl FencingMemory {
    /// Whether any node remembers that the service has cost a fencing.
    pub(super) const fn has_cost_fencing(&self) -> bool {
        self.is_remembered || self.is_heard
    }

    /// This node is about to be fenced for the service.
    pub(super) fn record(&mut self, actions: &mut Vec<Action>) {
        self.recall();
        actions.push(Action::StoreFencing(true));
    }

    /// An earlier keeper of this machine has stored a fencing.
    pub(super) const fn recall(&mut self) {
        self.is_remembered = true;
        self.is_stored = true;
        self.healthy_since = None;
    }

    pub(super) const fn hear(&mut self, is_published_elsewhere: bool) {
        self.is_heard = is_published_elsewhere;
    }

    /// Records whether the service is running well, on whichever node.
    pub(super) fn observe(&mut self, now: Instant, is_healthy: bool, actions: &mut Vec<Action>) {
        if !is_healthy {
            self.healthy_since = None;
            self.is_remembered |= self.is_heard;
        } else if now >= *self.healthy_since.get_or_insert(now) + RECOVERED_AFTER {
            self.forget(actions);
        }
    }

    pub(super) fn forget(&mut self, actions: &mut Vec<Action>) {
        self.is_remembered = false;
        self.healthy_since = None;
        if std::mem::take(&mut self.is_stored) {
            actions.push(Action::StoreFencing(false));
        }
    }

    pub(super) const fn disconnect(&mut self) {
        self.is_published = false;
        self.healthy_since = None;
    }

    pub(super) fn publish(&mut self, actions: &mut Vec<Action>) {
        if self.is_published != self.is_remembered {
            self.is_published = self.is_remembered;
            actions.push(Action::ShowFencing(self.is_published));
        }
    }
}
