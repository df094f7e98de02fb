//! The requests that clients make about barriers, and their results.
//!
//! A client first *registers* a barrier for its node, and states how many nodes must *arrive* at
//! it. A node has arrived while one of its clients waits, or once a client has enabled the barrier.
//! All clients of a node share that node's registration.

use cman_types::BarrierName;
use cman_wire::{choice, record};

/// A request of a client. Exactly one [`BarrierEvent`] answers an accepted request, unless the
/// client disconnects first.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum BarrierRequest {
    /// Changes a barrier that clients of this node have registered.
    Change { name: BarrierName, change: BarrierChange },
    /// Removes the registration of this node.
    Delete { name: BarrierName },
    /// Registers a barrier. If this node has already registered it, the new options apply and any
    /// timeout is removed, but an enabled barrier stays enabled.
    Register {
        name: BarrierName,
        /// The number of nodes that must arrive, or 0 for all members of the current view.
        nodes: u32,
        /// The other properties of the barrier.
        options: BarrierOptions,
    },
    /// Waits until enough nodes have arrived. This node counts as arrived during the wait.
    Wait { name: BarrierName },
}

/// The properties of a barrier besides its name and the number of nodes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct BarrierOptions {
    /// Whether this node deletes the barrier as soon as enough nodes have arrived.
    pub autodelete: bool,
    /// Whether this node counts as arrived from the start.
    pub enabled: bool,
}

/// A change to a barrier that this node has registered.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum BarrierChange {
    /// Sets whether this node deletes the barrier as soon as enough nodes have arrived.
    Autodelete(bool),
    /// Marks this node as arrived, even if no client waits.
    Enable,
    /// Sets the number of nodes that must arrive, or 0 for all members.
    Nodes(u32),
    /// Sets the timeout of later waits in seconds, or 0 for none.
    Timeout(u32),
    /// Changes nothing. The result shows whether the barrier is registered.
    Nothing,
}

choice!(BarrierRequest {
    1 = Change { name, change },
    2 = Delete { name },
    3 = Register { name, nodes, options },
    4 = Wait { name },
});
record!(BarrierOptions { autodelete: bool, enabled: bool });
choice!(BarrierChange {
    1 = Autodelete(on),
    2 = Enable,
    3 = Nodes(nodes),
    4 = Timeout(seconds),
    5 = Nothing,
});

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct BarrierEvent {
    pub name: BarrierName,
    /// The result. A wait succeeds when enough nodes have arrived.
    pub result: Result<(), BarrierError>,
}

/// Why a request is refused, or a wait ends before enough nodes have arrived.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BarrierError {
    /// The number of nodes and the timeout cannot be changed after this node has arrived.
    #[error("this node has arrived at barrier {name}: change it before that")]
    AlreadyArrived { name: BarrierName },
    /// A node was lost during the wait. A barrier for a fixed number of nodes may have needed it.
    #[error("a node was lost while nodes waited at barrier {name}")]
    NodeLost { name: BarrierName },
    /// The barrier is not registered on this node.
    #[error("barrier {name} is not registered on this node: register it first")]
    NotFound { name: BarrierName },
    /// The barrier is registered with a different number of nodes.
    #[error("barrier {name} is registered for another number of nodes than {nodes}")]
    OtherCount {
        name: BarrierName,
        /// The requested number.
        nodes: u32,
    },
    /// The wait timed out before enough nodes had arrived.
    #[error("not all nodes arrived at barrier {name} in time")]
    TimedOut { name: BarrierName },
    /// This node has reached its limit of barriers.
    #[error("the clients of this node have {max} barriers, more are not possible")]
    TooMany { max: usize },
}

impl BarrierRequest {
    /// Returns the name of the barrier that the request is about.
    #[must_use]
    pub const fn name(&self) -> &BarrierName {
        match self {
            Self::Change { name, .. }
            | Self::Delete { name }
            | Self::Register { name, .. }
            | Self::Wait { name } => name,
        }
    }
}
