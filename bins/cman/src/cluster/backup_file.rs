//! The file that `cman backup` writes: a tar archive with two files, compressed with gzip.

use cman_config::FILE_SIZE_MAX;
use flate2::read::GzDecoder;
use std::{
    io::{self, ErrorKind, Read},
    path::Path,
};
use zeroize::Zeroizing;

/// The directory in the archive that holds both files.
pub const DIRECTORY: &str = "cman-backup";
/// The name of the configuration.
pub const CONFIG: &str = "cluster.conf";
/// The name of the key file.
pub const KEY: &str = "cman.key";
/// No more than this is decompressed, so that a small file cannot exhaust the memory.
pub const UNPACKED_BYTES_MAX: u64 = 2 * FILE_SIZE_MAX as u64;

/// The files in a backup.
#[expect(missing_debug_implementations, reason = "both files are secret")]
pub struct Backup {
    /// The content of `cluster.conf`.
    pub config: Zeroizing<Vec<u8>>,
    /// The content of the key file.
    pub key: Zeroizing<Vec<u8>>,
}

impl Backup {
    /// Reads a backup. It fails if the archive is damaged or lacks one of the files.
    pub fn unpack(packed: impl Read) -> io::Result<Self> {
        // Everything is decompressed first. The checksum of gzip is at the very end, so it would
        // not be verified if only the tar entries were read.
        let mut archive = Zeroizing::new(Vec::new());
        GzDecoder::new(packed).take(UNPACKED_BYTES_MAX).read_to_end(&mut archive)?;
        Ok(Self { config: file_in(&archive, CONFIG)?, key: file_in(&archive, KEY)? })
    }
}

fn file_in(archive: &[u8], name: &str) -> io::Result<Zeroizing<Vec<u8>>> {
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        if entry.path()? == Path::new(DIRECTORY).join(name) {
            let mut content = Zeroizing::new(Vec::new());
            entry.read_to_end(&mut content)?;
            return Ok(content);
        }
    }
    Err(io::Error::new(ErrorKind::InvalidData, format!("it has no {DIRECTORY}/{name}")))
}
