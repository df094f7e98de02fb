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

/// The file that the command line names, or else the configuration.
pub(super) fn path_of(overridden: Option<&Path>, config: &Config) -> PathBuf {
    overridden.or(config.keyfile.as_deref()).unwrap_or(cman_config::KEY_FILE.as_ref()).to_owned()
}

pub(super) fn read(path: &Path) -> Result<KeyFile, KeyFileError> {
    let unreadable = |source| KeyFileError::Read { path: path.to_owned(), source };
    let file = regular_file::open(path).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        return Err(KeyFileError::Exposed { path: path.to_owned(), mode });
    }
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

    fn key(kind: io::ErrorKind) -> String {
        KeyFileError::Read { path: "/k".into(), source: kind.into() }.to_string()
    }

    #[test]
    fn unreadable_key_needs_no_new_key() {
        let denied = key(io::ErrorKind::PermissionDenied);
        assert!(denied.contains("start as root") && denied.contains("chown"), "{denied}");
        assert!(!denied.contains("key create") && !denied.contains("encryption"), "{denied}");
        assert!(key(io::ErrorKind::NotFound).contains("cman key create"));
    }
}
