//! The vote state: what members must agree on to count votes.

use crate::{
    majority::Majority,
    node::NodeId,
    node_set::NodeSet,
    view::{Epoch, ViewId},
};
use core::cmp::Reverse;
use std::collections::BTreeMap;

/// Everything that changes how votes are counted while the cluster runs. It passes from view to
/// view, and each member stores it on disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct VoteState {
    /// The last change.
    pub version: VoteVersion,
    /// Nodes whose votes are not expected: they left with `remove`, or have never joined.
    pub removed: NodeSet,
    /// Those of them that have never joined. They may count by the configuration alone.
    pub never_joined: NodeSet,
    /// Nodes that the last switch deleted from the configuration. They may have a lease until
    /// they have left, although no count names them any more.
    pub deleted: NodeSet,
    /// Votes that administrators changed.
    pub overrides: VoteOverrides,
    /// How votes are counted. A quorum is a majority in each of these ways: more than one while a
    /// change is not complete. Empty if nothing was ever changed.
    pub majorities: Vec<Majority>,
    /// The declaration on which this state rests, if no majority has agreed to it.
    pub declaration: Option<Box<Declaration>>,
}

/// An administrator declared that the absent nodes are off, by setting the expected votes without
/// quorum. That holds while an incarnation runs that installed a view with it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Declaration {
    /// The ballot that made it.
    pub ballot: VoteVersion,
    /// The state that counts again when it has ended; that state has no declaration. `None` if it
    /// is unknown: a member had no state, or the configuration has changed since.
    pub before: Option<VoteState>,
}

/// Most majorities in a vote state. While there are so many, nothing else changes.
pub const MAJORITIES_MAX: usize = 4;

/// The ballot that changed a vote state. Each change has a version of its own, and a later one a
/// higher version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct VoteVersion {
    /// Epoch of the ballot; 0 if nothing was changed since the configuration came into force.
    pub epoch: Epoch,
    /// Its proposer.
    pub proposer: Option<NodeId>,
}

impl From<ViewId> for VoteVersion {
    fn from(ballot: ViewId) -> Self {
        Self { epoch: ballot.epoch, proposer: Some(ballot.coordinator.node) }
    }
}

impl VoteState {
    /// Whether this state replaces the other one. Of two states of one version, the one with fewer
    /// majorities, or that needs fewer votes, knows more about the end of the change.
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let needed = |state: &Self| {
            let needed = state.majorities.iter().map(|majority| u64::from(majority.needed));
            (state.majorities.len(), needed.sum::<u64>())
        };
        (self.version, Reverse(needed(self))) > (other.version, Reverse(needed(other)))
    }

    /// The newer of two states. If that rests on a declaration, the other one may still know more
    /// about the time before.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Self {
        let (newer, older) = if other.is_newer_than(self) { (other, self) } else { (self, other) };
        let mut merged = newer.clone();
        if let Some(declaration) = &mut merged.declaration {
            let both = declaration.before.as_ref().zip(older.without_declaration());
            declaration.before = both.map(|(before, rival)| before.merged(rival));
        }
        merged
    }

    /// The state that counts when no declaration holds; `None` if it is unknown.
    #[must_use]
    pub fn without_declaration(&self) -> Option<&Self> {
        self.declaration.as_ref().map_or(Some(self), |declaration| declaration.before.as_ref())
    }

    /// The ballot that made the declaration on which this state rests.
    #[must_use]
    pub fn declared_in(&self) -> Option<VoteVersion> {
        self.declaration.as_ref().map(|declaration| declaration.ballot)
    }

    /// The nodes whose votes a quorum may need. While a change is not complete, these are also
    /// nodes that the next configuration does not name.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.majorities.iter().flat_map(|majority| majority.nodes.values()).flat_map(NodeSet::iter)
    }
}

/// A change of votes that an administrator requests while the cluster runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum VoteChange {
    /// Sets the votes of a node, at least one.
    Votes {
        /// The node whose votes change.
        node: NodeId,
        /// Its new votes.
        votes: u32,
    },
    /// Sets the expected votes, at least one.
    Expected {
        /// The new expected votes, without those of removed nodes.
        votes: u32,
    },
}

/// Differences to the configured votes. Empty if no administrator changed votes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct VoteOverrides {
    /// Votes of nodes, instead of the configured ones.
    pub votes: BTreeMap<NodeId, u32>,
    /// Expected votes, instead of the configured ones.
    pub expected: Option<ExpectedVotes>,
    /// Nodes that were absent when the expected votes were lowered. They have no votes until they
    /// join a majority; otherwise two parts could each reach the lower number.
    pub uncounted: NodeSet,
}

/// Expected votes that an administrator set.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ExpectedVotes {
    /// The expected votes, with those of removed nodes.
    pub votes: u32,
    /// Votes of all nodes at that time. Votes that nodes get later are expected in addition.
    pub total: u32,
}
