//! The table of all members' requests, sorted for each lock in the order in which they win.
//!
//! The table depends only on views and delivered operations, and never on a clock. That is why all
//! members have the same table, and agree on the holder without any further messages (G-02).

use crate::message::AllSnapshots;
use cman_types::{
    Epoch, NodeId, NodeSet,
    lock::{LockName, LockTerms, MoveTarget, NOTE_BYTES_MAX, REQUESTS_MAX},
};
use cman_wire::{choice, field::Item, record};
use core::ops::Bound;
use std::collections::BTreeMap;

/// A token is the epoch of a view, followed by this many bits that count its grants (LK-02).
const GRANT_BITS: u32 = 20;
const GRANTS_MAX: u64 = (1 << GRANT_BITS) - 1;

/// No grant in a view with this epoch, or in a later one, has a lower token.
pub(super) const fn first_token_of(epoch: Epoch) -> u64 {
    epoch.0.saturating_mul(1 << GRANT_BITS)
}

/// A change to the table, which a member sends to all. `number` identifies one of the sender's own
/// requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LockOperation {
    Request {
        number: u64,
        terms: LockTerms,
    },
    /// Makes the request the holder, if the lock is free and the request is the first in line.
    Take {
        name: LockName,
        number: u64,
    },
    /// Like `Take`, for a request that is not the first in line. It is sent when the first one has
    /// failed to take the free lock (LK-10).
    Overtake {
        name: LockName,
        number: u64,
    },
    /// Gives the lock back before the client was told that it had it. The request waits again.
    Yield {
        name: LockName,
        number: u64,
    },
    /// Removes the request. If it held the lock and never lost it, `held_in` is the view in which
    /// the release was sent, and the next request may inherit the lock (LK-06).
    Release {
        name: LockName,
        number: u64,
        held_in: Option<Epoch>,
    },
    /// Changes the note of the request, and whether it is a candidate.
    Update {
        name: LockName,
        number: u64,
        is_candidate: bool,
        note: String,
    },
    /// Chooses the next holder, and revokes the current one (LK-08).
    Move {
        name: LockName,
        target: MoveTarget,
    },
}

choice!(LockOperation {
    1 = Request { number, terms },
    2 = Take { name, number },
    3 = Yield { name, number },
    4 = Release { name, number, held_in },
    5 = Update { name, number, is_candidate, note },
    6 = Move { name, target },
    7 = Overtake { name, number },
});

impl LockOperation {
    pub(super) const fn name(&self) -> &LockName {
        match self {
            Self::Request { terms, .. } => &terms.name,
            Self::Take { name, .. }
            | Self::Overtake { name, .. }
            | Self::Yield { name, .. }
            | Self::Release { name, .. }
            | Self::Update { name, .. }
            | Self::Move { name, .. } => name,
        }
    }
}

/// A request in the table.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Entry {
    pub(super) node: NodeId,
    pub(super) number: u64,
    pub(super) terms: LockTerms,
    /// The epoch of the view in which it was delivered, and its position among that view's
    /// requests.
    pub(super) arrival: (u64, u64),
    /// Its fencing token, while it holds the lock.
    pub(super) token: Option<u64>,
    /// It got the lock directly from a holder that released it cleanly (LK-06).
    pub(super) is_heir: bool,
    /// A move has chosen it as the next holder.
    pub(super) is_chosen: bool,
    /// It holds the lock, and has been asked to release it.
    pub(super) is_revoked: bool,
}

record!(Entry {
    node: NodeId,
    number: u64,
    terms: LockTerms,
    arrival: (u64, u64),
    token: Option<u64>,
    is_heir: bool,
    is_chosen: bool,
    is_revoked: bool,
});

impl Item<'_> for Entry {
    const LIST: &'static str = "requests for locks";
    const COUNT_MAX: usize = REQUESTS_MAX;
}

impl Entry {
    pub(super) const fn new(
        node: NodeId,
        number: u64,
        terms: LockTerms,
        arrival: (u64, u64),
    ) -> Self {
        let (is_heir, is_chosen, is_revoked) = (false, false, false);
        Self { node, number, terms, arrival, token: None, is_heir, is_chosen, is_revoked }
    }

    /// The sort key. Holders come first, then requests that occupy the lock, then the candidates in
    /// the order in which they win, and last the requests that are not candidates (LK-01).
    fn order(&self) -> impl Ord + use<> {
        let Self { terms, .. } = self;
        let class =
            (self.token.is_none(), !terms.is_occupied, !terms.is_candidate, !self.is_chosen);
        (class, terms.rank, self.arrival, self.node, self.number)
    }

