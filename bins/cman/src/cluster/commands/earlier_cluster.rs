//! Detects the remains of an earlier cluster of the same name on this machine.
//!
//! The daemon keeps a copy of the cluster's configuration in its state directory, and prefers that
//! copy to the operator's file (CF-07). If a new cluster had the same name, the daemon would
//! therefore continue with the old configuration.

use crate::cluster::options::DaemonFiles;
use cman_config::Parsed;
use cman_io::regular_file;
use cman_tool_support::Failure;

/// Fails if the state directory has a configuration with the name `cluster`, and `conflicts`
/// returns true for it. With `conflicts`, the caller can accept a stored configuration that does no
/// harm, as when a former member joins its own cluster again.
pub(super) fn refuse(
    files: &DaemonFiles,
    cluster: &str,
    conflicts: impl FnOnce(&Parsed) -> bool,
) -> Result<(), Failure> {
    let stored = regular_file::read(&files.state_dir().join("cluster.conf"), u64::MAX).ok();
    let stored = stored.and_then(|bytes| cman_config::parse("", &bytes).ok());
    let Some(stored) = stored else { return Ok(()) };
    if stored.config.cluster_name != cluster || !conflicts(&stored) {
        return Ok(());
    }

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
