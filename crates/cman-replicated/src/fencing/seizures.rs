//! Makes every later quorum remember that the copy lock of an absent node was *seized* (LK-22).
//!
//! A service with replicated data has a copy on each of two nodes. A node proves that its copy has
//! missed no write by holding its *copy lock* without interruption. Its partner seizes that lock
//! before it writes alone. Normally an absent owner has lost the lock by then, because its lease
//! has ended. But the clock of a paused machine stands still, so it can resume with its lease, get
//! quorum with a third node, and never notice the gap.
//!
//! So the members store the seizure on their disks before it is granted. Any quorum that the owner
//! later joins has a member that knows, and the owner then gives up all its earlier locks.

use super::{MemoryOperation, Votes, state_machine::merge, trust::Trust};
use crate::{ReplicatedState, message::Message};
use cman_types::{Epoch, NodeId, limits::NODES_MAX};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// The last view in which a copy lock was seized while its owner was absent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Seizure {
    pub(super) epoch: Epoch,
}

record!(Seizure { epoch: Epoch });

impl Item<'_> for Seizure {
    const LIST: &'static str = "seizures";
    const COUNT_MAX: usize = NODES_MAX;
}

/// The seizures by the owner of the lock.
pub(super) type Seizures = BTreeMap<NodeId, Seizure>;

impl ReplicatedState {
    /// Announces the seizures that this node is waiting for, and allows those that are stored.
    pub(super) fn follow_seizures(&mut self, epoch: Epoch, votes: &impl Votes) {
        let seizures = &self.fencing.state.seizures;
        let is_recorded = |owner: &NodeId| seizures.get(owner) == Some(&Seizure { epoch });

        // A member gives its lock up by itself, so nothing has to be stored about it.
        let mut seizable = self.member_nodes();
        if self.is_stored_here_and_by_enough(votes) {
            for owner in seizures.keys().copied().filter(is_recorded) {
                seizable.insert(owner);
            }
        }

        for owner in self.locks.awaited_seizures().without(&seizable).iter() {
            // Only a node with quorum may announce one. Otherwise a minority could make the
            // rightful holders give up their locks when it returns.
            if !is_recorded(&owner)
                && self.locks.tenure().is_some()
                && self.persistence.announced_seizures.insert(owner)
            {
                self.out.multicast(&Message::Memory(MemoryOperation::Seizure { epoch, owner }));
            }
        }
        self.locks.set_seizable(seizable);
    }

    /// Makes up for seizures that were lost with a damaged disk. Call it when the members have
    /// decided how far they trust their stored memories.
    ///
    /// A member whose memory was lost begins a new one at that decision, and nothing shows the loss
    /// afterwards. It may have been the only node that had stored a seizure. So the members record
    /// one for each absent node. With [`Trust::All`] that is unnecessary, because the intact
    /// memories are then known to have everything.
    pub(super) fn assume_forgotten_seizures(&mut self, epoch: Epoch) {
        let members = self.member_nodes();
        let state = &mut self.fencing.state;
        if state.stored.incomplete_members.is_empty() || state.stored.trust == Some(Trust::All) {
            return;
        }
        // The lost seizures were made in earlier views. A real one in this view must not find its
        // record here, because it would take that for stored.
        let assumed = Seizure { epoch: Epoch(epoch.0.saturating_sub(1)) };
        let absent = self.locks.working_nodes().filter(|node| !members.contains(*node));
        merge(&mut state.seizures, absent.map(|node| (node, assumed)), Ord::max);
    }

    /// Notices that this node may have been left behind, if it gets its quorum from a witness.
    ///
    /// The witness votes only for the nodes that its last record lists. A paused node drops out of
    /// that list, and normally gets back in through a view with its partner, which tells it of the
    /// seizure. But the partner may list it again, and then die before that view has formed.
    ///
    /// The only trace of that is the *streak*, a number that the witness changes whenever a node
    /// gets back into the list (W-20). Members that are a majority need no such trace, because one
    /// of them has stored the seizure.
    pub(super) fn follow_streak(&mut self, streak: Option<u64>, votes: &impl Votes) {
        if streak.is_none() || self.is_syncing() {
            return;
        }
        let earlier = core::mem::replace(&mut self.persistence.last_synced_streak, streak);
        if earlier != streak && !votes.is_majority(&self.member_nodes()) {
            self.assume_missed_seizure(self.persistence.position.epoch);
        }
    }

    /// After a sync, voids this node's locks from before the last seizure that it has missed. A
    /// member that has lost its memory may have been the only one that knew of a seizure.
    pub(crate) fn follow_missed_seizure(&mut self, present: Epoch) {
        let state = &self.fencing.state;
        let me = self.fencing.me;
        if let Some(seizure) = state.seizures.get(&me) {
            self.locks.void_locks_before(seizure.epoch);
        }
        if state.stored.incomplete_members.iter().any(|node| node != me) {
            self.assume_missed_seizure(present);
        }
    }

    /// Call this if a member may know of a seizure, but cannot tell. If another node may have gone
    /// on without this one since its last contact, this node assumes the worst.
    pub(crate) fn assume_missed_seizure(&mut self, present: Epoch) {
        if self.locks.takeovers.has_lost_node_since_contact() {
            self.locks.void_locks_before(present);
        }
    }
}