    /// Whether it could win the lock, and does not hold it yet.
    pub(super) const fn is_waiting(&self) -> bool {
        self.token.is_none() && self.terms.is_candidate && !self.terms.is_occupied
    }
}

/// The requests for all locks. All members of a synced view have the same table.
///
/// After a merge a lock can have several holders. All but one of them have lost it, or are about to
/// (LK-11).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Table {
    /// Each list is sorted by [`Entry::order`], and is not empty.
    locks: BTreeMap<LockName, Vec<Entry>>,
    pub(super) epoch: Epoch,
    /// How many requests were delivered in this view, and how many tokens it has used.
    requests: u64,
    grants: u64,
}

impl Table {
    pub(super) fn of(&self, name: &LockName) -> &[Entry] {
        self.locks.get(name).map_or(&[], Vec::as_slice)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.locks.values().flatten()
    }

    /// The requests for the locks whose names begin with `prefix`.
    pub(super) fn entries_below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Entry> {
        // The only prefix that is not a valid name is the empty one, which matches every lock.
        let first = LockName::new(prefix).map_or(Bound::Unbounded, Bound::Included);
        let locks = self.locks.range((first, Bound::Unbounded));
        locks.take_while(move |(name, _)| name.as_str().starts_with(prefix)).flat_map(|it| it.1)
    }

    /// Whether this view has used more than half of its tokens.
    pub(super) const fn is_low_on_tokens(&self) -> bool {
        self.grants > GRANTS_MAX / 2
    }

    pub(super) const fn has_tokens(&self) -> bool {
        self.grants < GRANTS_MAX
    }

    pub(super) fn insert(&mut self, entry: Entry) {
        let entries = self.locks.entry(entry.terms.name.clone()).or_default();
        entries.insert(entries.partition_point(|it| it.order() < entry.order()), entry);
    }

    /// Begins a new view, and drops the requests of lost nodes (G-10).
    ///
    /// Heirs lose their privilege. If the last view has split, the other side may have delivered
    /// its last messages in a different order, and so have a different heir (LK-06).
    pub(super) fn on_view(&mut self, epoch: Epoch, kept: &NodeSet) {
        (self.epoch, self.requests, self.grants) = (epoch, 0, 0);
        self.locks.retain(|_, entries| {
            entries.retain(|entry| kept.contains(entry.node));
            entries.iter_mut().for_each(|entry| entry.is_heir = false);
            !entries.is_empty()
        });
    }

    /// Rebuilds the table from the snapshots, in which each member lists its own requests.
    pub(super) fn on_synced(&mut self, all: &AllSnapshots) {
        self.locks.clear();
        for (node, snapshots) in all {
            let own = snapshots.locks.iter().filter(|entry| entry.node == *node);
            own.cloned().for_each(|entry| self.insert(entry));
        }
    }

    pub(super) fn apply(&mut self, sender: NodeId, operation: LockOperation) {
        let name = operation.name().clone();
        match operation {
            LockOperation::Request { number, terms } => {
                self.requests += 1;
                self.insert(Entry::new(sender, number, terms, (self.epoch.0, self.requests)));
            }
            LockOperation::Take { number, .. } => {
                if self.of(&name).first().is_some_and(|it| (it.node, it.number) == (sender, number))
                {
                    self.grant_to_first(&name, false);
                }
            }
            LockOperation::Overtake { number, .. } => self.overtake(&name, sender, number),
            LockOperation::Yield { number, .. } => self.change(&name, sender, number, |entry| {
                (entry.token, entry.is_heir, entry.is_revoked) = (None, false, false);
            }),
            LockOperation::Release { number, held_in, .. } => {
                let holder = self.remove(&name, sender, number).filter(|it| it.token.is_some());
                // Only a request of the same kind may inherit: the holder has waited for what its
                // own kind requires, and another kind may require more (LK-06).
                let next = self.of(&name).first().map(|next| next.terms.kind);
                if holder.is_some_and(|it| Some(it.terms.kind) == next)
                    && held_in == Some(self.epoch)
                {
                    self.grant_to_first(&name, true);
                }
            }
            LockOperation::Update { number, is_candidate, note, .. } => {
                if note.len() <= NOTE_BYTES_MAX {
                    self.change(&name, sender, number, |entry| {
                        (entry.terms.is_candidate, entry.terms.note) = (is_candidate, note);
                    });
                }
            }
            LockOperation::Move { target, .. } => self.choose(&name, sender, target),
        }
    }

