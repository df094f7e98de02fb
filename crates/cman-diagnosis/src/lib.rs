//! What is wrong in a cluster, as one node sees it. This crate does no I/O: the daemon and the
//! simulator both collect [`Observations`], and call the same functions.
//!
//! | module | content |
//! |---|---|
//! | `observations` | the input, and [`cluster_state`], from which clients judge the cluster |
//! | [`alarms`] | the problems of votes, fencing, the witness, services and GFS2 |
//! | `long_waits`, [`maintenance`] | what a long timeout delays |
//! | `redundancy` | which nodes, votes and fence methods could be relied on now |
//! | `services` | where each service runs, or why nowhere |
//! | `outlook` | which problems will end by themselves, and when |
//! | [`outages`] | the record of each time in which a service did not work |
//! | [`jobs`] | which runs of jobs were lost |
//! | [`overlaps`] | the record of each service that has run on two nodes at once |
//! | [`announcement`] | what each daemon tells the others about itself |
//! | [`checked_line`] | the lines in which those records are stored |
//! | [`replies`] | the status and the nodes, as clients get them |
//! | [`departure`], [`last_departure`] | when a node leaves, and when it waits for the others |
#![forbid(unsafe_code)]

pub mod alarms;
pub mod announcement;
pub mod checked_line;
pub mod departure;
pub mod jobs;
pub mod last_departure;
mod long_waits;
pub mod maintenance;
mod observations;
pub mod outages;
mod outlook;
pub mod overlaps;
mod redundancy;
pub mod replies;
mod services;

pub use long_waits::{LongWaits, Waits};
pub use observations::{Announced, Machine, Observations, cluster_state, diagnosis};
use redundancy::has_taken_part;
pub use redundancy::{guard_ms, has_useless_device, redundancy};
pub use services::current_locks;

use core::time::Duration;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// A time in the unit of the client protocol.
#[must_use]
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The bytes of records that are stored or announced.
fn encode(value: &impl serde::Serialize) -> Vec<u8> {
    // Only a type that postcard does not support could fail.
    postcard::to_extend(value, Vec::new()).unwrap_or_default()
}
