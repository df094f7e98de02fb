//! Lists, signals and removes control groups, in the hierarchy in which systemd tracks processes.
//!
//! No function here waits for another process, or starts one.

use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
};

/// Where the hierarchy is mounted: in the unified layout, the hybrid one, and the legacy one.
const ROOTS: [&str; 3] = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd"];

/// A control group with all groups below it. One that does not exist is empty.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ControlGroup(PathBuf);

impl ControlGroup {
    /// The root of the hierarchy; `None` if it is not mounted.
    #[must_use]
    pub fn root() -> Option<Self> {
        ROOTS.iter().map(PathBuf::from).find(|root| root.join("cgroup.procs").exists()).map(Self)
    }

    /// The group of this process; `None` if that is outside of what is mounted.
    #[must_use]
    pub fn own() -> Option<Self> {
        let root = Self::root()?;
        let listed = fs::read_to_string("/proc/self/cgroup").ok()?;
        let is_unified = root.0.join("cgroup.controllers").exists();
        Some(root.below(path_in(&listed, is_unified)?)).filter(|own| own.0.is_dir())
    }

    /// The group with this directory.
    #[must_use]
    pub const fn at(directory: PathBuf) -> Self {
        Self(directory)
    }

    /// The group at this path below this one, such as `/system.slice/cron.service`.
    #[must_use]
    pub fn below(&self, path: &str) -> Self {
        Self(self.0.join(path.trim_start_matches('/')))
    }

    /// Its directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Its processes, as far as they have a number in the caller's PID namespace.
    ///
    /// # Errors
    /// Fails if the group exists, and cannot be read.
    pub fn processes(&self) -> io::Result<Vec<Pid>> {
        let mut found = Vec::new();
        let mut groups = vec![self.clone()];
        while let Some(group) = groups.pop() {
            let listed = unless_absent(fs::read_to_string(group.0.join("cgroup.procs")))?;
            let lines = listed.iter().flat_map(|text| text.lines());
            found.extend(lines.filter_map(|line| Pid::from_raw(line.parse().ok()?)));
            groups.extend(group.children()?);
        }
        Ok(found)
    }

    /// The groups directly below it.
    ///
    /// # Errors
    /// As [`processes`](Self::processes).
    pub fn children(&self) -> io::Result<Vec<Self>> {
        let entries = unless_absent(fs::read_dir(&self.0))?.into_iter().flatten().flatten();
        let children = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        Ok(children.map(|entry| Self(entry.path())).collect())
    }

    /// Lets a command enter the group before its program runs. If it cannot, its start fails.
    ///
    /// # Errors
    /// The group does not exist, or belongs to another user.
    pub fn enclose<'a>(&self, command: &'a mut Command) -> io::Result<&'a mut Command> {
        let mut members = File::options().write(true).open(self.0.join("cgroup.procs"))?;
        // SAFETY: needed to act between fork and exec. The closure only makes a system call.
        Ok(unsafe { command.pre_exec(move || members.write_all(b"0")) })
    }

    /// Removes the group and the groups below it.
    ///
    /// # Errors
    /// A process is left, or the group belongs to another user.
    pub fn remove(&self) -> io::Result<()> {
        self.children()?.iter().try_for_each(Self::remove)?;
        // A group that is already gone is no error. The error code does not show that case,
        // because a read-only mount reports `EROFS` first.
        fs::remove_dir(&self.0).or_else(|error| if self.0.exists() { Err(error) } else { Ok(()) })
    }

    /// Sends a signal to each process.
    ///
    /// # Errors
    /// As [`processes`](Self::processes).
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        for process in self.processes()? {
            let _has_ended = kill_process(process, signal);
        }
        Ok(())
    }

    /// Kills all processes. In the legacy layout and before Linux 5.14, a child that is born
    /// meanwhile survives, so repeat this until the group is empty.
    ///
    /// # Errors
    /// As [`processes`](Self::processes).
    pub fn kill(&self) -> io::Result<()> {
        let kill_file = File::options().write(true).open(self.0.join("cgroup.kill"));
        kill_file.and_then(|mut file| file.write_all(b"1")).or_else(|_| self.signal(Signal::KILL))
    }
}

/// Finds a group in the text of `/proc/PID/cgroup`, unless it is outside of the namespace.
fn path_in(listed: &str, is_unified: bool) -> Option<&str> {
    let hierarchy = if is_unified { ":" } else { "name=systemd:" };
    let path = listed.lines().find_map(|line| line.split_once(':')?.1.strip_prefix(hierarchy))?;
    path.split('/').all(|part| part != "..").then_some(path)
}

/// Turns the errors that mean "nothing here" into `None`: a group may vanish while it is read, and
/// a threaded group refuses to list processes.
fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result.as_ref().err().and_then(io::Error::raw_os_error) {
        Some(libc::ENOENT | libc::ENODEV | libc::EOPNOTSUPP) => Ok(None),
        _ => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;

    #[test]
    fn the_group_of_a_process_is_found_in_both_hierarchies() {
        let listed = "3:cpu:/other\n1:name=systemd:/old.service\n0::/a:b.service\n";
        assert_eq!(path_in(listed, true), Some("/a:b.service"));
        assert_eq!(path_in(listed, false), Some("/old.service"));
        assert_eq!(path_in("0::/../..\n", true), None);
    }

    #[test]
    fn without_a_kill_file_each_process_of_each_subgroup_is_killed() {
        let directory = tempfile::tempdir().unwrap();
        let group = ControlGroup(directory.path().to_owned()).below("/a.service");
        assert_eq!(group.processes().unwrap(), []);
        let mut child = Command::new("sleep").arg("600").spawn().unwrap();
        fs::create_dir_all(group.below("worker").path()).unwrap();
        fs::write(group.path().join("worker/cgroup.procs"), format!("0\n{}\n", child.id()))
            .unwrap();
        group.kill().unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
    }
}
