//! The file by which the keeper of services learns that the cluster has removed this node.

use cman_io::regular_file;
use cman_ipc::paths::REMOVED_FILE;
use cman_node::Rejection;
use cman_wire::frame::RejectReason;
use std::{
    fs,
    path::{Path, PathBuf},
};

#[derive(Debug)]
pub(crate) struct RemovalMark(PathBuf);

impl RemovalMark {
    /// Deletes the mark of a former daemon.
    pub(crate) fn cleared(run_dir: &Path) -> Self {
        let path = run_dir.join(REMOVED_FILE);
        if let Err(error) = regular_file::if_exists(fs::remove_file(&path)) {
            tracing::warn!("cannot delete {}: {error}; delete it by hand", path.display());
        }
        Self(path)
    }

    pub(crate) fn set(&self) {
        if let Err(error) = regular_file::write(&self.0, &[]) {
            let path = self.0.display();
            tracing::warn!("cannot create {path}: {error}; the units of services stay blocked");
        }
    }
}

/// Whether a final rejection proves the removal. It is authentic, and comes from a node with
/// quorum. A cluster with an older version than this node's may be about to add it.
pub(crate) fn proves_removal(rejection: &Rejection, own_version: u64) -> bool {
    rejection.reason == RejectReason::NotConfigured && rejection.ours >= own_version
}
