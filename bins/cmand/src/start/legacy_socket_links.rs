//! Symbolic links that let programs with an old copy of the C library `libcman` find the daemon.
//!
//! That library looks for the sockets in a fixed directory of its own. So the daemon creates links
//! there, which point to its sockets in the default run directory (CL-12).

use crate::state_dir::locked_directory::TemporaryFiles;
use cman_ipc::paths::{OLD_ADMIN_SOCKET, OLD_CLIENT_SOCKET, OLD_DIR, RUN_DIR};
use std::{
    fs, io,
    os::unix::{
        fs::{FileTypeExt, symlink},
        net::UnixStream,
    },
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
#[error("programs with an old libcman do not find this daemon: {} {source}", link.display())]
pub(crate) struct LinkError {
    link: PathBuf,
    source: io::Error,
}

/// Creates the links if `run_dir` is the default run directory. The new links are removed when the
/// result is dropped. Correct links that existed before are left alone.
pub(crate) fn create(run_dir: &Path) -> Result<TemporaryFiles, LinkError> {
    if is_same_file(run_dir, Path::new(RUN_DIR)) {
        create_in(Path::new(OLD_DIR), run_dir)
    } else {
        Ok(TemporaryFiles::default())
    }
}

fn create_in(links_dir: &Path, run_dir: &Path) -> Result<TemporaryFiles, LinkError> {
    let mut created = TemporaryFiles::default();
    for name in [OLD_CLIENT_SOCKET, OLD_ADMIN_SOCKET] {
        let link = links_dir.join(name);
        let socket = run_dir.join(name);
        if !is_same_file(&link, &socket) {
            create_link(&socket, &link)
                .map_err(|source| LinkError { link: link.clone(), source })?;
            created.0.push(link);
        }
    }
    Ok(created)
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

/// Creates a link. Replaces an unused socket and a broken link, but not a socket that accepts
/// connections.
fn create_link(to: &Path, link: &Path) -> io::Result<()> {
    match symlink(to, link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => return created,
    }
    if UnixStream::connect(link).is_ok() {
        return Err(io::Error::other("is the socket of another daemon"));
    }
    let found = fs::symlink_metadata(link)?.file_type();
    if !found.is_socket() && !found.is_symlink() {
        return Err(io::Error::other("is not a socket; move it away"));
    }
    fs::remove_file(link)?;
    symlink(to, link)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;
    use tempfile::TempDir;

    /// A run directory with sockets, and a directory for links.
    fn directories() -> (TempDir, TempDir, [UnixListener; 2]) {
        let run_dir = tempfile::tempdir().unwrap();
        let links_dir = tempfile::tempdir().unwrap();
        let sockets = [OLD_CLIENT_SOCKET, OLD_ADMIN_SOCKET]
            .map(|name| UnixListener::bind(run_dir.path().join(name)).unwrap());
        (run_dir, links_dir, sockets)
    }

    fn links_accept_connections(links_dir: &Path) -> bool {
        let names = [OLD_CLIENT_SOCKET, OLD_ADMIN_SOCKET];
        names.iter().all(|name| UnixStream::connect(links_dir.join(name)).is_ok())
    }

    #[test]
    fn links_exist_as_long_as_the_daemon() {
        let (run_dir, links_dir, _sockets) = directories();
        // An unused socket and a broken link.
        drop(UnixListener::bind(links_dir.path().join(OLD_CLIENT_SOCKET)).unwrap());
        symlink("/nowhere/at/all", links_dir.path().join(OLD_ADMIN_SOCKET)).unwrap();

        let links = create_in(links_dir.path(), run_dir.path()).unwrap();
        assert!(links_accept_connections(links_dir.path()));

        drop(create_in(links_dir.path(), run_dir.path()).unwrap());
        assert!(links_accept_connections(links_dir.path()), "existing links are not removed");

        drop(links);
        assert_eq!(fs::read_dir(links_dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn socket_in_use_is_not_replaced() {
        let (run_dir, links_dir, _sockets) = directories();
        let other = links_dir.path().join(OLD_ADMIN_SOCKET);
        let _other = UnixListener::bind(&other).unwrap();
        let text = create_in(links_dir.path(), run_dir.path()).unwrap_err().to_string();
        assert!(text.contains("cman_admin is the socket of another daemon"), "{text}");
        // The link to the client socket was created before the failure.
        assert_eq!(fs::read_dir(links_dir.path()).unwrap().count(), 1, "the first link is removed");

        // An ordinary file is not replaced either.
        fs::remove_file(&other).unwrap();
        fs::write(&other, "precious").unwrap();
        let text = create_in(links_dir.path(), run_dir.path()).unwrap_err().to_string();
        assert!(text.contains("is not a socket"), "{text}");
        assert_eq!(fs::read(&other).unwrap(), b"precious");
    }

    #[test]
    fn links_are_created_only_for_the_default_run_directory() {
        let (run_dir, _links_dir, _sockets) = directories();
        assert!(create(run_dir.path()).unwrap().0.is_empty());
    }
}
