//! The state of a service's data, if DRBD mirrors it between two nodes.
//!
//! Each of the two nodes has a *copy* of the data. A node may take the service over only if its
//! copy has missed no write, so the daemon reports the state of both copies to its clients.

use crate::ids;
use cman_types::NodeId;
use serde::{Deserialize, Serialize};

/// The copy on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DataCopy {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Whether it has all acknowledged writes.
    pub state: CopyState,
    /// Whether it exchanges writes with the other copy.
    pub link: CopyLink,
    /// While it is being resynchronized: how much of the device is in sync, in percent.
    pub synced_percent: Option<u8>,
    /// When its replication was interrupted, in seconds since 1970. A node knows that only if it
    /// has been running since.
    pub interrupted_at: Option<u64>,
}

impl DataCopy {
    /// The copy on a node that does not report on it.
    #[must_use]
    pub const fn unknown(node: NodeId) -> Self {
        Self {
            node,
            state: CopyState::Unknown,
            link: CopyLink::Connecting,
            synced_percent: None,
            interrupted_at: None,
        }
    }

    /// [`interrupted_at`](Self::interrupted_at) in nanoseconds, like the times of events.
    #[must_use]
    pub fn interrupted_at_ns(&self) -> Option<u64> {
        self.interrupted_at.map(|seconds| seconds.saturating_mul(1_000_000_000))
    }

    /// Whether it is connected to the other copy, and lacks nothing.
    #[must_use]
    pub const fn is_in_sync(&self) -> bool {
        matches!(self.link, CopyLink::Connected)
            && matches!(self.state, CopyState::Current | CopyState::Unconfirmed)
    }
}

/// Whether a copy has all the writes that were acknowledged to clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CopyState {
    /// It has them all, and its node can run the service without the other one.
    Current,
    /// It has them all, but its node could not prove that if the other one failed now.
    Unconfirmed,
    /// It is catching up with the other copy.
    Resynchronizing,
    /// It is usable, but may lack the latest writes.
    OutOfDate,
    /// It is unusable, because it is new or a resynchronization was interrupted.
    Incomplete,
    /// Its disk has failed, or was detached.
    DiskFailed,
    /// Its node does not report on it, or DRBD is not running there.
    Unknown,
}

impl CopyState {
    /// The word in JSON and in metrics. It never changes.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Unconfirmed => "unconfirmed",
            Self::Resynchronizing => "resynchronizing",
            Self::OutOfDate => "out-of-date",
            Self::Incomplete => "incomplete",
            Self::DiskFailed => "disk-failed",
            Self::Unknown => "unknown",
        }
    }
}

/// The connection between the two copies, as one node sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CopyLink {
    /// Writes are being replicated.
    Connected,
    /// DRBD is trying to reach the other node.
    Connecting,
    /// DRBD has stopped trying, after a split brain or because an operator has disconnected it.
    StandAlone,
}
