//! A rule for counting votes: how many votes each node has, and how many a quorum needs.
//! The crate `cman-quorum` calls such a rule a *count*.
//!
//! A cluster may also have a *quorum device*, which is a voter that is not a node, such as a shared
//! disk. When the network splits, the device gives its votes to one side only.

use crate::{node::NodeId, node_set::NodeSet};
use std::collections::BTreeMap;

/// Says which sets of nodes are a majority.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Majority {
    /// The number of votes that a quorum needs.
    pub needed: u32,
    /// Maps a number of votes to the nodes that each have that many. Most nodes have the same
    /// number, so this stays small. Nodes without votes are left out.
    pub nodes: BTreeMap<u32, NodeSet>,
}

impl Majority {
    /// Creates the rule from the votes that a quorum needs, and the votes of each node.
    #[must_use]
    pub fn new(needed: u32, votes: impl Iterator<Item = (NodeId, u32)>) -> Self {
        let mut nodes: BTreeMap<u32, NodeSet> = BTreeMap::new();
        for (node, votes) in votes.filter(|(_, votes)| *votes > 0) {
            nodes.entry(votes).or_default().extend([node]);
        }
        Self { needed, nodes }
    }

    /// Returns the votes of one node, which are 0 for an unknown node.
    #[must_use]
    pub fn votes_of(&self, node: NodeId) -> u32 {
        let entry = self.nodes.iter().find(|(_, nodes)| nodes.contains(node));
        entry.map_or(0, |(&votes, _)| votes)
    }

    /// Adds up the votes of these nodes.
    #[must_use]
    pub fn sum(&self, nodes: &NodeSet) -> u32 {
        nodes.iter().fold(0, |sum, node| sum.saturating_add(self.votes_of(node)))
    }

    /// Returns how many of a quorum device's `votes` may be counted.
    ///
    /// Two sides of a split must never both reach `needed`. So the votes of all nodes and the
    /// device together must stay below twice that number. For example, two nodes that need 2 votes
    /// leave room for one more, but three nodes that need 2 leave none.
    #[must_use]
    pub fn device_votes(&self, votes: u32) -> u32 {
        if votes == 0 {
            return 0;
        }

        let two_quorums = u64::from(self.needed) * 2;
        let room = two_quorums.saturating_sub(self.votes_of_all_nodes() + 1);
        u32::try_from(room).unwrap_or(u32::MAX).min(votes)
    }

    fn votes_of_all_nodes(&self) -> u64 {
        self.nodes.iter().map(|(&votes, nodes)| u64::from(votes) * nodes.len() as u64).sum()
    }

    /// Whether these nodes are a majority if the quorum device gives them `device` votes.
    #[must_use]
    pub fn is_reached(&self, nodes: &NodeSet, device: u32) -> bool {
        self.sum(nodes).saturating_add(self.device_votes(device)) >= self.needed
    }

    /// Returns a rule with the same majorities of nodes, in which a device has no say.
    ///
    /// The stored form of a rule has no flag for that. Instead, the votes of the nodes and the
    /// needed votes are multiplied by the largest factor that keeps them below 2^31. The few votes
    /// of a device can then never make up for a missing node.
    #[must_use]
    pub fn without_device(&self) -> Self {
        let largest_number = self.votes_of_all_nodes().max(u64::from(self.needed)).max(1);
        let largest_number = u32::try_from(largest_number).unwrap_or(u32::MAX);
        let factor = (u32::MAX / 2 / largest_number).max(1);

        let nodes = self.nodes.iter().map(|(votes, nodes)| (votes * factor, nodes.clone()));
        Self { needed: self.needed * factor, nodes: nodes.collect() }
    }

    /// Returns the rule for the remaining nodes, after some nodes have `agreed` to a change and
    /// left the cluster. Their votes count as already cast, so that many fewer are needed.
    #[must_use]
    pub fn without(&self, agreed: &NodeSet) -> Self {
        let mut nodes = BTreeMap::new();
        for (&votes, voters) in &self.nodes {
            let remaining = voters.without(agreed);
            if !remaining.is_empty() {
                nodes.insert(votes, remaining);
            }
        }
        Self { needed: self.needed.saturating_sub(self.sum(agreed)), nodes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rule in which the nodes 1, 2, 3 and so on have these votes.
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

    /// Checks each way of splitting the nodes in two, with the device on the first side.
    fn assert_no_split_has_two_quorums(rule: &Majority, votes: &[u32], device: u32) {
        let total: u32 = votes.iter().sum();
        // Each bit of `split` says whether one node is on the first side.
        for split in 0..1 << votes.len() {
            let first_side = (0..votes.len()).filter(|node| split & (1 << node) != 0);
            let first_votes: u32 = first_side.map(|node| votes[node]).sum();

            let first_has_quorum = first_votes + device >= rule.needed;
            let second_has_quorum = total - first_votes >= rule.needed;
            assert!(!(first_has_quorum && second_has_quorum), "{rule:?}: {split:b} and {device}");
        }
    }

    /// However many votes are expected, and however many the device offers.
    #[test]
    fn a_device_never_gives_quorum_to_both_sides_of_a_split() {
        for votes in [&[1, 1][..], &[1, 1, 1], &[2, 1, 1, 1], &[3, 0, 1]] {
            let total: u32 = votes.iter().sum();
            for expected in total..=2 * total + 2 {
                let rule = majority(expected / 2 + 1, votes);
                for offered in 0..=total + 2 {
                    let counted = rule.device_votes(offered);

                    assert!(total + counted < 2 * rule.needed);
                    assert_no_split_has_two_quorums(&rule, votes, counted);
                }
            }
        }
    }

    #[test]
    fn a_device_counts_only_as_far_as_the_nodes_leave_room() {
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
