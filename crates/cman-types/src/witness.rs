//! What a node asks its witness (W-02).
//!
//! The *witness* is a log on shared storage. When a cluster splits into two equal halves, it gives
//! a deciding vote to one of them. A separate program on each node accesses the log. The node tells
//! that program, with a [`Question`], for which members it would like to have the vote.
//!
//! A vote is given for a *ring*, which is a series of consecutive views that have the same members.
//! While the members are changing, the node asks for the proposed view, which is called a *ballot*.

use crate::{config_id::ConfigId, node::NodeId, node_set::NodeSet, view::Epoch, view::ViewId};
use core::time::Duration;

/// The name under which the witness's program registers with the node as a voter.
pub const DEVICE_NAME: &[u8] = b"witness";

/// The shortened [`ViewId`] that other programs see. It sorts in the same order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ViewName {
    /// The number of the view or ballot.
    pub epoch: Epoch,
    /// The node that proposed it.
    pub coordinator: NodeId,
}

impl From<ViewId> for ViewName {
    fn from(view: ViewId) -> Self {
        Self { epoch: view.epoch, coordinator: view.coordinator.node }
    }
}

/// The members for which a node needs the vote of the witness, and the times by which it uses that
/// vote. All fields describe the same moment.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Question {
    /// The first view of the ring, or the ballot that would begin a new ring.
    pub ring: ViewName,
    /// The newest view of the ring, or that ballot.
    pub newest: ViewName,
    /// The nodes that would get the vote.
    pub members: NodeSet,
    /// Whether the witness's vote would let this node get quorum with these members.
    pub suffices: bool,
    /// Whether an operator has declared that the absent nodes are off.
    pub is_declared: bool,
    /// The configuration that the node is using.
    pub config: ConfigId,
    /// How often the program has to check that the log still gives the vote to these members.
    pub poll: Duration,
    /// For how long this node may keep acting after its last successful check. Whoever takes the
    /// vote away has to wait that long. It includes an allowance for clock drift.
    pub hold: Duration,
    /// How long this node waits at least before it counts a new vote.
    pub wait: Duration,
}
