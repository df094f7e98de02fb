//! The flag file that tells `cman-services` that this node was removed from the cluster's
//! configuration. That program then stops watching the systemd units of the services, and marks
//! their blocks as ones that an operator may lift.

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
    /// Deletes the flag that a former daemon may have left, and returns the handle for setting it.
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
            tracing::warn!(
                "cannot create {path}: {error}; the units of services cannot be unblocked"
            );
        }
    }
}

/// Whether a rejection that has ended this daemon proves that this node was removed. In a
/// *rejection*, another node refuses to admit this one. Such a final rejection is authenticated,
/// and comes from a node with quorum. But if that node has an older configuration than
/// `own_version`, the cluster may simply not have added this node yet.
pub(crate) fn proves_removal(rejection: &Rejection, own_version: u64) -> bool {
    // The sender has filled in the fields, so `ours` is the sender's version.
    let senders_version = rejection.ours;
    rejection.reason == RejectReason::NotConfigured && senders_version >= own_version
}
