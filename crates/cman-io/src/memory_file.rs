//! The file in which a member remembers which machines may be writing to shared storage, and so
//! have to be fenced (FR-16). It is replaced atomically, and this module does not interpret its
//! content.
//!
//! The file consists of the line `cman-memory-2`, the hash of the cluster's name (8 bytes), the
//! content, and the CRC-32 of all that (4 bytes).

use crate::{regular_file, replace_file};
use std::{
    fs::{self, File},
    io,
    path::Path,
};

/// The name of the file in the state directory.
pub const MEMORY_FILE: &str = "fencing";

const HEAD: &[u8] = b"cman-memory-2\n";
/// Before release 0.8.0, the content had another format.
const HEAD_1: &[u8] = b"cman-memory-1\n";
/// Longer than any valid file, because the content also has to fit into a cluster message.
const FILE_BYTES_MAX: u64 = 1 << 23;

/// Reads the content. It is empty if there is no file, or if the file belongs to another cluster.
/// `upgrade` converts content of format 1.
///
/// # Errors
/// The file cannot be read, is damaged, or has another format.
pub fn load(
    dir: &Path,
    cluster: u64,
    upgrade: fn(&[u8]) -> Option<Vec<u8>>,
) -> io::Result<Vec<u8>> {
    let read = regular_file::read(&dir.join(MEMORY_FILE), FILE_BYTES_MAX);
    let Some(bytes) = regular_file::if_exists(read)? else { return Ok(Vec::new()) };
    let damaged = || io::Error::other("it is damaged, or has the format of a later release");
    let (head, body) = bytes
        .split_last_chunk()
        .filter(|(body, checksum)| crc32fast::hash(body).to_be_bytes() == **checksum)
        .and_then(|(body, _)| body.split_at_checked(HEAD.len()))
        .ok_or_else(damaged)?;

    match (head, body.strip_prefix(&cluster.to_be_bytes())) {
        (HEAD | HEAD_1, None) => Ok(Vec::new()),
        (HEAD, Some(content)) => Ok(content.to_vec()),
        (HEAD_1, Some(content)) => upgrade(content).ok_or_else(damaged),
        _ => Err(damaged()),
    }
}

/// Writes the content, and waits for the disk.
///
/// # Errors
/// The file system refuses.
pub fn store(dir: &Path, cluster: u64, content: &[u8]) -> io::Result<()> {
    let mut bytes = [HEAD, &cluster.to_be_bytes(), content].concat();
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    replace_file::write(&dir.join(MEMORY_FILE), &bytes, 0o600)
}

/// Removes the file durably, so that the next start cannot find outdated content. Unlike [`store`],
/// this also works on a full disk.
///
/// # Errors
/// The file system refuses.
pub fn forget(dir: &Path) -> io::Result<()> {
    regular_file::if_exists(fs::remove_file(dir.join(MEMORY_FILE)))?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(dir: &Path, cluster: u64) -> io::Result<Vec<u8>> {
        super::load(dir, cluster, |content| Some([b"upgraded ", content].concat()))
    }

    #[test]
    fn the_file_of_release_0_4_0_is_upgraded() {
        let samples = Path::new("../../testing/releases/0.4.0");
        assert_eq!(load(samples, 5).unwrap(), b"upgraded content");
    }

    #[test]
    fn only_an_intact_file_of_the_cluster_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let path = dir.join(MEMORY_FILE);
        store(dir, 5, b"content").unwrap();
        assert_eq!(load(dir, 5).unwrap(), b"content");
        assert_eq!(load(dir, 6).unwrap(), b"");

        // The format is that of release 0.8.0, and a change of any byte is detected.
        let good = fs::read(&path).unwrap();
        assert_eq!(good, fs::read("../../testing/releases/0.8.0/fencing").unwrap());
        for at in 0..good.len() {
            let mut bytes = good.clone();
            bytes[at] ^= 1;
            fs::write(&path, bytes).unwrap();
            load(dir, 5).unwrap_err();
        }

        forget(dir).unwrap();
        assert_eq!(load(dir, 5).unwrap(), b"");
    }
}
