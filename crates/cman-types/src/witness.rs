//! What a node asks its witness (W-02).

use crate::{config_id::ConfigId, node::NodeId, node_set::NodeSet, view::Epoch, view::ViewId};
use core::time::Duration;

/// The name of the witness as a quorum device.
pub const DEVICE_NAME: &[u8] = b"witness";

/// The name of a view or a ballot, as clients see it. It has the order of [`ViewId`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ViewName {
    /// Its epoch.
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
    /// The view with which the ring began, or the ballot that would begin it.
    pub ring: ViewName,
    /// The newest view of that ring, or the ballot.
    pub newest: ViewName,
    /// The members.
    pub members: NodeSet,
    /// Whether they are a majority with the witness.
    pub suffices: bool,
    /// Whether an operator has declared that the absent nodes are off.
    pub is_declared: bool,
    /// The configuration in force.
    pub config: ConfigId,
    /// The period P of the polls.
    pub poll: Duration,
    /// For how long after the date of a vote this node may act by it, on any clock.
    pub hold: Duration,
    /// For how long a new vote does not count.
    pub wait: Duration,
}
