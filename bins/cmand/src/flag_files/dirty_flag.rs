//! A file in the run directory that marks this node as *dirty*: programs on it carry cluster state,
//! such as locks or a mounted cluster file system, that must not be merged with the state of
//! another partition (R-80m).
//!
//! A file system stays mounted when the daemon dies, so the flag must survive the daemon. A reboot
//! does remove that state, so the file contains the id of the boot. A daemon that finds a file of
//! the current boot must not join.

use crate::start_error::StartError;
use cman_io::{clock, lock::Lock, regular_file};
use cman_ipc::paths::DIRTY_FILE;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The file consists of this name of its format, a space, and the id of the boot.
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

    /// Records that all clients have approved the shutdown of this node.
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

    /// Writes the file, which is the first step of becoming dirty. The caller then asks the cluster
    /// protocol to mark the node as dirty, and calls [`Self::confirm`] or [`Self::undo_write`]
    /// according to the answer.
    pub(crate) fn write(&self) -> io::Result<()> {
        regular_file::write(&self.path, format!("{HEAD} {}\n", self.boot).as_bytes())
    }

    /// Records that the node is dirty now. Returns true the first time.
    pub(crate) fn confirm(&self) -> bool {
        let mut state = self.state.lock();
        !std::mem::replace(&mut state.set, true)
    }

    /// Removes the file after the protocol has refused the request, because the file would keep the
    /// next daemon from starting. The file stays if an earlier request has made the node dirty.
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
        [HEAD, id] if is_boot_id(id) => FileContent::OtherBoot,
        _ => FileContent::Damaged(format!("it does not contain `{HEAD} ` and the id of a boot")),
    }
}

/// A boot id is a UUID: 32 hexadecimal digits and 4 hyphens.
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

    const THIS_BOOT: &str = "0f5b2a3c-0000-4000-8000-00000000000a";
    const OTHER_BOOT: &str = "0f5b2a3c-0000-4000-8000-00000000000b";

    const FORCED: bool = true;
    const NOT_FORCED: bool = false;

    /// Starts a daemon in `THIS_BOOT` with a file of this content. Returns the result, and whether
    /// the file remains.
    fn start(content: Option<&str>, force_clean: bool) -> (Result<DirtyFlag, StartError>, bool) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(DIRTY_FILE);
        if let Some(content) = content {
            fs::write(&path, content).unwrap();
        }
        let flag = DirtyFlag::check_in(dir.path(), THIS_BOOT.to_owned(), force_clean);
        (flag, path.exists())
    }

    #[test]
    fn flag_of_this_boot_prevents_a_start() {
        let marked = format!("cman-dirty-1 {THIS_BOOT}\n");
        let (error, stays) = start(Some(&marked), NOT_FORCED);
        let reason = error.unwrap_err();
        assert!(stays && reason.must_not_join(), "{reason}");
        assert!(reason.to_string().contains("reboot or fence this node"), "{reason}");

        let (forced, stays) = start(Some(&marked), FORCED);
        assert!(forced.is_ok() && !stays);
    }

    #[test]
    fn flag_of_another_boot_is_ignored() {
        assert!(matches!(start(None, NOT_FORCED), (Ok(_), false)));
        let (flag, stays) = start(Some(&format!("cman-dirty-1 {OTHER_BOOT}\n")), NOT_FORCED);
        assert!(flag.is_ok() && !stays);
    }

    #[test]
    fn unreadable_flag_prevents_a_start() {
        for content in ["", "cman-dirty-1", "cman-dirty-1 xyz", "cman-dirty-2 a", "\u{0}\u{0}"] {
            let (error, stays) = start(Some(content), NOT_FORCED);
            let reason = error.unwrap_err();
            assert!(stays && reason.must_not_join(), "{content:?}: {reason}");
            assert!(reason.to_string().contains("--force-clean"), "{reason}");
            assert!(matches!(start(Some(content), FORCED), (Ok(_), false)));
        }
    }

    #[test]
    fn flag_is_removed_after_an_approved_leave() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(DIRTY_FILE);
        let flag = DirtyFlag::check_in(dir.path(), THIS_BOOT.to_owned(), NOT_FORCED).unwrap();
        flag.write().unwrap();
        assert_eq!(inspect(&path, THIS_BOOT), FileContent::ThisBoot);
        assert!(flag.confirm() && !flag.confirm());

        flag.on_clean_leave();
        assert!(path.exists(), "the clients have not approved the shutdown");

        flag.allow_removal();
        flag.on_clean_leave();
        assert!(!path.exists());
    }
}
