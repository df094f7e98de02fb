//! What the members store about fencing, as far as it depends on votes and on the configuration
//! (FR-16 to FR-19).

use crate::node::Node;
use cman_quorum::ViewVotes;
use cman_replicated::fencing::{FORMER_MACHINE, FenceRequest, FenceStep, Votes};
use cman_types::{Instant, NodeId, NodeSet, lock::LockName};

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
