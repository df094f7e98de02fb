//! A directory that only this daemon uses, and the files that the daemon creates in it while it
//! starts.
//!
//! If the start fails, everything that it created is removed. Older files remain.

use cman_io::lock_file::{LockError, LockFile};
use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub(crate) enum DirectoryError {
    #[error("cannot create the directory: {0}")]
    Create(#[source] io::Error),
    #[error(transparent)]
    Lock(LockError),
}

/// A locked directory. Dropping it before [`Self::commit`] removes everything that it has created.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    lock: Option<LockFile>,
    /// The directories that the start has created, the innermost first.
    new_directories: Vec<PathBuf>,
    new_files: TemporaryFiles,
    committed: bool,
}

/// Files that are removed when this value is dropped.
#[derive(Debug, Default)]
pub(crate) struct TemporaryFiles(pub(crate) Vec<PathBuf>);

impl Drop for TemporaryFiles {
    fn drop(&mut self) {
        for path in &self.0 {
            // It was never created, or another process has removed it.
            let _absent = fs::remove_file(path);
        }
    }
}

impl Directory {
    /// Creates the directory, with its parents, if it does not exist, and locks it. `lock` is the
    /// name of the lock file in it.
    pub(crate) fn acquire(path: &Path, mode: u32, lock: &str) -> Result<Self, DirectoryError> {
        let missing = path.ancestors().take_while(|path| is_missing(path));
        let mut directory = Self {
            path: path.to_owned(),
            lock: None,
            new_directories: missing.map(Path::to_owned).collect(),
            new_files: TemporaryFiles::default(),
            committed: false,
        };
        let make = DirBuilder::new().recursive(true).mode(mode).create(path);
        make.map_err(DirectoryError::Create)?;
        directory.lock = Some(LockFile::acquire(&path.join(lock)).map_err(DirectoryError::Lock)?);
        Ok(directory)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Call this before writing a file. If the file does not exist yet, a failed start removes it.
    pub(crate) fn track_new_file(&mut self, name: &str) {
        let path = self.path.join(name);
        if is_missing(&path) {
            self.new_files.0.push(path);
        }
    }

    /// Keeps all files, because the start has succeeded.
    pub(crate) fn commit(&mut self) {
        self.committed = true;
        self.new_files.0.clear();
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if self.committed {
            return;
        }
        drop(std::mem::take(&mut self.new_files));
        if let Some(lock) = self.lock.take() {
            let _already_failing = lock.discard();
        }
        for directory in &self.new_directories {
            let _not_empty = fs::remove_dir(directory);
        }
    }
}

fn is_missing(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCK: &str = "lock";

    #[test]
    fn failed_start_removes_only_what_it_created() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        // The start creates both directories, the lock file and one more file. Nothing remains.
        let mut failed = Directory::acquire(&path, 0o755, LOCK).unwrap();
        failed.track_new_file("new");
        fs::write(path.join("new"), "").unwrap();
        drop(failed);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

        // Now the file and the lock file exist before the start, so both remain.
        fs::create_dir_all(&path).unwrap();
        fs::write(path.join("old"), "").unwrap();
        fs::write(path.join(LOCK), "").unwrap();
        let mut failed = Directory::acquire(&path, 0o755, LOCK).unwrap();
        failed.track_new_file("old");
        drop(failed);
        assert_eq!(fs::read_dir(&path).unwrap().count(), 2);
    }

    #[test]
    fn successful_start_keeps_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        let mut started = Directory::acquire(&path, 0o755, LOCK).unwrap();
        started.track_new_file("new");
        fs::write(path.join("new"), "").unwrap();
        started.commit();
        drop(started);

        // The new file and the lock file remain.
        assert_eq!(fs::read_dir(&path).unwrap().count(), 2);
    }

    #[test]
    fn directory_of_another_daemon_is_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let _first = Directory::acquire(dir.path(), 0o755, LOCK).unwrap();
        let second = Directory::acquire(dir.path(), 0o755, LOCK);
        assert!(matches!(second, Err(DirectoryError::Lock(LockError::Held { .. }))));
        assert!(dir.path().join(LOCK).exists());
    }

    #[test]
    fn file_instead_of_a_directory_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "precious").unwrap();
        for path in [file.clone(), file.join("below")] {
            let refused = Directory::acquire(&path, 0o755, LOCK);
            assert!(matches!(refused, Err(DirectoryError::Create(_))), "{refused:?}");
        }
        assert_eq!(fs::read(&file).unwrap(), b"precious");
    }
}
