//! What a configuration means for a node, and whether it may come into force. The daemon and the
//! simulator both decide with these functions, which do no I/O.

#![forbid(unsafe_code)]

mod change;
mod for_node;
mod identity;
mod maintenance_end;

pub use change::{Arrival, NodeAddresses, Obstacle, Refusal, check_change};
pub use for_node::{cluster_config, node_config, timing};
pub use identity::identity;
pub use maintenance_end::MaintenanceEnd;
