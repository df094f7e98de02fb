//! A process group that ends with this program, also if this program is killed.

use rustix::process::{Pid, Signal, kill_process_group};
use std::{
    io,
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
};

/// The shell script that leads the group. It waits for the end of its input, which is a pipe that
/// only this program holds open, and then kills the whole group.
const LEADER: &str = "trap '' TERM HUP INT; read -r nothing; kill -s KILL 0";

/// The [`Child`] is the leader. Dropping this value kills the leader before it can kill the group,
/// so the other processes continue.
#[derive(Debug)]
pub(crate) struct ProcessGroup(Child);

impl ProcessGroup {
    pub(crate) fn new() -> io::Result<Self> {
        let mut leader = Command::new("/bin/sh");
        leader.args(["-c", LEADER]).process_group(0);
        leader.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map(Self)
    }

    /// Starts a process in this group.
    pub(crate) fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        command.process_group(self.0.id().cast_signed()).spawn()
    }

    /// Sends a signal to all of its processes.
    pub(crate) fn signal(&self, signal: Signal) {
        // The leader has not been reaped yet, so its id cannot have passed to another group.
        let _gone = kill_process_group(Pid::from_child(&self.0), signal);
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _killed = self.0.kill();
        let _reaped = self.0.wait();
    }
}
