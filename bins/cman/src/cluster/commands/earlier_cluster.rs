//! What the state directory keeps of a cluster to which this machine belonged. The daemon prefers
//! that to the operator's file (CF-07), so a new cluster of the same name must not find it.

use crate::cluster::options::DaemonFiles;
use cman_cli::Failure;
use cman_config::Config;
use cman_io::regular_file;
use std::path::Path;

const STATE_DIR: &str = "/var/lib/cman";

/// Fails if the state directory has a configuration of this cluster for which `conflicts` holds.
pub(super) fn refuse(
    files: &DaemonFiles,
    cluster: &str,
    conflicts: impl FnOnce(&Config) -> bool,
) -> Result<(), Failure> {
    let directory = files.state_dir.as_deref().unwrap_or(Path::new(STATE_DIR));
    let stored = regular_file::read(&directory.join("cluster.conf"), u64::MAX).ok();
    let stored = stored.and_then(|bytes| cman_config::parse("", &bytes).ok()).map(|it| it.config);
    let Some(stored) = stored.filter(|it| it.cluster_name == cluster).filter(conflicts) else {
        return Ok(());
    };
    let (directory, version) = (directory.display(), stored.config_version);
    Err(Failure::new(
        format!(
            "This machine was a member of a cluster {cluster}, and would continue with version \
             {version} of its configuration."
        ),
        format!(
            "To return to that cluster, run `cman invite` on one of its members. If it is gone for \
             good, delete {directory}, and begin again."
        ),
    ))
}
