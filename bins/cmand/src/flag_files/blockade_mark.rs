//! The flag file that keeps a node out of the cluster until its state directory works again
//! (FR-20).
//!
//! Before a service with fencing starts, other members must record that on their disks. So a member
//! that cannot write blocks services on healthy nodes. It then sets this flag and leaves the
//! cluster.
//!
//! The daemon exits with a failure, so systemd restarts it every few seconds. While the flag is
//! set, each start fails unless it can write the state. So the node returns by itself after the
//! repair.

use crate::start_error::StartError;
use cman_io::regular_file;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The file is in the run directory, so a reboot removes it.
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

    /// Refuses the start if the flag is set and the state still cannot be written. Otherwise
    /// removes the flag. `write_error` is the error of this start's attempt to write the state.
    pub(crate) fn check(&self, write_error: Option<String>) -> Result<(), StartError> {
        if let Some(problem) = write_error
            && self.is_set()
        {
            return Err(StartError::StillBlocking { problem, mark: self.0.clone() });
        }
        if let Err(error) = regular_file::if_exists(fs::remove_file(&self.0)) {
            let path = self.0.display();
            tracing::warn!("cannot delete {path}: {error}; delete it by hand");
        }
        Ok(())
    }
}
