//! The table of all members' lock requests, sorted for each lock in the order in which they win.
//!
//! The table depends only on views and delivered operations, and never on a clock. That is why all
//! members have the same table, and agree on the holder without any further messages (G-02).
//!
//! The *holder* of a lock is the request that has a *fencing token*, a number that is higher for
//! each new holder. A request does not become the holder just by being first in line, because only
//! its own node knows whether its work may start. That node sends [`LockOperation::Take`] when it
//! may. The exception is an *heir*, which gets the lock at once from a holder that releases it
//! cleanly (LK-06).

use crate::message::AllSnapshots;
use cman_reports::{Content, ServiceReport};
use cman_types::{
    Epoch, NodeId, NodeSet,
    lock::{LockName, LockTerms, MoveTarget, Payload, REQUESTS_MAX},
};
use cman_wire::{choice, field::Item, record};
use core::{cmp::Reverse, ops::Bound};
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
    /// Adds a request to the table.
    Request { number: u64, terms: LockTerms },
    /// Makes the request the holder, if the lock is free and the request is the first in line.
    Take { name: LockName, number: u64 },
    /// Like `Take`, for a request that is not the first in line. It is sent when the first one has
    /// failed to take the free lock (LK-10).
    Overtake { name: LockName, number: u64 },
    /// Gives the lock back before the client was told that it had it. The request waits again.
    Yield { name: LockName, number: u64 },
    /// Removes the request. If it held the lock and never lost it, `held_in` is the view in which
    /// the release was sent, and the next request may become its heir (LK-06).
    Release { name: LockName, number: u64, held_in: Option<Epoch> },
    /// Changes what the request carries, and whether it is a *candidate*. Only a candidate can win
    /// the lock.
    Update { name: LockName, number: u64, is_candidate: bool, note: String, payload: Payload },
    /// Chooses the next holder, and asks the current one to release the lock (LK-08).
    Move { name: LockName, target: MoveTarget },
}

choice!(LockOperation {
    1 = Request { number, terms },
    2 = Take { name, number },
    3 = Yield { name, number },
    4 = Release { name, number, held_in },
    5 = Update { name, number, is_candidate, note, payload },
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

/// Identifies a request in the whole cluster: its node, and its number there.
pub(super) type RequestId = (NodeId, u64);

/// A request in the table.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Entry {
    pub(super) node: NodeId,
    pub(super) number: u64,
    pub(super) terms: LockTerms,
    /// The epoch of the view in which the request was delivered, and its position among that view's
    /// requests. Among requests of equal *rank* (the priority in `terms`, lowest first), the
    /// earliest wins.
    pub(super) arrival: (u64, u64),
    /// The fencing token, while the request holds the lock.
    pub(super) token: Option<u64>,
    /// Whether the request got the lock directly from a holder that released it cleanly (LK-06).
    pub(super) is_heir: bool,
    /// Whether a `Move` has chosen the request as the next holder.
    pub(super) is_chosen: bool,
    /// Whether the request holds the lock, and has been asked to release it.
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
        Self {
            node,
            number,
            terms,
            arrival,
            token: None,
            is_heir: false,
            is_chosen: false,
            is_revoked: false,
        }
    }

    pub(super) const fn id(&self) -> RequestId {
        (self.node, self.number)
    }

    /// The sort key (LK-01). The requests for a lock come in this order:
    ///
    /// 1. holders, the strongest first;
    /// 2. requests that *occupy* the lock because its work has been found running without it. They
    ///    never win, and in this position they keep all others from winning;
    /// 3. candidates: the one that a move has chosen, and then the others by rank and by age;
    /// 4. requests that are not candidates.
    fn order(&self) -> impl Ord + use<> {
        let Self { terms, .. } = self;
        // The conditions are negated because `false` sorts before `true`.
        let class = (!self.is_holder(), !terms.is_occupied, !terms.is_candidate, !self.is_chosen);
        (class, Reverse(self.strength()), terms.rank, self.arrival, self.node, self.number)
    }

    /// Decides which of several holders keeps the lock after a merge (LK-11). A holder that is
    /// working beats one that is about to stop anyway. Next comes the higher token, because a
    /// resource that checks tokens refuses the other holder. The lower node id breaks a tie.
    fn strength(&self) -> Option<(bool, u64, Reverse<NodeId>)> {
        let token = self.token?;
        let report = ServiceReport::of(&self.terms);
        let is_stopping = report.is_some_and(|report| report.holder_state().is_ending());
        Some((!self.is_revoked && !is_stopping, token, Reverse(self.node)))
    }

    pub(super) const fn is_holder(&self) -> bool {
        self.token.is_some()
    }

    /// Whether the request could win the lock, and does not hold it yet.
    pub(super) const fn is_waiting(&self) -> bool {
        self.token.is_none() && self.terms.is_candidate && !self.terms.is_occupied
    }
}

