//! Decides which of several holders keeps a lock after a merge (LK-11).
//!
//! Two partitions can both have granted a lock, for example after an operator has wrongly declared
//! some nodes to be off. When they merge, the table has several holders, the *rivals*. All members
//! rank them in the same way, and every rival except the strongest *gives way*: it loses the lock.

use super::{Entry, LockName, LockOperation, table::Table};
use cman_types::{Instant, NodeId, holder_state::HolderState};
use core::{cmp::Reverse, time::Duration};
use std::collections::BTreeMap;

/// If a weaker rival is still there after this time, its node runs a release that never gives way.
/// The stronger rival then gives way instead.
const GIVE_WAY_AFTER: Duration = Duration::from_secs(2);

/// Two nodes have held a lock at the same time, and one has given it up.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LockConflict {
    /// The lock.
    pub name: LockName,
    /// The node that ends its work.
    pub loser: NodeId,
    /// The other node.
    pub rival: NodeId,
}

/// The locks that have several holders, none of which has lost the lock. Usually there are none.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Rivals(BTreeMap<LockName, Contest>);

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Contest {
    /// The rivals, each as its node and the number of its request. There are at least two.
    holders: Vec<(NodeId, u64)>,
    /// When this node first examined them.
    since: Option<Instant>,
}

impl Rivals {
    /// Finds the rivals in a table that has just been rebuilt from the members' snapshots.
    pub(super) fn of(table: &Table) -> Self {
        let mut contests = BTreeMap::<_, Contest>::new();
        for entry in table.entries().filter(|it| it.token.is_some() && it.terms.is_candidate) {
            let contest = contests.entry(entry.terms.name.clone()).or_default();
            contest.holders.push((entry.node, entry.number));
        }
        contests.retain(|_, contest| contest.holders.len() > 1);
        Self(contests)
    }

    pub(super) fn retain_nodes(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.0.retain(|_, contest| {
            contest.holders.retain(|(node, _)| is_kept(*node));
            contest.holders.len() > 1
        });
    }

    /// Removes a rival that gives way, yields or releases, and returns the conflict to report.
    ///
    /// Only a rival that gives way proves a conflict. One that simply releases may have lost the
    /// lock long ago, on a node whose release does not mark lost holders in its snapshot.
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
        let holders = &mut self.0.get_mut(name)?.holders;
        holders.remove(holders.iter().position(|it| *it == (sender, number))?);
        let (rival, _) = *holders.first()?;
        if holders.len() == 1 {
            self.0.remove(name);
        }
        gives_way.then(|| LockConflict { name: name.clone(), loser: sender, rival })
    }

    /// When the holder `own` has to give way if nothing changes; `None` if it has no rival.
    pub(super) fn deadline(&mut self, now: Instant, table: &Table, own: &Entry) -> Option<Instant> {
        let Contest { holders, since } = self.0.get_mut(&own.terms.name)?;
        let is_rival = |entry: &Entry| holders.contains(&(entry.node, entry.number));
        let since = *since.get_or_insert(now);
        let against = |other: &Entry| {
            if strength(other) > strength(own) {
                now
            } else if is_stopping(other) {
                Instant::FAR
            } else {
                since + GIVE_WAY_AFTER
            }
        };
        let others = table.of(&own.terms.name).iter().filter(|it| *it != own && is_rival(it));
        others.map(against).min().filter(|_| is_rival(own))
    }
}

/// Ranks rivals: the greatest value keeps the lock.
///
/// `Reports::holder` in `cman-service` picks the holder in the same order, so change both together.
fn strength(holder: &Entry) -> impl Ord + use<> {
    (!holder.is_revoked && !is_stopping(holder), holder.token, Reverse(holder.node))
}

/// Whether the holder's note says that it is stopping. Only services have such notes; those of
/// other locks are free text.
fn is_stopping(Entry { terms, .. }: &Entry) -> bool {
    terms.name.is_service() && HolderState::from_note(&terms.note).is_ending()
}

#[cfg(test)]
mod tests {
    use super::{super::LockTerms, *};

    fn holder(node: u32, token: u64, state: &HolderState) -> Entry {
        let terms = LockTerms::new(LockName::of_service("web").unwrap());
        let terms = LockTerms { note: state.to_string(), ..terms };
        Entry { token: Some(token), ..Entry::new(NodeId::new(node).unwrap(), 1, terms, (0, 0)) }
    }

    fn running(node: u32, token: u64) -> Entry {
        holder(node, token, &HolderState::Running)
    }

    fn table(holders: &[Entry]) -> Table {
        let mut table = Table::default();
        holders.iter().for_each(|holder| table.insert(holder.clone()));
        table
    }

    fn deadlines(holders: [Entry; 2]) -> [Option<Instant>; 2] {
        let table = table(&holders);
        holders.map(|holder| Rivals::of(&table).deadline(Instant::ZERO, &table, &holder))
    }

    /// LK-11
    #[test]
    fn the_weaker_rival_gives_way_at_once_and_the_other_one_if_that_stays() {
        let (at_once, later) = (Some(Instant::ZERO), Some(Instant::ZERO + GIVE_WAY_AFTER));
        assert_eq!(deadlines([running(1, 5), running(2, 6)]), [at_once, later]);
        assert_eq!(deadlines([running(1, 5), running(2, 5)]), [later, at_once]);
        let revoked = Entry { is_revoked: true, ..running(2, 6) };
        assert_eq!(deadlines([running(1, 5), revoked]), [later, at_once]);
        let stopping = holder(2, 6, &HolderState::Stopping("drained".into()));
        assert_eq!(deadlines([running(1, 5), stopping]), [Some(Instant::FAR), at_once]);
        let mut lost = running(2, 6);
        lost.terms.is_candidate = false;
        assert_eq!(deadlines([running(1, 5), lost]), [None, None]);
    }

    /// LK-11
    #[test]
    fn a_late_release_is_no_conflict() {
        let (late, rightful) = (running(1, 5), running(2, 6));
        let mut rivals = Rivals::of(&table(&[late.clone(), rightful]));
        let release = LockOperation::Release { name: late.terms.name, number: 1, held_in: None };
        assert_eq!(rivals.on_operation(late.node, &release), None);
        assert_eq!(rivals, Rivals::default());
    }
}
