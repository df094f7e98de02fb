//! The shared storage that holds the witness: a directory, a bucket or a disk.
//!
//! The witness is a log of numbered records. It can break a tie between two halves of a cluster
//! because a [`Store`] lets only one node create each record. All calls block, and only those of a
//! bucket have a time limit.
//!
//! | module | content |
//! |---|---|
//! | [`disk`] | a disk that all nodes share |
//! | [`block_device`] | whether a device can be that disk |
//! | [`objects`] | the log in a directory or a bucket |
//! | [`directory`] | a directory that all nodes have mounted |
//! | [`mount`] | whether a dead node can block that directory |
//! | [`bucket`] | a bucket of S3, Azure or Google |
//! | [`http`] | the connections to its server |
//! | [`addresses`] | remembers the addresses of that server |
//! | [`stored_addresses`] | keeps them for the next boot |
//! | [`certificates`] | checks its certificate |

mod addresses;
mod block_device;
mod bucket;
pub(crate) mod certificates;
mod directory;
mod disk;
mod http;
mod mount;
mod objects;
mod stored_addresses;

use cman_config::{StoreKind, WitnessConfig};
use cman_types::NodeId;
use cman_witness_log::{Answer, Problem, ProblemKind, Request};
use data_encoding::HEXLOWER;
use objects::ObjectLog;
use std::{sync::Arc, time::Duration};

/// How many times [`retry`] sends a request, including the first.
const ATTEMPTS_MAX: usize = 5;

/// Access to the log of one witness. A store also holds *samples*, which are throwaway objects for
/// testing it.
pub(crate) trait Store: Send + Sync {
    /// Runs the checks that need no access to the log, such as whether a disk is large enough.
    fn examine(&self) -> Result<(), Problem>;

    /// Prepares the store for a new log. A formatted disk always holds a record, so a disk gets
    /// `first_record` now. Other stores ignore it, and the caller creates it later.
    fn begin(&self, cluster: &str, first_record: &[u8]) -> Result<(), Problem>;

    /// Reads or creates a record. A creation that returns an error may have succeeded all the same,
    /// or may still take effect later.
    fn ask(&self, request: &Request) -> Result<Answer, Problem>;

    /// Whether a sample exists with this content.
    fn has_sample(&self, name: &str, content: &[u8]) -> Result<bool, Problem>;

    /// Creates a sample as it would create a record, unless it exists. Returns whether this call
    /// did.
    fn create_sample(&self, name: &str, content: &[u8]) -> Result<bool, Problem>;

    /// Checks that all nodes use the same disk (DW-10). A *mark* is the number of a node's latest
    /// test write. This looks for the marks that other members have reported, and returns the mark
    /// of this node. While a reported mark is missing, a disk refuses access to the log, and
    /// [`Self::warning`] says so. Other stores have no marks.
    fn compare_marks(&self, _marks: &[(NodeId, u64)]) -> Result<Option<u64>, Problem> {
        Ok(None)
    }

    /// Deletes a sample if that is permitted, and returns whether it was.
    fn discard(&self, name: &str) -> bool;

    /// What will go wrong later although requests succeed now. The caller puts the URL of the
    /// store in front of the text.
    fn warning(&self) -> Option<Problem>;
}

/// The store for this node. Sends no request yet. A request to a bucket fails after `timeout`.
pub(crate) fn open(
    witness: &WitnessConfig,
    node: NodeId,
    timeout: Duration,
) -> Result<Arc<dyn Store>, Problem> {
    Ok(match witness.location.kind {
        StoreKind::Directory => Arc::new(ObjectLog(directory::Directory::new(witness))),
        StoreKind::Disk => Arc::new(disk::Disk::new(witness, node)?),
        _ => Arc::new(ObjectLog(
            bucket::Bucket::new(witness, timeout).map_err(|why| ProblemKind::Unusable.with(why))?,
        )),
    })
}

/// The time limit for a request to a bucket: three times the witness's `poll` setting, from which
/// its other times are derived too.
pub(crate) fn timeout(witness: &WitnessConfig) -> Duration {
    witness.poll * 3
}

/// Repeats a request that fails. Returns the first success, or the last error.
pub(crate) fn retry<T>(mut request: impl FnMut() -> Result<T, Problem>) -> Result<T, Problem> {
    for _ in 1..ATTEMPTS_MAX {
        if let Ok(answer) = request() {
            return Ok(answer);
        }
    }
    request()
}

/// A name that nobody else chooses.
pub(crate) fn random_name() -> Result<String, Problem> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|error| {
        ProblemKind::Unusable.with(format!("cannot get random numbers: {error}"))
    })?;
    Ok(HEXLOWER.encode(&bytes))
}
