//! What the members store about fencing, as far as it depends on votes and on the configuration
//! (FR-16 to FR-20).

use crate::node::Node;
use cman_proto::Engine;
use cman_replicated::fencing::{
    FORMER_MACHINE, FenceRequest, FenceStep, NodeFencing, Standing, Votes,
};
use cman_types::{Instant, Majority, NodeId, NodeSet, lock::LockName};

/// This node cannot write its state directory, so another one cannot start a service. The healthy
/// members could run all services of this node (FR-20).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Blockade {
    /// The members whose state directories work.
    pub healthy: NodeSet,
}

struct Count<'a> {
    engine: &'a Engine,
    is_two_node: bool,
    has_device: bool,
    has_witness: bool,
    witness_streak: Option<u64>,
}

impl Votes for Count<'_> {
    fn is_majority(&self, nodes: &NodeSet) -> bool {
        // In these cases other nodes can have, or have had, a quorum of their own.
        let has_rivals = self.is_two_node || self.engine.has_declaration();
        !has_rivals && self.engine.votes().is_majority(nodes, 0)
    }

    fn is_majority_with_witness(&self, nodes: &NodeSet) -> bool {
        self.has_witness && self.engine.votes().is_majority(nodes, 1)
    }

    fn is_indispensable(&self, nodes: &NodeSet) -> bool {
        let view = self.engine.view().map(|view| view.id.into());
        let is_declared_now = self.engine.declared_in() == view;
        let votes = self.engine.votes();
        let voters = |count: &Majority| count.nodes.values().flat_map(NodeSet::iter).collect();
        // The votes of a device are expected even while its program does not run here.
        let of_nodes = votes.majorities.first().map(|count| count.sum(&voters(count)));
        let has_device = self.has_device || of_nodes < Some(votes.expected);
        let do_others_suffice = |count: &Majority| {
            let others = NodeSet::without(&voters(count), nodes);
            count.is_reached(&others, if has_device { u32::MAX } else { 0 })
        };
        !is_declared_now && !votes.majorities.iter().any(do_others_suffice)
    }

    fn witness_streak(&self) -> Option<u64> {
        self.witness_streak.filter(|_| self.engine.has_device_vote())
    }
}

impl Node {
    pub(crate) fn keep_memory(&mut self, now: Instant) {
        let cluster = &self.setup.config.cluster;
        let count = Count {
            engine: &self.engine,
            is_two_node: cluster.rules.two_node,
            has_device: self.device.device().is_some(),
            has_witness: self.has_witness,
            witness_streak: self.witness_streak.filter(|_| self.witness_voted_for == self.ring),
        };
        self.replicated.keep_memory(now, &count);
    }

    /// The state of the fencing of a node. One that was added to the cluster and has never joined
    /// needs no fencing, like one that has left: its machine may still be being installed (FR-08).
    pub(crate) fn fencing_of(&self, node: NodeId) -> NodeFencing {
        let mut state = self.replicated.fencing_of(node);
        if self.engine.has_never_joined(node) && self.replicated.has_never_worked(node) {
            state.standing = Standing::Left;
        }
        state
    }

    /// Returns a [`Blockade`] if this node is in the way, and no service depends on it.
    #[must_use]
    pub fn blockade(&self, now: Instant) -> Option<Blockade> {
        let healthy = self.replicated.healthy_members_if_blocking(now)?;
        if self.is_handing_over || !self.replicated.can_be_replaced_by(&healthy) {
            return None;
        }
        Some(Blockade { healthy })
    }

    /// The fenced work that may run on machines that are no members (FR-16).
    #[must_use]
    pub fn writers(&self) -> Vec<(NodeId, LockName)> {
        self.replicated.writers()
    }

    /// The node ids of the machines that may be writing, and that no fence method reaches any more.
    pub(crate) fn former_machines(&self) -> NodeSet {
        let writers = self.writers().into_iter().map(|(node, _)| node);
        let removed = writers.filter(|node| !self.is_configured(*node));
        removed.chain(self.replicated.replaced_writers()).collect()
    }

    /// Whether the machine exists that a request is about (FR-02).
    pub(crate) fn knows_machine(&self, FenceRequest { node, step }: &FenceRequest) -> bool {
        match step {
            FenceStep::Done { period: Some(FORMER_MACHINE), .. } => {
                self.former_machines().contains(*node)
            }
            _ => self.is_configured(*node),
        }
    }
}
