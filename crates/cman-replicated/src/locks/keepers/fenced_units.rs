//! Two extra conditions for starting a *fenced unit*: a systemd unit that may write to shared
//! storage, so that a node which is lost while it runs the unit must be fenced.
//!
//! 1. This node must have access to its storage, from which an earlier fencing may have cut it off
//!    (FR-15).
//! 2. The other members must have stored on their disks that this node holds the unit's lock, so
//!    that they still know whom to fence after they have rebooted (FR-18).
//!
//! The *holdings* of a node are the locks of its fenced units, each with its *fencing token*, a
//! number that is higher for each new holder. The *table* lists the lock requests of all members.

use super::{Locks, Phase, show};
use crate::{
    fencing::{Holdings, Token},
    locks::{Entry, LockKind, LockName},
    output::Outbox,
};
use cman_reports::ServiceReport;

const NO_STORAGE: &str = "the node is fenced from its storage";

/// The fenced units of this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct FencedUnits {
    /// The locks that this node holds according to the table.
    held: Holdings,
    /// Whether `held` has changed since [`Locks::take_holdings_changed`] was last called.
    has_changed: bool,
    /// The locks that this node holds according to the disks of the other members.
    stored: Holdings,
}

impl Locks {
    /// Updates this node's holdings after a lock has changed in the table.
    pub(super) fn update_holdings(&mut self, name: &LockName) {
        let own_entries = self.table.of(name).iter().filter(|entry| entry.node == self.me);
        let fenced_units = own_entries.filter(|entry| entry.terms.kind == LockKind::FencedUnit);
        let token = fenced_units.filter_map(|entry| entry.token).max();

        let before = match token {
            Some(token) => self.units.held.insert(name.clone(), Token(token)),
            None => self.units.held.remove(name),
        };
        // The members have to store the seizure of a copy lock too (LK-22).
        self.units.has_changed |= before != token.map(Token) || self.victim_of(name).is_some();
    }

    pub(crate) fn take_holdings_changed(&mut self) -> bool {
        core::mem::take(&mut self.units.has_changed)
    }

    /// The locks under which this machine may be writing.
    ///
    /// If a lock was inherited from before a restart of the daemon, the real kind of its work is
    /// unknown. It counts as a fenced unit, except on a node without a fence method, which is
    /// refused such locks. There it counts only if it was among the holdings that this node has
    /// last `reported`, as the node may have had a fence method earlier.
    pub(crate) fn holdings(&self, reported: &Holdings) -> Holdings {
        let is_fenceable = self.gate.rules.fenceable.contains(self.me);
        let mut held = self.units.held.clone();
        held.retain(|name, token| {
            *token != Token::INHERITED || is_fenceable || reported.contains_key(name)
        });
        held
    }

    /// Sets the holdings of this node that the other members have stored, which may permit a grant.
    pub(crate) fn set_stored(&mut self, stored: Holdings) {
        if stored != self.units.stored {
            self.units.stored = stored;
            self.examine_all();
        }
    }

    /// Whether a holder's grant has to wait until the other members have stored the holder.
    pub(super) fn is_unstored(&self, Entry { terms, token, .. }: &Entry) -> bool {
        terms.kind == LockKind::FencedUnit
            && self.units.stored.get(&terms.name).copied() != token.map(Token)
    }

    /// Whether a fenced unit may still be running although its lock was lost, or its keeper or
    /// daemon has ended.
    pub(crate) fn has_work_left_over(&self) -> bool {
        self.own.values().any(|own| {
            own.terms.kind == LockKind::FencedUnit && matches!(own.phase, Phase::Ending { .. })
        })
    }

    /// Whether this node cannot run work of this kind because it is cut off from its storage.
    pub(super) fn lacks_storage(&self, kind: LockKind) -> bool {
        kind == LockKind::FencedUnit && self.gate.fencing.lacks_storage
    }

    /// While the storage is missing, a waiting request must not be chosen as the next holder. So it
    /// ceases to be a *candidate*, which is a request that may win, and becomes one again when the
    /// storage is back.
    pub(super) fn examine_storage(&mut self, entry: &Entry, out: &mut Outbox) {
        let lacks_storage = self.lacks_storage(entry.terms.kind);
        let Some(own) = self.own.get_mut(&entry.number) else { return };
        if own.phase != Phase::Waiting || self.is_leaving {
            return;
        }

        if lacks_storage && own.terms.is_candidate {
            own.terms_as_candidate = Some(own.terms.clone());
            self.update(entry.number, out, |terms| {
                terms.is_candidate = false;
                show(terms, &ServiceReport::Obstacle(NO_STORAGE.into()));
            });
        } else if !lacks_storage && let Some(original) = own.terms_as_candidate.take() {
            self.update(entry.number, out, |terms| *terms = original);
        }
    }
}
