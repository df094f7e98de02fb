//! Fuzzes the reader of backups: the gzipped archives that an operator gives to `cman restore`.

use crate::samples;
use cman_commands::backup_file::{Backup, UNPACKED_BYTES_MAX};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use std::io::{self, Read, Write};

/// Checks that a backup never unpacks to more than the limit, and is refused if it is truncated.
///
/// The input is also tried as the archive inside the compression, because the fuzzer would rarely
/// guess the checksum of gzip.
pub fn check(bytes: &[u8]) {
    if let Ok(backup) = Backup::unpack(bytes) {
        assert!((backup.config.len() + backup.key.len()) as u64 <= UNPACKED_BYTES_MAX);
    }

    let Ok(packed) = compressed(bytes) else { panic!("compressing into memory cannot fail") };
    if let Ok(backup) = Backup::unpack(packed.as_slice()) {
        assert!((backup.config.len() + backup.key.len()) as u64 <= UNPACKED_BYTES_MAX);
        assert!(Backup::unpack(&packed[..packed.len() - 1]).is_err(), "a truncated file passes");
    }
}

fn compressed(archive: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
    encoder.write_all(archive)?;
    encoder.finish()
}

/// Returns the sample backup of each release, both compressed and uncompressed.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for packed in samples::of_releases("backup") {
        let mut archive = Vec::new();
        assert!(GzDecoder::new(packed.as_slice()).read_to_end(&mut archive).is_ok());
        seeds.extend([packed, archive]);
    }
    seeds
}
