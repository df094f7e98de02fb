//! Finds the *users* of a file system: the processes that keep it from being unmounted.
//!
//! Each user is returned as its pid, and a text for operators such as `bash (pid 42)`. A parameter
//! called `process` is the directory of a process in `/proc`.

mod sockets;

use crate::mounts::{Entry, leaving_with, table_of};
use rustix::{
    fs::{AtFlags, CWD, StatxFlags, statx},
    process::{Pid, getpid},
};
use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The files of some file systems and mounts. They are recognized by device number and mount id,
/// because the same path can also belong to a file that the mount hides.
#[derive(Debug)]
pub(crate) struct Files {
    /// The device numbers of the file systems, as `MAJOR:MINOR`.
    file_systems: Vec<String>,
    mount_ids: Vec<u64>,
    /// The sockets that are bound to these files, as the links in `/proc` name them.
    sockets: BTreeSet<PathBuf>,
}

impl Files {
    pub(crate) fn new(file_systems: Vec<String>, mount_ids: Vec<u64>) -> Self {
        let bound = sockets::bound()
            .into_iter()
            .filter(|socket| file_systems.contains(&socket.file_system));
        let sockets = bound.map(|socket| format!("socket:[{}]", socket.inode).into()).collect();
        Self { file_systems, mount_ids, sockets }
    }

    pub(crate) fn contains(&self, path: &Path) -> bool {
        // The flag keeps a dead NFS server from blocking this call.
        statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::MNT_ID).is_ok_and(|file| {
            let has_id = StatxFlags::from_bits_retain(file.stx_mask).contains(StatxFlags::MNT_ID);
            self.has_file_system(file.stx_dev_major, file.stx_dev_minor)
                || has_id && self.mount_ids.contains(&file.stx_mnt_id)
        })
    }

    /// Whether a process has one of these files open or mapped, or has a socket bound to one.
    pub(crate) fn are_used_by(&self, process: &Path) -> bool {
        let is_bound = |link: &Path| {
            !self.sockets.is_empty()
                && fs::read_link(link).is_ok_and(|target| self.sockets.contains(&target))
        };

        // The fourth column of `maps` has the device number of the mapped file, in hexadecimal.
        let is_mapped = |line: &str| {
            let (major, minor) = line.split(' ').nth(3)?.split_once(':')?;
            let [major, minor] = [major, minor].map(|hex| u32::from_str_radix(hex, 16).ok());
            Some(self.has_file_system(major?, minor?))
        };

        let maps = || fs::read(process.join("maps")).unwrap_or_default();
        open_files(process).any(|link| self.contains(&link) || is_bound(&link))
            || String::from_utf8_lossy(&maps()).lines().any(|line| is_mapped(line) == Some(true))
    }

    fn has_file_system(&self, major: u32, minor: u32) -> bool {
        self.file_systems.contains(&format!("{major}:{minor}"))
    }
}

/// The users of the mounts on and below a directory. A file system that is mounted only there is
/// recognized by its device number. But a bind mount shares that number with a file system that
/// stays mounted elsewhere, so the users of such a mount are recognized by the paths of their open
/// files.
pub(crate) fn of_directory(directory: &str, table: &[Entry]) -> Vec<(Pid, String)> {
    let mounts = table.iter().filter(|entry| entry.directory().starts_with(directory));
    let files = Files::new(leaving_with(&Vec::from_iter(mounts.cloned()), table), Vec::new());
    processes(|process| has_path_in(process, Path::new(directory)) || files.are_used_by(process))
}

/// The processes in other mount namespaces that still have the file system of a mount that has been
/// removed from this namespace.
pub(crate) fn elsewhere(former: &Entry) -> Vec<(Pid, String)> {
    let has_mount = |process: &Path| {
        let table = table_of(process).unwrap_or_default();
        table.iter().any(|entry| entry.has_file_system_of(former))
    };
    let own = Path::new("/proc/self");

    let found = processes(|process| namespace(process) != namespace(own) && has_mount(process));
    // If the file system is mounted here again, every sandboxed service has inherited it, and must
    // not count as a user.
    if has_mount(own) { Vec::new() } else { found }
}

fn namespace(process: &Path) -> Option<PathBuf> {
    fs::read_link(process.join("ns/mnt")).ok()
}

/// The processes for which `is_wanted` is true, except for systemd and this process.
pub(crate) fn processes(is_wanted: impl Fn(&Path) -> bool) -> Vec<(Pid, String)> {
    let user = |entry: fs::DirEntry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        if pid.is_init() || pid == getpid() || !is_wanted(&entry.path()) {
            return None;
        }
        let name = fs::read(entry.path().join("comm")).ok()?;
        let name = cman_types::text::one_line(String::from_utf8_lossy(&name).trim_end());
        Some((pid, format!("{name} (pid {})", pid.as_raw_nonzero())))
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(user).collect()
}

/// Whether a process has something open in the directory. Paths are compared first, because `stat`
/// may hang. In another mount namespace the device must match too, since the same path may lead to
/// another file system.
fn has_path_in(process: &Path, directory: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    let is_inside = |link: PathBuf| {
        fs::read_link(&link).is_ok_and(|path| path.starts_with(directory))
            && (namespace(process) == namespace(Path::new("/proc/self"))
                || device(&link).is_some_and(|found| Some(found) == device(directory)))
    };
    open_files(process).any(is_inside)
}

/// The links to the files and directories that a process has open.
pub(crate) fn open_files(process: &Path) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    let links = ["cwd", "root", "exe"].map(|name| process.join(name));
    links.into_iter().chain(files.map(|entry| entry.path()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// Users of a mount get killed, so a directory with a similar name must not match (KP-06).
    #[test]
    fn only_a_process_inside_of_the_directory_is_a_user() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("data2/sub")).unwrap();
        let mut sleep = Command::new("sleep");
        let mut child = sleep.arg("600").current_dir(root.join("data2/sub")).spawn().unwrap();

        let pids_in = |name: &str| {
            let no_mounts = [];
            let users = of_directory(root.join(name).to_str().unwrap(), &no_mounts);
            Vec::from_iter(users.into_iter().map(|(pid, _)| pid))
        };
        let in_similar_name = pids_in("data");
        let in_directory = pids_in("data2");
        child.kill().and_then(|()| child.wait()).unwrap();

        assert_eq!(in_similar_name, []);
        assert_eq!(in_directory, [Pid::from_child(&child)]);
    }
}
