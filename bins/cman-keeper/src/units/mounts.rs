//! The mounts of the kernel, and the processes that use them.

use cman_keeper_core::units::is_system_directory;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, getpid},
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

const TABLE: &str = "/proc/self/mounts";
/// Containers have such mounts, and their daemons remove them.
const OF_CONTAINERS: [&str; 3] = ["overlay", "nsfs", "squashfs"];

#[derive(Debug)]
pub(super) struct Mounts {
    /// The kernel reports each change once to each open file.
    for_waking: File,
    for_reading: File,
    /// The file system of each directory.
    table: BTreeMap<String, String>,
}

impl Mounts {
    pub(super) fn open() -> io::Result<Self> {
        let (for_waking, for_reading) = (File::open(TABLE)?, File::open(TABLE)?);
        Ok(Self { for_waking, for_reading, table: parse(&fs::read(TABLE)?) })
    }

    pub(super) fn poll_fd(&self) -> PollFd<'_> {
        PollFd::new(&self.for_waking, PollFlags::PRI)
    }

    /// Reads the table again if it has changed.
    pub(super) fn refresh(&mut self) -> io::Result<()> {
        let file = PollFd::new(&self.for_reading, PollFlags::PRI);
        if poll(&mut [file], Some(&Timespec::default())) != Ok(0) {
            self.table = parse(&fs::read(TABLE)?);
        }
        Ok(())
    }

    pub(super) fn has(&self, directory: &str) -> bool {
        self.table.contains_key(directory)
    }

    /// The directories that a service could have mounted.
    pub(super) fn ordinary(&self) -> impl Iterator<Item = &String> {
        let own = self.table.iter().filter(|(_, kind)| !OF_CONTAINERS.contains(&kind.as_str()));
        own.map(|(directory, _)| directory).filter(|directory| !is_system_directory(directory))
    }
}

/// An automount point alone is no mount.
fn parse(table: &[u8]) -> BTreeMap<String, String> {
    let entry = |line: &str| {
        let mut columns = line.split(' ').skip(1);
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let unescape = |text: String, (from, to)| text.replace::<&str>(from, to);
        let directory = escapes.into_iter().fold(columns.next()?.to_owned(), unescape);
        Some((directory, columns.next().filter(|kind| *kind != "autofs")?.to_owned()))
    };
    String::from_utf8_lossy(table).lines().filter_map(entry).collect()
}

/// The processes that have a file or their directory in a mount, each with a text for operators.
pub(super) fn users(directory: &str) -> Vec<(Pid, String)> {
    let user = |entry: fs::DirEntry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        if pid.is_init() || pid == getpid() || !uses(&entry.path(), Path::new(directory)) {
            return None;
        }
        let name = fs::read(entry.path().join("comm")).ok()?;
        let name = cman_types::text::one_line(String::from_utf8_lossy(&name).trim_end());
        Some((pid, format!("{name} (pid {})", pid.as_raw_nonzero())))
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(user).collect()
}

/// The paths decide first, because a question to a file system may hang. In another mount
/// namespace, the same path may be that of another file system.
fn uses(process: &Path, directory: &Path) -> bool {
    let namespace = |process: &Path| fs::read_link(process.join("ns/mnt")).ok();
    let device = |path: &Path| fs::metadata(path).ok().map(|it| it.dev());
    let is_inside = |link: PathBuf| {
        fs::read_link(&link).is_ok_and(|path| path.starts_with(directory))
            && (namespace(process) == namespace(Path::new("/proc/self"))
                || device(&link).is_some_and(|found| Some(found) == device(directory)))
    };
    let files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    let links = ["cwd", "root", "exe"].map(|name| process.join(name));
    links.into_iter().chain(files.map(|entry| entry.path())).any(is_inside)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn directories_are_read_as_systemd_names_them() {
        let table = parse(b"/dev/a /srv/my\\040data ext4 rw 0 0\nsystemd-1 /srv/b autofs rw 0 0\n");
        assert_eq!(Vec::from_iter(table.keys()), ["/srv/my data"]);
    }

    /// KP-06
    #[test]
    fn only_a_process_inside_of_the_directory_is_a_user() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("data2/sub")).unwrap();
        let mut sleep = Command::new("sleep");
        let mut child = sleep.arg("600").current_dir(root.join("data2/sub")).spawn().unwrap();
        let found = ["data", "data2"].map(|name| users(root.join(name).to_str().unwrap()));
        child.kill().and_then(|()| child.wait()).unwrap();
        let pids = found.map(|users| Vec::from_iter(users.into_iter().map(|(pid, _)| pid)));
        assert_eq!(pids, [vec![], vec![Pid::from_child(&child)]]);
    }
}
