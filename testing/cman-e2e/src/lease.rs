//! Reads the *lease page* of a daemon.
//!
//! A node may act on its quorum only until its lease expires. The daemon publishes that deadline in
//! a file that its clients map into memory, so they can check it even if the daemon hangs or has
//! crashed.

use crate::node::Node;
use anyhow::{Context, Result, ensure};
use std::{fs, path::Path};

/// The file in the run directory.
pub(crate) const FILE: &str = "lease";
/// The first bytes of the page, which include the version of its layout.
const MAGIC: &[u8] = b"CMANLEAS\x01\x00\x00\x00";
/// The deadline is a `u64` in native byte order.
const DEADLINE_OFFSET: usize = 128;

/// Returns when the lease of `node` expires, in nanoseconds of [`crate::cluster::now_ns`], or 0 if
/// it has no lease.
pub fn deadline(node: &Node) -> Result<u64> {
    deadline_in(&node.run_dir())
}

/// Like [`deadline`], for the daemon that uses `run_dir`.
pub(crate) fn deadline_in(run_dir: &Path) -> Result<u64> {
    let path = run_dir.join(FILE);
    // The daemon maps the file as shared, so a reader of the file gets the same content.
    let page = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    parse(&page).with_context(|| format!("in {}", path.display()))
}

fn parse(page: &[u8]) -> Result<u64> {
    ensure!(page.starts_with(MAGIC), "this is no lease page of version 1");
    let word = page.get(DEADLINE_OFFSET..).and_then(|rest| rest.first_chunk::<8>());
    Ok(u64::from_ne_bytes(*word.context("the lease page is too short")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deadline_is_read_from_its_place() {
        let mut page = vec![0; 4096];
        page[..8].copy_from_slice(b"CMANLEAS");
        page[8..12].copy_from_slice(&1_u32.to_ne_bytes());
        page[128..136].copy_from_slice(&77_u64.to_ne_bytes());
        assert_eq!(parse(&page).unwrap(), 77);

        // Another version of the layout, and a page that is too short.
        page[8] = 2;
        assert!(parse(&page).is_err());
        assert!(parse(b"CMANLEAS\x01\x00\x00\x00").is_err());
    }
}
