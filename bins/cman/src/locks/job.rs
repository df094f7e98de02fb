//! Starts a job, and follows and controls its processes on behalf of `cman run`.
//!
//! A *job* is the command of `cman run` with all its descendants. None of them may outlive the
//! lock, so the command is started by a *supervisor*: a second instance of this program, which
//! adopts all orphans. A socket pair links the two. `cman run` sends orders to signal the
//! processes, and the supervisor reports how the command has ended. When `cman run` closes the link
//! or dies, the supervisor kills the job. In case the supervisor dies too, the job normally has a
//! [`Containment`]: a control group or a PID namespace.

use super::{
    containment::Containment,
    job_mark::TOKEN_VARIABLE,
    supervisor::{self, Ending, Order},
};
use cman_io::{process_tree, signal_queue::SignalQueue};
use cman_types::text::one_line;
use rustix::{
    io::{FdFlags, fcntl_setfd},
    process::{Pid, Signal, kill_process},
};
use std::{
    ffi::OsString,
    io::{self, ErrorKind, Read, Write},
    net::Shutdown,
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd},
        unix::{net::UnixStream, process::CommandExt},
    },
    process::{Child, Command},
};

/// A command and its descendants. They are killed when this process ends.
#[derive(Debug)]
pub(super) struct Job {
    supervisor: Child,
    link: UnixStream,
    is_link_open: bool,
    /// Receives SIGCHLD, which announces the exit of the supervisor.
    children: SignalQueue,
    containment: Containment,
    /// How the command itself has ended.
    pub(super) ending: Option<Ending>,
}

/// Whether a job still has processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Progress {
    Running,
    /// No process is left.
    Ended,
    /// The supervisor was killed, and without a containment other processes may have survived.
    Unknown,
}

impl Job {
    /// Starts the supervisor, which starts `command`. `token` is the fencing token of the lock, a
    /// number that is greater for each new holder. The command gets it in its environment.
    pub(super) fn start(
        command: &[OsString],
        token: u64,
        containment: Containment,
    ) -> io::Result<Self> {
        let (link, other_end) = UnixStream::pair()?;
        link.set_nonblocking(true)?;
        // Clearing close-on-exec lets the supervisor inherit its end.
        fcntl_setfd(&other_end, FdFlags::empty())?;
        let children = SignalQueue::new(&[Signal::CHILD])?;

        // This path also works after an upgrade has replaced the file.
        let mut supervisor = Command::new("/proc/self/exe");
        supervisor.arg0(supervisor::NAME).arg(other_end.as_raw_fd().to_string());
        // The next argument is the directory of the control group, or empty if there is none.
        match &containment {
            Containment::Group(job_group) => supervisor.arg(job_group.group.path()),
            // In a PID namespace, systemctl cannot see the process of systemd, and therefore
            // refuses its private socket. It has to use D-Bus.
            Containment::Namespace => supervisor.arg("").env("SYSTEMCTL_FORCE_BUS", "1"),
            Containment::SupervisorOnly => supervisor.arg(""),
        };
        let supervisor = supervisor.args(command).env(TOKEN_VARIABLE, token.to_string()).spawn()?;
        Ok(Self { supervisor, link, is_link_open: true, children, containment, ending: None })
    }

    /// The name and the id of each process that runs.
    pub(super) fn processes(&self) -> Vec<String> {
        let describe = |pid: Pid| {
            Some(format!("{} ({})", one_line(&process_tree::name_of(pid)?), pid.as_raw_pid()))
        };
        let all = process_tree::descendants(Pid::from_child(&self.supervisor));
        all.into_iter().filter_map(describe).collect()
    }

    pub(super) fn order(&self, order: Order) {
        let _supervisor_has_ended = (&self.link).write(&order.encode());
    }

    /// Kills all processes, also if the supervisor is stopped.
    pub(super) fn kill(&self) {
        // The supervisor kills the job when it finds the link closed, so it only needs to be woken.
        // In a namespace it is process 1, and killing it kills all others.
        let has_namespace = matches!(self.containment, Containment::Namespace);
        let signal = if has_namespace { Signal::KILL } else { Signal::CONT };
        let _supervisor_has_ended = self.link.shutdown(Shutdown::Write);
        let _supervisor_has_ended = kill_process(Pid::from_child(&self.supervisor), signal);
    }

    /// Reads the reports of the supervisor, and tells whether any process is left. Never blocks.
    pub(super) fn progress(&mut self) -> Progress {
        // A helper process kills the control group if `cman run` dies. Replace it if it was killed.
        if let Containment::Group(group) = &mut self.containment {
            group.keep_guarded();
        }

        let mut report = [0; 2];
        while self.is_link_open {
            match self.link.read_exact(&mut report) {
                Ok(()) => self.ending = Some(Ending::decode(report)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Progress::Running,
                Err(_) => self.is_link_open = false,
            }
        }

        // The link closes as soon as the supervisor begins to exit. The kernel may still be
        // removing the processes of its namespace then, so the job has not ended until the
        // supervisor has an exit status.
        let _examined_below = self.children.take();
        match (self.supervisor.try_wait(), &self.containment) {
            (Ok(None), _) => Progress::Running,
            (_, Containment::Group(group)) if !group.kill_and_check_empty() => Progress::Running,
            (Ok(_), Containment::Group(_) | Containment::Namespace) => Progress::Ended,
            // A supervisor exits by itself only after its last descendant. It has no exit code if
            // it was killed.
            (Ok(Some(status)), _) if status.code().is_some() => Progress::Ended,
            _ => Progress::Unknown,
        }
    }
}

/// Readable when [`Job::progress`] has news.
impl AsFd for Job {
    fn as_fd(&self) -> BorrowedFd<'_> {
        if self.is_link_open { self.link.as_fd() } else { self.children.as_fd() }
    }
}
