//! Decides which of several holders keeps a lock after a merge (LK-11).
//!
//! Two partitions can both have granted a lock, for example after an operator has wrongly declared
//! some nodes to be off. When they merge, the table has several holders, the *rivals*. The table
//! lists the strongest first, and every other rival *gives way*: its node stops
//! the work, and tells the members that the request is no longer a *candidate* for the lock.

use super::{
    Entry, LockName, LockOperation,
    table::{RequestId, Table},
};
use cman_types::NodeId;
use std::collections::BTreeMap;

/// Two nodes have held a lock at the same time, and one has given it up.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LockConflict {
    pub name: LockName,
    /// The node that has given the lock up, and ends its work.
    pub loser: NodeId,
    /// The other node.
    pub rival: NodeId,
}

/// The locks that have several holders, none of which has lost the lock, each with those holders.
/// Usually there are none.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Rivals(BTreeMap<LockName, Vec<RequestId>>);

impl Rivals {
    /// Finds the rivals in a table that has just been rebuilt from the members' snapshots.
    pub(super) fn of(table: &Table) -> Self {
        let mut contests = BTreeMap::<_, Vec<_>>::new();
        // A holder that has already lost its lock is reported as not a candidate.
        for entry in table.entries().filter(|entry| entry.is_holder() && entry.terms.is_candidate) {
            contests.entry(entry.terms.name.clone()).or_default().push(entry.id());
        }
        contests.retain(|_, holders| holders.len() > 1);
        Self(contests)
    }

    pub(super) fn retain_nodes(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.0.retain(|_, holders| {
            holders.retain(|(node, _)| is_kept(*node));
            holders.len() > 1
        });
    }

    /// Removes a rival that gives way, releases the lock, or *yields* it before its work has begun.
    /// Returns the conflict to report, if any.
    ///
    /// Only a rival that gives way proves a conflict. One that releases was stopping anyway, and
    /// one that yields has not begun.
    pub(super) fn on_operation(
        &mut self,
        sender: NodeId,
        operation: &LockOperation,
    ) -> Option<LockConflict> {
        let (number, gives_way) = match *operation {
            LockOperation::Update { number, is_candidate: false, .. } => (number, true),
            LockOperation::Yield { number, .. } | LockOperation::Release { number, .. } => {
                (number, false)
            }
            _ => return None,
        };

        let name = operation.name();
        let holders = self.0.get_mut(name)?;
        let index = holders.iter().position(|holder| *holder == (sender, number))?;
        holders.remove(index);

        let (rival, _) = *holders.first()?;
        // The contest is over when only one holder is left.
        if holders.len() == 1 {
            self.0.remove(name);
        }
        gives_way.then(|| LockConflict { name: name.clone(), loser: sender, rival })
    }

    /// Whether the holder `own` has a stronger rival.
    pub(super) fn must_give_way(&self, table: &Table, own: &Entry) -> bool {
        let Some(holders) = self.0.get(&own.terms.name) else { return false };
        let in_order = table.of(&own.terms.name).iter().map(Entry::id);
        in_order.filter(|id| holders.contains(id)).skip(1).any(|id| id == own.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_reports::{HolderState, ServiceReport};
    use cman_types::lock::LockKind;

    const REQUEST_NUMBER: u64 = 1;

    fn holder(node: u32, token: u64, state: &HolderState) -> Entry {
        let lock = LockName::of_service("web").unwrap();
        let terms = ServiceReport::Holder(state.clone()).to_request(lock, LockKind::Unit, 0);
        let arrival = (0, 0);
        let entry = Entry::new(NodeId::new(node).unwrap(), REQUEST_NUMBER, terms, arrival);
        Entry { token: Some(token), ..entry }
    }

    fn running(node: u32, token: u64) -> Entry {
        holder(node, token, &HolderState::Running)
    }

    fn table(holders: &[Entry]) -> Table {
        let mut table = Table::default();
        for holder in holders {
            table.insert(holder.clone());
        }
        table
    }

    /// Whether each of two holders has to give way when their partitions merge.
    fn losers(holders: [Entry; 2]) -> [bool; 2] {
        let table = table(&holders);
        holders.map(|holder| Rivals::of(&table).must_give_way(&table, &holder))
    }

    #[test]
    fn the_lower_token_gives_way_or_else_the_higher_node_id() {
        assert_eq!(losers([running(1, 5), running(2, 6)]), [true, false]);
        assert_eq!(losers([running(1, 5), running(2, 5)]), [false, true]);
    }

    #[test]
    fn a_rival_that_is_about_to_stop_gives_way_despite_its_higher_token() {
        let revoked = Entry { is_revoked: true, ..running(2, 6) };
        assert_eq!(losers([running(1, 5), revoked]), [false, true]);

        let stopping = holder(2, 6, &HolderState::Stopping("drained".into()));
        assert_eq!(losers([running(1, 5), stopping]), [false, true]);
    }

    #[test]
    fn a_holder_that_has_lost_its_lock_is_no_rival_and_is_listed_second() {
        let mut lost = running(2, 6);
        lost.terms.is_candidate = false;
        let holders = [running(1, 5), lost];

        assert_eq!(table(&holders).of(&holders[0].terms.name), holders);
        assert_eq!(losers(holders), [false, false]);
    }

    #[test]
    fn a_late_release_is_no_conflict() {
        let late = running(1, 5);
        let rightful = running(2, 6);
        let mut rivals = Rivals::of(&table(&[late.clone(), rightful]));

        let release =
            LockOperation::Release { name: late.terms.name, number: REQUEST_NUMBER, held_in: None };
        let conflict = rivals.on_operation(late.node, &release);

        assert_eq!(conflict, None);
        assert_eq!(rivals, Rivals::default());
    }
}
