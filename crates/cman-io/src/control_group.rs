//! Control groups, in the hierarchy in which systemd tracks processes.
//!
//! No function here waits for another process, or starts one.

use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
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
        let (mut found, mut groups) = (Vec::new(), vec![self.0.clone()]);
        while let Some(group) = groups.pop() {
            let listed = unless_absent(fs::read_to_string(group.join("cgroup.procs")))?;
            let lines = listed.iter().flat_map(|text| text.lines());
            found.extend(lines.filter_map(|line| Pid::from_raw(line.parse().ok()?)));
            let entries = unless_absent(fs::read_dir(group))?.into_iter().flatten().flatten();
            let children = entries.filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir()));
            groups.extend(children.map(|entry| entry.path()));
        }
        Ok(found)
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
        let switch = File::options().write(true).open(self.0.join("cgroup.kill"));
        switch.and_then(|mut it| it.write_all(b"1")).or_else(|_| self.signal(Signal::KILL))
    }
}

/// A group may vanish while it is read, and a group of threads lists no processes.
fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result.as_ref().err().and_then(io::Error::raw_os_error) {
        Some(libc::ENOENT | libc::ENODEV | libc::EOPNOTSUPP) => Ok(None),
        _ => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{os::unix::process::ExitStatusExt, process::Command};

    #[test]
    fn without_the_switch_of_the_kernel_each_process_of_each_subgroup_is_killed() {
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
