//! The last fencing of one node.

use super::AGENT_MAX;
use bytes::Bytes;
use cman_types::limits::NODES_MAX;
use cman_wire::{field::Item, record};

/// The last fencing of a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct FenceRecord {
    /// The time in seconds since 1970, as reported.
    pub at: u64,
    /// The fence agent.
    pub agent: Bytes,
    /// Whether the node has been fenced since it last went down (FR-04).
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
    /// The newer of two reports about the same node. If both are about the same fencing, the flag
    /// is set only if it is set in both (FR-05).
    pub(crate) fn or_newer(self, other: Self) -> Self {
        let (this, that) = ((self.at, &self.agent), (other.at, &other.agent));
        match this.cmp(&that) {
            core::cmp::Ordering::Less => other,
            core::cmp::Ordering::Greater => self,
            core::cmp::Ordering::Equal => Self { fenced: self.fenced && other.fenced, ..self },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(at: u64, agent: &'static [u8], fenced: bool) -> FenceRecord {
        FenceRecord { at, agent: Bytes::from_static(agent), fenced }
    }

    /// FR-05.
    #[test]
    fn which_of_two_accounts_stands_does_not_depend_on_their_order() {
        let all: Vec<_> = [1, 2]
            .into_iter()
            .flat_map(|at| [&b"a"[..], b"b"].map(|agent| (at, agent)))
            .flat_map(|(at, agent)| [true, false].map(|fenced| record(at, agent, fenced)))
            .collect();
        for a in &all {
            for b in &all {
                let both = a.clone().or_newer(b.clone());
                assert_eq!(both, b.clone().or_newer(a.clone()));
                assert_eq!((both.at, &both.agent), (a.at, &a.agent).max((b.at, &b.agent)));
                for c in &all {
                    let left = both.clone().or_newer(c.clone());
                    assert_eq!(left, a.clone().or_newer(b.clone().or_newer(c.clone())));
                }
            }
        }
        let denied = record(1, b"a", true).or_newer(record(1, b"a", false));
        assert!(!denied.fenced);
    }
}
