//! Directories and buckets. All calls block, and those of a directory may block for ever.
//!
//! | module | content |
//! |---|---|
//! | [`directory`] | a directory that all nodes have mounted |
//! | [`mount`] | whether a dead node can block that directory |
//! | [`bucket`] | a bucket of S3, Azure or Google |
//! | [`http`] | the connections to its server |
//! | [`addresses`] | remembers the addresses of that server |
//! | [`certificates`] | checks its certificate |

mod addresses;
mod bucket;
pub(crate) mod certificates;
mod directory;
mod http;
mod mount;

use cman_config::{StoreKind, WitnessConfig};
use cman_witness_log::{Problem, ProblemKind};
use data_encoding::HEXLOWER;
use std::{sync::Arc, time::Duration};

/// How often [`repeat`] sends a request in all.
const ATTEMPTS_MAX: usize = 5;

/// The objects of one witness.
pub(crate) trait Store: Send + Sync {
    /// Makes the place for the objects.
    fn begin(&self) -> Result<(), Problem>;

    /// The content of an object, as the server has it now.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, Problem>;

    /// Creates an object with its whole content, unless it exists. Returns whether this call did.
    /// After an error the object may exist, or appear later.
    fn create(&self, name: &str, content: &[u8]) -> Result<bool, Problem>;

    /// Deletes an object of a test if that is permitted, and returns whether it was.
    fn discard(&self, name: &str) -> bool;

    /// What will go wrong later although requests succeed now. The text lacks its subject, which is
    /// the store.
    fn warning(&self) -> Option<Problem>;
}

/// Sends no request yet. A request to a bucket fails after `timeout`.
pub(crate) fn open(witness: &WitnessConfig, timeout: Duration) -> Result<Arc<dyn Store>, Problem> {
    Ok(match witness.location.kind {
        StoreKind::Directory => Arc::new(directory::Directory::new(witness)),
        _ => Arc::new(
            bucket::Bucket::new(witness, timeout).map_err(|it| ProblemKind::Unusable.with(it))?,
        ),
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
        ProblemKind::Unusable.with(format!("there are no random numbers: {error}"))
    })?;
    Ok(HEXLOWER.encode(&bytes))
}
