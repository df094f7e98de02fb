//! Remembers the interface on which this machine last had the address of its node (CF-17).
//!
//! If that address is missing at a start, the machine may have got a new one, or the interface of a
//! private network may only be late. The file tells the two apart, even if all nodes have moved. It
//! has one line: the name of the interface, and all addresses that it had.

use cman_io::{
    interface::{Interface, interfaces},
    replace_file,
};
use std::{fs, path::Path};

const FILE: &str = "interface";
const MODE: u32 = 0o600;

/// Stores the interface that has the configured address of this node.
pub(super) fn store(state_dir: &Path, own: &Interface) {
    let mut words = vec![own.name.clone()];
    let same = interfaces().unwrap_or_default().into_iter().filter(|other| other.name == own.name);
    words.extend(same.map(|other| other.address.to_string()));
    let line = words.join(" ") + "\n";

    let file = state_dir.join(FILE);
    if fs::read_to_string(&file).ok().as_ref() != Some(&line)
        && let Err(error) = replace_file::write(&file, line.as_bytes(), MODE)
    {
        tracing::warn!("cannot write {}: {error}", file.display());
    }
}

/// Whether this is the stored interface, with an address that it did not have then.
pub(super) fn was_readdressed(state_dir: &Path, present: &Interface) -> bool {
    let line = fs::read_to_string(state_dir.join(FILE)).unwrap_or_default();
    let mut words = line.split_whitespace();
    words.next() == Some(&present.name) && words.all(|word| word != present.address.to_string())
}
