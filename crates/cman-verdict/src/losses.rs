//! What a loss of members stops, and how many may fail.

use cman_ipc::diagnosis::{Redundancy, ServicePlaces, VoteCount};
use cman_types::{NodeId, NodeSet};
use core::cmp::Reverse;

/// What would need an operator after some members have failed at once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    /// The members that fail.
    pub nodes: NodeSet,
    /// Whether the others have no quorum.
    pub ends_quorum: bool,
    /// The lost members that have to be fenced, and cannot be.
    pub unfenced: Vec<NodeId>,
    /// The services that run nowhere, even if the others have quorum.
    pub stopped: Vec<String>,
}

impl Loss {
    /// The consequences if `nodes` fail.
    #[must_use]
    pub fn of(facts: &Redundancy, nodes: NodeSet) -> Self {
        let remains = |node: &NodeId| !nodes.contains(*node);
        let has_fencer = facts.fencers.iter().any(remains);
        let lost = facts.need_fencing.iter().copied().filter(|node| !remains(node));
        let unfenced: Vec<_> =
            lost.filter(|node| !has_fencer || !facts.fenceable.contains(node)).collect();
        let is_reached = |count: &VoteCount| {
            let voters = facts.members.iter().zip(&count.votes).filter(|(node, _)| remains(node));
            voters.map(|(_, votes)| u64::from(*votes)).sum::<u64>() >= u64::from(count.needed)
        };
        let ends_quorum = !facts.members.iter().any(remains)
            || !facts.counts.iter().all(is_reached)
            || facts.quorum_needs_fencing && !unfenced.is_empty();
        let runs = |service: &ServicePlaces| {
            let may_start = !service.needs_fencing || unfenced.is_empty();
            let mut left = service.candidates.iter().filter(|node| remains(node));
            left.any(|node| may_start || service.holder == Some(*node))
        };
        let stopped =
            facts.services.iter().filter(|it| !runs(it)).map(|it| it.name.clone()).collect();
        Self { nodes, ends_quorum, unfenced, stopped }
    }

    /// Whether the others have quorum, fence the lost members, and run each service.
    #[must_use]
    pub const fn is_survived(&self) -> bool {
        !self.ends_quorum && self.unfenced.is_empty() && self.stopped.is_empty()
    }

    /// One of the smallest losses that the cluster does not survive, and the worst of those.
    #[must_use]
    pub fn smallest(facts: &Redundancy) -> Self {
        let losses = weak_points(facts).into_iter().map(|nodes| Self::of(facts, nodes));
        (losses.filter(|loss| !loss.is_survived()))
            .min_by_key(|it| (it.nodes.len(), !it.ends_quorum, Reverse(it.stopped.len())))
            .unwrap_or_else(|| Self::of(facts, NodeSet::new()))
    }

    /// For the [smallest](Self::smallest) loss: how many members may fail, whichever they are.
    #[must_use]
    pub fn reserve(&self) -> usize {
        self.nodes.len().saturating_sub(1)
    }
}

/// For each thing that the cluster needs, the fewest members without which it is missing.
fn weak_points(facts: &Redundancy) -> Vec<NodeSet> {
    let set = |nodes: &[NodeId]| nodes.iter().copied().collect::<NodeSet>();
    let mut points = vec![set(&facts.members)];
    points.extend(facts.counts.iter().map(|count| heaviest(&facts.members, count)));
    points.extend(facts.services.iter().map(|service| set(&service.candidates)));
    let (fenceable, fencers) = (set(&facts.fenceable), set(&facts.fencers));
    for &node in &facts.need_fencing {
        let mut point = if fenceable.contains(node) { fencers.clone() } else { NodeSet::new() };
        point.insert(node);
        points.push(point);
    }
    points.dedup();
    points
}

/// The fewest members without whose votes the count is not reached.
fn heaviest(members: &[NodeId], count: &VoteCount) -> NodeSet {
    let mut voters: Vec<_> =
        members.iter().zip(count.votes.iter().map(|it| u64::from(*it))).collect();
    voters.sort_by_key(|(_, votes)| Reverse(*votes));
    let mut left: u64 = voters.iter().map(|(_, votes)| votes).sum();
    let mut lost = NodeSet::new();
    for (node, votes) in voters {
        if left < u64::from(count.needed) {
            break;
        }
        lost.insert(*node);
        left -= votes;
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::Prng;

    const NODES: u32 = 5;

    fn nodes(bits: u64) -> Vec<NodeId> {
        (1..=NODES).filter(|id| bits >> (id - 1) & 1 == 1).filter_map(NodeId::new).collect()
    }

    fn draw(prng: &mut Prng) -> Redundancy {
        let mut number = |below| u32::try_from(prng.below(below)).unwrap();
        let count = VoteCount { votes: (0..NODES).map(|_| number(4)).collect(), needed: number(5) };
        let (quorum_needs_fencing, needs_fencing) = (number(2) == 0, number(2) == 0);
        let mut most = || nodes(prng.next_u64() | prng.next_u64());
        let (name, holder) = ("web".to_owned(), most().pop());
        Redundancy {
            members: nodes(u64::MAX),
            counts: vec![count],
            quorum_needs_fencing,
            need_fencing: most(),
            fenceable: most(),
            fencers: most(),
            services: vec![ServicePlaces {
                name,
                holder,
                candidates: most(),
                needs_fencing,
                is_pinned: false,
            }],
        }
    }

    #[test]
    fn no_smaller_loss_than_the_smallest_one_stops_anything() {
        let mut prng = Prng::new(1);
        for _ in 0..3000 {
            let facts = draw(&mut prng);
            let all =
                (0..1 << NODES).map(|bits| Loss::of(&facts, nodes(bits).into_iter().collect()));
            let fewest = all.filter(|loss| !loss.is_survived()).map(|loss| loss.nodes.len()).min();
            assert_eq!(Some(Loss::smallest(&facts).nodes.len()), fewest, "{facts:?}");
        }
    }
}
