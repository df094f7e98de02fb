//! Warns about NFS and SMB mounts on which a dead node can delay a takeover.
//!
//! To take over from a dead node, a node needs the vote of the *witness*, which it gets by creating
//! a file in a shared directory. If the server has allowed another client to cache that directory
//! (an NFS delegation or an SMB lease), it first recalls that permission. If that client is the
//! node that has just died, the server waits for minutes.

use cman_service::mount_table::{self, has_option};
use cman_witness_log::{Problem, ProblemKind};
use rustix::fs::{major, minor};
use std::{fs, os::unix::fs::MetadataExt, path::Path};

/// Kernels without this file ask for no delegations of directories.
const NFS_DELEGATIONS: &str = "/sys/module/nfsv4/parameters/directory_delegations";

pub(super) fn warning(directory: &Path) -> Option<Problem> {
    let device = fs::metadata(directory).ok()?.dev();
    let device = format!("{}:{}", major(device), minor(device));
    let mounts = fs::read("/proc/self/mountinfo").ok()?;
    let nfs_delegates = fs::read(NFS_DELEGATIONS).is_ok_and(|value| value.starts_with(b"Y"));
    let remedy = remedy(&mounts, &device, nfs_delegates)?;
    Some(ProblemKind::MayBlock.with(format!(
        "is on a mount on which a dead node can block the takeover for minutes; on all nodes, \
         {remedy}"
    )))
}

/// Tells the operator how to turn that caching off, if the mount of `device` (`major:minor`) has
/// it.
fn remedy(mounts: &[u8], device: &str, nfs_delegates: bool) -> Option<&'static str> {
    let line = mount_table::parse(mounts).into_iter().find(|line| line.number == device)?;
    let has = |option| has_option(&line.file_system_options, option);
    match line.mount.file_system.as_str() {
        "nfs" | "nfs4" if nfs_delegates && (has("vers=4.1") || has("vers=4.2")) => {
            Some("boot with `nfsv4.directory_delegations=N`, or mount it with `vers=4.0`")
        }
        "cifs" | "smb3" if !has("nolease") => Some("mount it with `nolease`"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &[u8] = b"\
        22 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
        40 22 0:51 / /mnt/a\\040b rw shared:9 - nfs4 nas:/a rw,vers=4.2,hard\n\
        41 22 0:52 / /mnt/c rw - nfs4 nas:/c rw,vers=4.0,hard\n\
        42 22 0:53 / /mnt/d rw - nfs nas:/d rw,vers=3\n\
        43 22 0:54 / /mnt/e rw - cifs //nas/e rw,vers=3.1.1\n\
        44 22 0:55 / /mnt/f rw - cifs //nas/f rw,vers=3.1.1,nolease\n";

    #[test]
    fn only_mounts_that_cache_directories_get_a_remedy() {
        let delegations_on = true;
        let delegations_off = false;

        // NFS 4.2 needs a remedy only if the kernel asks for delegations.
        let nfs_remedy = remedy(MOUNTS, "0:51", delegations_on);
        assert!(nfs_remedy.unwrap().contains("directory_delegations=N"));
        assert_eq!(remedy(MOUNTS, "0:51", delegations_off), None);

        // SMB uses leases by default.
        assert!(remedy(MOUNTS, "0:54", delegations_off).unwrap().contains("nolease"));

        // These are ext4, NFS 4.0, NFS 3, SMB with `nolease`, and a device that is not mounted.
        for device in ["8:1", "0:52", "0:53", "0:55", "0:5"] {
            assert_eq!(remedy(MOUNTS, device, delegations_on), None, "{device}");
        }
    }
}
