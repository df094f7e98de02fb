//! What a configuration means for a node, and whether it may come into force. The daemon and the
//! simulator both decide with these functions, which do no I/O.

#![forbid(unsafe_code)]

mod change;
pub mod departure;
mod for_node;
mod identity;
pub mod last_departure;
mod maintenance_end;
mod outlook;
mod redundancy;
mod service_status;

pub use change::{Arrival, NodeAddresses, Obstacle, Refusal, check_change};
pub use for_node::{cluster_config, node_config, timing};
pub use identity::identity;
pub use maintenance_end::MaintenanceEnd;
pub use outlook::{pending_fencings, quorum_outlook};
pub use redundancy::{guard_ms, has_useless_device, redundancy};
pub use service_status::{assess_services, current_locks};
