//! Reads the `options_file` of a fence device. This local file has options, such as a password,
//! that stay out of the configuration. Every node gets the configuration, including nodes that only
//! vote and should not know the password.

use super::options_syntax::{BYTES_MAX, parse};
use cman_config::{FenceDevice, FenceOption};
use cman_io::regular_file;
use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

const PERMISSION_BITS: u32 = 0o777;
const GROUP_AND_OTHER_BITS: u32 = 0o077;

/// The options in the file of a device; none if it names no file.
pub(super) fn read(device: &FenceDevice) -> io::Result<Vec<FenceOption>> {
    let Some(path) = device.options_file() else { return Ok(Vec::new()) };
    let failed = |why| io::Error::other(format!("its options_file {path} {why}"));
    if !path.starts_with('/') {
        return Err(failed("is not an absolute path".to_owned()));
    }
    // One byte more than the limit lets the parser notice that the file is too long.
    let bytes = regular_file::read(Path::new(path), BYTES_MAX + 1)
        .map_err(|error| failed(format!("cannot be read on this node: {error}")))?;
    parse(&bytes).map_err(failed)
}

/// A device with all the options that its agent gets. A file that cannot be read adds none, and is
/// reported when the agent is to run.
pub(super) fn merged(device: &FenceDevice) -> FenceDevice {
    let mut merged = device.clone();
    for local in read(device).unwrap_or_default() {
        if device.options().all(|option| option.name != local.name) {
            merged = merged.with_option(&local.name, &local.value);
        }
    }
    merged
}

/// A warning if users other than its owner have access to the file of a device.
pub(super) fn exposure(device: &FenceDevice) -> Option<String> {
    let path = device.options_file()?;
    let mode = fs::metadata(path).ok()?.mode() & PERMISSION_BITS;
    (mode & GROUP_AND_OTHER_BITS != 0).then(|| {
        format!(
            "The options_file {path} has mode {mode:04o}, so other users of this node have access \
             to its passwords. Run `chmod 600 {path}`."
        )
    })
}
