//! A file in the run directory which marks this node as dirty: its clients carry state that must
//! not be merged (R-80m).
//!
//! A file system stays mounted when the daemon dies, so the file must survive the daemon. It
//! contains the id of the boot, because a reboot removes the state. A daemon that finds a file of
//! the current boot must not join.

use crate::start_error::StartError;
use cman_io::{clock, lock::Lock, regular_file};
use cman_ipc::paths::DIRTY_FILE;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

const HEAD: &str = "cman-dirty-1";
/// Longer than any valid file.
const FILE_BYTES_MAX: u64 = 256;

/// The file of this node. It may not exist.
#[derive(Debug)]
pub(crate) struct DirtyFlag {
    path: PathBuf,
    boot: String,
    state: Lock<FlagState>,
}

#[derive(Clone, Copy, Default, Debug)]
struct FlagState {
    /// The node is dirty.
    set: bool,
    /// All clients approved the current shutdown, so the file may be deleted after a clean leave.
    removable: bool,
}

impl DirtyFlag {
    /// Checks for the file of a former daemon. A file of another boot is removed. With
    /// `force_clean`, a file of this boot or an invalid one is removed as well.
    ///
    /// # Errors
    /// A former daemon of this boot was dirty, or the file is invalid.
    pub(crate) fn check(run_dir: &Path, force_clean: bool) -> Result<Self, StartError> {
        let boot = clock::boot_id()?;
        Self::check_in(run_dir, boot, force_clean)
    }

    fn check_in(run_dir: &Path, boot: String, force_clean: bool) -> Result<Self, StartError> {
        let path = run_dir.join(DIRTY_FILE);
        match inspect(&path, &boot) {
            FileContent::Nothing => {}
            FileContent::OtherBoot => {
                tracing::info!("removed {}, which belongs to another boot", path.display());
                remove(&path)?;
            }
            FileContent::ThisBoot | FileContent::Damaged(_) if force_clean => {
                tracing::warn!(
                    "removed {}, which marked this node as dirty, because of --force-clean",
                    path.display()
                );
                remove(&path)?;
            }
            FileContent::ThisBoot => return Err(StartError::Dirty { path }),
            FileContent::Damaged(what) => return Err(StartError::DirtyDamaged { path, what }),
        }
        Ok(Self { path, boot, state: Lock::default() })
    }

    /// All clients approved the shutdown of this node.
    pub(crate) fn allow_removal(&self) {
        self.state.lock().removable = true;
    }

    /// Removes the file after a clean leave that all clients had approved.
    pub(crate) fn on_clean_leave(&self) {
        let state = *self.state.lock();
        if state.set
            && state.removable
            && let Err(error) = remove(&self.path)
        {
            tracing::warn!("{error}");
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes the file. The node has not confirmed the state yet.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn write(&self) -> io::Result<()> {
        regular_file::write(&self.path, format!("{HEAD} {}\n", self.boot).as_bytes())
    }

    /// The node has confirmed that it is dirty. Returns true the first time.
    pub(crate) fn confirm(&self) -> bool {
        let mut state = self.state.lock();
        !std::mem::replace(&mut state.set, true)
    }

    /// The node refused to become dirty. The file is removed, unless the node was dirty before,
    /// because it would keep the next daemon from starting.
    pub(crate) fn undo_write(&self) {
        if !self.state.lock().set {
            let _gone = fs::remove_file(&self.path);
        }
    }
}

#[derive(PartialEq, Eq, Debug)]
enum FileContent {
    Nothing,
    OtherBoot,
    ThisBoot,
    Damaged(String),
}

fn inspect(path: &Path, boot: &str) -> FileContent {
    let bytes = match regular_file::read(path, FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return FileContent::Nothing,
        Err(error) => return FileContent::Damaged(format!("it cannot be read: {error}")),
    };
    let text = String::from_utf8_lossy(&bytes);
    let fields: Vec<&str> = text.split_whitespace().collect();
    match fields.as_slice() {
        [HEAD, id] if *id == boot => FileContent::ThisBoot,
        // The kernel writes 32 digits in five groups.
        [HEAD, id] if is_boot_id(id) => FileContent::OtherBoot,
        _ => FileContent::Damaged(format!("it does not contain `{HEAD} ` and the id of a boot")),
    }
}

fn is_boot_id(id: &str) -> bool {
    let digits = id.chars().filter(char::is_ascii_hexdigit).count();
    id.len() == 36 && digits == 32
}

fn remove(path: &Path) -> Result<(), StartError> {
    match fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(StartError::DirtyStays { path: path.to_owned(), source })
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THIS: &str = "0f5b2a3c-0000-4000-8000-00000000000a";
    const OTHER: &str = "0f5b2a3c-0000-4000-8000-00000000000b";

    /// Starts a daemon in boot `THIS` with a file of this content. Returns the result, and whether
    /// the file remains.
    fn start(content: Option<&str>, force_clean: bool) -> (Result<DirtyFlag, StartError>, bool) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(DIRTY_FILE);
        if let Some(content) = content {
            fs::write(&path, content).unwrap();
        }
        let flag = DirtyFlag::check_in(dir.path(), THIS.to_owned(), force_clean);
        (flag, path.exists())
    }

    #[test]
    fn flag_of_this_boot_prevents_a_start() {
        let marked = format!("cman-dirty-1 {THIS}\n");
        let (error, stays) = start(Some(&marked), false);
        let reason = error.unwrap_err();
        assert!(stays && reason.must_not_join(), "{reason}");
        assert!(reason.to_string().contains("reboot or fence this node"), "{reason}");
        let (forced, stays) = start(Some(&marked), true);
        assert!(forced.is_ok() && !stays);
    }

    #[test]
    fn flag_of_another_boot_is_ignored() {
        assert!(matches!(start(None, false), (Ok(_), false)));
        let (flag, stays) = start(Some(&format!("cman-dirty-1 {OTHER}\n")), false);
        assert!(flag.is_ok() && !stays);
    }

    #[test]
    fn unreadable_flag_prevents_a_start() {
        for content in ["", "cman-dirty-1", "cman-dirty-1 xyz", "cman-dirty-2 a", "\u{0}\u{0}"] {
            let (error, stays) = start(Some(content), false);
            let reason = error.unwrap_err();
            assert!(stays && reason.must_not_join(), "{content:?}: {reason}");
            assert!(reason.to_string().contains("--force-clean"), "{reason}");
            assert!(matches!(start(Some(content), true), (Ok(_), false)));
        }
    }

    #[test]
    fn flag_is_removed_after_an_approved_leave() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(DIRTY_FILE);
        let flag = DirtyFlag::check_in(dir.path(), THIS.to_owned(), false).unwrap();
        flag.write().unwrap();
        assert_eq!(inspect(&path, THIS), FileContent::ThisBoot);
        assert!(flag.confirm() && !flag.confirm());
        flag.on_clean_leave();
        assert!(path.exists(), "no program agreed");
        flag.allow_removal();
        flag.on_clean_leave();
        assert!(!path.exists());
    }
}
