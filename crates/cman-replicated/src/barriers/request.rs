//! Requests of clients about barriers, their results and errors.

use cman_types::BarrierName;
use cman_wire::{choice, record};

/// A request of a client. Exactly one [`BarrierEvent`] answers an accepted request, unless the
/// client disconnects before.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum BarrierRequest {
    /// Changes a barrier that clients of this node have registered.
    Change {
        /// The barrier.
        name: BarrierName,
        /// The change.
        change: BarrierChange,
    },
    /// Removes the registration of this node.
    Delete {
        /// The barrier.
        name: BarrierName,
    },
    /// Registers a barrier, or takes over the one that clients of this node have registered.
    Register {
        /// The barrier.
        name: BarrierName,
        /// The number of nodes that must arrive; 0 for all members at that time.
        nodes: u32,
        /// Its other properties.
        options: BarrierOptions,
    },
    /// Waits until all nodes have arrived. This also marks this node as arrived.
    Wait {
        /// The barrier.
        name: BarrierName,
    },
}

/// The properties of a barrier besides its name and the number of nodes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct BarrierOptions {
    /// Whether this node removes its registration when all have arrived.
    pub autodelete: bool,
    /// Whether this node has arrived with the registration.
    pub enabled: bool,
}

/// A change.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum BarrierChange {
    /// Whether this node removes its registration when all have arrived.
    Autodelete(bool),
    /// Marks this node as arrived, even if no client waits.
    Enable,
    /// The number of nodes that must arrive; 0 for all members.
    Nodes(u32),
    /// The time limit of later waits in seconds; 0 for no limit.
    Timeout(u32),
    /// No change. The result shows whether the barrier is registered.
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
    /// The barrier.
    pub name: BarrierName,
    /// The result. A wait succeeds when all have arrived.
    pub result: Result<(), BarrierError>,
}

/// Why a request is refused, or a wait ends before all have arrived.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BarrierError {
    /// This node has arrived, and the change is possible only before.
    #[error("this node has arrived at barrier {name}: change it before that")]
    AlreadyArrived {
        /// The barrier.
        name: BarrierName,
    },
    /// A node was lost that the barrier may have needed.
    #[error("a node was lost while nodes waited at barrier {name}")]
    NodeLost {
        /// The barrier.
        name: BarrierName,
    },
    /// The barrier is not registered on this node.
    #[error("barrier {name} is not registered on this node: register it first")]
    NotFound {
        /// The barrier.
        name: BarrierName,
    },
    /// The barrier is registered with another number of nodes.
    #[error("barrier {name} is registered for another number of nodes than {nodes}")]
    OtherCount {
        /// The barrier.
        name: BarrierName,
        /// The requested number.
        nodes: u32,
    },
    /// The time limit passed before all had arrived.
    #[error("not all nodes arrived at barrier {name} in time")]
    TimedOut {
        /// The barrier.
        name: BarrierName,
    },
    /// The node has the permitted number of barriers.
    #[error("the clients of this node have {max} barriers, more are not possible")]
    TooMany {
        /// The permitted number.
        max: usize,
    },
}

impl BarrierRequest {
    /// The barrier of the request.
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
