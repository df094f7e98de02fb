//! Services whose data DRBD mirrors between two nodes. `docs/spec/drbd.md` has the rules.
//!
//! [`crate::copies`] explains how a node proves that its copy has missed no write. When a primary
//! loses its peer, DRBD freezes all writes and calls a handler. The handler lets them continue only
//! after this node has seized the copy lock of its partner.
//!
//! | module | content |
//! |---|---|
//! | `state` | the state of a resource, as `drbdsetup events2` prints it |
//! | `settings` | which settings of a resource are safe |
//! | `replica` | the state machine of one copy, which is a part of the keeper's service |
//! | `reconnection` | when a resource that has given up its connection is reconnected |
//! | `anomalies` | the warnings about frozen writes and similar states |
//! | `alarms` | the alarms about the copies |

mod alarms;
mod anomalies;
mod reconnection;
mod replica;
mod settings;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use replica::Replica;
pub use replica::{Chore, DrbdAction, DrbdInput};
pub use settings::{
    ConfiguredResource, check_version, risky_running_settings, unsafe_running_settings,
};
pub use state::{DiskState, ResourceState, Suspension};
