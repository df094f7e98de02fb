//! A way to count votes.

use crate::{node::NodeId, node_set::NodeSet};
use std::collections::BTreeMap;

/// Which nodes have how many votes, and how many votes are a quorum.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Majority {
    /// Votes that are a quorum.
    pub needed: u32,
    /// The nodes by their number of votes, which is never 0.
    pub nodes: BTreeMap<u32, NodeSet>,
}

impl Majority {
    /// `needed` votes are a quorum, when nodes have these votes.
    #[must_use]
    pub fn new(needed: u32, votes: impl Iterator<Item = (NodeId, u32)>) -> Self {
        let mut nodes: BTreeMap<u32, NodeSet> = BTreeMap::new();
        for (node, votes) in votes.filter(|(_, votes)| *votes > 0) {
            nodes.entry(votes).or_default().extend([node]);
        }
        Self { needed, nodes }
    }

    /// The votes of one node.
    #[must_use]
    pub fn votes_of(&self, node: NodeId) -> u32 {
        let with_node = |(_, nodes): &(&u32, &NodeSet)| nodes.contains(node);
        self.nodes.iter().find(with_node).map_or(0, |(&votes, _)| votes)
    }

    /// The votes of several nodes.
    #[must_use]
    pub fn sum(&self, nodes: &NodeSet) -> u32 {
        nodes.iter().fold(0, |sum, node| sum.saturating_add(self.votes_of(node)))
    }

    /// How many of the votes of a quorum device count: as many as keep two separate parts from
    /// being quorums, if only one of them has the device.
    #[must_use]
    pub fn device_votes(&self, votes: u32) -> u32 {
        if votes == 0 {
            return 0;
        }
        let all = self.nodes.iter().map(|(&votes, nodes)| u64::from(votes) * nodes.len() as u64);
        let of_both_parts = u64::from(self.needed) * 2;
        let left = of_both_parts.saturating_sub(1 + all.sum::<u64>());
        u32::try_from(left).unwrap_or(u32::MAX).min(votes)
    }

    /// Whether these nodes are a majority, with so many votes of a quorum device.
    #[must_use]
    pub fn is_reached(&self, nodes: &NodeSet, device: u32) -> bool {
        self.sum(nodes).saturating_add(self.device_votes(device)) >= self.needed
    }

    /// The same majorities of nodes, in so large units that the votes of a device are less than
    /// one of them.
    #[must_use]
    pub fn without_device(&self) -> Self {
        let all = self.nodes.values().fold(0_u32, |all, nodes| all.saturating_add(self.sum(nodes)));
        let unit = (u32::MAX / 2 / all.max(self.needed).max(1)).max(1);
        let nodes = self.nodes.iter().map(|(votes, nodes)| (votes * unit, nodes.clone()));
        Self { needed: self.needed * unit, nodes: nodes.collect() }
    }

    /// This count when these nodes have agreed and act no longer.
    #[must_use]
    pub fn without(&self, agreed: &NodeSet) -> Self {
        let nodes = self.nodes.iter().map(|(&votes, nodes)| {
            (votes, nodes.iter().filter(|node| !agreed.contains(*node)).collect::<NodeSet>())
        });
        let nodes = nodes.filter(|(_, nodes)| !nodes.is_empty()).collect();
        Self { needed: self.needed.saturating_sub(self.sum(agreed)), nodes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn majority(needed: u32, votes: &[u32]) -> Majority {
        let nodes = (1..).filter_map(NodeId::new);
        Majority::new(needed, nodes.zip(votes.iter().copied()))
    }

    fn set(ids: &[u32]) -> NodeSet {
        ids.iter().copied().filter_map(NodeId::new).collect()
    }

    #[test]
    fn votes_are_found_and_added() {
        let count = majority(4, &[1, 5, 1, 0]);
        assert_eq!(count.nodes, [(1, set(&[1, 3])), (5, set(&[2]))].into());
        assert_eq!((1..=5).map(|id| count.sum(&set(&[id]))).collect::<Vec<_>>(), [1, 5, 1, 0, 0]);
        assert_eq!(count.sum(&set(&[1, 2, 3, 4])), 7);
    }

    ///
    #[test]
    fn of_two_parts_only_the_one_with_the_device_is_a_quorum() {
        for votes in [&[1, 1][..], &[1, 1, 1], &[2, 1, 1, 1], &[3, 0, 1]] {
            let total: u32 = votes.iter().sum();
            for expected in total..=2 * total + 2 {
                let count = majority(expected / 2 + 1, votes);
                for device in 0..=total + 2 {
                    let device = count.device_votes(device);
                    assert!(device + total <= expected.next_multiple_of(2) + 1);
                    for part in 0..1 << votes.len() {
                        let of_part = (1..).zip(votes).filter(|(id, _)| part >> (id - 1) & 1 == 1);
                        let of_part = of_part.map(|(_, votes)| votes).sum::<u32>();
                        let both =
                            of_part + device >= count.needed && total - of_part >= count.needed;
                        assert!(!both, "{votes:?} of {expected}: {of_part} and {device}");
                    }
                }
            }
        }
        assert_eq!(majority(2, &[1, 1]).device_votes(5), 1);
        assert_eq!(majority(2, &[1, 1, 1]).device_votes(2), 0);
        assert_eq!(majority(3, &[1, 1, 1]).device_votes(2), 2);
        assert_eq!(majority(1, &[1, 1]).device_votes(1), 0, "either of two nodes may act alone");
    }

    #[test]
    fn nodes_that_agreed_are_not_waited_for() {
        let count = majority(4, &[1, 3, 1, 1]);
        assert_eq!(count.without(&set(&[2, 9])), majority(1, &[1, 0, 1, 1]));
        assert_eq!(count.without(&set(&[])), count);
    }
}
