//! How a cluster goes on without a lost node, and how long that takes. The commands of `cman`, the
//! status and the simulator all decide with these functions.

pub mod doubts;
mod fence_service;
pub mod recovery;
mod takeover;

pub use fence_service::{AGENT_TIME_LIMIT, fence_settings};
pub use takeover::TakeoverTimes;
