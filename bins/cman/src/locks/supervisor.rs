//! The supervisor: the process that `cman run` starts to be the parent of its command.
//!
//! No descendant of the command may outlive the lock that `cman run` holds. The supervisor is a
//! subreaper, so it adopts all orphans, and it exits only after the last of them. A socket, the
//! *link*, connects it to `cman run`. It signals the processes when it is ordered to, and kills
//! them all when the link closes, which also happens if `cman run` dies.
//!
//! If the command runs in a control group, the supervisor stays outside of it, and also finds
//! processes that have left the group, as those of `su -` do. If the command runs in a PID
//! namespace, the supervisor is process 1 there, whose exit kills all others. The command itself is
//! unfit to be process 1, which gets only those signals for which it has a handler, and which has
//! to reap orphans.

use super::{FORWARDED, cannot, wait_for};
use crate::ui::output;
use cman_io::{
    control_group::ControlGroup, inherited_fds, process_tree, sched, signal_queue::SignalQueue,
};
use cman_tool_support::{FAILED, Failure};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    process::{
        Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, set_child_subreaper,
        set_parent_process_death_signal, wait,
    },
};
use std::{
    env,
    ffi::OsString,
    io::{self, ErrorKind, Read, Write},
    os::{
        fd::AsFd,
        unix::{net::UnixStream, process::CommandExt},
    },
    process::{Command, ExitCode},
    time::Duration,
};

/// The name under which `cman run` starts this program.
pub(crate) const NAME: &str = "cman-supervisor";

/// How often the killing is repeated, to catch processes that were forked in the meantime.
const KILL_INTERVAL: Duration = Duration::from_millis(10);

/// The statuses of a shell for a command that it cannot start.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// A shell reports the death by a signal as this status plus the number of the signal.
const SIGNAL_STATUS_BASE: u8 = 128;

/// A message from `cman run`. On the link it takes two bytes: the variant, and the signal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Order {
    SignalCommand(Signal),
    SignalAll(Signal),
}

/// How the command has ended, with its exit status or the number of the signal. This is the only
/// message to `cman run`, and is encoded like an [`Order`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    Exited(u8),
    Killed(u8),
}

fn byte(number: i32) -> u8 {
    u8::try_from(number).unwrap_or(u8::MAX)
}

impl Order {
    pub(super) fn encode(self) -> [u8; 2] {
        match self {
            Self::SignalCommand(signal) => [0, byte(signal.as_raw())],
            Self::SignalAll(signal) => [1, byte(signal.as_raw())],
        }
    }

    fn decode([kind, number]: [u8; 2]) -> Option<Self> {
        let signal = Signal::from_named_raw(number.into())?;
        Some(if kind == 0 { Self::SignalCommand(signal) } else { Self::SignalAll(signal) })
    }
}

impl Ending {
    fn of(status: WaitStatus) -> Option<Self> {
        let killed = status.terminating_signal().map(byte).map(Self::Killed);
        status.exit_status().map(byte).map(Self::Exited).or(killed)
    }

    const fn encode(self) -> [u8; 2] {
        match self {
            Self::Exited(status) => [0, status],
            Self::Killed(signal) => [1, signal],
        }
    }

    pub(super) const fn decode([kind, number]: [u8; 2]) -> Self {
        if kind == 0 { Self::Exited(number) } else { Self::Killed(number) }
    }

    /// The status as a shell reports it.
    pub(super) const fn status(self) -> u8 {
        match self {
            Self::Exited(status) => status,
            Self::Killed(signal) => signal.saturating_add(SIGNAL_STATUS_BASE),
        }
    }
}

/// Runs the supervisor. Its arguments are the file descriptor of the link, the directory of the
/// control group (empty if there is none), and the command with its arguments.
pub(crate) fn main() -> ExitCode {
    let mut args = env::args_os().skip(1);
    let link = args.next().and_then(|number| inherited_fds::take(number.to_str()?.parse().ok()?));
    let group =
        args.next().filter(|path| !path.is_empty()).map(|path| ControlGroup::at(path.into()));
    let (Some(link), Some(program)) = (link.map(UnixStream::from), args.next()) else {
        output::remark("This command is only for internal use by `cman run`.");
        return ExitCode::FAILURE;
    };

    match start(&link, group.as_ref(), &program, args) {
        Ok(Some((command, children))) => supervise(&link, group.as_ref(), command, &children),
        Ok(None) => {}
        Err(failure) => {
            output::failure(&failure, false);
            report(&link, Ending::Exited(failure.status));
        }
    }
    ExitCode::SUCCESS
}

