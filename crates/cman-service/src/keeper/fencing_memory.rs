//! Remembers that a service has got a node fenced, so that it does not get a second node fenced
//! (KP-44).
//!
//! A node that cannot stop a service asks to be fenced, so that another node can take over. But a
//! stop that fails on one node may well fail on every node, and all of them would be fenced one
//! after the other. So the first node publishes a notice, and the others do not ask to be fenced
//! while there is one.
//!
//! A notice disappears with the node that has published it. So while the service is not running
//! well, each node that sees a notice publishes its own copy. A node forgets the fencing once it
//! has seen the service healthy for a while.

use super::{Action, back_off::RECOVERED_AFTER};
use cman_types::Instant;

#[derive(Debug, Default)]
pub(super) struct FencingMemory {
    /// Whether this node remembers a fencing, of its own or of another node.
    is_remembered: bool,
    /// Whether another node publishes a notice.
    is_published_elsewhere: bool,
    /// Whether this node has published a notice on the current connection to the daemon.
    is_published: bool,
    /// Whether this machine has stored that it was fenced, so that it knows that after its reboot.
    is_stored: bool,
    /// Since when the service has been running well, on whichever node.
    healthy_since: Option<Instant>,
}

impl FencingMemory {
    /// Whether any node remembers that the service has got a node fenced.
    pub(super) const fn has_caused_fencing(&self) -> bool {
        self.is_remembered || self.is_published_elsewhere
    }

    /// This node is about to be fenced for the service.
    pub(super) fn record(&mut self, actions: &mut Vec<Action>) {
        self.restore();
        actions.push(Action::StoreFencing(true));
    }

    /// Remembers a fencing that is stored on this machine, for example from before its reboot.
    pub(super) const fn restore(&mut self) {
        self.is_remembered = true;
        self.is_stored = true;
        self.healthy_since = None;
    }

    pub(super) const fn set_published_elsewhere(&mut self, is_published: bool) {
        self.is_published_elsewhere = is_published;
    }

    /// Records whether the service is running well, on whichever node.
    pub(super) fn observe(&mut self, now: Instant, is_healthy: bool, actions: &mut Vec<Action>) {
        if !is_healthy {
            self.healthy_since = None;
            self.is_remembered |= self.is_published_elsewhere;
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

    /// The connection to the daemon has closed, and this node's notice has disappeared with it.
    pub(super) const fn disconnect(&mut self) {
        self.is_published = false;
        self.healthy_since = None;
    }

    /// Publishes or withdraws this node's notice, if that has changed.
    pub(super) fn publish(&mut self, actions: &mut Vec<Action>) {
        if self.is_published != self.is_remembered {
            self.is_published = self.is_remembered;
            actions.push(Action::ShowFencing(self.is_published));
        }
    }
}
