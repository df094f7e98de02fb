//! Manages the *run directory*, which has the files through which local programs reach the daemon:
//! its sockets, its process id, and the shared memory that shows until when the node has quorum.
//! The directory is locked, so that only one daemon uses it.

use crate::{
    clients::access::client_sockets::{CLIENT_SOCKETS, ClientSocket},
    start_error::StartError,
    state_dir::locked_directory::{Directory, DirectoryError, TemporaryFiles},
};
use cman_io::{lock_file::LockError, regular_file};
use cman_ipc::paths::{LEASE_PAGE, LOCK_FILE, OLD_CLIENT_SOCKET, PID_FILE, SOCKET_PATH_MAX};
use std::{
    fs::{self, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{FileTypeExt, PermissionsExt},
        net::UnixListener,
    },
    path::{Path, PathBuf},
};

/// All users may enter the directory. Each socket has permissions of its own.
const MODE: u32 = 0o755;

/// The locked run directory.
#[derive(Debug)]
pub(crate) struct RunDir {
    /// Files that are removed when the daemon ends.
    created: TemporaryFiles,
    /// This field comes last, so that the files are removed before the directory is unlocked.
    directory: Directory,
}

impl RunDir {
    /// Fails if the path is too long for the sockets, of which [`OLD_CLIENT_SOCKET`] has the
    /// longest name.
    pub(crate) fn check(path: &Path) -> Result<(), StartError> {
        let longest = path.join(OLD_CLIENT_SOCKET).as_os_str().as_bytes().len();
        if longest > SOCKET_PATH_MAX {
            return Err(StartError::RunDirTooLong { path: path.to_owned(), longest });
        }
        Ok(())
    }

    /// Creates the directory if it does not exist, and locks it.
    pub(crate) fn acquire(path: &Path) -> Result<Self, StartError> {
        Self::check(path)?;
        let directory = Directory::acquire(path, MODE, LOCK_FILE).map_err(|error| match error {
            DirectoryError::Create(source) => StartError::RunDir { path: path.to_owned(), source },
            DirectoryError::Lock(LockError::Io { path, source }) => {
                StartError::RunDirLock { path, source }
            }
            DirectoryError::Lock(error) => error.into(),
        })?;
        Ok(Self { created: TemporaryFiles::default(), directory })
    }

    /// Returns the directory in which to create the lease page, which is the shared memory that
    /// shows clients until when the node has quorum. The page remains when the daemon ends, but is
    /// removed if the start fails.
    pub(crate) fn lease_page_dir(&mut self) -> &Path {
        self.directory.track_new_file(LEASE_PAGE);
        self.directory.path()
    }

    /// Keeps the directory, its lock file and the lease page, because the start has succeeded.
    pub(crate) fn commit(&mut self) {
        self.directory.commit();
    }

    /// Writes the process id, for scripts.
    pub(crate) fn write_pid(&mut self) -> Result<(), StartError> {
        let path = self.directory.path().join(PID_FILE);
        regular_file::write(&path, format!("{}\n", std::process::id()).as_bytes())
            .map_err(|source| StartError::PidFile { path: path.clone(), source })?;
        self.created.0.push(path);
        Ok(())
    }

    /// Opens the sockets. Replaces sockets of a daemon that was killed, which is safe
    /// because the directory is locked.
    pub(crate) fn listen(&mut self) -> Result<Vec<(UnixListener, ClientSocket)>, StartError> {
        let sockets = CLIENT_SOCKETS.into_iter();
        sockets.map(|socket| Ok((self.listen_at(socket.name, socket.mode)?, socket))).collect()
    }

    fn listen_at(&mut self, name: &str, mode: u32) -> Result<UnixListener, StartError> {
        let path = self.directory.path().join(name);
        if path.symlink_metadata().is_ok_and(|found| !found.file_type().is_socket()) {
            return Err(StartError::NotASocket { path });
        }
        let listener = listen(&path, mode, &mut self.created.0);
        listener.map_err(|source| StartError::ClientSocket { path, source })
    }
}

