//! The files in `uidgid.d`, which admit users and groups to corosync.

use crate::{element::Element, error::EditError};
use cman_config::EditableFile;

/// The settings in the sections `uidgid` of a file, each as its name and its value.
///
/// # Errors
/// The file does not have the notation of `corosync.conf`.
pub fn corosync_users(file: &EditableFile) -> Result<Vec<(String, String)>, EditError> {
    Ok(Element::parse(file)?.merged("uidgid").attributes)
}
