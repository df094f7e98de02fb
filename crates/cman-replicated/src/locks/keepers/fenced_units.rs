//! What only the requests for fenced units need: the storage of this node (FR-15), and that the
//! other members have stored the holding (FR-18).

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
    /// As the table has them.
    held: Holdings,
    has_changed: bool,
    /// As the disks of the other members have them.
    stored: Holdings,
}

impl Locks {
    /// Follows a change of a lock in the table.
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

    /// The locks under which this machine may write. The kind of an inherited one is unknown, but
    /// on a node without fencing it can be fenced work only if it is `known` as such.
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

    /// Whether the grant of a holder waits for the disks of the others.
    pub(super) fn is_unstored(&self, Entry { terms, token, .. }: &Entry) -> bool {
        terms.kind == LockKind::FencedUnit
            && self.gate.rules.level >= FeatureLevel::THIRD
            && self.units.stored.get(&terms.name).copied() != token.map(Token)
    }

    /// Whether a fenced unit may still run whose lock was lost or inherited.
    pub(crate) fn has_work_left_over(&self) -> bool {
        let is_left = |own: &Own| matches!(own.phase, Phase::Ending { .. });
        self.own.values().any(|own| own.terms.kind == LockKind::FencedUnit && is_left(own))
    }

    /// Whether this node cannot run work of this kind for lack of its storage.
    pub(super) fn lacks_storage(&self, kind: LockKind) -> bool {
        kind == LockKind::FencedUnit && self.gate.fencing.lacks_storage
    }

    /// A request is no candidate while the storage is missing, so that no move chooses it.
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
