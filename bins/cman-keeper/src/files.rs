//! Writes and removes the files of this program, the *keeper* of services, with errors that name
//! the path.
//!
//! The system's own message, such as "No space left on device", would leave an administrator to
//! guess which file system is meant.

use cman_client::ipc::paths::PERMITS_DIR;
use cman_io::{regular_file, replace_file};
use std::{fs, io, path::Path};

/// Returns a function for `map_err` that adds the path to an error.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Writes a file, and creates its directory if that is missing.
pub(crate) fn write(path: &Path, content: &str) -> io::Result<()> {
    create_directory_of(path)?;
    fs::write(path, content).map_err(at(path))
}

/// Replaces a file atomically.
pub(crate) fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    replace_file::write(path, content, mode).map_err(at(path))
}

pub(crate) fn create_directory_of(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |directory| fs::create_dir_all(directory).map_err(at(directory)))
}

/// Removes a file if it exists.
pub(crate) fn remove_file(path: &Path) -> io::Result<()> {
    regular_file::if_exists(fs::remove_file(path)).map(drop).map_err(at(path))
}

/// Returns a message if the file system of the run directory is full. No service could start then,
/// because the keeper has to write files there before each start.
pub(crate) fn lack_of_room() -> Option<String> {
    let directory = Path::new(PERMITS_DIR).parent()?;
    let room = rustix::fs::statvfs(directory).ok()?;
    // A file system without a limit reports a size of zero.
    let lacks_blocks = room.f_blocks > 0 && room.f_bfree == 0;
    let lacks_inodes = room.f_files > 0 && room.f_ffree == 0;
    (lacks_blocks || lacks_inodes).then(|| format!("{} is full", directory.display()))
}
