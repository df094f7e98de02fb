//! The parent of a command of `cman run`, and of all its orphans. It ends after the last of them.
//!
//! It is a subreaper outside of the control group of the job, so it also finds and kills processes
//! that have left the group, as those of `su -` do. In a PID namespace it is the first process,
//! whose end kills all others. The command cannot take that place: process 1 gets no signal without
//! a handler, and has to reap orphans.

use super::{FORWARDED, cannot, wait_for};
use crate::ui::output;
use cman_io::{
    control_group::ControlGroup, inherited_fds, process_tree, sched, signal_queue::SignalQueue,
};
use cman_tool_support::{FAILED, Failure};
use rustix::{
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

/// How often processes are killed that began while the others were killed.
const KILL_INTERVAL: Duration = Duration::from_millis(10);

/// The statuses of a shell for a command that it cannot start.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// A message of `cman run`. The end of the messages means that all processes are to be killed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Order {
    SignalCommand(Signal),
    SignalAll(Signal),
}

/// How a command has ended: the only message to `cman run`.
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
            Self::Killed(signal) => signal.saturating_add(128),
        }
    }
}

/// The arguments are the number of the socket to `cman run`, the directory of the control group or
/// an empty word, and the command.
pub(crate) fn main() -> ExitCode {
    let mut args = env::args_os().skip(1);
    let link = args.next().and_then(|number| inherited_fds::take(number.to_str()?.parse().ok()?));
    let group = args.next().filter(|it| !it.is_empty()).map(|it| ControlGroup::at(it.into()));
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

/// Starts the command, unless `cman run` has ended already.
fn start(
    link: &UnixStream,
    group: Option<&ControlGroup>,
    program: &OsString,
    arguments: impl Iterator<Item = OsString>,
) -> Result<Option<(Pid, SignalQueue)>, Failure> {
    let children = adopt_all(link).map_err(cannot("supervise the command"))?;
    if getpid().is_init()
        && let Err(error) = process_tree::mount_own_proc()
    {
        output::remark(&format!(
            "Cannot mount /proc: {error}. Its process ids will not match those that the command \
             sees."
        ));
    }
    // An earlier end of the parent has caused no signal. Its last orders may precede the end.
    let mut hung_up = [rustix::event::PollFd::new(link, rustix::event::PollFlags::RDHUP)];
    if rustix::event::poll(&mut hung_up, Some(&rustix::event::Timespec::default())) != Ok(0) {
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

/// The signals of `cman run` stay blocked here, so those for its process group do nothing.
fn adopt_all(link: &UnixStream) -> io::Result<SignalQueue> {
    // Without a namespace this process has to kill the others, also if it was stopped.
    let signal = if getpid().is_init() { Signal::KILL } else { Signal::CONT };
    set_parent_process_death_signal(Some(signal))?;
    process_tree::require_descendants_visible()?;
    set_child_subreaper(Some(getpid()))?;
    rustix::thread::set_name(c"cman-supervisor")?;
    let _needs_privilege = sched::lock_memory();
    link.set_nonblocking(true)?;
    SignalQueue::new(&[Signal::CHILD])
}

fn report(mut link: &UnixStream, ending: Ending) {
    let _parent_has_ended = link.write(&ending.encode());
}

fn supervise(
    mut link: &UnixStream,
    group: Option<&ControlGroup>,
    command: Pid,
    children: &SignalQueue,
) {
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
            Ok((Some(Order::SignalCommand(signal)), Some(it))) => drop(kill_process(it, signal)),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                wait_for(&[link.as_fd(), children.as_fd()], None);
            }
            Err(_) => {
                let _repeated = group.map(ControlGroup::kill);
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
            // A program that handles Ctrl-Z by itself stops, and no shell would continue it.
            Ok(Some((_, status))) if status.stopping_signal() == Some(Signal::TSTP.as_raw()) => {
                process_tree::signal_descendants(Signal::CONT);
            }
            Ok(Some((pid, status))) if Some(pid) == command => ending = Ending::of(status),
            Ok(Some(_)) => {}
            result => return (ending, result.err() != Some(Errno::CHILD)),
        }
    }
}

/// Runs this program again as a child, and returns its status. The first process of a container
/// needs that, because no timer can kill it.
pub(super) fn repeat_as_child() -> Result<u8, Failure> {
    process_tree::keep_exit_statuses();
    let mut again = Command::new("/proc/self/exe");
    again.arg0(output::CMAN).args(env::args_os().skip(1));
    let signals = SignalQueue::new(&[&FORWARDED[..], &[Signal::CHILD]].concat());
    let signals = signals.map_err(cannot("handle signals"))?;
    let child = process_tree::supervise(&mut again).spawn().map_err(cannot("start a process"))?;
    let child = Pid::from_child(&child);
    loop {
        match (signals.take(), reap(Some(child))) {
            (_, (Some(ending), _)) => return Ok(ending.status()),
            (_, (None, false)) => return Ok(FAILED),
            (None, _) => wait_for(&[signals.as_fd()], None),
            (Some(arrival), _) if super::holding::is_forwarded(arrival) => {
                let _reaped_next = kill_process(child, arrival.signal);
            }
            (Some(_), _) => {}
        }
    }
}
