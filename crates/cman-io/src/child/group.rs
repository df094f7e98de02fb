//! The process group of a program, through which it can be ended together with the processes that
//! it has started.

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::{
    io,
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
};

/// The shell script that leads a [`Group::Tied`]. It waits for the end of its input, which is a
/// pipe that only the caller holds open, and then kills the whole group.
const LEADER: &str = "trap '' TERM HUP INT; read -r nothing; kill -s KILL 0";

/// The process group in which a program runs.
#[derive(Clone, Copy, Debug)]
pub enum Group {
    /// That of the caller, so that the program can read the terminal, and gets Ctrl-C. Signals are
    /// sent to the program alone.
    Callers,
    /// A new group, which the program leads.
    Own,
    /// A new group, which is killed if the caller dies while the program runs.
    Tied,
}

/// A [`Group`] that is in use.
#[derive(Debug)]
pub(super) enum StartedGroup {
    Callers,
    Own,
    Tied { leader: Child },
}

impl StartedGroup {
    /// Makes `command` start in such a group.
    pub(super) fn prepare(group: Group, command: &mut Command) -> io::Result<Self> {
        match group {
            Group::Callers => Ok(Self::Callers),
            Group::Own => {
                command.process_group(0);
                Ok(Self::Own)
            }
            Group::Tied => {
                let mut leader = Command::new("/bin/sh");
                leader.args(["-c", LEADER]).process_group(0);
                leader.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
                let leader = leader.spawn()?;
                command.process_group(leader.id().cast_signed());
                Ok(Self::Tied { leader })
            }
        }
    }

    /// Sends a signal to the group. `program` must not have been reaped, so that its id cannot have
    /// passed to another process.
    pub(super) fn signal(&self, program: Pid, signal: Signal) {
        let _has_ended = match self {
            Self::Callers => kill_process(program, signal),
            Self::Own => kill_process_group(program, signal),
            Self::Tied { leader } => kill_process_group(Pid::from_child(leader), signal),
        };
    }
}

/// Kills the leader before it can kill the group, so the other processes continue.
impl Drop for StartedGroup {
    fn drop(&mut self) {
        if let Self::Tied { leader } = self {
            let _killed = leader.kill();
            let _reaped = leader.wait();
        }
    }
}
