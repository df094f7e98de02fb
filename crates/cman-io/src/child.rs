//! Runs a program that may hang, print without end, or leave other processes behind.
//!
//! [`run`] runs a program with a time limit. A caller that has to act while the program runs, or
//! that ends it in its own way, uses [`Running`], on which that function is built.
//!
//! Nothing here waits for the end of the output, because a process that the program has left behind
//! may keep the pipe open for ever.

mod files;
mod group;

pub use files::{OutputFile, input_file};
pub use group::Group;

use crate::clock;
use group::StartedGroup;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::{Errno, ioctl_fionread},
    process::{Pid, PidfdFlags, Signal, WaitOptions, pidfd_open, waitpid},
};
use std::{
    io::{self, PipeReader, Read},
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

/// How long a killed program may take to end. Even SIGKILL does not end a process that waits for a
/// dead disk, so such a process is left behind.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// Which streams of a program are collected, and how many bytes are kept. The rest is read and
/// dropped, so that the program never blocks. Other streams stay as the command has them.
#[derive(Clone, Copy, Debug)]
pub enum Capture {
    /// Neither stream.
    Nothing,
    /// Standard output.
    Output(usize),
    /// Standard error.
    Errors(usize),
    /// Both streams, in the order in which they were written.
    Both(usize),
}

/// The beginning of what a program has printed.
#[derive(Default, Debug)]
pub struct Output {
    /// What was kept.
    pub bytes: Vec<u8>,
    /// Whether the program has printed more than that.
    pub is_cut: bool,
}

/// The result of [`run`].
#[derive(Debug)]
pub struct Finished {
    /// `None` if the program was killed because it exceeded its time limit.
    pub status: Option<ExitStatus>,
    /// What it has printed until then.
    pub output: Output,
}

/// Runs a program. If it exceeds `timeout`, kills it together with its group. If it exits in time,
/// the processes that it has started continue.
pub fn run(
    command: &mut Command,
    group: Group,
    capture: Capture,
    timeout: Duration,
) -> io::Result<Finished> {
    let mut running = Running::start(command, group, capture)?;
    let status = if running.wait(timeout, None)? == Waited::Exited {
        Some(running.reap()?)
    } else {
        running.kill()?;
        None
    };
    Ok(Finished { status, output: running.take_output() })
}

/// Why [`Running::wait`] has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Waited {
    /// The program has exited.
    Exited,
    /// The time is over, and the program still runs.
    TimedOut,
    /// The descriptor `cancel` is readable, and the program still runs.
    Cancelled,
}

/// A program that has been started. Dropping it before it has been reaped kills its group, without
/// waiting.
#[derive(Debug)]
pub struct Running {
    child: Child,
    is_reaped: bool,
    /// Becomes readable when the program exits.
    exit: OwnedFd,
    group: StartedGroup,
    /// `None` if nothing is captured, or if no process has the writing end any more.
    pipe: Option<PipeReader>,
    output: Output,
    output_bytes_max: usize,
}

impl Running {
    /// Starts a program. The caller chooses its standard input in `command`.
    pub fn start(command: &mut Command, group: Group, capture: Capture) -> io::Result<Self> {
        let group = StartedGroup::prepare(group, command)?;
        let (mut child, pipe) = spawn(command, capture)?;

        let pid = Pid::from_child(&child);
        let exit = pidfd_open(pid, PidfdFlags::empty()).inspect_err(|_| {
            // A program that cannot be watched could run for ever.
            group.signal(pid, Signal::KILL);
            reap_later(&mut child);
        })?;

        let output_bytes_max = match capture {
            Capture::Nothing => 0,
            Capture::Output(max) | Capture::Errors(max) | Capture::Both(max) => max,
        };
        let output = Output::default();
        Ok(Self { child, is_reaped: false, exit, group, pipe, output, output_bytes_max })
    }

    /// The id of the program's process.
    #[must_use]
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Collects output until the program exits, `timeout` has passed, or `cancel` is readable.
    /// This kills nothing, and may be called again.
    pub fn wait(
        &mut self,
        timeout: Duration,
        cancel: Option<BorrowedFd<'_>>,
    ) -> io::Result<Waited> {
        let deadline = clock::now() + timeout;
        loop {
            let pipe = self.pipe.as_ref().map(AsFd::as_fd);
            // The kernel examines the descriptors in this order. So an exit is seen even if it
            // comes together with the cancellation, and the last output is seen with the exit.
            let descriptors = [cancel, Some(self.exit.as_fd()), pipe];
            let [cancellation, exit, pipe] = events(descriptors, deadline.since(clock::now()))?;

            self.collect_output()?;
            if pipe.contains(PollFlags::HUP) {
                self.pipe = None;
            }

            if !exit.is_empty() {
                return Ok(Waited::Exited);
            } else if !cancellation.is_empty() {
                return Ok(Waited::Cancelled);
            } else if clock::now() >= deadline {
                return Ok(Waited::TimedOut);
            }
        }
    }

