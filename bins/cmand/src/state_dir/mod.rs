//! The state directory: files that survive a restart.
//!
//! A node can be a member without stored state, so problems with this directory are
//! only warnings. The start fails only if another daemon has locked the directory. Nothing is
//! written without that lock. If the start could not take the lock, each later write tries again.

pub(crate) mod file_format;
pub(crate) mod locked_directory;

use crate::state_dir::locked_directory::{Directory, DirectoryError};
use cman_io::{
    clock,
    lock::Lock,
    lock_file::LockError,
    memory_file::{self, MEMORY_FILE},
    state_file::{self, STATE_FILE, StateError, StoredState},
};
use cman_types::Incarnation;
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Held while the daemon runs.
const LOCK_FILE: &str = "state.lock";
const MODE: u32 = 0o700;

/// Why the state cannot be written now.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StateDirError {
    #[error("cannot use the state directory {}: {source}", .path.display())]
    Directory { path: PathBuf, source: DirectoryError },
    #[error(transparent)]
    Write(#[from] StateError),
}

/// The state directory. `directory` is `None` if it could not be locked.
#[derive(Debug)]
pub(crate) struct StateDir {
    path: PathBuf,
    directory: Option<Directory>,
    status: Arc<StateDirStatus>,
}

/// The error of the last attempt to write the state.
#[derive(Debug, Default)]
pub(crate) struct StateDirStatus(Lock<Option<String>>);

impl StateDirStatus {
    /// Replaces the error. Returns true if a problem begins or ends.
    pub(crate) fn set(&self, problem: Option<String>) -> bool {
        let is_failing = problem.is_some();
        std::mem::replace(&mut *self.0.lock(), problem).is_some() != is_failing
    }

    pub(crate) fn get(&self) -> Option<String> {
        self.0.lock().clone()
    }
}

impl StateDir {
    /// Creates the directory if it does not exist, and locks it. Fails only if another daemon holds
    /// the lock.
    pub(crate) fn acquire(path: &Path) -> Result<Self, LockError> {
        let mut state_dir = Self { path: path.to_owned(), directory: None, status: Arc::default() };
        match lock(path) {
            Ok(directory) => state_dir.directory = Some(directory),
            Err(DirectoryError::Lock(held @ LockError::Held { .. })) => return Err(held),
            Err(source) => {
                state_dir.warn(&StateDirError::Directory { path: path.to_owned(), source })
            }
        }
        Ok(state_dir)
    }

    /// Chooses the *incarnation*, the number that distinguishes this run of the daemon, and stores
    /// it with the state `inherited` from the previous run.
    ///
    /// The number must be greater than all earlier ones, so it is the greater of two values.
    /// The wall clock helps if the stored state was lost. The stored number plus one helps if the
    /// clock was set back.
    pub(crate) fn start_incarnation(
        &mut self,
        inherited: &StoredState,
        boot_id: &str,
    ) -> Incarnation {
        let wall_ms = u64::try_from(clock::wall().as_millis()).unwrap_or(u64::MAX);
        let incarnation = Incarnation(wall_ms.max(inherited.incarnation.0.saturating_add(1)));
        let next = StoredState { incarnation, boot_id: boot_id.to_owned(), ..inherited.clone() };
        if let Some(directory) = &mut self.directory {
            directory.track_new_file(STATE_FILE);
            if let Err(error) = state_file::store(&self.path, &next) {
                self.warn(&error.into());
            }
        }
        incarnation
    }

    /// Announces that the start wants to write this file, so that a failed start removes it if it
    /// is new. Returns false if nothing may be written, because the directory is not locked.
    pub(crate) fn claim_file(&mut self, name: &str) -> bool {
        let Some(directory) = &mut self.directory else { return false };
        directory.track_new_file(name);
        true
    }

    fn warn(&self, problem: &StateDirError) {
        tracing::warn!(
            "{problem}; continuing without stored state, and trying again: free some space, or \
             choose another directory with --state-dir"
        );
        self.status.set(Some(problem.to_string()));
    }

    pub(crate) fn status(&self) -> Arc<StateDirStatus> {
        Arc::clone(&self.status)
    }

    /// The path, if the directory is locked.
    pub(crate) fn locked_path(&self) -> Option<&Path> {
        self.directory.as_ref().map(Directory::path)
    }

    /// Returns a writer for the thread that does the daemon's blocking disk I/O.
    pub(crate) fn writer(&self) -> StateWriter {
        let locked = self.directory.is_some();
        StateWriter { path: self.path.clone(), locked_at_start: locked, late_lock: None }
    }

    /// Keeps the files that the start has created, because it has succeeded.
    pub(crate) fn commit(&mut self) {
        if let Some(directory) = &mut self.directory {
            directory.commit();
        }
    }
}

