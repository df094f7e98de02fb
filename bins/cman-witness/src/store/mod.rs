//! Directories and buckets. All calls block, and those of a directory may block for ever.

mod bucket;
mod directory;

use cman_config::{StoreKind, WitnessConfig};
use data_encoding::HEXLOWER;
use std::{sync::Arc, time::Duration};

/// Why a request has failed, as a clause. It contains no credentials.
pub(crate) type StoreError = String;

/// The objects of one witness.
pub(crate) trait Store: Send + Sync {
    /// Makes the place for the objects.
    fn begin(&self) -> Result<(), StoreError>;

    /// The content of an object, as the server has it now.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError>;

    /// Creates an object with its whole content, unless it exists. Returns whether this call did.
    /// After an error the object may exist, or appear later.
    fn create(&self, name: &str, content: &[u8]) -> Result<bool, StoreError>;

    /// Deletes an object of a trial if that is permitted. It takes little room otherwise.
    fn discard(&self, name: &str);
}

/// Sends no request yet. A request to a bucket fails after `timeout`.
pub(crate) fn open(
    witness: &WitnessConfig,
    timeout: Duration,
) -> Result<Arc<dyn Store>, StoreError> {
    Ok(match witness.location.kind {
        StoreKind::Directory => Arc::new(directory::Directory::new(witness)),
        _ => Arc::new(bucket::Bucket::new(witness, timeout)?),
    })
}

/// A name that nobody else chooses.
pub(crate) fn random_name() -> Result<String, StoreError> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|error| format!("there are no random numbers: {error}"))?;
    Ok(HEXLOWER.encode(&bytes))
}
