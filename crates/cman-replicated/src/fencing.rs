//! Fencing: the last fencing of each node, with its time and agent, and the nodes that somebody has
//! to fence. Specified in `docs/spec/fencing.md`.
//!
//! | module | what |
//! |---|---|
//! | `record` | the record of one node, and how two reports are combined |
//! | `absence`, `presence` | what the members know about an absent node, and about a member |
//! | `state_machine` | these for all nodes; handles operations, views and syncs |
//! | `recollection` | which absent nodes were members later than the others know |
//! | `work`, `traces` | what the members store: who may be writing, and the last state of each node |
//! | `storing` | writes that, and waits for the disks of the others |
//! | `guard_waits` | the wait for guards after a break of quorum |
//! | `clients` | requests of this node's clients, and their claims |
//! | `queries` | what a node knows |
//! | [`automatic`] | which lost nodes a member fences without a request |
//! | `decision` | whether a fencing that has begun may go on |

mod absence;
pub mod automatic;
mod clients;
mod decision;
mod guard_waits;
mod presence;
mod queries;
mod recollection;
mod record;
mod state_machine;
mod storing;
mod traces;
mod work;

use bytes::Bytes;
use cman_types::{NodeId, NodeSet};
use cman_wire::{choice, record};
use core::time::Duration;

pub use absence::FenceProgress;
pub(crate) use absence::{Absence, Fate};
pub(crate) use clients::Fencing;
pub use cman_ipc::fencing::{FORMER_MACHINE, FencingStatus, NodeFencing, Standing};
pub use decision::{Decision, Revoked};
pub use presence::{GuardPromise, Mark, Presence};
pub use recollection::LastSeen;
pub(crate) use recollection::Recollection;
pub use record::FenceRecord;
pub(crate) use state_machine::Snapshot;
pub use storing::Votes;
pub(crate) use storing::{MemoryOperation, Storing};
pub(crate) use traces::Memory;
pub(crate) use work::{Holdings, Token};

/// A claim, and the report of a fence service, end if the client does not repeat them in this time.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(15);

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
        /// The membership period of the node when the fencing began (FR-01). By default that of a
        /// claim on this node, or else the present one.
        period: Option<u64>,
    },
    /// The client is about to fence the node, and no other client may. This ends with the client,
    /// or if it is not repeated within [`CLAIM_TIMEOUT`].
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
    /// The guard of the node has changed.
    Guarded {
        /// What it promises; `None` if no guard runs any more.
        guard: Option<GuardPromise>,
    },
    /// The fence service of the sender has checked whether it could fence. This ends like a claim.
    Checked {
        /// See [`Presence::service`].
        service: Option<Bytes>,
    },
    /// The node still runs some time after its fencing.
    Survived,
    /// The node is about to get access to its storage again.
    Unfenced,
}

choice!(FenceStep {
    0 = Done { at, agent, period },
    1 = Start { if_lost },
    2 = Failed { problem },
    3 = Settle { unknown },
    4 = Guarded { guard },
    5 = Checked { service },
    6 = Survived,
    7 = Unfenced,
});

impl FenceStep {
    /// The size of the text in this step.
    pub(crate) const fn text_bytes(&self) -> usize {
        match self {
            Self::Done { agent: text, .. }
            | Self::Failed { problem: text }
            | Self::Checked { service: Some(text) } => text.len(),
            _ => 0,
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
