//! Cluster-wide locks: one holder at a time, whose work has ended before the next holder's work
//! begins (INV-LOCK). Numbers such as LK-01 refer to `docs/spec/locks.md`.
//!
//! Agreeing on a holder is easy, because all members apply the same requests to the same *table* in
//! the same order. The hard part is a holder that drops out of the cluster. Its request disappears
//! from the table, but its work may still be running. So each node also has a *gate*, which holds a
//! grant back until such work has certainly ended.
//!
//! For example, n1 holds the lock of a database, n2 is waiting for it, and n1 is cut off. n1 loses
//! quorum, and with it the lock. The others install a view without n1, which makes the request of
//! n2 the first in the table. The gate of n2 waits for the processes on n1 to end, which is the 2 s
//! that they may take plus a margin, and, if the database uses fencing, until n1 has been fenced.
//! Only then does n2 take the lock and tell its client.
//!
//! # Terms
//!
//! - A *keeper* is a client that requests a lock, and runs *work* under it: an address, a process,
//!   or a systemd unit. A *fenced unit* is a unit whose service uses fencing.
//! - A *candidate* is a request that may win. Other requests only serve to carry a *note* for
//!   operators or a *payload* for cman's programs, or to *occupy* a lock, which keeps everybody
//!   else from getting it.
//! - The *grant* is the event that tells a keeper that it holds the lock. It carries a *fencing
//!   token*, a number that is higher for each new holder (LK-02).
//! - A *revoked* holder keeps the lock until it has stopped its work cleanly. A holder that has
//!   *lost* the lock must stop at once.
//! - An *heir* gets the lock directly from a holder that has released it cleanly, and so need not
//!   wait for absent nodes (LK-06).
//! - A *tenure* is one uninterrupted stretch of quorum on a node. When it ends, the node loses all
//!   its locks (LK-03).
//!
//! # Modules
//!
//! | module | what |
//! |---|---|
//! | `table` | the requests of all members, in the order in which they win; replicated |
//! | `gate` | whether holders on absent nodes have certainly stopped; local to each node |
//! | `stop_times` | the gate's longer wait for services that are slow to stop |
//! | `former_work` | holders of services that have been changed or removed |
//! | `rivals` | which of several holders keeps a lock after a merge |
//! | `issued_tokens` | finds holders that need a new token after a merge |
//! | `takeovers` | tells a node that returns which of its locks were taken over, and when |
//! | `tokens` | keeps new tokens above those that absent nodes have granted |
//! | `keepers` | follows each request of this node's clients until it is released |
//! | `queries` | answers for the daemon and its clients |

mod former_work;
mod gate;
mod issued_tokens;
mod jobs;
mod keepers;
mod queries;
mod rivals;
mod stop_times;
mod table;
mod takeovers;
mod tokens;

use cman_types::NodeId;
use cman_wire::choice;

pub use cman_ipc::locks::{Grant, Hindrance, ListedLock};
pub use cman_types::lock::{LockKind, LockName, LockTerms, MoveTarget, Payload};
pub use former_work::WorkId;
pub(crate) use gate::FencingFacts;
pub use gate::{LockRules, wait_after_loss};
pub(crate) use issued_tokens::IssuedTokens;
pub use jobs::JobNews;
pub(crate) use keepers::Locks;
pub use keepers::{DepartureNotice, Departures};
pub use queries::ServiceHolders;
pub use rivals::LockConflict;
pub use stop_times::StopTime;
pub(crate) use table::{Entry, LockOperation};
pub(crate) use takeovers::AgedGrants;
pub use takeovers::{Contact, ForeignGrant, Return};

/// A request from a client. Only [`Move`](Self::Move) can fail directly. The outcome of the others,
/// including a refusal, is reported in [`LockEvent`]s.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum LockRequest {
    /// Request a lock.
    Acquire {
        /// Chosen by the client, and unique among the requests of its connection.
        id: u64,
        /// The lock, the kind of work, and the priority of the request.
        terms: LockTerms,
    },
    /// Withdraw a request, or release the lock. A holder sends this once its work has ended.
    Release {
        /// The id that was given to `Acquire`.
        id: u64,
    },
    /// Replace the note of a request.
    Describe {
        /// The id that was given to `Acquire`.
        id: u64,
        /// The new note, which all members see. It is cut off if it is too long.
        note: String,
    },
    /// Replace the payload of a request.
    Amend {
        /// The id that was given to `Acquire`.
        id: u64,
        /// The new payload, which all members see. It is ignored if it is too large.
        payload: Payload,
    },
    /// Release the locks that earlier keepers of services have left on this node, because their
    /// work has now been stopped (LK-07).
    Sweep {
        /// The locks to keep, because their work may still be running.
        remaining: Vec<LockName>,
    },
    /// Ask the holder to release the lock, so that a waiting request gets it (LK-08).
    Move {
        name: LockName,
        /// Which waiting request should get it.
        target: MoveTarget,
    },
}

choice!(LockRequest {
    1 = Acquire { id, terms },
    2 = Release { id },
    3 = Describe { id, note },
    4 = Sweep { remaining },
    5 = Move { name, target },
    6 = Amend { id, payload },
});

/// What has happened to a request of a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LockEvent {
    /// The id that the client has given to the request.
    pub id: u64,
    pub outcome: LockOutcome,
}

/// A change of a request. Clients receive it as a [`cman_ipc::locks::LockChange`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum LockOutcome {
    /// The request holds the lock.
    Granted(Grant),
    /// The client did not want to wait, and the request has ended because it would have had to.
    Busy(Hindrance),
    /// The holder should stop its work cleanly, and then release the lock.
    Revoked,
    /// The holder has lost the lock, and must stop its work at once.
    Lost,
    /// The request has ended.
    Released,
    /// The request was refused.
    Refused(LockError),
}

/// Why a request was refused. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum LockError {
    /// The other nodes could never take the lock over, because they could not fence its holder.
    #[error("this lock needs fencing, and the configuration has none for this node or its peer")]
    NoFencing,
    /// The node has too many requests.
    #[error("this node has {} requests for locks already", cman_types::lock::REQUESTS_MAX)]
    TooMany,
    /// The payload exceeds its limit.
    #[error("the request is too large")]
    TooLarge,
    /// The client has another request with the same id.
    #[error("another request of this connection has the same number")]
    NumberInUse,
    /// The target of a move has no waiting request.
    #[error("node {0} does not wait for this lock")]
    NotWaiting(NodeId),
    /// A move to any other node has found no waiting request.
    #[error("no other node waits for this lock")]
    NoSuccessor,
}
