//! New keys that one node uses before it has quorum (W-13). Only a node with quorum can change the
//! configuration, and it may need the new keys to get that quorum.

use cman_client::ipc::paths::WITNESS_KEYS;
use cman_config::{Credentials, WitnessConfig};
use cman_io::replace_file;
use std::{fs, io, path::Path};

/// The file has the id of the witness, the configured keys and the new ones, each on a line.
fn heading(configured: &WitnessConfig) -> String {
    format!("{}\n{}\n", configured.id, configured.credentials.as_ref().map_or("", |it| &it.0))
}

/// The programs of this node use `new` for as long as the configuration has these keys.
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

/// The witness with the keys that this node uses. Deletes keys that the configuration has outdated.
pub(crate) fn apply(run_dir: &Path, configured: &WitnessConfig) -> WitnessConfig {
    let (path, mut witness) = (run_dir.join(WITNESS_KEYS), configured.clone());
    let Ok(text) = fs::read_to_string(&path) else { return witness };
    match text.strip_prefix(&heading(configured)) {
        Some(new) => witness.credentials = Some(Credentials(new.to_owned())),
        None => _ = fs::remove_file(&path),
    }
    witness
}
