//! `cman key create`, which generates the secret key that encrypts the traffic of a cluster.

use crate::{config::obeyed_files, ui::Common};
use cman_crypto::{ClusterKey, key::KEY_SIZE};
use cman_io::trusted_path::Pinned;
use cman_tool_support::Failure;
use std::{
    fs::{self, File, OpenOptions},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};
use zeroize::Zeroizing;

/// Creates a cluster key. Never overwrites a file.
pub(crate) fn run(common: &Common, keyfile: &Path) -> Result<(), Failure> {
    create(keyfile)?;
    // Warn if another user could change the file.
    if let Some(warning) = obeyed_files::warning("the cluster key", keyfile) {
        common.tell(&warning);
    }
    let text = format!("Wrote a new cluster key to {}.", keyfile.display());
    if common.dialect.is_classic() {
        common.tell(&format!("{text} `cman_tool invite NODE` copies it to other nodes."));
    }
    common.done(&text)
}

/// Creates a file with a new key.
pub(super) fn create(path: &Path) -> Result<(), Failure> {
    let key = random_key()?;
    write_new(path, key.as_bytes()).map_err(|error| explain_error(path, &error))
}

/// The content of a new key file.
fn random_key() -> Result<Zeroizing<String>, Failure> {
    let mut bytes = Zeroizing::new([0; KEY_SIZE]);
    getrandom::fill(bytes.as_mut_slice()).map_err(|error| {
        Failure::new(format!("The system provides no random numbers: {error}."), "")
    })?;
    Ok(ClusterKey::from_random(*bytes).to_file_text())
}

/// Writes a new file that only its owner can read, and synchronises it to the disk. Removes the
/// file if it could not be written completely.
fn write_new(path: &Path, content: &[u8]) -> io::Result<()> {
    // Pinning the directory keeps another user from redirecting the path with a symbolic link.
    let target = Pinned::in_parent(path)?;
    let path = target.path();
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let written = file.write_all(content).and_then(|()| file.sync_all());
    if written.is_err() {
        let _remains = fs::remove_file(path);
    }
    // Synchronize the directory too, so that the new name survives a crash.
    written.and_then(|()| File::open(directory_of(path))?.sync_all())
}

/// The parent directory of `path`. For a bare file name this is `.`, not the empty path.
pub(super) fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    }
}

/// Returns whether the path is a file, and not a link to one.
fn is_file(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_file())
}

fn explain_error(path: &Path, error: &io::Error) -> Failure {
    let shown = path.display();
    let directory = directory_of(path).display();
    match error.kind() {
        ErrorKind::AlreadyExists if !is_file(path) => Failure::new(
            format!("{shown} exists and is not a file."),
            "Name another one with --keyfile.",
        ),
        ErrorKind::AlreadyExists => Failure::new(
            format!("{shown} exists; a cluster key is never overwritten."),
            format!("To replace it, move it away first: mv {shown} {shown}.old"),
        ),
        ErrorKind::NotFound if !directory_of(path).exists() => Failure::new(
            format!("There is no directory {directory} to write the cluster key into."),
            format!("Create it first: mkdir -p {directory}"),
        ),
        ErrorKind::PermissionDenied => Failure::new(
            format!("You are not permitted to write {shown}."),
            "Run it as root, or name another file with --keyfile.",
        ),
        _ => Failure::new(
            format!("Cannot write the cluster key to {shown}: {error}."),
            "Name another file with --keyfile.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_key_is_a_prefix_and_64_random_hex_digits() {
        let key = random_key().unwrap();
        let digits = key.strip_prefix("cman-key-1 ").unwrap().strip_suffix('\n').unwrap();
        assert_eq!(digits.len(), 64);
        assert!(digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')), "{digits}");
        assert_ne!(*key, *random_key().unwrap());
    }

    #[test]
    fn a_file_is_for_its_owner_only_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        write_new(&path, b"first").unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(write_new(&path, b"second").unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"first");
    }

    #[test]
    fn a_dangling_link_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("link");
        let target = dir.path().join("target");
        std::os::unix::fs::symlink(&target, &link).unwrap();
        assert_eq!(write_new(&link, b"key").unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert!(!target.exists());
    }

    #[test]
    fn the_error_names_a_missing_directory() {
        let path = Path::new("/nowhere/at/all/key");
        let failure = explain_error(path, &write_new(path, b"key").unwrap_err());
        assert_eq!(
            failure.to_string(),
            "There is no directory /nowhere/at/all to write the cluster key into.\n\
             Create it first: mkdir -p /nowhere/at/all"
        );
    }

    #[test]
    fn the_error_does_not_advise_moving_a_directory_or_device() {
        for path in ["/", "/dev/null"] {
            let path = Path::new(path);
            let failure = explain_error(path, &write_new(path, b"key").unwrap_err());
            assert!(failure.to_string().contains("is not a file"), "{failure}");
        }
    }

    #[test]
    fn other_write_errors_get_the_general_message() {
        // The directory exists, but no file can be created in it.
        let path = Path::new("/proc/key");
        let failure = explain_error(path, &write_new(path, b"key").unwrap_err());
        assert!(failure.to_string().starts_with("Cannot write the cluster key to"), "{failure}");
    }
}
