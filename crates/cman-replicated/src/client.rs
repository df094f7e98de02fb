//! What the programs on this node can ask of the replicated state, and what they get back.
//!
//! Each part of the state, such as the groups or the locks, has its own types for requests, events
//! and errors. The enums here wrap them, so that the daemon can pass them on without knowing them.

use crate::{
    barriers::{BarrierError, BarrierEvent, BarrierRequest},
    fencing::{FenceError, FenceEvent, FenceRequest},
    groups::{GroupError, GroupRequest},
    locks::{LockError, LockEvent, LockRequest},
    ports::{PortError, PortEvent, PortRequest},
};
use cman_wire::choice;

/// A request of a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ClientRequest {
    /// Use a barrier, at which nodes wait for each other.
    Barrier(BarrierRequest),
    /// Claim or report a step in the fencing of a node.
    Fence(FenceRequest),
    /// Join or leave a process group, or send a message to it.
    Group(GroupRequest),
    /// Acquire, release or move a cluster-wide lock.
    Lock(LockRequest),
    /// Bind a port, or send a message to one.
    Port(PortRequest),
}

// The tag of each variant in the encoding.
choice!(ClientRequest {
    1 = Group(request),
    2 = Port(request),
    3 = Barrier(request),
    4 = Fence(request),
    7 = Lock(request),
});

/// An event for one client. The events of groups are not among these, because they go to several
/// clients at once, as a [`crate::Output::Group`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ClientEvent {
    Barrier(BarrierEvent),
    Fence(FenceEvent),
    Lock(LockEvent),
    Port(PortEvent),
}

/// Why a request was refused. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum ClientError {
    #[error(transparent)]
    Barrier(#[from] BarrierError),
    #[error(transparent)]
    Fence(#[from] FenceError),
    #[error(transparent)]
    Group(#[from] GroupError),
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error(transparent)]
    Port(#[from] PortError),
}

impl ClientRequest {
    /// The size of the payload that the request sends to other clients, or 0 if it sends none.
    #[must_use]
    pub const fn payload_bytes(&self) -> usize {
        match self {
            Self::Group(GroupRequest::Send { payload, .. })
            | Self::Port(PortRequest::Send { payload, .. }) => payload.len(),
            _ => 0,
        }
    }

    /// Whether the request sends a message to other clients. There may be many of these, so they
    /// have to wait when the send queue is full.
    #[must_use]
    pub const fn is_message(&self) -> bool {
        matches!(
            self,
            Self::Group(GroupRequest::Send { .. }) | Self::Port(PortRequest::Send { .. })
        )
    }
}

impl From<BarrierRequest> for ClientRequest {
    fn from(request: BarrierRequest) -> Self {
        Self::Barrier(request)
    }
}

impl From<FenceRequest> for ClientRequest {
    fn from(request: FenceRequest) -> Self {
        Self::Fence(request)
    }
}

impl From<GroupRequest> for ClientRequest {
    fn from(request: GroupRequest) -> Self {
        Self::Group(request)
    }
}

impl From<LockRequest> for ClientRequest {
    fn from(request: LockRequest) -> Self {
        Self::Lock(request)
    }
}

impl From<PortRequest> for ClientRequest {
    fn from(request: PortRequest) -> Self {
        Self::Port(request)
    }
}
