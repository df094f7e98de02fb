//! The parts of fencing that depend on the votes and on the configuration (FR-16 to FR-20).
//!
//! To *fence* a node means to make sure that it has stopped, for example by turning its power off.
//!
//! Each member keeps a *memory* on its disk: which nodes have been fenced, and which machines are
//! *writers*, meaning that they run a service that may be writing to shared storage. After a
//! restart of the whole cluster, the memory tells which absent nodes must be fenced before services
//! can start. A service that needs fencing therefore starts only when enough members have stored
//! its new writer.
//!
//! The replicated state maintains the memory, but knows neither votes nor the configuration. This
//! module supplies both.

use crate::{node::Node, witness::WITNESS_VOTES};
use cman_proto::Engine;
use cman_replicated::fencing::{
    FORMER_MACHINE, FenceRequest, FenceStep, NodeFencing, Standing, Votes,
};
use cman_types::{Instant, Majority, NodeId, NodeSet, lock::LockName};

/// Says that this node is blocking the cluster, and should leave it (FR-20).
///
/// Suppose that the disk of n1 fails in a cluster of two. n1 can no longer store new writers, so n2
/// cannot start services. If n2 could run all services of n1, the cluster is better off without n1.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Blockade {
    /// The members that can write to their disks.
    pub healthy: NodeSet,
}

/// Answers the questions about votes by which the replicated state decides whether enough members
/// have stored the memory, and whether a stored memory can be trusted.
struct VoteCounter<'a> {
    engine: &'a Engine,
    is_two_node: bool,
    /// Whether a quorum device, a voter that is not a node, is registered on this node.
    has_device: bool,
    /// Whether that device is the witness, which breaks ties by means of shared storage.
    has_witness: bool,
    /// A number that the witness has reported with a vote for the present members. It changes when
    /// the witness gives its vote to a node that did not have it. So if it equals the stored
    /// number, no absent node has had that vote since.
    witness_streak: Option<u64>,
}

impl Votes for VoteCounter<'_> {
    /// Whether `nodes` share a node with every other quorum.
    fn is_majority(&self, nodes: &NodeSet) -> bool {
        // With `two_node`, each node can have quorum alone. An operator can also force quorum on a
        // minority, by declaring that the other nodes are off.
        let may_quorums_be_disjoint = self.is_two_node || self.engine.has_declaration();
        let device_votes = 0;
        !may_quorums_be_disjoint && self.engine.votes().is_majority(nodes, device_votes)
    }

    fn is_majority_with_witness(&self, nodes: &NodeSet) -> bool {
        self.has_witness && self.engine.votes().is_majority(nodes, WITNESS_VOTES)
    }

    /// Whether every quorum must have included one of `nodes`.
    fn is_indispensable(&self, nodes: &NodeSet) -> bool {
        // Suppose that an operator has just forced quorum on n1, by declaring that n2 and n3 are
        // off. The votes of n2 and n3 no longer count, but until now they may well have had quorum.
        // So in the view that made the declaration, the present votes prove nothing about the past.
        let current_view = self.engine.view().map(|view| view.id.into());
        if self.engine.declared_in() == current_view {
            return false;
        }

        // Assume the worst: that the other nodes had as many votes of a device as can count.
        let device_votes = if self.may_have_device() { u32::MAX } else { 0 };
        let do_others_suffice = |majority: &Majority| {
            let others = voters(majority).without(nodes);
            majority.is_reached(&others, device_votes)
        };
        // While a change of votes is in progress, there are several ways to count a majority.
        !self.engine.votes().majorities.iter().any(do_others_suffice)
    }

    fn witness_streak(&self) -> Option<u64> {
        if self.engine.has_device_vote() { self.witness_streak } else { None }
    }
}

impl VoteCounter<'_> {
    /// Whether the cluster may have a quorum device. Even if none is registered here, there may be
    /// one if more votes are expected than all nodes have together. If the votes are unknown, the
    /// answer is yes.
    fn may_have_device(&self) -> bool {
        let votes = self.engine.votes();
        let Some(majority) = votes.majorities.first() else { return true };
        self.has_device || majority.sum(&voters(majority)) < votes.expected
    }
}

fn voters(majority: &Majority) -> NodeSet {
    majority.nodes.values().flat_map(NodeSet::iter).collect()
}

impl Node {
    /// Lets the replicated state store and report whatever has changed in the memory.
    pub(crate) fn keep_memory(&mut self, now: Instant) {
        // A ring is a series of views with the same members.
        let is_vote_for_present_members = self.witness_voted_for == self.ring;
        let counter = VoteCounter {
            engine: &self.engine,
            is_two_node: self.setup.config.cluster.rules.two_node,
            has_device: self.device.device().is_some(),
            has_witness: self.has_witness,
            witness_streak: if is_vote_for_present_members { self.witness_streak } else { None },
        };
        self.replicated.keep_memory(now, &counter);
    }

    /// Returns whether `node` has to be fenced, and how far that has got.
    pub(crate) fn fencing_of(&self, node: NodeId) -> NodeFencing {
        let mut state = self.replicated.fencing_of(node);
        // A node that was added to the cluster and has never joined may still be being installed.
        // It must not be fenced, so it is treated like one that has left cleanly (FR-08).
        if self.engine.has_never_joined(node) && self.replicated.has_never_worked(node) {
            state.standing = Standing::Left;
        }
        state
    }

    /// Returns a [`Blockade`] if this node is blocking the others, they can replace it, and it is
    /// not leaving already.
    #[must_use]
    pub fn blockade(&self, now: Instant) -> Option<Blockade> {
        let healthy = self.replicated.healthy_members_if_blocking(now)?;
        if self.is_handing_over || !self.replicated.can_be_replaced_by(&healthy) {
            return None;
        }
        Some(Blockade { healthy })
    }

    /// The writers that are not members, each with the lock under which it may be writing (FR-16).
    #[must_use]
    pub fn writers(&self) -> Vec<(NodeId, LockName)> {
        self.replicated.writers()
    }

    /// The node ids of the *former machines*. These are writers that cannot be fenced any more,
    /// because their node was deleted from the configuration, or another machine has taken its id.
    pub(crate) fn former_machines(&self) -> NodeSet {
        let writers = self.writers().into_iter().map(|(node, _)| node);
        let removed = writers.filter(|node| !self.is_configured(*node));
        removed.chain(self.replicated.replaced_writers()).collect()
    }

    /// Whether the machine that a request names is known (FR-02). Normally it must be a configured
    /// node. But a request with the special period [`FORMER_MACHINE`] confirms that a former
    /// machine is off, and must name such a machine.
    pub(crate) fn knows_machine(&self, FenceRequest { node, step }: &FenceRequest) -> bool {
        match step {
            FenceStep::Done { period: Some(FORMER_MACHINE), .. } => {
                self.former_machines().contains(*node)
            }
            _ => self.is_configured(*node),
        }
    }
}
