//! Fencing: the last fencing of each node, with its time and agent, and the nodes that somebody has
//! to fence. Specified in `docs/spec/fencing.md`.
//!
//! | module | what |
//! |---|---|
//! | `record` | the record of one node, and how two reports are combined |
//! | `work` | what the members do about a node that has to be fenced |
//! | `state_machine` | both for all nodes; handles operations, views, syncs and requests |
//! | [`automatic`] | which lost nodes a member fences without a request |

pub mod automatic;
mod record;
mod state_machine;
mod work;

use bytes::Bytes;
use cman_types::{NodeId, NodeSet};
use cman_wire::{choice, record};

pub use record::FenceRecord;
pub(crate) use state_machine::{Fencing, Snapshot};
pub(crate) use work::Absence;
pub use work::FenceWork;

/// Longest name of a fence agent, and longest description of a problem, in bytes.
pub const AGENT_MAX: usize = 254;

/// The request of a client. The reply is a [`FenceEvent`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FenceRequest {
    /// The node.
    pub node: NodeId,
    /// What the client does about it.
    pub step: FenceStep,
}

record!(FenceRequest { node: NodeId, step: FenceStep });

/// A step in the fencing of a node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum FenceStep {
    /// The node was fenced.
    Done {
        /// The time, in seconds since 1970.
        at: u64,
        /// The fence agent, at most [`AGENT_MAX`] bytes.
        agent: Bytes,
    },
    /// The client is about to fence the node, and no other client may. This ends with the client.
    Start {
        /// Whether to fence the node only if it was lost.
        if_lost: bool,
    },
    /// The client could not fence the node.
    Failed {
        /// Why, at most [`AGENT_MAX`] bytes.
        problem: Bytes,
    },
    /// The cluster has started, and the client does not know in which state these nodes are.
    Settle {
        /// Nodes that were not members since then.
        unknown: NodeSet,
    },
    /// A guard resets the machine of the node at most this time after its quorum lease has ended; 0
    /// if none does any more.
    Guarded {
        /// Milliseconds.
        within_ms: u32,
    },
}

choice!(FenceStep {
    0 = Done { at, agent },
    1 = Start { if_lost },
    2 = Failed { problem },
    3 = Settle { unknown },
    4 = Guarded { within_ms },
});

impl FenceStep {
    /// The size of the text in this step.
    pub(crate) const fn text_bytes(&self) -> usize {
        match self {
            Self::Done { agent: text, .. } | Self::Failed { problem: text } => text.len(),
            Self::Start { .. } | Self::Settle { .. } | Self::Guarded { .. } => 0,
        }
    }
}

/// The reply to a client, when its request was delivered. All other members handle the request at
/// the same position of the stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct FenceEvent {
    /// The node.
    pub node: NodeId,
    /// Whether the request had an effect.
    pub result: Result<(), FenceError>,
}

/// Why a request was refused. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FenceError {
    /// A text is too long.
    #[error("the name of the fence agent has {size} bytes, at most {AGENT_MAX} are possible")]
    AgentTooLong {
        /// How many bytes it has.
        size: usize,
    },
    /// The node is fenced since it went down.
    #[error("the node is fenced already")]
    AlreadyFenced,
    /// The node is a member, or left in order.
    #[error("the node need not be fenced")]
    NotLost,
    /// Another client is about to fence the node.
    #[error("node {by} fences it already")]
    Running {
        /// The node of that client.
        by: NodeId,
    },
}
