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

use cman_client::{Connection, ipc::diagnosis::Diagnosis};
use cman_tool_support::Failure;
use core::{ops::RangeInclusive, time::Duration};

/// The lengths of an outage that an operator can announce.
pub(crate) const OUTAGES: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(600);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The daemon's report on the state of the cluster, which includes the maintenance.
fn diagnosis(daemon: &mut Connection) -> Result<Diagnosis, Failure> {
    daemon.diagnosis()?.ok_or_else(|| {
        let advice = "Upgrade all nodes, and restart their daemons.";
        Failure::new("The daemon of this node is of a release without maintenance.", advice)
    })
}
