//! Services that have a *copy* of their data on each of two nodes. `docs/spec/copies.md` has the
//! rules that decide which copy is current. [`crate::drbd`] and [`crate::postgresql`] apply them.
//!
//! The lock of a service ensures that only one node writes. With two copies that is not enough. If
//! replication is cut, and the primary acknowledges a write and then dies, the other copy still
//! looks intact. So a node may take over only if it can prove that it has missed nothing. The proof
//! is a second lock, its *copy lock*:
//!
//! 1. Each node holds its own copy lock. Its partner *confirms* that grant after it has seen that
//!    this copy has everything.
//! 2. A primary acknowledges no write without the other copy, until it has *seized* the copy lock
//!    of its partner. It then stores a *mark* that it is the only one with all the data.
//!
//! A node that still holds a confirmed grant, or has the mark, therefore has every acknowledged
//! write.
//!
//! | module | content |
//! |---|---|
//! | `locks` | holds the own copy lock, and seizes that of the partner |
//! | `table` | the reports that the keepers publish, and what they mean for the partner |
//! | `replica` | the state machine of one copy, of either kind, as a part of the keeper's service |
//! | `status` | the copies as users see them |

mod locks;
mod replica;
mod status;
mod table;

pub(crate) use locks::{CopyLocks, LockNews};
pub(crate) use replica::{Replica, ServiceStanding};
pub(crate) use status::Subject;
pub use status::{alarms, narrow_places, of, override_command};
pub use table::{CopyLock, PartnerView, Report};

use cman_types::{NodeId, lock::LockTerms};

/// The two nodes of a service, as one of them sees them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    /// This node.
    pub own: NodeId,
    /// The other one.
    pub partner: NodeId,
    /// The name of the partner, for messages.
    pub partner_name: String,
    /// With DRBD, the node whose copy an operator has discarded.
    pub discarded: Option<NodeId>,
    /// With PostgreSQL, how the two servers replicate.
    pub replication: crate::postgresql::Replication,
}

/// An event that concerns a copy of either kind.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CopyInput {
    /// What the table of locks shows. The caller reports that several times a second.
    Table(PartnerView),
    /// A copy lock was granted with this fencing token.
    Granted(CopyLock, u64),
    /// A copy lock was revoked, lost or refused.
    Ended(CopyLock),
    /// An operator has chosen this copy, although it may be out of date.
    AcceptLoss,
}

/// What the caller has to do in the table of locks for a copy of either kind.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum CopyAction {
    /// Requests a copy lock.
    Request(CopyLock, LockTerms),
    /// Ends that request. Its further events are not passed on.
    Release(CopyLock),
    /// Replaces the report about this node's copy, or withdraws it.
    Publish(Option<LockTerms>),
}
