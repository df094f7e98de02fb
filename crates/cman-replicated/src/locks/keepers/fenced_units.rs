//! Two extra conditions for starting a fenced unit, which may write to shared storage.
//!
//! This node must have access to its storage (FR-15). And the other members must have stored on
//! their disks that this node holds the lock, so that they still know whom to fence after they have
//! rebooted (FR-18).

use super::{Locks, Own, Phase};
use crate::{
    fencing::{Holdings, Token},
    locks::{Entry, LockKind, LockName},
    output::Outbox,
};
use cman_types::FeatureLevel;

const NOTE_NO_STORAGE: &str = "the node is fenced from its storage";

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
    pub(super) fn note_holding(&mut self, name: &LockName) {
        let is_own = |it: &&Entry| it.node == self.me && it.terms.kind == LockKind::FencedUnit;
        let token = self.table.of(name).iter().filter(is_own).filter_map(|it| it.token).max();
        let before = match token {
            Some(token) => self.units.held.insert(name.clone(), Token(token)),
            None => self.units.held.remove(name),
        };
        self.units.has_changed |= before != token.map(Token);
    }

    pub(crate) fn take_holdings_changed(&mut self) -> bool {
        core::mem::take(&mut self.units.has_changed)
    }

    /// The locks under which this machine may be writing.
    ///
    /// A lock that was taken over from an earlier daemon has the token 0, and its real kind is
    /// unknown. It counts as a fenced unit, except on a node without a fence method. There it
    /// counts only if `known` already lists it.
    pub(crate) fn holdings(&self, known: &Holdings) -> Holdings {
        let is_fenceable = self.gate.rules.fenceable.contains(self.me);
        let mut held = self.units.held.clone();
        held.retain(|name, token| *token != Token(0) || is_fenceable || known.contains_key(name));
        held
    }

    pub(crate) fn set_stored(&mut self, stored: Holdings) {
        if stored != self.units.stored {
            self.units.stored = stored;
            self.examine_all();
        }
    }

    /// Whether a holder's grant has to wait until the other members have stored the holder.
    pub(super) fn is_unstored(&self, Entry { terms, token, .. }: &Entry) -> bool {
        terms.kind == LockKind::FencedUnit
            && self.gate.rules.level >= FeatureLevel::STORED_FENCING
            && self.units.stored.get(&terms.name).copied() != token.map(Token)
    }

    /// Whether a fenced unit may still be running although its lock was lost, or its keeper or
    /// daemon has ended.
    pub(crate) fn has_work_left_over(&self) -> bool {
        let is_left = |own: &Own| matches!(own.phase, Phase::Ending { .. });
        self.own.values().any(|own| own.terms.kind == LockKind::FencedUnit && is_left(own))
    }

    /// Whether this node cannot run work of this kind because it is cut off from its storage.
    pub(super) fn lacks_storage(&self, kind: LockKind) -> bool {
        kind == LockKind::FencedUnit && self.gate.fencing.lacks_storage
    }

    /// Withdraws a waiting request as a candidate while the storage is missing, so that no move
    /// chooses it. Makes it a candidate again when the storage is back.
    pub(super) fn follow_storage(&mut self, entry: &Entry, out: &mut Outbox) {
        let lacks_storage = self.lacks_storage(entry.terms.kind);
        let own = self.own.get_mut(&entry.number);
        let Some(own) = own.filter(|it| it.phase == Phase::Waiting && !self.is_leaving) else {
            return;
        };
        let (is_candidate, note) = if lacks_storage && own.terms.is_candidate {
            own.note_as_candidate = Some(own.terms.note.clone());
            (false, NOTE_NO_STORAGE.to_owned())
        } else if let Some(note) = own.note_as_candidate.take_if(|_| !lacks_storage) {
            (true, note)
        } else {
            return;
        };
        self.update(entry.number, out, |it| (it.is_candidate, it.note) = (is_candidate, note));
    }
}
