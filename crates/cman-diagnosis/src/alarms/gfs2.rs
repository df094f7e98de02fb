//! The alarms about GFS2 file systems that this node should have, and cannot use. GFS2 is mounted
//! on all nodes at once, from `/etc/fstab`. So it is not a service of cman, and is not tested like
//! the disks of services.

use cman_ipc::problems::{Problem, ProblemCode};
use cman_service::mount_table::{FstabLine, has_option, parse_fstab};

/// What the machine shows about GFS2 at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Gfs2State {
    /// The directories that `/etc/fstab` mounts at boot, and that are not mounted.
    pub missing: Vec<String>,
    /// The names of the file systems that have *withdrawn*: they have shut down on this node after
    /// an error.
    pub withdrawn: Vec<String>,
    /// The lockspaces that the kernel's lock manager (DLM) still has, although its daemon
    /// `dlm_controld` no longer manages them. GFS2 has one lockspace for each file system.
    pub abandoned_lockspaces: Vec<String>,
}

impl Gfs2State {
    /// Returns alarms only for the problems that the `earlier` state had too, because each normal
    /// mount and unmount passes through these states for a moment.
    #[must_use]
    pub fn alarms(&self, earlier: &Self) -> Vec<Problem> {
        let alarm = |text| Problem::new(ProblemCode::Gfs2Unusable, text);
        let missing = lasting(&self.missing, &earlier.missing).map(|directory| {
            alarm(format!("the GFS2 file system {directory} is not mounted"))
                .advising("; to see why, run", format!("systemctl status {directory}"))
        });
        let withdrawn = lasting(&self.withdrawn, &earlier.withdrawn).map(|name| {
            alarm(format!(
                "the GFS2 file system {name} has withdrawn after an error, so every access fails; \
                 see `dmesg` and cman-gfs2(7)"
            ))
        });
        let abandoned = lasting(&self.abandoned_lockspaces, &earlier.abandoned_lockspaces);
        let abandoned = abandoned.map(|name| {
            alarm(format!(
                "the lock manager has lost the lockspace {name}, because dlm_controld has ended \
                 while it was in use; reboot this node"
            ))
        });
        withdrawn.chain(abandoned).chain(missing).collect()
    }
}

fn lasting<'a>(now: &'a [String], earlier: &'a [String]) -> impl Iterator<Item = &'a String> {
    now.iter().filter(|name| earlier.contains(name))
}

/// The directories of the GFS2 file systems in `/etc/fstab` or `/proc/mounts`, which have the same
/// format. Those that are mounted only on demand are left out.
#[must_use]
pub fn directories(table: &str) -> Vec<String> {
    let mut directories = Vec::new();
    for FstabLine { mount, options } in parse_fstab(table) {
        let is_on_demand =
            has_option(&options, "noauto") || has_option(&options, "x-systemd.automount");
        if mount.file_system == "gfs2" && !is_on_demand {
            directories.push(mount.directory.trim_end_matches('/').to_owned());
        }
    }
    directories
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_file_systems_that_are_mounted_at_boot_are_expected() {
        let fstab = "# /dev/a /srv/comment gfs2 defaults 0 0\r\n\
            /dev/data/shared\t/srv/shared/  gfs2 noatime,nofail 0 0\r\n\
            UUID=1 /srv/with\\040blank gfs2\n\
            /dev/b /srv/by-hand gfs2 noatime,noauto 0 0\n\
            /dev/c /srv/other ext4 defaults\n\
            incomplete\n";
        assert_eq!(directories(fstab), ["/srv/shared", "/srv/with blank"]);
    }

    #[test]
    fn only_a_problem_that_is_seen_twice_raises_an_alarm() {
        let state = Gfs2State { missing: vec!["/srv/shared".to_owned()], ..Gfs2State::default() };
        assert_eq!(state.alarms(&Gfs2State::default()), []);
        assert_eq!(Gfs2State::default().alarms(&state), []);
        assert!(state.alarms(&state)[0].text.contains("/srv/shared is not mounted"));
    }
}