    /// Makes the first request the holder, if it is waiting. Holders sort first, so this does
    /// nothing while the lock is held (LK-01).
    fn grant_to_first(&mut self, name: &LockName, is_heir: bool) {
        let has_tokens = self.has_tokens();
        let first = self.locks.get_mut(name).and_then(|entries| entries.first_mut());
        if let Some(first) = first.filter(|first| has_tokens && first.is_waiting()) {
            self.grants += 1;
            first.token = Some(self.epoch.0 << GRANT_BITS | self.grants);
            (first.is_heir, first.is_chosen) = (is_heir, false);
        }
    }

    fn overtake(&mut self, name: &LockName, node: NodeId, number: u64) {
        let is_sender = |entry: &Entry| (entry.node, entry.number) == (node, number);
        let Some(entries) = self.locks.get_mut(name) else { return };
        let is_free = entries.first().is_some_and(Entry::is_waiting);
        if is_free && entries.iter().any(|entry| is_sender(entry) && entry.is_waiting()) {
            entries.iter_mut().for_each(|entry| entry.is_chosen = is_sender(entry));
            entries.sort_by_key(Entry::order);
            self.grant_to_first(name, false);
        }
    }

    fn remove(&mut self, name: &LockName, node: NodeId, number: u64) -> Option<Entry> {
        let entries = self.locks.get_mut(name)?;
        let index = entries.iter().position(|it| (it.node, it.number) == (node, number))?;
        let entry = entries.remove(index);
        if entries.is_empty() {
            self.locks.remove(name);
        }
        Some(entry)
    }

    fn change(&mut self, name: &LockName, node: NodeId, number: u64, how: impl FnOnce(&mut Entry)) {
        if let Some(mut entry) = self.remove(name, node, number) {
            how(&mut entry);
            self.insert(entry);
        }
    }

    /// The waiting request that would get the lock if `sender` asked for this move (LK-08).
    pub(super) fn target(
        &self,
        name: &LockName,
        sender: NodeId,
        target: MoveTarget,
    ) -> Option<&Entry> {
        let entries = self.of(name);
        let holder = entries.first().filter(|first| first.token.is_some());
        entries.iter().filter(|entry| entry.is_waiting()).find(|entry| match target {
            MoveTarget::Node(node) => entry.node == node,
            MoveTarget::Elsewhere => holder.is_none_or(|holder| holder.node != entry.node),
            MoveTarget::HereIfBetter => {
                entry.node == sender && holder.is_some_and(|it| entry.terms.rank < it.terms.rank)
            }
        })
    }

    /// Carries out a move: puts its target first in line, and revokes the holder.
    fn choose(&mut self, name: &LockName, sender: NodeId, target: MoveTarget) {
        let chosen = self.target(name, sender, target).map(|entry| (entry.node, entry.number));
        let Some(entries) = self.locks.get_mut(name).filter(|_| chosen.is_some()) else { return };
        for entry in entries.iter_mut() {
            entry.is_chosen = Some((entry.node, entry.number)) == chosen;
            entry.is_revoked = entry.token.is_some();
        }
        entries.sort_by_key(Entry::order);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// LK-02
    #[test]
    fn a_view_never_uses_the_tokens_of_the_next_one() {
        let (node, name) = (NodeId::new(1).unwrap(), LockName::new("a").unwrap());
        let mut table = Table { epoch: Epoch(7), grants: GRANTS_MAX - 1, ..Table::default() };
        let take = |table: &mut Table, number| {
            let release = LockOperation::Release { name: name.clone(), number: 1, held_in: None };
            table.apply(node, release);
            if table.of(&name).is_empty() {
                let terms = LockTerms::new(name.clone());
                table.apply(node, LockOperation::Request { number, terms });
            }
            table.apply(node, LockOperation::Take { name: name.clone(), number });
            table.of(&name)[0].token
        };
        assert!(table.is_low_on_tokens());
        assert_eq!(take(&mut table, 1), Some((8 << 20) - 1));
        assert_eq!(take(&mut table, 2), None);
        table.on_view(Epoch(8), &[node].into_iter().collect());
        assert_eq!(take(&mut table, 2), Some((8 << 20) + 1));
    }
}
