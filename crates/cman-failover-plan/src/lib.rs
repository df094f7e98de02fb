//! How a cluster goes on without a lost node, and how long that takes. The commands of `cman` and
//! the simulator both decide with these functions, which do no I/O.

#![forbid(unsafe_code)]

pub mod doubts;
mod fence_service;
pub mod recovery;
mod takeover;

pub use fence_service::{AGENT_TIME_LIMIT, fence_settings};
pub use takeover::TakeoverTimes;
