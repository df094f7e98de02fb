//! Lock files, which keep two daemons from using the same directory.
//!
//! Whoever can open a file can lock it, so only its owner has access to a lock file.

use crate::regular_file::{self, if_exists};
use rustix::{
    fs::{FlockOperation, flock},
    io::Errno,
};
use std::{
    fs::{File, OpenOptions},
    io::{self, Read, Seek, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// A lock that the kernel releases when this value is dropped or the process ends for any reason.
/// The file remains unless it is [discarded](LockFile::discard).
#[derive(Debug)]
pub struct LockFile {
    path: PathBuf,
    /// Whether this lock created the file.
    created: bool,
    file: File,
}

/// An attempt is repeated if another process removes or replaces the file at the same moment.
const ATTEMPTS_MAX: u32 = 100;
const MODE: u32 = 0o600;

/// The reason why a directory could not be locked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// Another process holds the lock.
    #[error("{} is held by another daemon{}; stop it first, or give this one its own directory",
        .path.display(), .pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default())]
    Held {
        /// The lock file.
        path: PathBuf,
        /// The process id in the file, if it is readable.
        pid: Option<u32>,
    },
    /// The file cannot be opened, locked or written.
    #[error("cannot lock {}: {source}", .path.display())]
    Io {
        /// The lock file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
}

impl LockFile {
    /// Takes the lock and writes the id of this process into the file.
    ///
    /// # Errors
    /// [`LockError::Held`] when another process has the lock; the file is unchanged then.
    /// [`LockError::Io`] for other errors, such as a full disk; no new file remains then.
    pub fn acquire(path: &Path) -> Result<Self, LockError> {
        let io = |source| LockError::Io { path: path.to_owned(), source };
        for _ in 0..ATTEMPTS_MAX {
            let Some((mut file, created)) = open(path).map_err(io)? else { continue };
            match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => {}
                Err(Errno::WOULDBLOCK) => {
                    return Err(LockError::Held {
                        path: path.to_owned(),
                        pid: read_pid(&mut file),
                    });
                }
                Err(error) => return Err(io(error.into())),
            }
            if !is_at(&file, path).map_err(io)? {
                continue;
            }

            let mut lock = Self { path: path.to_owned(), created, file };
            return match lock.write_pid() {
                Ok(()) => Ok(lock),
                Err(error) => {
                    let _already_failing = lock.discard();
                    Err(io(error))
                }
            };
        }
        Err(io(io::ErrorKind::ResourceBusy.into()))
    }

    fn write_pid(&mut self) -> io::Result<()> {
        self.file.set_len(0)?;
        self.file.rewind()?;
        writeln!(self.file, "{}", std::process::id())
    }

    /// Releases the lock, and removes the file if this lock created it.
    ///
    /// # Errors
    /// The file cannot be removed. The lock is released all the same.
    pub fn discard(self) -> io::Result<()> {
        if self.created {
            // Removed while the lock is held, so that a process that has opened the file meanwhile
            // notices it.
            if_exists(std::fs::remove_file(&self.path))?;
        }
        Ok(())
    }
}

/// Returns whether a process has taken the lock at `path`, and has let go of it without
/// [discarding](LockFile::discard) it. A file that cannot be examined is not abandoned.
#[must_use]
pub fn is_abandoned(path: &Path) -> bool {
    let Ok(mut file) = regular_file::open(path) else { return false };
    // The owner writes its id after it has the lock, so this test never keeps it from getting it.
    read_pid(&mut file).is_some()
        && flock(&file, FlockOperation::NonBlockingLockShared).is_ok()
        && is_at(&file, path).unwrap_or(false)
}

/// Opens the file and returns whether it was created; `None` if it was removed at the same time.
fn open(path: &Path) -> io::Result<Option<(File, bool)>> {
    let options = |create: bool| {
        let mut options = OpenOptions::new();
        let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK | libc::O_NOCTTY;
        options.read(true).write(true).create_new(create).mode(MODE).custom_flags(flags);
        options
    };
    match options(true).open(path) {
        Ok(file) => return Ok(Some((file, true))),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }
    let Some(file) = if_exists(options(false).open(path))? else { return Ok(None) };
    regular_file::check(&file).map(|()| Some((file, false)))
}

/// Returns whether `path` still names this file: a lock on a removed file excludes no other
/// process.
fn is_at(file: &File, path: &Path) -> io::Result<bool> {
    let held = file.metadata()?;
    let named = if_exists(path.symlink_metadata())?;
    Ok(named.is_some_and(|named| (held.dev(), held.ino()) == (named.dev(), named.ino())))
}

fn read_pid(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    file.rewind().ok()?;
    file.take(16).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::Ordering::SeqCst;

    #[test]
    fn second_process_learns_the_owner_and_gets_the_lock_later() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let first = LockFile::acquire(&path).unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, MODE);
        match LockFile::acquire(&path) {
            Err(LockError::Held { pid, .. }) => assert_eq!(pid, Some(std::process::id())),
            other => panic!("{other:?}"),
        }
        drop(first);
        LockFile::acquire(&path).unwrap();
    }

    #[test]
    fn a_lock_is_abandoned_only_if_its_owner_has_left_it_behind() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let lock = LockFile::acquire(&path).unwrap();
        assert!(!is_abandoned(&path));
        lock.discard().unwrap();
        assert!(!is_abandoned(&path));
        std::fs::write(&path, "").unwrap();
        assert!(!is_abandoned(&path), "nobody has locked it");
        drop(LockFile::acquire(&path).unwrap());
        assert!(is_abandoned(&path));
    }

    #[test]
    fn only_a_file_that_was_made_for_the_lock_is_discarded() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        LockFile::acquire(&path).unwrap().discard().unwrap();
        assert!(!path.exists());
        drop(LockFile::acquire(&path).unwrap());
        LockFile::acquire(&path).unwrap().discard().unwrap();
        assert!(path.exists(), "it was there before");
    }

    #[test]
    fn the_lock_stays_exclusive_while_its_file_is_created_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let inside = std::sync::atomic::AtomicU32::new(0);
        let held = std::sync::atomic::AtomicU32::new(0);
        // The test ends after a number of acquisitions and not after a time, because a loaded
        // machine may not run these threads for a long time.
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    while held.load(SeqCst) < 200 {
                        let Ok(lock) = LockFile::acquire(&path) else { continue };
                        assert_eq!(inside.fetch_add(1, SeqCst), 0, "two hold it");
                        held.fetch_add(1, SeqCst);
                        std::thread::yield_now();
                        inside.fetch_sub(1, SeqCst);
                        lock.discard().unwrap();
                    }
                });
            }
        });
    }

    #[test]
    fn lock_needs_a_regular_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let mode = rustix::fs::Mode::RUSR | rustix::fs::Mode::WUSR;
        rustix::fs::mkfifoat(rustix::fs::CWD, &path, mode).unwrap();
        let error = LockFile::acquire(&path).unwrap_err();
        assert!(error.to_string().contains("it is a pipe, not a file"), "{error}");
    }

    #[test]
    fn a_missing_directory_is_an_error_with_the_path() {
        let error = LockFile::acquire(Path::new("/nonexistent/lock")).unwrap_err();
        assert!(error.to_string().contains("/nonexistent/lock"), "{error}");
    }
}
