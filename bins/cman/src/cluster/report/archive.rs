//! Writes a gzipped tar file that has all its files in one directory, for reports and backups.

use cman_io::trusted_path::Pinned;
use flate2::{Compression, write::GzEncoder};
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

/// Writes a complete archive, or none. Only its owner can read it: logs contain names and addresses
/// of nodes. `unix_seconds` is the modification time of all files in it.
pub(crate) fn write(
    path: &Path,
    directory: &str,
    unix_seconds: u64,
    files: &[(&str, Vec<u8>)],
) -> io::Result<()> {
    let archive = pack(directory, unix_seconds, files)?;
    // Pinning the directory keeps another user from redirecting the path with a symbolic link.
    let target = Pinned::in_parent(path)?;
    let path = target.path();
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(&archive).inspect_err(|_| drop(fs::remove_file(path)))
}

/// Builds the archive in memory. `files` has the name and the content of each file in `directory`.
pub(crate) fn pack(
    directory: &str,
    unix_seconds: u64,
    files: &[(&str, Vec<u8>)],
) -> io::Result<Vec<u8>> {
    let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(u64::try_from(content.len()).unwrap_or(u64::MAX));
        header.set_mode(0o600);
        header.set_mtime(unix_seconds);
        tar.append_data(&mut header, format!("{directory}/{name}"), content.as_slice())?;
    }
    tar.into_inner()?.finish()
}
