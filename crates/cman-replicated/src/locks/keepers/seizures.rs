//! The conditions for *seizing* a copy lock, and the end of the locks of a node that has missed a
//! seizure (LK-22).
//!
//! A node proves that its copy of a service's data is current by holding its *copy lock*. Its
//! partner seizes that lock, which is to request it too, before it writes alone. The module
//! `fencing::seizures` explains why the members store that on their disks.

use super::{Locks, Phase};
use crate::{
    locks::{Entry, LockKind, LockName, table::first_token_of},
    output::Outbox,
};
use cman_types::{Epoch, Instant, NodeId, NodeSet, lock::COPY_PREFIX};

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Seizures {
    /// The nodes whose copy locks may be granted to this node in the present view.
    seizable: NodeSet,
    /// This node's locks with a lower fencing token date from before a seizure that it has missed.
    first_valid_token: u64,
    /// Whether a keeper may still hold such a lock.
    has_void_holders: bool,
}

impl Locks {
    /// The node from which a request of this node would seize the lock `name`.
    pub(super) fn victim_of(&self, name: &LockName) -> Option<NodeId> {
        name.copy().map(|(_, owner)| owner).filter(|owner| *owner != self.me)
    }

    fn own_entries_about_copies(&self) -> impl Iterator<Item = &Entry> {
        self.table.entries_below(COPY_PREFIX).filter(|entry| entry.node == self.me)
    }

    /// Whether this node has a copy of any service's data.
    fn has_copy(&self) -> bool {
        self.own_entries_about_copies().next().is_some()
    }

    /// The nodes whose copy locks this node has won in the table.
    pub(crate) fn awaited_seizures(&self) -> NodeSet {
        let won = self.own_entries_about_copies().filter(|entry| entry.is_holder());
        won.filter_map(|entry| self.victim_of(&entry.terms.name)).collect()
    }

    pub(crate) fn set_seizable(&mut self, nodes: NodeSet) {
        if nodes != self.seizures.seizable {
            self.seizures.seizable = nodes;
            if self.has_copy() {
                self.examine_all();
            }
        }
    }

    /// Whether the grant of a seizure has to wait until the members have stored it.
    pub(super) fn is_seizure_unstored(&self, entry: &Entry) -> bool {
        let victim = self.victim_of(&entry.terms.name);
        victim.is_some_and(|victim| !self.seizures.seizable.contains(victim))
    }

    /// Whether this node has requested the copy lock of another one.
    pub(super) fn is_seizing(&self) -> bool {
        self.own_entries_about_copies().any(|entry| self.victim_of(&entry.terms.name).is_some())
    }

    /// Voids the locks that this node got before the view with this epoch. A node without a copy
    /// has nothing that could have been seized.
    pub(crate) fn void_locks_before(&mut self, epoch: Epoch) {
        if !self.has_copy() {
            return;
        }
        let seizures = &mut self.seizures;
        seizures.first_valid_token = seizures.first_valid_token.max(first_token_of(epoch));
        seizures.has_void_holders = true;
    }

    pub(super) fn is_void(&self, entry: &Entry) -> bool {
        entry.node == self.me
            && entry.token.is_some_and(|token| token < self.seizures.first_valid_token)
    }

    /// If a keeper still holds a void lock, takes all locks from this node's clients, as a loss of
    /// quorum would. That happens only if the clock has stood still, because the lease would have
    /// ended otherwise. Call this before any grant, so that the keeper learns of the loss first.
    pub(super) fn end_void_tenure(&mut self, now: Instant, out: &mut Outbox) {
        if !core::mem::take(&mut self.seizures.has_void_holders) {
            return;
        }
        let is_held =
            |entry: &Entry| matches!(self.phase(entry.number), Some(Phase::Holding { .. }));
        if self.table.entries().any(|entry| self.is_void(entry) && is_held(entry)) {
            self.change_tenure(now, Some(now), out);
        }
    }

    /// Whether a seizure has to wait for the release of a service's lock.
    pub(super) fn is_seizure_hindered(&self, name: &LockName) -> bool {
        let Some((service, victim)) = name.copy().filter(|(_, owner)| *owner != self.me) else {
            return false;
        };
        // A member that was paused during a sync may not know yet that it has been replaced.
        let is_victims_service = |entry: &Entry| {
            entry.node == victim && entry.is_holder() && entry.terms.name.service() == Some(service)
        };
        // A unit of this node whose lock is void may not have stopped yet. DRBD holds its writes
        // back, and would let them through to the outdated copy after the seizure.
        let is_void_unit =
            |entry: &Entry| entry.terms.kind == LockKind::FencedUnit && self.is_void(entry);
        self.table.entries().any(|entry| is_victims_service(entry) || is_void_unit(entry))
    }
}
