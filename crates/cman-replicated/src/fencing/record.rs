//! Records when a node was last fenced, and by which agent.
//!
//! Every member keeps such a record of each fenced node. Parts of the cluster that were separated
//! may have different records, so a merge picks one with [`FenceRecord::or_newer`].

use super::AGENT_MAX;
use bytes::Bytes;
use cman_types::limits::NODES_MAX;
use cman_wire::{field::Item, record};
use core::cmp::Ordering;

/// The last fencing of a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FenceRecord {
    /// The time in seconds since 1970, by the clock of the program that reported the fencing.
    pub at: u64,
    /// The name of the fence agent.
    pub agent: Bytes,
    /// Whether this fencing still applies. It is false while the node is absent in any state other
    /// than *fenced*: for example, if the node has returned and was lost again (FR-04), or if it
    /// has been given its storage back. The return of the node alone does not change it.
    pub fenced: bool,
}

record!(FenceRecord { at: u64, agent: Bytes, fenced: bool }, |record| {
    record.agent.len() <= AGENT_MAX
});

impl Item<'_> for FenceRecord {
    const LIST: &'static str = "fencing records";
    const COUNT_MAX: usize = NODES_MAX;
}

impl FenceRecord {
    /// Returns the newer of two records of the same node. The name of the agent breaks a tie, so
    /// that all members pick the same record (FR-05).
    pub(crate) fn or_newer(self, other: Self) -> Self {
        match (self.at, &self.agent).cmp(&(other.at, &other.agent)) {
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

    /// Every combination of two times, two agents and both values of the flag.
    fn all_records() -> Vec<FenceRecord> {
        let mut records = Vec::new();
        for at in [1, 2] {
            for agent in ["a", "b"] {
                for fenced in [true, false] {
                    records.push(FenceRecord { at, agent: agent.into(), fenced });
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
                assert_eq!((winner.at, &winner.agent), (a.at, &a.agent).max((b.at, &b.agent)));
                assert_eq!(winner, newer(b, a));

                for c in &records {
                    assert_eq!(newer(&winner, c), newer(a, &newer(b, c)));
                }
            }
        }
    }

    #[test]
    fn a_fencing_no_longer_applies_if_either_record_says_so() {
        let applies = FenceRecord { at: 1, agent: "a".into(), fenced: true };
        let outdated = FenceRecord { fenced: false, ..applies.clone() };

        assert!(!newer(&applies, &outdated).fenced);
    }
}
