//! Directories, buckets and disks. All calls block, and only those of a bucket have a time limit.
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

/// How often [`repeat`] sends a request in all.
const ATTEMPTS_MAX: usize = 5;

/// The log of one witness, and the *samples* with which the trial and the probes test its store.
pub(crate) trait Store: Send + Sync {
    /// Refuses a store whose unfitness this node can see without a request.
    fn examine(&self) -> Result<(), Problem>;

    /// Makes the place for a new log. A disk cannot lack a record, so it gets the first one now.
    fn begin(&self, cluster: &str, first_record: &[u8]) -> Result<(), Problem>;

    /// After an error a record may exist, or appear later.
    fn ask(&self, request: &Request) -> Result<Answer, Problem>;

    /// Whether a sample exists with this content.
    fn has_sample(&self, name: &str, content: &[u8]) -> Result<bool, Problem>;

    /// Creates a sample as it would create a record, unless it exists. Returns whether this call
    /// did.
    fn create_sample(&self, name: &str, content: &[u8]) -> Result<bool, Problem>;

    /// Looks for the marks that these members have reported, and returns that of this node. While
    /// one is missing, a disk answers no request, and warns (DW-10). Other stores have no marks.
    fn compare_marks(&self, _marks: &[(NodeId, u64)]) -> Result<Option<u64>, Problem> {
        Ok(None)
    }

    /// Deletes a sample if that is permitted, and returns whether it was.
    fn discard(&self, name: &str) -> bool;

    /// What will go wrong later although requests succeed now. The text lacks its subject, which is
    /// the store.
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
            bucket::Bucket::new(witness, timeout).map_err(|it| ProblemKind::Unusable.with(it))?,
        )),
    })
}

/// Returns the first success, or the last error.
pub(crate) fn repeat<T>(mut request: impl FnMut() -> Result<T, Problem>) -> Result<T, Problem> {
    (1..ATTEMPTS_MAX).find_map(|_| request().ok()).map_or_else(request, Ok)
}

/// A name that nobody else chooses.
pub(crate) fn random_name() -> Result<String, Problem> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|error| {
        ProblemKind::Unusable.with(format!("cannot get random numbers: {error}"))
    })?;
    Ok(HEXLOWER.encode(&bytes))
}
