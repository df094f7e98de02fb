//! The state of the model of `docs/safety.md`: what the nodes and the witness know. All times are
//! the ticks that are still left.
//!
//! A *lease* is a node's permission to act. The *witness* is a log of records on shared storage,
//! and gives a deciding vote to the nodes that its last record names. A machine's *guard* lets the
//! watchdog reset it if it writes without quorum.

use crate::report::Describe;
use core::fmt;

/// The most nodes that a cluster has here.
pub(super) const NODES_MAX: usize = 3;
/// The only node that has a fence agent, which keeps the states few.
pub(super) const VICTIM: usize = 0;

/// One state of the model.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Cluster {
    pub(super) nodes: [Node; NODES_MAX],
    /// The last record in the witness's log.
    pub(super) record: Record,
    /// The time until a clock may miss a tick again.
    pub(super) next_drift: u8,
    /// The node that has seen a later return of [`VICTIM`] than the third node has, if either has.
    pub(super) better_informed: Option<u8>,
}

/// One machine. The default has just been switched on, and knows nothing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Node {
    /// The members of its view. All members install a view at once, so two nodes that list the
    /// same members are in the same view.
    pub(super) view: Nodes,
    pub(super) tolerance: Tolerance,
    /// The node has quorum while this is above zero.
    pub(super) lease: u8,
    /// The lease in a heartbeat that the daemon has not read yet.
    pub(super) unread_lease: u8,
    /// The lease in a grant that this node, as a hub, has not read yet.
    pub(super) unread_grant: u8,
    /// For each other node, how long this one will not install a view without it.
    pub(super) promises: [u8; NODES_MAX],

    /// Whether this node of a pair has proposed a view without its partner.
    pub(super) is_proposing: bool,
    /// The time until a new vote of the witness counts. `None` until it has read the last record.
    pub(super) witness_wait: Option<u8>,
    /// Whether it renews its lease without reading the log, whose last record names only itself.
    pub(super) has_sole_vote: bool,

    /// The time until the absent nodes count as fenced by their guards.
    pub(super) guard_wait: u8,
    /// Whether it has stored that a fence agent has switched [`VICTIM`] off.
    pub(super) has_fencing_report: bool,
    /// The holders in its copy of the lock table.
    pub(super) holders: Nodes,
    /// Whether it has the lock, and has not started to write yet.
    pub(super) has_grant: bool,
    /// Whether it has been without quorum since it got the lock.
    pub(super) has_lost_lock: bool,
    pub(super) is_writing: bool,
    /// The time until the watchdog resets the machine. It runs only while the node is writing.
    pub(super) watchdog: u8,
}

/// A record of the witness.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Record {
    pub(super) members: Nodes,
    /// How long the members may still act on this record when the next one has been created.
    pub(super) hold: u8,
    /// How long nodes could still act on earlier records when this one was created.
    pub(super) earlier: u8,
}

/// The tolerance of the configuration, which sets the length of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Tolerance {
    /// None is set, and leases have their base length.
    #[default]
    Low,
    /// Leases are long.
    High,
}

impl Node {
    pub(super) const fn holds_lock(&self) -> bool {
        self.has_grant || self.is_writing
    }
}

impl Cluster {
    pub(super) fn writers(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_writing).count()
    }

    /// Whether two nodes have quorum, and neither is in the other's view (INV-QUORUM).
    pub(super) fn has_split_brain(&self) -> bool {
        let quorate = || self.nodes.iter().enumerate().filter(|(_, node)| node.lease > 0);
        quorate().any(|(first, one)| {
            quorate().any(|(second, other)| !one.view.has(second) && !other.view.has(first))
        })
    }

    /// The nodes that are in the same view as this one, itself included.
    pub(super) fn in_view_of(&mut self, node: usize) -> impl Iterator<Item = &mut Node> {
        let view = self.nodes[node].view;
        self.nodes.iter_mut().filter(move |other| other.view == view)
    }
}

impl Describe for Cluster {
    fn describe(&self) -> Vec<String> {
        let nodes = self.nodes.iter().map(|node| format!("{node:?}"));
        nodes.chain([format!("{:?}", self.record)]).collect()
    }
}

/// A set of nodes, which are numbered from 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Nodes(u8);

impl Nodes {
    pub(super) const fn only(node: usize) -> Self {
        Self(1 << node)
    }

    pub(super) const fn first(count: usize) -> Self {
        Self((1 << count) - 1)
    }

    pub(super) const fn has(self, node: usize) -> bool {
        self.0 & (1 << node) != 0
    }

    pub(super) const fn with(self, node: usize) -> Self {
        Self(self.0 | 1 << node)
    }

    pub(super) const fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    pub(super) const fn count(self) -> u32 {
        self.0.count_ones()
    }

    pub(super) fn iter(self) -> impl Iterator<Item = usize> {
        (0..NODES_MAX).filter(move |&node| self.has(node))
    }

    /// All subsets but the empty one.
    pub(super) fn subsets(self) -> impl Iterator<Item = Self> {
        (1..=self.0).map(Self).filter(move |subset| subset.without(self).count() == 0)
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
