//! Services whose data DRBD mirrors between two nodes. `docs/spec/drbd.md` has the rules.
//!
//! The lock of a service ensures that only one node writes. With DRBD that is not enough, because
//! each node has its own copy of the data. If replication is cut, and the primary acknowledges a
//! write and then dies, the other copy still looks intact, and DRBD would promote it.
//!
//! So a node may take over on its own only if it can prove that it has missed nothing. The proof is
//! a second lock, its *copy lock*:
//!
//! 1. Each node holds its own copy lock. Its partner *confirms* that grant after it has seen that
//!    the two copies are in sync.
//! 2. When the primary loses its peer, DRBD freezes all writes and calls a handler. The handler
//!    lets them continue only after the primary has taken the copy lock away from the peer.
//!
//! A node that still holds a confirmed grant therefore has every acknowledged write.
//!
//! | module | content |
//! |---|---|
//! | `state` | the state of a resource, as `drbdsetup events2` prints it |
//! | `settings` | which settings of a resource are safe |
//! | `table` | the copy locks, and the reports that the keepers publish |
//! | `replica` | the state machine of one copy, which is a part of the keeper's service |
//! | `reconnection` | when a resource that has given up its connection is reconnected |
//! | `anomalies` | the warnings about frozen writes and similar states |
//! | `status` | the copies as users see them, and their alarms |

mod anomalies;
mod reconnection;
mod replica;
mod settings;
mod state;
mod status;
mod table;
#[cfg(test)]
mod tests;

pub use replica::{Chore, DrbdAction, DrbdInput, Pair};
pub(crate) use replica::{Replica, ServiceStanding};
pub use settings::{
    ConfiguredResource, check_version, risky_running_settings, unsafe_running_settings,
};
pub use state::{DiskState, ResourceState, Suspension};
pub use status::{alarms, copies, narrow_places, override_command};
pub use table::{CopyLock, PartnerView, Report};
