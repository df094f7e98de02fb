//! What would stop if some members of a cluster failed at once, and how many may fail.
//!
//! The cluster *survives* such a loss if the remaining members have quorum, can fence the lost
//! ones, and can run every service.

use cman_ipc::diagnosis::{Redundancy, ServicePlaces, VoteCount};
use cman_types::{NodeId, NodeSet};
use core::cmp::Reverse;

/// What would need an operator after some members have failed at once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    /// The members that fail.
    pub nodes: NodeSet,
    /// Whether the remaining members have no quorum.
    pub ends_quorum: bool,
    /// The lost members that have to be fenced, and cannot be.
    pub unfenced: Vec<NodeId>,
    /// The services that would run nowhere, even if the remaining members had quorum.
    pub stopped: Vec<String>,
}

impl Loss {
    /// The consequences if `nodes` fail.
    #[must_use]
    pub fn of(redundancy: &Redundancy, nodes: NodeSet) -> Self {
        let remains = |node: &NodeId| !nodes.contains(*node);

        let has_fencer = redundancy.fencers.iter().any(remains);
        let to_fence = redundancy.need_fencing.iter().copied().filter(|node| !remains(node));
        let unfenced: Vec<_> =
            to_fence.filter(|node| !has_fencer || !redundancy.fenceable.contains(node)).collect();

        // While a change of the votes is incomplete, both the old and the new votes are counted,
        // and quorum needs a majority in each count.
        let has_majority = |count: &VoteCount| {
            let voters =
                redundancy.members.iter().zip(&count.votes).filter(|(node, _)| remains(node));
            let remaining_votes: u64 = voters.map(|(_, votes)| u64::from(*votes)).sum();
            remaining_votes >= u64::from(count.needed)
        };
        // `quorum_needs_fencing` is set for a pair whose survivor gets quorum by fencing its
        // partner.
        let ends_quorum = !redundancy.members.iter().any(remains)
            || !redundancy.counts.iter().all(has_majority)
            || (redundancy.quorum_needs_fencing && !unfenced.is_empty());

        // A service keeps running if its holder, the node that runs it now, remains. A start
        // elsewhere may have to wait for fencing.
        let runs = |service: &ServicePlaces| {
            let may_start = !service.needs_fencing || unfenced.is_empty();
            let mut candidates = service.candidates.iter().filter(|node| remains(node));
            candidates.any(|node| may_start || service.holder == Some(*node))
        };
        let stopped = redundancy.services.iter().filter(|service| !runs(service));
        let stopped = stopped.map(|service| service.name.clone()).collect();

        Self { nodes, ends_quorum, unfenced, stopped }
    }

    /// Whether the remaining members have quorum, fence the lost ones, and run each service.
    #[must_use]
    pub const fn is_survived(&self) -> bool {
        !self.ends_quorum && self.unfenced.is_empty() && self.stopped.is_empty()
    }

    /// A smallest loss that the cluster does not survive. Among equally small ones, it prefers one
    /// that ends quorum, and then one that stops the most services.
    #[must_use]
    pub fn smallest(redundancy: &Redundancy) -> Self {
        let losses = weak_points(redundancy).into_iter().map(|nodes| Self::of(redundancy, nodes));
        losses
            .filter(|loss| !loss.is_survived())
            .min_by_key(|loss| (loss.nodes.len(), !loss.ends_quorum, Reverse(loss.stopped.len())))
            .unwrap_or_else(|| Self::of(redundancy, NodeSet::new()))
    }

    /// If this is the [smallest](Self::smallest) loss that is not survived, returns how many
    /// members may fail, whichever they are.
    #[must_use]
    pub fn reserve(&self) -> usize {
        self.nodes.len().saturating_sub(1)
    }
}

/// For each thing that the cluster needs, the smallest set of members whose loss takes it away.
/// Trying only these sets avoids trying every subset of the members.
fn weak_points(redundancy: &Redundancy) -> Vec<NodeSet> {
    let set = |nodes: &[NodeId]| nodes.iter().copied().collect::<NodeSet>();

    // The cluster needs some member, each majority, and a candidate for each service.
    let mut points = vec![set(&redundancy.members)];
    points
        .extend(redundancy.counts.iter().map(|count| blocking_voters(&redundancy.members, count)));
    // Whether a replica can become the primary is up to another program, which cman cannot judge.
    let own_services = redundancy.services.iter().filter(|service| !service.has_replicas);
    points.extend(own_services.map(|service| set(&service.candidates)));

    // It also needs to fence a lost node. That fails if the node has no working fence method, or if
    // all members that could fence it are lost too.
    let fenceable = set(&redundancy.fenceable);
    let fencers = set(&redundancy.fencers);
    for &node in &redundancy.need_fencing {
        let mut point = if fenceable.contains(node) { fencers.clone() } else { NodeSet::new() };
        point.insert(node);
        points.push(point);
    }

    points.dedup();
    points
}

/// The fewest members without whose votes there is no majority: those with the most votes.
fn blocking_voters(members: &[NodeId], count: &VoteCount) -> NodeSet {
    let mut voters: Vec<_> =
        members.iter().zip(count.votes.iter().copied().map(u64::from)).collect();
    voters.sort_by_key(|(_, votes)| Reverse(*votes));

    let mut remaining_votes: u64 = voters.iter().map(|(_, votes)| votes).sum();
    let mut lost = NodeSet::new();
    for (node, votes) in voters {
        if remaining_votes < u64::from(count.needed) {
            break;
        }
        lost.insert(*node);
        remaining_votes -= votes;
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::Prng;

    const NODES: u32 = 5;

    /// The nodes whose bits are set. Node 1 is the lowest bit.
    fn nodes(bits: u64) -> Vec<NodeId> {
        (1..=NODES).filter(|id| bits >> (id - 1) & 1 == 1).filter_map(NodeId::new).collect()
    }

    /// A cluster with one service, and with random votes and fencing.
    fn random_cluster(prng: &mut Prng) -> Redundancy {
        // Each node has 0 to 3 votes, and quorum needs 0 to 4.
        let mut below = |limit| u32::try_from(prng.below(limit)).unwrap();
        let count = VoteCount { votes: (0..NODES).map(|_| below(4)).collect(), needed: below(5) };
        let quorum_needs_fencing = below(2) == 0;
        let needs_fencing = below(2) == 0;

        // Each node is included with a probability of 3/4.
        let mut most_nodes = || nodes(prng.next_u64() | prng.next_u64());
        let holder = most_nodes().pop();
        Redundancy {
            members: nodes(u64::MAX),
            counts: vec![count],
            quorum_needs_fencing,
            need_fencing: most_nodes(),
            fenceable: most_nodes(),
            fencers: most_nodes(),
            services: vec![ServicePlaces {
                name: "web".to_owned(),
                holder,
                candidates: most_nodes(),
                needs_fencing,
                is_pinned: false,
                has_replicas: false,
            }],
        }
    }

    #[test]
    fn the_smallest_loss_is_as_small_as_an_exhaustive_search_finds() {
        let mut prng = Prng::new(1);
        for _ in 0..3000 {
            let cluster = random_cluster(&mut prng);

            let all_losses =
                (0..1 << NODES).map(|bits| Loss::of(&cluster, nodes(bits).into_iter().collect()));
            let fatal_losses = all_losses.filter(|loss| !loss.is_survived());
            let fewest_nodes = fatal_losses.map(|loss| loss.nodes.len()).min();

            assert_eq!(Some(Loss::smallest(&cluster).nodes.len()), fewest_nodes, "{cluster:?}");
        }
    }
}
