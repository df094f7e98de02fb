//! The file that keeps a node out of the cluster until its state directory works again (FR-20).
//!
//! A daemon that has left for this reason ends with a failure, so systemd starts it again every few
//! seconds. Each start fails while the directory cannot be written, because the node would block
//! the others again. So the node returns by itself after the repair.

use crate::start_error::StartError;
use cman_io::regular_file;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The name of the file in the run directory, so a reboot removes it.
const FILE: &str = "state-unwritable";

#[derive(Clone, Debug)]
pub(crate) struct BlockadeMark(PathBuf);

impl BlockadeMark {
    pub(crate) fn in_run_dir(run_dir: &Path) -> Self {
        Self(run_dir.join(FILE))
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.exists()
    }

    pub(crate) fn set(&self) {
        if let Err(error) = regular_file::write(&self.0, &[]) {
            let path = self.0.display();
            tracing::warn!("cannot create {path}: {error}; start cman again after the repair");
        }
    }

    /// Removes the mark if the start could write the state, and otherwise refuses the start.
    pub(crate) fn check(&self, write_error: Option<String>) -> Result<(), StartError> {
        match write_error {
            Some(problem) if self.is_set() => {
                Err(StartError::StillBlocking { problem, mark: self.0.clone() })
            }
            _ => {
                if let Err(error) = regular_file::if_exists(fs::remove_file(&self.0)) {
                    let path = self.0.display();
                    tracing::warn!("cannot delete {path}: {error}; delete it by hand");
                }
                Ok(())
            }
        }
    }
}
