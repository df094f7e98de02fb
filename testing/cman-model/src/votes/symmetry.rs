//! Symmetry reduction for the model of vote counting.
//!
//! The model checker visits only one of all states that have the same hash. Two states behave alike
//! if they differ only in which node is which, or in the absolute numbers (*epochs*) of their
//! views. So this hash sorts the nodes into a canonical order that does not depend on their ids,
//! and replaces each epoch by its rank. A few equivalent states in a thousand still get different
//! hashes, which only costs time.
//!
//! A *vote state* says whose votes were removed or changed, and which majorities quorum needs. Its
//! version is the epoch of the view that made it.

use cman_types::{Epoch, Majority, NodeSet};
use core::hash::{BuildHasher, BuildHasherDefault, Hash, Hasher};
use std::{collections::BTreeSet, hash::DefaultHasher};

use super::cluster::{Cluster, Node, View};
use crate::world::node_id;

/// How often the signature of each node is refined by the signatures of related nodes.
const ROUNDS: usize = 2;

impl Hash for Cluster {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let known_epochs = self.known_epochs();
        let order = self.canonical_order(&known_epochs);
        let canonical_bits = |set: &NodeSet| canonical_bits(&order, set);

        let canonical_majorities = |majorities: &[Majority]| {
            let nodes = |count: &Majority| {
                count
                    .nodes
                    .iter()
                    .map(|(&votes, nodes)| (votes, canonical_bits(nodes)))
                    .collect::<Vec<_>>()
            };
            majorities.iter().map(|count| (count.needed, nodes(count))).collect::<Vec<_>>()
        };

        // The nodes.
        for &index in &order {
            self.local_state(index, &known_epochs).hash(state);
            let Node { vote_state, left_out, .. } = &self.nodes[index];
            canonical_bits(&vote_state.removed).hash(state);
            canonical_bits(left_out).hash(state);
            canonical_majorities(&vote_state.majorities).hash(state);
            for &other in &order {
                vote_state.overrides.votes.get(&node_id(other)).hash(state);
            }
        }

        // The network. Its two sides are interchangeable, so the smaller representation is hashed.
        let (far_side, near_side): (Vec<usize>, Vec<usize>) =
            (0..order.len()).partition(|&index| self.nodes[index].far_side);
        let side = |nodes: Vec<usize>| canonical_bits(&nodes.into_iter().map(node_id).collect());
        side(far_side).min(side(near_side)).hash(state);

        // The views, in an order that does not depend on their epochs.
        let views = self.views.iter().map(|(&epoch, view)| {
            let present: NodeSet = self.present(epoch).map(node_id).collect();
            let View { agreement, votes, granted } = view;
            let sets = [&present, &agreement.members, granted, &agreement.vote_state.removed];
            let version = rank(&known_epochs, agreement.vote_state.version.epoch);
            (
                sets.map(canonical_bits),
                version,
                votes.eligible,
                canonical_majorities(&votes.majorities),
            )
        });
        let mut views: Vec<u64> = views.map(|view| hash_of(&view)).collect();
        views.sort_unstable();
        views.hash(state);
    }
}

impl Cluster {
    /// The epochs of all vote states that a node or a view has, and 0, in ascending order.
    fn known_epochs(&self) -> Vec<Epoch> {
        let known = self.nodes.iter().map(|node| &node.vote_state);
        let planned = self.views.values().map(|view| &view.agreement.vote_state);
        let all = known.chain(planned).map(|state| state.version.epoch);
        all.chain([Epoch(0)]).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The state of a node without its relations to others.
    fn local_state(&self, index: usize, known_epochs: &[Epoch]) -> impl Hash + use<> {
        let Node { up, vote_state, view, pending, .. } = &self.nodes[index];
        let id = node_id(index);
        let views = [view, pending].map(|view| {
            self.views.get(view).map(|View { granted, votes, agreement }| {
                (granted.contains(id), votes.eligible, granted.len(), agreement.members.len())
            })
        });
        // Ties are broken by an order of preference, and nodes with different places in it are not
        // interchangeable.
        let preference = self.rules.options.tie_breakers.iter().position(|&node| node == id);
        let votes = (self.rules.votes_of(id), preference);
        (*up, rank(known_epochs, vote_state.version.epoch), votes, views)
    }

    /// The indices of the nodes, sorted by a *signature* that does not depend on their ids. It
    /// starts as the hash of a node's own state. Each round then adds the signatures of three
    /// groups:
    ///
    /// - the nodes that have given up their votes, as far as this node knows;
    /// - the nodes which know that this node has given up its votes;
    /// - the nodes on its side of the network.
    fn canonical_order(&self, known_epochs: &[Epoch]) -> Vec<usize> {
        let nodes = 0..self.nodes.len();
        let knows_removed =
            |by: usize, of: usize| self.nodes[by].vote_state.removed.contains(node_id(of));
        let mut signatures: Vec<u64> =
            nodes.clone().map(|index| hash_of(&self.local_state(index, known_epochs))).collect();

        for _ in 0..ROUNDS {
            let refined = nodes.clone().map(|index| {
                let removed = sorted_signatures(
                    nodes.clone().filter(|&other| knows_removed(index, other)),
                    &signatures,
                );
                let aware_of_own_removal = sorted_signatures(
                    nodes.clone().filter(|&other| knows_removed(other, index)),
                    &signatures,
                );
                let same_side =
                    |other: &usize| self.nodes[*other].far_side == self.nodes[index].far_side;
                let same_side = sorted_signatures(nodes.clone().filter(same_side), &signatures);
                hash_of(&(signatures[index], removed, aware_of_own_removal, same_side))
            });
            signatures = refined.collect();
        }

        let mut order: Vec<usize> = nodes.collect();
        order.sort_by_key(|&index| signatures[index]);
        order
    }
}

fn rank(known_epochs: &[Epoch], epoch: Epoch) -> usize {
    known_epochs.partition_point(|&other| other < epoch)
}

fn sorted_signatures(nodes: impl Iterator<Item = usize>, signatures: &[u64]) -> Vec<u64> {
    let mut signatures: Vec<u64> = nodes.map(|index| signatures[index]).collect();
    signatures.sort_unstable();
    signatures
}

/// Represents `set` with one bit for each node, at the node's position in `order`.
fn canonical_bits(order: &[usize], set: &NodeSet) -> u32 {
    let bits = order.iter().enumerate().filter(|(_, index)| set.contains(node_id(**index)));
    bits.fold(0, |bits, (position, _)| bits | 1 << position)
}

fn hash_of(what: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(what)
}
