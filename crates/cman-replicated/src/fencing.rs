//! Which nodes have to be fenced, and which were.
//!
//! A node that drops out of the view may still be writing to a shared disk. Before another node
//! takes over its work, it has to be *fenced*: switched off, cut off from the storage, or stopped
//! by its *guard*, a local program with a watchdog that promises to do so within a known time.
//! This module only keeps the books. Clients such as `cman fence automatic` run the fence agents
//! and report here, and the locks wait for the result. Numbers such as FR-01 refer to
//! `docs/spec/fencing.md`.
//!
//! A *view* is the list of members that the nodes have agreed on, and its *epoch* is a number that
//! grows with each view. An *incarnation* is one run of a node's daemon. A *fenced unit* is a
//! systemd unit that may fail over only after its previous node was fenced. It runs under a
//! cluster-wide lock, and "locks" on this page means the locks of such units.
//!
//! # The states of a node
//!
//! ```text
//!             joins                leaves cleanly
//!  Unknown ─────────▶ Member ─────────────────────────────▶ Left
//!     │                 │                                    ▲
//!     │                 │ drops out of the view              │ is unfenced
//!     │                 ▼                                    │
//!     └──────────────▶ Lost ─────────────────────────────▶ Fenced
//!   does not join in            a client reports success
//!   time, or held locks
//! ```
//!
//! A node becomes a member again from any state by joining. *Fenced* and *left* nodes count as
//! *off*, even if the machine is running: their work may start elsewhere. A *lost* node blocks
//! that. To *unfence* a node is to give it access to its storage again.
//!
//! When the cluster starts, the absent nodes are *unknown*, and they block work too. After they
//! have had time to join, a client names those that have to be fenced, and these become *lost*.
//! The cluster is then *settled*, and the remaining *unknown* nodes no longer block anything.
//!
//! A client *claims* a lost node before it runs an agent, so that only one does
//! ([`FenceProgress`]). A member can be fenced too, before its loss is noticed ([`Mark`]).
//!
//! A node can be lost, return and be lost again while one agent runs. So every fact carries the
//! *period* that it is about. Whenever a node joins, a new period begins for all members, named by
//! the epoch of that view. An absent node keeps the period in which it was last a member. A fact
//! about an earlier period proves nothing about a later one (FR-01).
//!
//! # What a node believes after a reboot
//!
//! The states above are the *live* state, which ends with the daemon. Each member also keeps a
//! *memory* on its disk: a record of each node, and the locks under which each machine may be
//! writing. That memory may be out of date. A node that it has as *fenced* may have come back and
//! mounted the disk while this node was down. So a stored fact that calls for fencing counts at
//! once, but one that would avoid a fencing counts only when it is proven to be current:
//!
//! 1. The daemon starts with all other nodes *unknown*, whatever its memory contains. It does
//!    believe that the machines which held locks may still be writing.
//! 2. When it meets other nodes, they exchange their live states and memories in a *sync*. For each
//!    absent node the latest period wins. If the others kept running, this node gets their state.
//! 3. Once there is quorum, the members decide how far they trust the stored records. Only members
//!    with a *complete* memory count: one that was not lost, damaged or copied from elsewhere.
//!
//!    | those members are | stored *fenced* and *left* | stored promises of guards |
//!    |---|---|---|
//!    | a majority by themselves | trusted | trusted |
//!    | a majority with the witness, if no absent node can have had its vote | trusted | trusted |
//!    | a majority with the witness in any other case | erased | trusted |
//!    | not a majority, but the other nodes cannot have had quorum alone | erased | trusted |
//!    | none of these | erased | erased |
//!
//!    The *witness* is a tie-breaker outside the cluster, which has a vote but none of these
//!    records. A majority suffices because a returning node starts to write only after a quorum has
//!    stored its return, and a majority overlaps every quorum. A node whose stored state is erased
//!    stays *unknown*, unless the live state says more.
//!
//!    If nothing is trusted and a member's memory is incomplete, that member may have forgotten a
//!    return that only it saw. Then even the nodes that the live state has as *fenced* or *left*
//!    become *lost*.
//! 4. A node that is still *unknown* becomes *lost* at once if it held locks. The others get time
//!    to join, and then become *lost* unless the configuration exempts them, as `clean_start` does.
//!
//! For example, n3 of three nodes is fenced by its power switch, and then n1 and n2 reboot. If both
//! have their memory, n3 is still *fenced*, and services start without waiting for it. If n2 has
//! lost that file, it might have worked with n3 while n1 was down, so n3 is fenced again. A fencing
//! by a guard leaves the machine running, so even if it is trusted, n1 and n2 first wait again for
//! the time that the guard has promised (FR-14).
//!
//! A node with `<unfence>` in its configuration also assumes after each start of its daemon that it
//! is itself cut off from the storage, until its unfencing is reported (FR-15).
//!
//! # Modules
//!
//! | module | what |
//! |---|---|
//! | `absence`, `presence`, `record` | the data about an absent node, a member, and a fencing |
//! | `state_machine` | the transitions of the diagram, and the sync of live states |
//! | `memory`, `writers` | what is stored, and how it returns into the live state |
//! | `persistence` | writes the memory, and waits for the disks of the others |
//! | `trust` | decides whether the stored records are up to date |
//! | `seizures` | stores that the copy lock of an absent node was taken away |
//! | `blockade` | notices that the others wait for the disk of this node |
//! | `guard_waits` | measures the time that the guards of absent nodes have had |
//! | `clients` | requests of this node's clients, and their timeouts |
//! | `queries` | answers for the daemon and the locks |
//! | [`automatic`] | for clients: which lost nodes to fence, and when |
//! | `decision` | for clients: whether a fencing in progress may continue |
//! | [`storage_checks`] | for clients: when to ask whether this node still has its storage |

