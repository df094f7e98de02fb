//! Records when a node was last fenced, and by which agent.
//!
//! Every member keeps such a record of each fenced node. Parts of the cluster that were separated
//! may have different records, so a merge picks one with [`FenceRecord::or_newer`].

use super::AGENT_MAX;
use bytes::Bytes;
use cman_ipc::fencing::GUARD_AGENT;
use cman_types::{Epoch, limits::NODES_MAX};
use cman_wire::{field::Item, record};
use core::cmp::Ordering;

/// The last fencing of a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FenceRecord {
    /// The last view in which the node was a member before this fencing. It orders the fencings of
    /// a node without any clock.
    pub seen_in: Epoch,
    /// The time in seconds since 1970, by the clock of the program that reported the fencing.
    pub at: u64,
    /// The name of the fence agent.
    pub agent: Bytes,
    /// Whether this fencing still applies. It is false while the node is absent in any state other
    /// than *fenced*: for example, if the node has returned and was lost again (FR-04), or if it
    /// has been given its storage back. The return of the node alone does not change it.
    pub fenced: bool,
}

record!(FenceRecord { seen_in: Epoch, at: u64, agent: Bytes, fenced: bool }, |record| {
    record.agent.len() <= AGENT_MAX
});

impl Item<'_> for FenceRecord {
    const LIST: &'static str = "fencing records";
    const COUNT_MAX: usize = NODES_MAX;
}

impl FenceRecord {
    /// Whether the node's *guard* has stopped its work, which may leave the machine running.
    pub(crate) fn is_by_guard(&self) -> bool {
        self.agent == GUARD_AGENT
    }

    /// Returns the newer of two records of the same node (FR-05). If both are about the same loss,
    /// that of a guard wins, because it causes the longer wait (FR-14). The time and the agent only
    /// make all members pick the same one among records with the same effect.
    pub(crate) fn or_newer(self, other: Self) -> Self {
        let order =
            |record: &Self| (record.seen_in, record.is_by_guard(), record.at, record.agent.clone());
        match order(&self).cmp(&order(&other)) {
            Ordering::Less => other,
            Ordering::Greater => self,
            // Both describe the same fencing, but only one side may have seen the node fail again.
            Ordering::Equal => Self { fenced: self.fenced && other.fenced, ..self },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The wall clock has gone back between the two views.
    fn all_records() -> Vec<FenceRecord> {
        let mut records = Vec::new();
        for (seen_in, at) in [(Epoch(1), 2), (Epoch(1), 3), (Epoch(2), 1)] {
            for agent in [GUARD_AGENT, "power"] {
                for fenced in [true, false] {
                    records.push(FenceRecord { seen_in, at, agent: agent.into(), fenced });
                }
            }
        }
        records
    }

    fn newer(a: &FenceRecord, b: &FenceRecord) -> FenceRecord {
        a.clone().or_newer(b.clone())
    }

    /// All members must end up with the same record, in whichever order they combine them (FR-05).
    #[test]
    fn the_newest_record_wins_in_any_order() {
        let records = all_records();
        for a in &records {
            for b in &records {
                let winner = newer(a, b);
                let effect = |record: &FenceRecord| (record.seen_in, record.is_by_guard());
                assert_eq!(effect(&winner), effect(a).max(effect(b)));
                assert_eq!(winner, newer(b, a));

                for c in &records {
                    assert_eq!(newer(&winner, c), newer(a, &newer(b, c)));
                }
            }
        }
    }

    #[test]
    fn a_fencing_no_longer_applies_if_either_record_says_so() {
        let applies = FenceRecord { seen_in: Epoch(1), at: 1, agent: "a".into(), fenced: true };
        let outdated = FenceRecord { fenced: false, ..applies.clone() };

        assert!(!newer(&applies, &outdated).fenced);
    }
}
