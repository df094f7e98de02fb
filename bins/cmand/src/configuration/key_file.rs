//! Reads and writes the file with the cluster's keys.

use cman_config::Config;
use cman_crypto::{ClusterKey, KeyError, KeyFile};
use cman_io::{regular_file, replace_file};
use std::{
    io::{self, Read},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

const MODE: u32 = 0o600;
const PERMISSION_BITS: u32 = 0o777;
const GROUP_AND_OTHERS: u32 = 0o077;
/// Far longer than any key file.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyFileError {
    #[error("cannot read the cluster's key {}: {source}; {}", .path.display(), advice(.source))]
    Read { path: PathBuf, source: io::Error },
    #[error(
        "other users may read the cluster's key {} (mode {mode:04o}); run `chmod 600 {}`, and \
         create a new key if anyone has read it",
        .path.display(), .path.display()
    )]
    Exposed { path: PathBuf, mode: u32 },
    #[error("{}: {source}", .path.display())]
    Invalid { path: PathBuf, source: KeyError },
}

impl KeyFileError {
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::Read { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound => {
            "copy it from another node of the cluster; only for a new cluster, create one with \
             `cman key create` on the first node, which invites the others"
        }
        io::ErrorKind::PermissionDenied => {
            "start as root, or make the user of this process its owner with `chown`"
        }
        _ => "choose another with --keyfile",
    }
}

/// The path of the key file: from the command line, else from the configuration, else the default.
pub(super) fn path_of(overridden: Option<&Path>, config: &Config) -> PathBuf {
    overridden.or(config.keyfile.as_deref()).unwrap_or(cman_config::KEY_FILE.as_ref()).to_owned()
}

pub(super) fn read(path: &Path) -> Result<KeyFile, KeyFileError> {
    let unreadable = |source| KeyFileError::Read { path: path.to_owned(), source };
    let file = regular_file::open(path).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.permissions().mode() & PERMISSION_BITS;
    if mode & GROUP_AND_OTHERS != 0 {
        return Err(KeyFileError::Exposed { path: path.to_owned(), mode });
    }

    // A buffer that grows would leave copies of the keys in freed memory, so it starts large.
    let mut text = zeroize::Zeroizing::new(Vec::with_capacity(1 << 10));
    file.take(FILE_BYTES_MAX).read_to_end(&mut text).map_err(unreadable)?;
    KeyFile::parse(&text).map_err(|source| KeyFileError::Invalid { path: path.to_owned(), source })
}

/// The key in a file, if the file exists.
pub(super) fn find_key(path: &Path) -> Result<Option<ClusterKey>, String> {
    match read(path) {
        Ok(file) => Ok(Some(file.current().clone())),
        Err(error) if error.is_missing() => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

pub(super) fn write(path: &Path, file: &KeyFile) -> io::Result<()> {
    replace_file::write(path, file.to_text().as_bytes(), MODE)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_error_text(kind: io::ErrorKind) -> String {
        KeyFileError::Read { path: "/k".into(), source: kind.into() }.to_string()
    }

    #[test]
    fn a_new_key_is_advised_only_if_the_file_is_missing() {
        let denied = read_error_text(io::ErrorKind::PermissionDenied);
        assert!(denied.contains("start as root") && denied.contains("chown"), "{denied}");
        assert!(!denied.contains("key create") && !denied.contains("encryption"), "{denied}");
        assert!(read_error_text(io::ErrorKind::NotFound).contains("cman key create"));
    }
}
