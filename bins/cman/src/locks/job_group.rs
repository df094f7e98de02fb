//! The control group of a job, and the sentinel that kills it when this process has ended.
//!
//! A *job* is the command of `cman run` with all its descendants. They must not outlive `cman run`,
//! which holds their lock. Normally their parent, the *supervisor*, kills them, but something like
//! `pkill -9 cman` ends both at once, and the kernel does not tie a control group to the life of a
//! process.
//!
//! So a third process, the *sentinel*, reads from a pipe that closes when `cman run` ends, and then
//! kills the group. It has to survive whatever ends the other two. Therefore it is a shell in a
//! session of its own: it shares neither their process group nor their terminal, and `pkill`,
//! `killall` and `pidof` find no `cman` in its name, its arguments or its executable.

use cman_io::{clock, control_group::ControlGroup, process_tree};
use cman_types::Instant;
use std::{
    fs, io,
    os::unix::process::CommandExt,
    process::{self, Child, Command, Stdio},
    time::Duration,
};

/// A group is named `cman-job-PID-TIME`, where `TIME` is the time of its creation in nanoseconds.
const PREFIX: &str = "cman-job-";

/// The age from which an empty group counts as abandoned. A younger group may be empty because its
/// command has not started yet.
const ABANDONED_AGE_MIN: Duration = Duration::from_secs(10);

/// A control group below the one that this process is in. Dropping it removes the group.
#[derive(Debug)]
pub(super) struct JobGroup {
    pub(super) group: ControlGroup,
    sentinel: Child,
}

impl JobGroup {
    pub(super) fn create() -> io::Result<Self> {
        // A process that `nsenter` has brought into a container has no group there.
        let parent = ControlGroup::own().or_else(ControlGroup::root);
        let parent = parent.ok_or_else(|| io::Error::other("/sys/fs/cgroup is not mounted"))?;
        remove_abandoned(&parent);

        let group = parent.below(&format!("{PREFIX}{}-{}", process::id(), clock::now().as_nanos()));
        let created = Self { sentinel: start_sentinel(&group)?, group };
        // Only an attempt shows whether the kernel lets a process enter the group, so run a shell
        // in it that does nothing.
        fs::create_dir(created.group.path())
            .and_then(|()| created.group.enclose(&mut shell(":"))?.status())
            .map_err(|error| io::Error::other(format!("{}: {error}", parent.path().display())))?;
        Ok(created)
    }

    /// Replaces a sentinel that was killed.
    pub(super) fn keep_guarded(&mut self) {
        if let Ok(Some(_)) = self.sentinel.try_wait()
            && let Ok(sentinel) = start_sentinel(&self.group)
        {
            self.sentinel = sentinel;
        }
    }

    /// Kills the processes of the group, and returns whether none is left.
    pub(super) fn kill_and_check_empty(&self) -> bool {
        let _examined_below = self.group.kill();
        self.group.processes().is_ok_and(|left| left.is_empty())
    }
}

impl Drop for JobGroup {
    fn drop(&mut self) {
        // If the group cannot be removed yet, the sentinel is left running, and keeps trying.
        if self.group.remove().is_ok() {
            let _already_ended = self.sentinel.kill();
            let _exit_status = self.sentinel.wait();
        }
    }
}

fn shell(script: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.arg0("sh").args(["-c", script]).current_dir("/").env_clear().env("PATH", "/usr/bin:/bin");
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell
}

fn start_sentinel(group: &ControlGroup) -> io::Result<Child> {
    // The script and the path are passed in the environment, which `pkill -f` does not search.
    let mut sentinel = shell("eval \"$SENTINEL\"");
    sentinel.env("SENTINEL", include_str!("sentinel.sh")).env("GROUP", group.path());
    let started = process_tree::detach(&mut sentinel).spawn();
    started.map_err(|error| io::Error::other(format!("cannot start /bin/sh: {error}")))
}

/// Removes the empty groups of jobs that were killed together with their sentinels.
fn remove_abandoned(parent: &ControlGroup) {
    let age = |group: &ControlGroup| {
        let name = group.path().file_name()?.to_str()?;
        let (_, created_ns) = name.strip_prefix(PREFIX)?.split_once('-')?;
        Some(clock::now().since(Instant::from_nanos(created_ns.parse().ok()?)))
    };
    for group in parent.children().unwrap_or_default() {
        if age(&group) > Some(ABANDONED_AGE_MIN)
            && group.processes().is_ok_and(|pids| pids.is_empty())
        {
            let _fails_for_another_user = group.remove();
        }
    }
}
