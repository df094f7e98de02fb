//! `cman witness remove`: removes the witness from the configuration, and closes its log.
//!
//! The witness is a log in a store, such as a bucket or a shared disk. A closed log gives no more
//! votes, not even to a node that is restored with an old configuration (W-12).

use super::program;
use crate::{
    config::{change, options::Files},
    submit::Cluster,
    ui::{Answer, Common},
};
use cman_config::{EditableFile, StoreKind, WitnessConfig};
use cman_tool_support::Failure;
use serde::Serialize;

#[derive(Serialize)]
struct Removed {
    log_closed: bool,
}

/// `file` is the configuration that still has this witness. The log is closed after the removal, so
/// that a store that is gone cannot prevent the removal.
pub(crate) fn run(
    common: &Common,
    cluster: &Cluster,
    file: &EditableFile,
    witness: &WitnessConfig,
) -> Result<Answer, Failure> {
    let mut answer = change::run(cluster, &Files::default(), cman_edit::remove_witness)?;
    let closed = program::run(common, &["close".as_ref()], Some(file.bytes()));

    let url = &witness.location;
    let id = &witness.id;
    let is_disk = witness.location.kind == StoreKind::Disk;
    answer.messages.push(match &closed {
        Ok(_) if is_disk => {
            format!(
                "The witness log is closed. {url} can be reused, unless a node still has I/O \
                 hanging on it."
            )
        }
        Err(failure) if is_disk => format!(
            "Warning: the witness log could not be closed: {}\nIf {url} comes back, clear its \
             first MiB. Otherwise a node with an older configuration could still get its vote.",
            failure.sentence
        ),
        Ok(_) => format!(
            "The witness log is closed. You can delete its remaining records in {url}/{id}."
        ),
        Err(failure) => format!(
            "Warning: the witness log could not be closed: {}\nIf the store comes back, delete \
             {url}/{id}. Otherwise a node with an older configuration could still get its vote.",
            failure.sentence
        ),
    });

    if witness.credentials.is_some() {
        let advice = "Revoke its access keys, because earlier versions of the configuration still \
                      contain them.";
        answer.messages.push(advice.to_owned());
    }
    Ok(answer.with_fields(Removed { log_closed: closed.is_ok() }))
}