mod absence;
pub mod automatic;
mod blockade;
mod clients;
mod decision;
mod guard_waits;
mod memory;
mod persistence;
mod presence;
mod queries;
mod record;
mod seizures;
mod state_machine;
pub mod storage_checks;
mod trust;
mod writers;

use bytes::Bytes;
use cman_types::{NodeId, NodeSet};
use cman_wire::{choice, record};
use core::time::Duration;

pub use absence::FenceProgress;
pub(crate) use absence::{Absence, AbsentState};
pub(crate) use clients::Fencing;
pub use cman_ipc::fencing::{FORMER_MACHINE, FencingStatus, GuardWait, NodeFencing, Standing};
pub use decision::{Decision, Revoked};
pub(crate) use memory::Memory;
pub use memory::{author_of_memory, upgrade_memory};
pub(crate) use persistence::{MemoryOperation, Persistence};
pub use presence::{GuardPromise, Mark, Presence};
pub use record::FenceRecord;
pub(crate) use state_machine::Snapshot;
pub use trust::Votes;
pub(crate) use writers::{Holdings, Token};

/// A claim ends if its client does not repeat it within this time. So does a
/// [`FenceStep::Checked`] report. This keeps a client that hangs from blocking the others.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(15);

/// Longest name of a fence agent, and longest description of a problem, in bytes.
pub const AGENT_MAX: usize = 254;

/// The request of a client. The reply is a [`FenceEvent`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct FenceRequest {
    /// The node that the request is about, usually the one that is being fenced.
    pub node: NodeId,
    /// What the client requests or reports.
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
        /// The membership period that the node had when the fencing began (FR-01). If it is `None`,
        /// the daemon fills in the period of its client's claim, or else the present period.
        ///
        /// The special value [`FORMER_MACHINE`] confirms instead that the machines which had this
        /// node id earlier are off.
        period: Option<u64>,
    },
    /// The client claims the node, so that no other client may fence it. The claim ends when the
    /// client disconnects, or does not repeat it within [`CLAIM_TIMEOUT`].
    Start {
        /// Whether to fence the node only if it was lost.
        if_lost: bool,
    },
    /// The client could not fence the node.
    Failed {
        /// Why, at most [`AGENT_MAX`] bytes.
        problem: Bytes,
    },
    /// The cluster has started, and these *unknown* nodes have not joined in time.
    Settle {
        /// The nodes that become *lost*.
        unknown: NodeSet,
    },
    /// The guard of the node has changed.
    Guarded {
        /// What it promises; `None` if no guard runs any more.
        guard: Option<GuardPromise>,
    },
    /// The sender's *fence service*, `cman fence automatic`, has checked whether its devices work.
    /// This report expires like a claim.
    Checked {
        /// The problem that it has found, or an empty text. `None` if the service has ended.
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

/// The reply to a client, when its request was delivered. All members apply the requests of all
/// clients in the same order, so they all come to this result.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct FenceEvent {
    /// The node that the request was about.
    pub node: NodeId,
    /// Whether the request was accepted.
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
    /// The node has already been fenced since it was last a member.
    #[error("the node is fenced already")]
    AlreadyFenced,
    /// The client wants to fence the node only if it is lost, and it is not.
    #[error("the node need not be fenced")]
    NotLost,
    /// Another client is about to fence the node.
    #[error("node {by} fences it already")]
    Running {
        /// The node of that client.
        by: NodeId,
    },
}
