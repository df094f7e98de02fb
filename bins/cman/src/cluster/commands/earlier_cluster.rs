//! What the state directory keeps of a cluster to which this machine belonged. The daemon prefers
//! that to the operator's file (CF-07), so a new cluster of the same name must not find it.

use crate::cluster::options::DaemonFiles;
use cman_config::Parsed;
use cman_io::regular_file;
use cman_tool_support::Failure;

/// Fails if the state directory has a configuration of this cluster for which `conflicts` holds.
pub(super) fn refuse(
    files: &DaemonFiles,
    cluster: &str,
    conflicts: impl FnOnce(&Parsed) -> bool,
) -> Result<(), Failure> {
    let stored = regular_file::read(&files.state_dir().join("cluster.conf"), u64::MAX).ok();
    let stored = stored.and_then(|bytes| cman_config::parse("", &bytes).ok());
    let Some(stored) = stored.filter(|it| it.config.cluster_name == cluster).filter(conflicts)
    else {
        return Ok(());
    };
    let version = stored.config.config_version;
    Err(Failure::new(
        format!(
            "This machine still has state from the cluster {cluster}, and would continue with \
             version {version} of that configuration."
        ),
        "To return to that cluster, run `cman invite` on one of its members. If it is gone for \
         good, run `cman reset` here, and begin again.",
    ))
}
