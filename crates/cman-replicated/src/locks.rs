//! Locks: at most one request holds a name, and its work has ended before that of the next one
//! begins (INV-LOCK). Specified in `docs/spec/locks.md`.
//!
//! | module | what |
//! |---|---|
//! | `table` | the requests of all members, in the order in which they win; replicated |
//! | `gate` | whether former holders outside of the table have certainly stopped; local |
//! | `stop_times` | the longer wait of the gate for the units of some services |
//! | `former_work` | holders of services that were changed or removed |
//! | `rivals` | which of several holders keeps a lock after a merge |
//! | `issued_tokens` | holders that need a new token after a merge |
//! | `tokens` | the epoch from which tokens are above those of absent nodes |
//! | `keepers` | the requests of this node's clients, from the request to the release |
//! | `queries` | the list of all requests |

mod former_work;
mod gate;
mod issued_tokens;
mod keepers;
mod queries;
#[cfg(test)]
mod release_tests;
mod rivals;
mod stop_times;
mod table;
mod tokens;

use cman_types::NodeId;
use cman_wire::choice;

pub use cman_ipc::locks::{Grant, Hindrance, ListedLock};
pub use cman_types::lock::{LockKind, LockName, LockTerms, MoveTarget};
pub use former_work::WorkId;
pub(crate) use gate::FencingFacts;
pub use gate::{LockRules, wait_after_loss};
pub(crate) use issued_tokens::IssuedTokens;
pub(crate) use keepers::Locks;
pub use keepers::{DepartureNotice, Departures};
pub use queries::ServiceHolders;
pub use rivals::LockConflict;
pub use stop_times::StopTime;
pub(crate) use table::{Entry, LockOperation};

/// The request of a client. All but [`Move`](Self::Move) succeed, and have [`LockEvent`]s.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum LockRequest {
    /// Request a lock.
    Acquire {
        /// The number of the request in its session.
        id: u64,
        /// What is requested.
        terms: LockTerms,
    },
    /// End a request. The work of a holder has ended.
    Release {
        /// The number of the request.
        id: u64,
    },
    /// Replace the note of a request.
    Describe {
        /// The number of the request.
        id: u64,
        /// The note.
        note: String,
    },
    /// The work that former keepers of services left on this node has ended (LK-07).
    Sweep {
        /// The locks for which it has not.
        remaining: Vec<LockName>,
    },
    /// Let the holder release for a waiting request (LK-08).
    Move {
        /// The lock.
        name: LockName,
        /// Which request.
        target: MoveTarget,
    },
}

choice!(LockRequest {
    1 = Acquire { id, terms },
    2 = Release { id },
    3 = Describe { id, note },
    4 = Sweep { remaining },
    5 = Move { name, target },
});

/// What has happened to a request of a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LockEvent {
    /// The number of the request in its session.
    pub id: u64,
    /// What has happened.
    pub outcome: LockOutcome,
}

/// See [`cman_ipc::locks::LockChange`], which has the same meaning.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum LockOutcome {
    /// The request holds the lock.
    Granted(Grant),
    /// It was only a try.
    Busy(Hindrance),
    /// The holder shall end its work in order.
    Revoked,
    /// The holder must end its work at once.
    Lost,
    /// The request has ended.
    Released,
    /// The request was refused.
    Refused(LockError),
}

/// Why a request was refused. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum LockError {
    /// The cluster may still have nodes without locks.
    #[error("locks need feature level 2, and the configuration has a lower one")]
    Level,
    /// See [`Hindrance::NoFencing`].
    #[error("this lock needs fencing, and the configuration has none for this node or its peer")]
    NoFencing,
    /// The node has too many requests.
    #[error("this node has {} requests for locks already", cman_types::lock::REQUESTS_MAX)]
    TooMany,
    /// The session has used the number already.
    #[error("another request of this connection has the same number")]
    NumberInUse,
    /// The target of a move has no waiting request.
    #[error("node {0} does not wait for this lock")]
    NotWaiting(NodeId),
    /// A move has no target.
    #[error("no other node waits for this lock")]
    NoSuccessor,
}
