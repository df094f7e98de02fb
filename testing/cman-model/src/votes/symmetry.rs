//! Equal hashes for equivalent clusters. Nodes have no names here, and only the order of epochs
//! counts. Equivalent clusters are visited once. A few in a thousand are not recognised as
//! equivalent, which only costs time.

use cman_types::{Epoch, Majority, NodeSet};
use core::hash::{BuildHasher, BuildHasherDefault, Hash, Hasher};
use std::{collections::BTreeSet, hash::DefaultHasher};

use super::cluster::{Cluster, Node, View};
use crate::world::node_id;

/// How often the order of nodes is refined by their relations to others.
const ROUNDS: usize = 2;

impl Hash for Cluster {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let ranks = self.ranks();
        let order = self.order(&ranks);
        let places = |set: &NodeSet| places(&order, set);
        let counts = |counts: &[Majority]| {
            let nodes = |count: &Majority| {
                count.nodes.iter().map(|(&votes, nodes)| (votes, places(nodes))).collect::<Vec<_>>()
            };
            counts.iter().map(|count| (count.needed, nodes(count))).collect::<Vec<_>>()
        };
        for &at in &order {
            self.local_state(at, &ranks).hash(state);
            let Node { vote_state, left_out, .. } = &self.nodes[at];
            (places(&vote_state.removed), places(left_out), counts(&vote_state.majorities))
                .hash(state);
            let votes = order.iter().map(|&other| vote_state.overrides.votes.get(&node_id(other)));
            votes.for_each(|votes| votes.hash(state));
        }
        // The sides of the network have no names either.
        let (here, far_side): (Vec<usize>, Vec<usize>) =
            (0..order.len()).partition(|&at| self.nodes[at].far_side);
        let side = |nodes: Vec<usize>| places(&nodes.into_iter().map(node_id).collect());
        side(here).min(side(far_side)).hash(state);
        let views = self.views.iter().map(|(&epoch, view)| {
            let here: NodeSet = self.here(epoch).map(node_id).collect();
            let View { agreement, votes, granted } = view;
            let sets = [&here, &agreement.members, granted, &agreement.vote_state.removed];
            let version = rank(&ranks, agreement.vote_state.version.epoch);
            (sets.map(places), version, votes.eligible, counts(&votes.majorities))
        });
        let mut views: Vec<u64> = views.map(|view| hash_of(&view)).collect();
        views.sort_unstable();
        views.hash(state);
    }
}

impl Cluster {
    /// All epochs that some node remembers, and 0.
    fn ranks(&self) -> Vec<Epoch> {
        let known = self.nodes.iter().map(|node| &node.vote_state);
        let planned = self.views.values().map(|view| &view.agreement.vote_state);
        let all = known.chain(planned).map(|state| state.version.epoch);
        all.chain([Epoch(0)]).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The state of a node without its relations to others.
    fn local_state(&self, at: usize, ranks: &[Epoch]) -> impl Hash + use<> {
        let Node { up, vote_state, view, pending, .. } = &self.nodes[at];
        let id = node_id(at);
        let views = [view, pending].map(|view| {
            self.views.get(view).map(|View { granted, votes, agreement }| {
                (granted.contains(id), votes.eligible, granted.len(), agreement.members.len())
            })
        });
        // Nodes that break ties are not equivalent.
        let preference = self.rules.options.tie_breakers.iter().position(|&node| node == id);
        let votes = (self.rules.votes_of(id), preference);
        (*up, rank(ranks, vote_state.version.epoch), votes, views)
    }

    /// The nodes in an order that does not depend on their names, unless some are alike.
    fn order(&self, ranks: &[Epoch]) -> Vec<usize> {
        let nodes = 0..self.nodes.len();
        let knows = |by: usize, of: usize| self.nodes[by].vote_state.removed.contains(node_id(of));
        let mut marks: Vec<u64> =
            nodes.clone().map(|at| hash_of(&self.local_state(at, ranks))).collect();
        for _ in 0..ROUNDS {
            let seen = nodes.clone().map(|at| {
                let known = sorted(nodes.clone().filter(|&other| knows(at, other)), &marks);
                let knowing = sorted(nodes.clone().filter(|&other| knows(other, at)), &marks);
                let beside = |other: &usize| self.nodes[*other].far_side == self.nodes[at].far_side;
                let beside = sorted(nodes.clone().filter(beside), &marks);
                hash_of(&(marks[at], known, knowing, beside))
            });
            marks = seen.collect();
        }
        let mut order: Vec<usize> = nodes.collect();
        order.sort_by_key(|&at| marks[at]);
        order
    }
}

fn rank(ranks: &[Epoch], epoch: Epoch) -> usize {
    ranks.partition_point(|&other| other < epoch)
}

fn sorted(nodes: impl Iterator<Item = usize>, marks: &[u64]) -> Vec<u64> {
    let mut marks: Vec<u64> = nodes.map(|at| marks[at]).collect();
    marks.sort_unstable();
    marks
}

/// One bit for each of these, by their places in the order.
fn places(order: &[usize], set: &NodeSet) -> u32 {
    let bits = order.iter().enumerate().filter(|(_, at)| set.contains(node_id(**at)));
    bits.fold(0, |bits, (index, _)| bits | 1 << index)
}

fn hash_of(what: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(what)
}