    /// Reads only what is in the pipe now, so that a program which prints without end cannot
    /// outlast its time limit.
    fn collect_output(&mut self) -> io::Result<()> {
        let Some(pipe) = &self.pipe else { return Ok(()) };
        let bytes = &mut self.output.bytes;
        pipe.take(ioctl_fionread(pipe)?).read_to_end(bytes)?;
        self.output.is_cut |= bytes.len() > self.output_bytes_max;
        bytes.truncate(self.output_bytes_max);
        Ok(())
    }

    /// Sends a signal to the program and its group. This has no effect after [`Self::reap`],
    /// because their ids may then belong to other processes.
    pub fn signal(&self, signal: Signal) {
        if !self.is_reaped {
            self.group.signal(self.pid(), signal);
        }
    }

    /// Kills the program and its group, and waits a short time for the program to end.
    pub fn kill(&mut self) -> io::Result<()> {
        self.signal(Signal::KILL);
        self.wait(KILL_TIMEOUT, None).map(drop)
    }

    /// Returns the exit status. Call this only after [`Waited::Exited`], or it blocks.
    pub fn reap(&mut self) -> io::Result<ExitStatus> {
        self.is_reaped = true;
        self.child.wait()
    }

    /// Takes what has been collected.
    pub fn take_output(&mut self) -> Output {
        std::mem::take(&mut self.output)
    }

    /// Takes the pipe, if a process still has its writing end. Unless somebody keeps reading it,
    /// that process gets SIGPIPE when it prints.
    pub const fn take_open_pipe(&mut self) -> Option<PipeReader> {
        self.pipe.take()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.is_reaped {
            self.signal(Signal::KILL);
            reap_later(&mut self.child);
        }
    }
}

/// Starts the program, and returns it with the pipe of the captured streams.
fn spawn(command: &mut Command, capture: Capture) -> io::Result<(Child, Option<PipeReader>)> {
    let has_output = matches!(capture, Capture::Output(_) | Capture::Both(_));
    let has_errors = matches!(capture, Capture::Errors(_) | Capture::Both(_));
    if !has_output && !has_errors {
        return Ok((command.spawn()?, None));
    }

    let (reader, writer) = io::pipe()?;
    if has_output {
        command.stdout(writer.try_clone()?);
    }
    if has_errors {
        command.stderr(writer);
    }
    let child = command.spawn();

    // `command` has copies of the writing end, which would keep the pipe open.
    if has_output {
        command.stdout(Stdio::null());
    }
    if has_errors {
        command.stderr(Stdio::null());
    }
    Ok((child?, Some(reader)))
}

/// Reaps a killed child without blocking the caller, because it may take for ever to end.
fn reap_later(child: &mut Child) {
    if matches!(child.try_wait(), Ok(None)) {
        let pid = Pid::from_child(child);
        let reap = move || rustix::io::retry_on_intr(|| waitpid(Some(pid), WaitOptions::empty()));
        let _remains_a_zombie = thread::Builder::new().spawn(reap);
    }
}

/// Waits until one of the descriptors is readable or closed, and returns the events of each. There
/// are none after `timeout`, or after a signal.
fn events<const N: usize>(
    descriptors: [Option<BorrowedFd<'_>>; N],
    timeout: Duration,
) -> io::Result<[PollFlags; N]> {
    let present = descriptors.into_iter().flatten();
    let mut polled: Vec<_> =
        present.map(|descriptor| PollFd::from_borrowed_fd(descriptor, PollFlags::IN)).collect();
    let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
    match poll(&mut polled, Some(&timeout)) {
        Ok(_) | Err(Errno::INTR) => {}
        Err(error) => return Err(error.into()),
    }

    let mut results = polled.iter().map(PollFd::revents);
    Ok(descriptors
        .map(|descriptor| descriptor.and_then(|_| results.next()).unwrap_or(PollFlags::empty())))
}

#[cfg(test)]
mod tests;