/// Starts the command, unless `cman run` has ended already. Returns its process id, and the queue
/// that receives SIGCHLD.
fn start(
    link: &UnixStream,
    group: Option<&ControlGroup>,
    program: &OsString,
    arguments: impl Iterator<Item = OsString>,
) -> Result<Option<(Pid, SignalQueue)>, Failure> {
    let children = become_supervisor(link).map_err(cannot("supervise the command"))?;
    if getpid().is_init()
        && let Err(error) = process_tree::mount_own_proc()
    {
        output::remark(&format!(
            "Cannot mount /proc: {error}. Its process ids will not match those that the command \
             sees."
        ));
    }

    // If `cman run` died before the parent death signal was set, no signal has come. So check the
    // link for a hangup. Reading would not show it, because unread orders may come first.
    let no_wait = Timespec::default();
    let mut hung_up = [PollFd::new(link, PollFlags::RDHUP)];
    if poll(&mut hung_up, Some(&no_wait)) != Ok(0) {
        return Ok(None);
    }

    let mut command = Command::new(program);
    if let Some(group) = group {
        group.enclose(&mut command).map_err(cannot(&format!("use {}", group.path().display())))?;
    }
    match process_tree::supervise(command.args(arguments)).spawn() {
        Ok(command) => Ok(Some((Pid::from_child(&command), children))),
        Err(error) => {
            let is_missing = error.kind() == ErrorKind::NotFound;
            let status = if is_missing { NOT_FOUND } else { NOT_EXECUTABLE };
            Err(Failure { status, ..cannot(&format!("run {}", program.display()))(error) })
        }
    }
}

/// Prepares this process for its role, and returns the queue that receives SIGCHLD.
///
/// The signals that `cman run` has blocked stay blocked here, so sending them to the whole process
/// group does not end the supervisor.
fn become_supervisor(link: &UnixStream) -> io::Result<SignalQueue> {
    // When `cman run` dies, all processes have to be killed. In a namespace, the death of this
    // process does that. Otherwise it has to do it itself, and must be woken if it was stopped.
    let signal = if getpid().is_init() { Signal::KILL } else { Signal::CONT };
    set_parent_process_death_signal(Some(signal))?;
    process_tree::require_descendants_visible()?;
    set_child_subreaper(Some(getpid()))?;
    rustix::thread::set_name(c"cman-supervisor")?;
    let _fails_without_privilege = sched::lock_memory();
    link.set_nonblocking(true)?;
    SignalQueue::new(&[Signal::CHILD])
}

fn report(mut link: &UnixStream, ending: Ending) {
    let _parent_has_ended = link.write(&ending.encode());
}

/// Reaps children and carries out orders until no child is left.
fn supervise(
    mut link: &UnixStream,
    group: Option<&ControlGroup>,
    command: Pid,
    children: &SignalQueue,
) {
    // This becomes `None` once the command has been reaped, because its id may then be reused.
    let mut command = Some(command);
    let mut order = [0; 2];
    loop {
        let _reaped_below = children.take();
        let (ending, is_any_left) = reap(command);
        if let Some(ending) = ending {
            command = None;
            report(link, ending);
        }
        if !is_any_left {
            return;
        }

        match link.read_exact(&mut order).map(|()| (Order::decode(order), command)) {
            Ok((Some(Order::SignalAll(signal)), _)) => process_tree::signal_descendants(signal),
            Ok((Some(Order::SignalCommand(signal)), Some(pid))) => drop(kill_process(pid, signal)),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                wait_for(&[link.as_fd(), children.as_fd()], None);
            }
            // The link is closed: `cman run` has died, or wants the job killed.
            Err(_) => {
                let _retried_next_round = group.map(ControlGroup::kill);
                process_tree::signal_descendants(Signal::KILL);
                wait_for(&[children.as_fd()], Some(KILL_INTERVAL));
            }
        }
    }
}

/// Collects the children that have ended. Returns the end of `command` if it is among them, and
/// whether any child is left.
fn reap(command: Option<Pid>) -> (Option<Ending>, bool) {
    let mut ending = None;
    loop {
        match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            // The command starts with Ctrl-Z ignored, but it may install a handler and then stop
            // itself. No shell knows of that, so nothing else would continue it.
            Ok(Some((_, status))) if status.stopping_signal() == Some(Signal::TSTP.as_raw()) => {
                process_tree::signal_descendants(Signal::CONT);
            }
            Ok(Some((pid, status))) if Some(pid) == command => ending = Ending::of(status),
            Ok(Some(_)) => {}
            // No further child has ended. `ECHILD` means that there are no children at all.
            result => return (ending, result.err() != Some(Errno::CHILD)),
        }
    }
}

/// Runs this program again as a child, and returns its status. `cman run` needs that if it is
/// process 1 of a container, because the timer that limits how long it holds a lock cannot kill
/// process 1.
pub(super) fn repeat_as_child() -> Result<u8, Failure> {
    process_tree::keep_exit_statuses();
    let mut again = Command::new("/proc/self/exe");
    again.arg0(output::CMAN).args(env::args_os().skip(1));
    let signals = SignalQueue::new(&[&FORWARDED[..], &[Signal::CHILD]].concat());
    let signals = signals.map_err(cannot("handle signals"))?;
    let child = process_tree::supervise(&mut again).spawn().map_err(cannot("start a process"))?;
    let child = Pid::from_child(&child);

    loop {
        let arrival = signals.take();
        let (ending, is_any_left) = reap(Some(child));
        if let Some(ending) = ending {
            return Ok(ending.status());
        }
        if !is_any_left {
            return Ok(FAILED);
        }
        match arrival {
            None => wait_for(&[signals.as_fd()], None),
            Some(arrival) if super::holding::is_forwarded(arrival) => {
                let _reaped_next = kill_process(child, arrival.signal);
            }
            Some(_) => {}
        }
    }
}