fn lock(path: &Path) -> Result<Directory, DirectoryError> {
    Directory::acquire(path, MODE, LOCK_FILE)
}

/// Writes the state, but never without the lock.
#[derive(Debug)]
pub(crate) struct StateWriter {
    path: PathBuf,
    /// Whether [`StateDir`] holds the lock. It outlives this writer.
    locked_at_start: bool,
    /// The lock, if it was taken later.
    late_lock: Option<Directory>,
}

impl StateWriter {
    /// Writes the state, which may block.
    pub(crate) fn store(&mut self, state: &StoredState) -> Result<(), StateDirError> {
        Ok(state_file::store(self.locked()?, state)?)
    }

    /// Writes what this node knows about fencing, such as which nodes were fenced. This may block.
    pub(crate) fn remember(&mut self, cluster: u64, memory: &[u8]) -> Result<(), StateDirError> {
        memory_file::store(self.locked()?, cluster, memory)
            .map_err(|error| self.memory_error(error))
    }

    /// Deletes the file that [`Self::remember`] writes.
    pub(crate) fn forget(&mut self) -> Result<(), StateDirError> {
        memory_file::forget(self.locked()?).map_err(|error| self.memory_error(error))
    }

    fn memory_error(&self, source: io::Error) -> StateDirError {
        StateError::Io { action: "write", path: self.path.join(MEMORY_FILE), source }.into()
    }

    /// Takes the lock if it is not held yet, and returns the path of the directory.
    fn locked(&mut self) -> Result<&Path, StateDirError> {
        if !self.locked_at_start && self.late_lock.is_none() {
            let mut late_lock = lock(&self.path)
                .map_err(|source| StateDirError::Directory { path: self.path.clone(), source })?;
            // Without this, dropping the lock would remove what taking it has created.
            late_lock.commit();
            self.late_lock = Some(late_lock);
        }
        Ok(&self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::Epoch;
    use std::fs;

    #[test]
    fn each_incarnation_is_later_even_if_the_clock_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let mut state_dir = StateDir::acquire(dir.path()).unwrap();
        let first = state_dir.start_incarnation(&StoredState::default(), "a");

        // The stored incarnation is far ahead, as if the clock had been set back. The other values
        // are arbitrary, and must be stored unchanged.
        let inherited = StoredState {
            epoch_ceiling: Epoch(48),
            incarnation: Incarnation(first.0 + 1_000_000_000),
            vote_state: "30/2 removed=4-4".parse().unwrap(),
            abstains: true,
            ..StoredState::default()
        };

        let incarnation = state_dir.start_incarnation(&inherited, "b");
        assert_eq!(incarnation.0, inherited.incarnation.0 + 1);
        let on_disk = state_file::load(dir.path()).unwrap().unwrap();
        assert_eq!(on_disk, StoredState { incarnation, boot_id: "b".to_owned(), ..inherited });
        assert_eq!(state_dir.status().get(), None);
    }

    #[test]
    fn write_error_is_a_warning_but_a_foreign_lock_is_an_error() {
        let refused = StateDir::acquire(Path::new("/proc/nonexistent")).unwrap();
        let problem = refused.status().get().unwrap();
        assert!(problem.contains("cannot use the state directory /proc/nonexistent"), "{problem}");
        let dir = tempfile::tempdir().unwrap();
        let held = StateDir::acquire(dir.path()).unwrap();
        assert_eq!(held.status().get(), None);
        let second = StateDir::acquire(dir.path());
        assert!(matches!(second, Err(LockError::Held { .. })), "{second:?}");
    }

    #[test]
    fn nothing_is_written_without_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        // A file instead of the directory cannot be locked.
        fs::write(&path, "").unwrap();
        let mut state_dir = StateDir::acquire(&path).unwrap();
        state_dir.start_incarnation(&StoredState::default(), "b");
        assert!(state_dir.status().get().is_some());
        let mut writer = state_dir.writer();
        let state = StoredState { incarnation: Incarnation(7), ..StoredState::default() };
        assert!(writer.store(&state).is_err());

        // Another daemon takes the lock first.
        fs::remove_file(&path).unwrap();
        let other = StateDir::acquire(&path).unwrap();
        let refused = writer.store(&state).unwrap_err().to_string();
        assert!(refused.contains("is held by another daemon"), "{refused}");
        assert_eq!(state_file::load(&path).unwrap(), None);

        // Once the other daemon has ended, the writer takes the lock, and keeps it.
        drop(other);
        writer.store(&state).unwrap();
        assert_eq!(state_file::load(&path).unwrap(), Some(state.clone()));
        let second = StateDir::acquire(&path);
        assert!(matches!(second, Err(LockError::Held { .. })), "{second:?}");
        drop(writer);
        assert_eq!(state_file::load(&path).unwrap(), Some(state), "what was written stays");
    }
}
