//! `cman maintenance`: announces planned work on the network or on a service.
//!
//! During a maintenance, the cluster tolerates a longer network outage, or stops monitoring some
//! services, or both. See `docs/spec/maintenance.md`.
//!
//! | module | content |
//! |---|---|
//! | [`begin`], [`end`] | the commands |
//! | [`limits`] | the exceptions to what `begin` promises |
//! | [`waits`] | what other commands say about the waits that the longer timeouts cause |

pub(crate) mod begin;
pub(crate) mod end;
mod limits;
pub(crate) mod waits;

use core::{ops::RangeInclusive, time::Duration};

/// The lengths of an outage that an operator can announce.
pub(crate) const OUTAGES: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(600);

const POLL_INTERVAL: Duration = Duration::from_millis(100);
