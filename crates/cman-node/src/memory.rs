//! What the members store about fencing, as far as it depends on votes and on the configuration
//! (FR-16 to FR-20).

use crate::node::Node;
use cman_quorum::ViewVotes;
use cman_replicated::fencing::{FORMER_MACHINE, FenceRequest, FenceStep, Votes};
use cman_types::{Instant, NodeId, NodeSet, lock::LockName};

/// This node cannot write its state directory, so another one cannot start a service. The healthy
/// members could run all services of this node (FR-20).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Blockade {
    /// The members whose state directories work.
    healthy: NodeSet,
    is_majority: bool,
    is_majority_with_device: bool,
}

impl Blockade {
    /// Whether the healthy members keep their quorum if this node leaves. The node itself does not
    /// know the arguments: whether it is one of a pair that decides by fencing, and for which
    /// members the witness or the quorum device works.
    pub fn leaving_helps(
        &self,
        survivor_acts: bool,
        has_device_vote: impl Fn(NodeId) -> bool,
    ) -> bool {
        self.is_majority
            || survivor_acts
            || (self.is_majority_with_device && self.healthy.iter().all(has_device_vote))
    }
}

struct Count<'a> {
    votes: &'a ViewVotes,
    /// Whether nodes that count in the same way, or did before, can have a quorum of their own.
    has_rivals: bool,
    has_witness: bool,
}

impl Votes for Count<'_> {
    fn is_majority(&self, nodes: &NodeSet) -> bool {
        !self.has_rivals && self.votes.is_majority(nodes, 0)
    }

    fn is_majority_with_witness(&self, nodes: &NodeSet) -> bool {
        self.has_witness && self.votes.is_majority(nodes, 1)
    }
}

impl Node {
    pub(crate) fn keep_memory(&mut self, now: Instant) {
        let has_rivals = self.setup.config.cluster.rules.two_node || self.engine.has_declaration();
        let count = Count { votes: self.engine.votes(), has_rivals, has_witness: self.has_witness };
        self.replicated.keep_memory(now, &count);
    }

    /// Returns a [`Blockade`] if this node is in the way, and no service depends on it.
    #[must_use]
    pub fn blockade(&self, now: Instant) -> Option<Blockade> {
        let healthy = self.replicated.healthy_members_if_blocking(now)?;
        if self.is_handing_over || !self.replicated.can_be_replaced_by(&healthy) {
            return None;
        }
        let votes = self.engine.votes();
        let device_votes = self.device.device().map_or(0, |device| device.votes);
        Some(Blockade {
            is_majority: votes.is_majority(&healthy, 0),
            is_majority_with_device: votes.is_majority(&healthy, device_votes),
            healthy,
        })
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
