//! Lets one node use new access keys for the witness's bucket before they are in the configuration.
//!
//! The witness is a log in a bucket that gives one half of a split cluster the deciding vote. Only
//! a node with quorum can change the configuration. But if the old keys have stopped working, the
//! node may need the witness's vote, and so the new keys, to get that quorum. The operator can
//! therefore store the keys in a file on this node. They apply until the configured keys change
//! (W-13).

use cman_client::ipc::paths::WITNESS_KEYS;
use cman_config::{Credentials, WitnessConfig};
use cman_io::replace_file;
use std::{fs, io, path::Path};

/// The first two lines of the file: the id of the witness, and the configured keys that are being
/// overridden. The new keys follow on the third line.
fn heading(configured: &WitnessConfig) -> String {
    let keys = configured.credentials.as_ref().map_or("", |credentials| &credentials.0);
    format!("{}\n{keys}\n", configured.id)
}

/// Makes this node use the keys `new`, for as long as the configuration keeps its present keys.
pub(crate) fn store(
    run_dir: &Path,
    configured: &WitnessConfig,
    new: &Credentials,
) -> io::Result<()> {
    replace_file::write(
        &run_dir.join(WITNESS_KEYS),
        (heading(configured) + &new.0).as_bytes(),
        0o600,
    )
}

/// Returns the settings of the witness, with the local keys if there are any. Deletes the file if
/// the configuration has got another witness or other keys since it was written.
pub(crate) fn apply(run_dir: &Path, configured: &WitnessConfig) -> WitnessConfig {
    let path = run_dir.join(WITNESS_KEYS);
    let mut witness = configured.clone();
    let Ok(text) = fs::read_to_string(&path) else { return witness };
    match text.strip_prefix(&heading(configured)) {
        Some(new) => witness.credentials = Some(Credentials(new.to_owned())),
        None => _ = fs::remove_file(&path),
    }
    witness
}