/// Listens at `path`, and adds it to `created` as soon as the socket exists.
fn listen(path: &Path, mode: u32, created: &mut Vec<PathBuf>) -> io::Result<UnixListener> {
    regular_file::if_exists(fs::remove_file(path))?;

    // Other users must not connect before the permissions are set.
    let before = rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
    let listener = UnixListener::bind(path);
    rustix::process::umask(before);

    let listener = listener?;
    created.push(path.to_owned());
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_ipc::paths::{ADMIN_SOCKET, OLD_ADMIN_SOCKET, PUBLIC_SOCKET, USERS_SOCKET};
    use std::os::unix::net::{UnixListener, UnixStream};

    fn names(path: &Path) -> Vec<String> {
        let names = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
        names.sort();
        names
    }

    /// A run directory with all files of a start.
    fn started(path: &Path) -> (RunDir, Vec<(UnixListener, ClientSocket)>) {
        let mut run_dir = RunDir::acquire(path).unwrap();
        fs::write(run_dir.lease_page_dir().join(LEASE_PAGE), "").unwrap();
        run_dir.write_pid().unwrap();
        let listeners = run_dir.listen().unwrap();
        (run_dir, listeners)
    }

    #[test]
    fn lock_and_lease_page_remain_after_the_daemon() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run/cman");
        let (mut run_dir, _listeners) = started(&path);
        run_dir.commit();

        let mode = |name| fs::metadata(path.join(name)).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(PUBLIC_SOCKET), mode(ADMIN_SOCKET)), (0o660, 0o600));
        assert_eq!(mode(USERS_SOCKET), 0o666);
        assert_eq!((mode(OLD_CLIENT_SOCKET), mode(OLD_ADMIN_SOCKET)), (0o660, 0o600));
        UnixStream::connect(path.join(PUBLIC_SOCKET)).unwrap();
        assert!(matches!(RunDir::acquire(&path), Err(StartError::Lock(_))));
        drop(run_dir);
        assert_eq!(names(&path), [LOCK_FILE, LEASE_PAGE]);
    }

    #[test]
    fn failed_start_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run/cman");
        // A start fails if the directory is dropped without `commit`.
        let (run_dir, _listeners) = started(&path);
        drop(run_dir);
        assert_eq!(names(dir.path()), [""; 0]);
    }

    #[test]
    fn only_sockets_of_a_killed_daemon_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let mut run_dir = RunDir::acquire(dir.path()).unwrap();
        drop(UnixListener::bind(dir.path().join(ADMIN_SOCKET)).unwrap());
        drop(run_dir.listen().unwrap());
        drop(run_dir);

        // An ordinary file in the place of a socket is kept, and the start fails.
        let precious = dir.path().join(PUBLIC_SOCKET);
        fs::write(&precious, "not a socket").unwrap();
        let mut run_dir = RunDir::acquire(dir.path()).unwrap();
        let error = run_dir.listen().unwrap_err();
        assert!(matches!(error, StartError::NotASocket { .. }), "{error:?}");
        drop(run_dir);
        assert_eq!(fs::read(&precious).unwrap(), b"not a socket");
        assert_eq!(names(dir.path()), [PUBLIC_SOCKET]);
    }

    #[test]
    fn too_long_path_is_refused_before_it_is_created() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x".repeat(100));
        let text = RunDir::acquire(&path).unwrap_err().to_string();
        assert!(text.contains("107 bytes") && text.contains("--run-dir"), "{text}");
        assert_eq!(names(dir.path()), [""; 0]);

        // The longest allowed path works. Two of its bytes are slashes.
        let room = SOCKET_PATH_MAX - dir.path().as_os_str().len() - OLD_CLIENT_SOCKET.len() - 2;
        RunDir::acquire(&dir.path().join("x".repeat(room))).unwrap().listen().unwrap();
    }

    #[test]
    fn file_instead_of_the_run_directory_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        let text = RunDir::acquire(&file).unwrap_err().to_string();
        assert!(text.contains("it is not a directory; move it away"), "{text}");
        let text = RunDir::acquire(&file.join("run")).unwrap_err().to_string();
        assert!(text.contains("is not a directory"), "{text}");
    }
}
