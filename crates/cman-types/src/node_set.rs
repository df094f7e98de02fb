//! A set of node ids, kept and sent as ranges: a thousand consecutive ids cost eight bytes.

use crate::node::NodeId;
use core::fmt;

/// A set of node ids. It is stored as sorted, inclusive ranges that neither touch nor overlap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeSet(Vec<(u32, u32)>);

impl NodeSet {
    /// The empty set.
    #[must_use]
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Returns the nodes of this set that are not in `others`.
    #[must_use]
    pub fn without(&self, others: &Self) -> Self {
        if others.is_empty() {
            return self.clone();
        }
        self.iter().filter(|&node| !others.contains(node)).collect()
    }

    /// Adds a node, and returns whether it is new.
    pub fn insert(&mut self, node: NodeId) -> bool {
        let id = node.get();
        let at = self.position_of(id);
        if self.0.get(at).is_some_and(|&(first, _)| first <= id) {
            return false;
        }

        self.0.insert(at, (id, id));
        self.merge_with_next(at);
        if let Some(previous) = at.checked_sub(1) {
            self.merge_with_next(previous);
        }
        true
    }

    /// Joins the range at this index with the following one, if there is no gap between them.
    fn merge_with_next(&mut self, index: usize) {
        if let Some([(_, last), (next_first, next_last), ..]) = self.0.get_mut(index..)
            && *next_first - 1 == *last
        {
            *last = *next_last;
            self.0.remove(index + 1);
        }
    }

    /// Returns the index of the range that contains an id, or at which it has to be inserted.
    fn position_of(&self, id: u32) -> usize {
        self.0.partition_point(|&(_, last)| last < id)
    }

    /// Adds all nodes from `first` to `last`, which must be higher than all in the set. Otherwise,
    /// or if `first` is higher than `last`, adds nothing and returns false.
    pub fn append(&mut self, first: NodeId, last: NodeId) -> bool {
        let first = first.get();
        let last = last.get();
        let highest_so_far = self.0.last().map_or(0, |&(_, last)| last);
        if first > last || first <= highest_so_far {
            return false;
        }

        match self.0.last_mut() {
            Some(range) if range.1 == first - 1 => range.1 = last,
            _ => self.0.push((first, last)),
        }
        true
    }

    /// Removes a node, and returns whether it was in the set.
    pub fn remove(&mut self, node: NodeId) -> bool {
        let id = node.get();
        let at = self.position_of(id);
        let Some(&(first, last)) = self.0.get(at).filter(|&&(first, _)| first <= id) else {
            return false;
        };

        // The range is replaced by whatever remains of it on either side of the node.
        let left = (first < id).then(|| (first, id - 1));
        let right = (id < last).then(|| (id + 1, last));
        self.0.splice(at..=at, [left, right].into_iter().flatten());
        true
    }

    /// Whether the node is in the set.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        let id = node.get();
        let at = self.position_of(id);
        self.0.get(at).is_some_and(|&(first, _)| first <= id)
    }

    /// How many nodes are in the set.
    #[must_use]
    pub fn len(&self) -> usize {
        let width = |&(first, last): &(u32, u32)| usize::try_from(last - first).unwrap_or(0) + 1;
        self.0.iter().map(width).sum()
    }

    /// Whether the set is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The nodes, ascending.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.0.iter().flat_map(|&(first, last)| first..=last).filter_map(NodeId::new)
    }

    /// The nodes as ascending ranges, first and last included. This is their form on the wire.
    #[must_use]
    pub fn ranges(&self) -> &[(u32, u32)] {
        &self.0
    }
}

impl fmt::Debug for NodeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(nodes: I) -> Self {
        let mut set = Self::new();
        set.extend(nodes);
        set
    }
}

impl Extend<NodeId> for NodeSet {
    fn extend<I: IntoIterator<Item = NodeId>>(&mut self, nodes: I) {
        for node in nodes {
            // Nodes usually come in ascending order, and `append` is faster for those.
            if !self.append(node, node) {
                self.insert(node);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Prng;
    use std::collections::BTreeSet;

    /// The ids are drawn from a small range, so that ranges are often joined and split.
    const HIGHEST_ID: u32 = 20;

    fn assert_same_nodes(set: &NodeSet, reference: &BTreeSet<NodeId>) {
        assert!(set.iter().eq(reference.iter().copied()), "{set:?} is not {reference:?}");
        assert_eq!(set.len(), reference.len());
        assert_eq!(*set, reference.iter().copied().collect());
        for node in (1..=HIGHEST_ID).filter_map(NodeId::new) {
            assert_eq!(set.contains(node), reference.contains(&node));
        }
    }

    #[test]
    fn behaves_like_a_plain_set() {
        let mut prng = Prng::new(5);
        for _ in 0..200 {
            let mut set = NodeSet::new();
            let mut reference = BTreeSet::new();
            for _ in 0..60 {
                let id = u32::try_from(prng.below(HIGHEST_ID.into())).unwrap() + 1;
                let node = NodeId::new(id).unwrap();
                if prng.below(3) == 0 {
                    assert_eq!(set.remove(node), reference.remove(&node));
                } else {
                    assert_eq!(set.insert(node), reference.insert(node));
                }

                assert_same_nodes(&set, &reference);
                let has_gap = |pair: &[(u32, u32)]| pair[0].1 + 1 < pair[1].0;
                assert!(set.ranges().windows(2).all(has_gap), "{set:?} has adjacent ranges");
            }
        }
    }

    #[test]
    fn the_highest_possible_id_causes_no_overflow() {
        let highest = NodeId::new(u32::MAX).unwrap();
        let mut set = NodeSet::new();
        assert!(set.insert(highest));
        assert!(!set.insert(highest));
        assert!(!set.append(highest, highest));
        assert!(set.insert(NodeId::new(u32::MAX - 1).unwrap()));
        assert_eq!(set.ranges(), [(u32::MAX - 1, u32::MAX)]);
        assert!(set.remove(highest));
    }
}
