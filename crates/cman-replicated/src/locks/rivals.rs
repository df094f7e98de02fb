//! Decides which of several holders keeps a lock after a merge (LK-11).
//!
//! Two partitions can both have granted a lock, for example after an operator has wrongly declared
//! some nodes to be off. When they merge, the table has several holders, the *rivals*. All members
//! rank them in the same way, and every rival except the strongest *gives way*: its node stops
//! the work, and tells the members that the request is no longer a *candidate* for the lock.

use super::{
    Entry, LockName, LockOperation,
    table::{RequestId, Table},
};
use cman_types::{Instant, NodeId, holder_state::HolderState};
use core::{cmp::Reverse, time::Duration};
use std::collections::BTreeMap;

/// A node with version 0.3.0 of cman never gives way. So if a weaker rival is still there after
/// this time, the stronger rival gives way instead.
const GIVE_WAY_AFTER: Duration = Duration::from_secs(2);

/// Two nodes have held a lock at the same time, and one has given it up.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LockConflict {
    pub name: LockName,
    /// The node that has given the lock up, and ends its work.
    pub loser: NodeId,
    /// The other node.
    pub rival: NodeId,
}

/// The locks that have several holders, none of which has lost the lock. Usually there are none.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Rivals(BTreeMap<LockName, Contest>);

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Contest {
    /// The rivals. There are at least two.
    holders: Vec<RequestId>,
    /// When this node first examined them, which starts [`GIVE_WAY_AFTER`].
    since: Option<Instant>,
}

impl Rivals {
    /// Finds the rivals in a table that has just been rebuilt from the members' snapshots.
    pub(super) fn of(table: &Table) -> Self {
        let mut contests = BTreeMap::<_, Contest>::new();
        // A holder that has already lost its lock is reported as not a candidate.
        for entry in table.entries().filter(|entry| entry.is_holder() && entry.terms.is_candidate) {
            let contest = contests.entry(entry.terms.name.clone()).or_default();
            contest.holders.push(entry.id());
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

    /// Removes a rival that gives way, releases the lock, or *yields* it before its work has begun.
    /// Returns the conflict to report, if any.
    ///
    /// Only a rival that gives way proves a conflict. One that simply releases may have lost the
    /// lock long ago, because version 0.3.0 reports such a holder like any other.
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
        let index = holders.iter().position(|holder| *holder == (sender, number))?;
        holders.remove(index);

        let (rival, _) = *holders.first()?;
        // The contest is over when only one holder is left.
        if holders.len() == 1 {
            self.0.remove(name);
        }
        gives_way.then(|| LockConflict { name: name.clone(), loser: sender, rival })
    }

    /// When the holder `own` has to give way if nothing changes; `None` if it has no rival.
    pub(super) fn deadline(&mut self, now: Instant, table: &Table, own: &Entry) -> Option<Instant> {
        let Contest { holders, since } = self.0.get_mut(&own.terms.name)?;
        let since = *since.get_or_insert(now);
        if !holders.contains(&own.id()) {
            return None;
        }

        let deadline_against = |other: &Entry| {
            if strength(other) > strength(own) {
                now
            } else if is_stopping(other) {
                // The weaker rival will release the lock by itself, however long it takes to stop.
                Instant::FAR
            } else {
                since + GIVE_WAY_AFTER
            }
        };
        let is_rival = |other: &&Entry| *other != own && holders.contains(&other.id());
        table.of(&own.terms.name).iter().filter(is_rival).map(deadline_against).min()
    }
}

/// Ranks rivals: the greatest value keeps the lock. A holder that is working beats one that is
/// about to stop anyway. Next comes the higher *fencing token*, the number of the grant, because a
/// resource that checks tokens refuses the other rival. The lower node id breaks a tie.
///
/// `Reports::holder` in `cman-service` picks the holder in the same order, so change both together.
fn strength(holder: &Entry) -> impl Ord + use<> {
    (!holder.is_revoked && !is_stopping(holder), holder.token, Reverse(holder.node))
}

/// Whether the holder has published, in the note of its request, that it is stopping. Only the
/// notes of services have that meaning. Those of other locks are free text.
fn is_stopping(Entry { terms, .. }: &Entry) -> bool {
    terms.name.is_service() && HolderState::from_note(&terms.note).is_ending()
}

#[cfg(test)]
mod tests {
    use super::{super::LockTerms, *};

    const REQUEST_NUMBER: u64 = 1;

    fn holder(node: u32, token: u64, state: &HolderState) -> Entry {
        let terms = LockTerms::new(LockName::of_service("web").unwrap());
        let terms = LockTerms { note: state.to_string(), ..terms };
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

    /// When each of two holders has to give way, if their partitions merge at the time zero.
    fn deadlines(holders: [Entry; 2]) -> [Option<Instant>; 2] {
        let table = table(&holders);
        holders.map(|holder| Rivals::of(&table).deadline(Instant::ZERO, &table, &holder))
    }

    const AT_ONCE: Option<Instant> = Some(Instant::ZERO);

    /// The deadline of the stronger rival, in case the weaker one stays.
    fn later() -> Option<Instant> {
        Some(Instant::ZERO + GIVE_WAY_AFTER)
    }

    #[test]
    fn the_lower_token_gives_way_first_or_else_the_higher_node_id() {
        assert_eq!(deadlines([running(1, 5), running(2, 6)]), [AT_ONCE, later()]);
        assert_eq!(deadlines([running(1, 5), running(2, 5)]), [later(), AT_ONCE]);
    }

    #[test]
    fn a_rival_that_is_about_to_stop_gives_way_despite_its_higher_token() {
        let revoked = Entry { is_revoked: true, ..running(2, 6) };
        assert_eq!(deadlines([running(1, 5), revoked]), [later(), AT_ONCE]);

        // This rival will release the lock by itself, so the stronger one never gives way.
        let stopping = holder(2, 6, &HolderState::Stopping("drained".into()));
        assert_eq!(deadlines([running(1, 5), stopping]), [Some(Instant::FAR), AT_ONCE]);
    }

    #[test]
    fn a_holder_that_has_lost_its_lock_is_no_rival() {
        let mut lost = running(2, 6);
        lost.terms.is_candidate = false;

        assert_eq!(deadlines([running(1, 5), lost]), [None, None]);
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
