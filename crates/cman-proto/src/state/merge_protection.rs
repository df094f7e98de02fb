//! Records whether this node is *dirty*, which means that its programs hold state such as locks.
//!
//! That state becomes invalid if the other nodes continue without this one, so a dirty node may not
//! simply rejoin them afterwards (R-80m).

use cman_types::{MemberId, NodeId, NodeSet};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct MergeProtection {
    /// Whether this node reports itself as dirty to the others.
    pub dirty: bool,
    /// Whether a program has marked this node as dirty. During a view change, `dirty` follows only
    /// at its end, because the proposer relies on what this node has already reported.
    pub requested: bool,
    /// The daemons with which this node must not merge, and about which the operator was warned.
    pub warned: BTreeMap<NodeId, MemberId>,
}

impl MergeProtection {
    /// Forgets the warnings about the nodes of a new view, so that a later split is reported again.
    pub(crate) fn enter_view(&mut self, nodes: &NodeSet) {
        self.warned.retain(|node, _| !nodes.contains(*node));
    }

    /// Lets `dirty` follow `requested`. Call this when a view change (a *ballot*) has ended, or
    /// while none is under way.
    pub(crate) const fn end_ballot(&mut self) {
        self.dirty |= self.requested;
    }
}
