//! The *vote state*, which records how the votes have changed since they were configured.
//!
//! Votes change while the cluster runs: a node leaves for good, an administrator sets the votes, or
//! a new configuration adds nodes. Each such change is made by a *ballot*, which is the proposal of
//! a new list of members. Every member stores the resulting state on disk.
//!
//! Some nodes may miss a change, and keep counting by the old rule. So until a majority has stored
//! the change, the state lists both rules, and a quorum must satisfy both.
//!
//! A minority can change nothing, unless an administrator declares that all absent nodes are off.
//! The state then includes a [`Declaration`].

use crate::{
    majority::Majority,
    node::NodeId,
    node_set::NodeSet,
    view::{Epoch, ViewId},
};
use std::collections::BTreeMap;

/// How the members of a cluster count votes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct VoteState {
    /// Identifies the last change.
    pub version: VoteVersion,
    /// The configured nodes whose votes are not expected, because they gave them up when they left,
    /// or have never joined.
    pub removed: NodeSet,
    /// Those of the `removed` nodes that have never joined. They have no vote state, and know only
    /// their configuration file.
    pub never_joined: NodeSet,
    /// The nodes that were deleted when the configuration last changed. They have no votes, but may
    /// keep quorum until they have left the cluster, so the others must not forget them.
    pub deleted: NodeSet,
    /// The changes that administrators have made.
    pub overrides: VoteOverrides,
    /// The rules that a quorum must satisfy. There are several while a change is incomplete, and
    /// none if nothing was ever changed.
    pub majorities: Vec<Majority>,
    /// The declaration on which this state is based, if no majority has agreed to it.
    pub declaration: Option<Box<Declaration>>,
}

/// An administrator's statement that the absent nodes are off, which lets a minority continue.
///
/// The administrator only knows that they are off *now*. So a declaration ends when all daemons
/// that have acted on it have stopped, and the earlier state then applies again.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Declaration {
    /// The ballot that made the declaration.
    pub ballot: VoteVersion,
    /// The last state that was not based on a declaration. It is `None` if a member may have lost a
    /// newer state, or if the configuration has changed since.
    pub before: Option<VoteState>,
}

/// The limit for [`VoteState::majorities`]. While it is reached, no further change is made.
pub const MAJORITIES_MAX: usize = 4;

/// Identifies the ballot that changed a vote state. A later change has a higher version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct VoteVersion {
    /// The number of the ballot, or 0 if nothing was ever changed.
    pub epoch: Epoch,
    /// The node that proposed the ballot.
    pub proposer: Option<NodeId>,
}

impl From<ViewId> for VoteVersion {
    fn from(ballot: ViewId) -> Self {
        Self { epoch: ballot.epoch, proposer: Some(ballot.coordinator.node) }
    }
}

impl VoteState {
    /// Whether this state replaces the other one.
    ///
    /// The version stays the same while a change is being completed, but the old rules are first
    /// relaxed and then dropped. So of two states with one version, the less demanding is newer.
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        if self.version != other.version {
            return self.version > other.version;
        }
        self.demands() < other.demands()
    }

    /// Returns the number of rules, and the sum of the votes that they need.
    fn demands(&self) -> (usize, u64) {
        let needed = self.majorities.iter().map(|majority| u64::from(majority.needed));
        (self.majorities.len(), needed.sum())
    }

    /// Combines what two nodes know. The result is essentially the newer state.
    ///
    /// Suppose that n1 makes a declaration after it has missed a change, and that n2, which knows
    /// that change, returns. n1's state is newer, but n2 has the better state to fall back on. So
    /// the states without the declaration are merged too. If either is unknown, so is the result.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Self {
        let (newer, older) = if other.is_newer_than(self) { (other, self) } else { (self, other) };

        let mut merged = newer.clone();
        if let Some(declaration) = &mut merged.declaration {
            declaration.before = match (&declaration.before, older.without_declaration()) {
                (Some(of_newer), Some(of_older)) => Some(of_newer.merged(of_older)),
                _ => None,
            };
        }
        merged
    }

    /// Returns the state that applies once any declaration has ended, or `None` if that is unknown.
    #[must_use]
    pub fn without_declaration(&self) -> Option<&Self> {
        match &self.declaration {
            Some(declaration) => declaration.before.as_ref(),
            None => Some(self),
        }
    }

    /// Returns the ballot that made the declaration on which this state is based.
    #[must_use]
    pub fn declared_in(&self) -> Option<VoteVersion> {
        self.declaration.as_ref().map(|declaration| declaration.ballot)
    }

    /// Lists the nodes that have votes by any of the rules. While a change is incomplete, this may
    /// include nodes that are no longer configured.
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

/// The expected votes that an administrator has set. A quorum needs more than half of them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ExpectedVotes {
    /// The expected votes, including those of removed nodes.
    pub votes: u32,
    /// The sum of all nodes' votes at that time. If the sum grows later, the additional votes are
    /// expected too.
    pub total: u32,
}