/// The requests for all locks. All members of a synced view have the same table.
///
/// After partitions have merged, a lock can have several holders. All but one of them have lost it,
/// or are about to (LK-11).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Table {
    /// Each list is sorted by [`Entry::order`], and is not empty.
    locks: BTreeMap<LockName, Vec<Entry>>,
    pub(super) epoch: Epoch,
    /// How many requests have been delivered in this view.
    requests: u64,
    /// How many tokens this view has used.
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
        let matching = locks.take_while(move |(name, _)| name.as_str().starts_with(prefix));
        matching.flat_map(|(_, entries)| entries)
    }

    /// Whether this view has used more than half of its tokens, so that a new view should begin.
    pub(super) const fn is_low_on_tokens(&self) -> bool {
        self.grants > GRANTS_MAX / 2
    }

    pub(super) const fn has_tokens(&self) -> bool {
        self.grants < GRANTS_MAX
    }

    pub(super) fn insert(&mut self, entry: Entry) {
        let entries = self.locks.entry(entry.terms.name.clone()).or_default();
        let position = entries.partition_point(|other| other.order() < entry.order());
        entries.insert(position, entry);
    }

    /// Begins a new view, and drops the requests of lost nodes (G-10).
    ///
    /// An heir may start its work without waiting for absent nodes, but loses that privilege here.
    /// If the last view has split, the other side may have delivered its last messages in a
    /// different order, and so have a different heir (LK-06).
    pub(super) fn on_view(&mut self, epoch: Epoch, kept: &NodeSet) {
        self.epoch = epoch;
        self.requests = 0;
        self.grants = 0;

        self.locks.retain(|_, entries| {
            entries.retain(|entry| kept.contains(entry.node));
            for entry in entries.iter_mut() {
                entry.is_heir = false;
            }
            !entries.is_empty()
        });
    }

    /// Rebuilds the table after a merge, from the snapshots in which each member lists its own
    /// requests.
    pub(super) fn on_synced(&mut self, all: &AllSnapshots) {
        self.locks.clear();
        for (node, snapshots) in all {
            for entry in snapshots.locks.iter().filter(|entry| entry.node == *node) {
                self.insert(entry.clone());
            }
        }
    }

    pub(super) fn apply(&mut self, sender: NodeId, operation: LockOperation) {
        match operation {
            LockOperation::Request { number, terms } => {
                self.requests += 1;
                self.insert(Entry::new(sender, number, terms, (self.epoch.0, self.requests)));
            }
            LockOperation::Take { name, number } => {
                if self.of(&name).first().is_some_and(|first| first.id() == (sender, number)) {
                    self.grant_to_first(&name);
                }
            }
            LockOperation::Overtake { name, number } => self.overtake(&name, (sender, number)),
            LockOperation::Yield { name, number } => {
                self.change(&name, (sender, number), |entry| {
                    entry.token = None;
                    entry.is_heir = false;
                    entry.is_revoked = false;
                })
            }
            LockOperation::Release { name, number, held_in } => {
                self.release(&name, (sender, number), held_in);
            }
            LockOperation::Update { name, number, is_candidate, note, payload } => {
                self.change(&name, (sender, number), |entry| {
                    let terms = LockTerms { is_candidate, note, payload, ..entry.terms.clone() };
                    // A correct node keeps to the limits, so the operation is otherwise invalid.
                    if terms.is_within_limits() {
                        entry.terms = terms;
                    }
                });
            }
            LockOperation::Move { name, target } => self.apply_move(&name, sender, target),
        }
    }

    /// Makes the first request the holder if it is waiting, and returns it. Holders sort first, so
    /// this does nothing while the lock is held (LK-01).
    fn grant_to_first(&mut self, name: &LockName) -> Option<&mut Entry> {
        if !self.has_tokens() {
            return None;
        }
        let first = self.locks.get_mut(name)?.first_mut().filter(|first| first.is_waiting())?;

        self.grants += 1;
        first.token = Some(self.epoch.0 << GRANT_BITS | self.grants);
        first.is_heir = false;
        first.is_chosen = false;
        Some(first)
    }

    /// Makes a waiting request the holder although it is not first in line, if the lock is free.
    fn overtake(&mut self, name: &LockName, id: RequestId) {
        let Some(entries) = self.locks.get_mut(name) else { return };
        // Holders and occupying requests sort first, so the lock is free if a waiting one leads.
        let is_free = entries.first().is_some_and(Entry::is_waiting);
        let is_waiting = entries.iter().any(|entry| entry.id() == id && entry.is_waiting());
        if !is_free || !is_waiting {
            return;
        }

        // The request gets to the front in the same way as the target of a move.
        for entry in entries.iter_mut() {
            entry.is_chosen = entry.id() == id;
        }
        entries.sort_by_key(Entry::order);
        self.grant_to_first(name);
    }

    /// Removes a request. If it held the lock cleanly, the next request becomes its heir (LK-06).
    fn release(&mut self, name: &LockName, id: RequestId, held_in: Option<Epoch>) {
        let Some(released) = self.remove(name, id) else { return };

        // A release from an earlier view says nothing about what other nodes have done since.
        let is_clean = released.is_holder() && held_in == Some(self.epoch);
        // The holder has waited for what its own kind of work requires. Another kind may require
        // more, such as fencing.
        let next = self.of(name).first();
        let is_same_kind = next.is_some_and(|next| next.terms.kind == released.terms.kind);

        if is_clean
            && is_same_kind
            && let Some(heir) = self.grant_to_first(name)
        {
            heir.is_heir = true;
        }
    }

    fn remove(&mut self, name: &LockName, id: RequestId) -> Option<Entry> {
        let entries = self.locks.get_mut(name)?;
        let index = entries.iter().position(|entry| entry.id() == id)?;
        let entry = entries.remove(index);
        if entries.is_empty() {
            self.locks.remove(name);
        }
        Some(entry)
    }

    /// Changes a request, and sorts it in again.
    fn change(&mut self, name: &LockName, id: RequestId, change: impl FnOnce(&mut Entry)) {
        if let Some(mut entry) = self.remove(name, id) {
            change(&mut entry);
            self.insert(entry);
        }
    }

    /// The waiting request that would get the lock if `sender` asked for this move (LK-08).
    pub(super) fn move_target(
        &self,
        name: &LockName,
        sender: NodeId,
        target: MoveTarget,
    ) -> Option<&Entry> {
        let entries = self.of(name);
        let holder = entries.first().filter(|first| first.is_holder());
        entries.iter().filter(|entry| entry.is_waiting()).find(|entry| match target {
            MoveTarget::Node(node) => entry.node == node,
            MoveTarget::Elsewhere => holder.is_none_or(|holder| holder.node != entry.node),
            MoveTarget::HereIfBetter => {
                let is_better = holder.is_some_and(|holder| entry.terms.rank < holder.terms.rank);
                entry.node == sender && is_better
            }
        })
    }

    /// Puts the target of a move ahead of all other candidates, and asks the holder to release.
    fn apply_move(&mut self, name: &LockName, sender: NodeId, target: MoveTarget) {
        let Some(chosen) = self.move_target(name, sender, target).map(Entry::id) else { return };
        let Some(entries) = self.locks.get_mut(name) else { return };
        for entry in entries.iter_mut() {
            entry.is_chosen = entry.id() == chosen;
            entry.is_revoked = entry.is_holder();
        }
        entries.sort_by_key(Entry::order);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_never_uses_the_tokens_of_the_next_one() {
        let node = NodeId::new(1).unwrap();
        let name = LockName::new("a").unwrap();
        let request =
            |number| LockOperation::Request { number, terms: LockTerms::new(name.clone()) };
        let take = |number| LockOperation::Take { name: name.clone(), number };
        let token = |table: &Table| table.of(&name)[0].token;

        // The view with the epoch 7 has one token left. Those of epoch 8 begin at `8 << 20`
        // (LK-02).
        let mut table = Table { epoch: Epoch(7), grants: GRANTS_MAX - 1, ..Table::default() };
        assert!(table.is_low_on_tokens());
        table.apply(node, request(1));
        table.apply(node, take(1));
        assert_eq!(token(&table), Some((8 << 20) - 1));

        // The next request does not get the lock, although it is free.
        table.apply(node, LockOperation::Release { name: name.clone(), number: 1, held_in: None });
        table.apply(node, request(2));
        table.apply(node, take(2));
        assert_eq!(token(&table), None);

        // A new view has new tokens.
        table.on_view(Epoch(8), &[node].into_iter().collect());
        table.apply(node, take(2));
        assert_eq!(token(&table), Some((8 << 20) + 1));
    }
}
