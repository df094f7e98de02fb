//! Runs a program in a process group of its own, with a time limit, and captures one of its output
//! streams. Checks, OCF agents and tools such as `mount` are all run through this module.

mod survivors;

use cman_io::{clock, waker::Waker};
use cman_types::{
    Instant,
    secret::{HIDDEN, secrets_within},
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open},
};
use std::{
    fs,
    io::{self, PipeReader, Read},
    os::fd::AsFd,
    os::unix::process::{CommandExt, ExitStatusExt},
    process::{Command, Stdio},
    time::Duration,
};

/// The usual capacity of a pipe, so that a single read empties it.
const PIPE_BYTES: usize = 1 << 16;

/// Which output of a program is kept.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    Output,
    Errors,
}

/// How a program is run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunOptions<'a> {
    pub(crate) timeout: Duration,
    pub(crate) cancel: &'a Waker,
    pub(crate) stream: Stream,
    pub(crate) output_bytes_max: usize,
    /// Whether the rest of its process group may outlive a program that ends in time.
    pub(crate) starts_daemons: bool,
}

/// Why a program has no exit status.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("it cannot be run: {0}")]
    Spawn(io::Error),
    #[error("cannot wait for it: {0}")]
    Wait(#[from] io::Error),
    #[error("no result within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("it was interrupted")]
    Cancelled,
    #[error("signal {0}")]
    Signal(i32),
}

/// Returns the exit status and the beginning of the output.
pub(crate) fn run(command: &mut Command, options: RunOptions<'_>) -> (Result<i32, Error>, String) {
    let mut output = Vec::new();
    let status = execute(command, options, &mut output);
    let mut text = String::from_utf8_lossy(&output).into_owned();
    // Drop a truncated last word: it may be part of a secret, which `hide` would not recognize.
    if output.len() == options.output_bytes_max {
        text = text.trim_end_matches(|c: char| !c.is_whitespace()).to_owned() + "...";
    }
    (status, text)
}

/// Masks these secrets in a text, and also anything in it that looks like a password.
pub(crate) fn hide<'a>(text: &'a str, secrets: impl Iterator<Item = &'a str>) -> String {
    let mut secrets: Vec<_> = secrets.chain(secrets_within(text)).collect();
    // Replace the longest first, because one secret may contain another.
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, HIDDEN))
}

/// Runs the program, appends what it prints to `output`, and returns its exit status.
fn execute(
    command: &mut Command,
    options: RunOptions<'_>,
    output: &mut Vec<u8>,
) -> Result<i32, Error> {
    let deadline = clock::now() + options.timeout;
    // An earlier run of the same command may be stuck in the kernel. Do not add another one.
    let identity = survivors::identity(command);
    if !survivors::wait_for(&identity, deadline, options.cancel) {
        let is_late = clock::now() >= deadline;
        return Err(if is_late { Error::Timeout(options.timeout) } else { Error::Cancelled });
    }

    // `command` keeps the writing end open, so the reader never sees the end of the file, and is
    // readable only when there is output.
    let (reader, writer) = io::pipe().map_err(Error::Spawn)?;
    match options.stream {
        Stream::Output => command.stdout(writer).stderr(Stdio::null()),
        Stream::Errors => command.stdout(Stdio::null()).stderr(writer),
    };
    command.current_dir("/").stdin(Stdio::null()).process_group(0);
    let mut child = command.spawn().map_err(Error::Spawn)?;
    // This program is protected from the OOM killer, and the child must not inherit that.
    let _has_ended = fs::write(format!("/proc/{}/oom_score_adj", child.id()), "0");
    let pid = Pid::from_child(&child);

    let waited = wait(pid, deadline, options, &reader, output);
    // After a timeout or a cancellation, all descendants are killed, even those that have left the
    // process group.
    if waited.is_err() {
        survivors::kill(&identity, pid);
    }
    if waited.is_err() || !options.starts_daemons {
        // The child is not reaped yet, so no other group can have this number.
        let _is_empty = kill_process_group(pid, Signal::KILL);
    }
    if let Err(error) = waited {
        // Reap it in the background: a process that waits for a dead disk survives even SIGKILL.
        let _zombie = std::thread::Builder::new().spawn(move || child.wait());
        return Err(error);
    }

    let status = child.wait()?;
    if options.starts_daemons {
        // Close the writing end that `command` holds, so that only a daemon can still have it.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        discard_rest(reader)?;
    }
    status.code().ok_or_else(|| Error::Signal(status.signal().unwrap_or(0)))
}

/// Keeps draining the pipe, so that a daemon which has inherited it does not get SIGPIPE. The
/// reader has to be a separate process, because the daemon outlives this one.
fn discard_rest(reader: PipeReader) -> io::Result<()> {
    // `HUP` means that no process has the writing end any more.
    let mut fds = [PollFd::new(&reader, PollFlags::empty())];
    if poll(&mut fds, Some(&Timespec::default())).is_ok()
        && fds[0].revents().contains(PollFlags::HUP)
    {
        return Ok(());
    }

    let mut cat = Command::new("cat");
    cat.current_dir("/").stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
    let mut cat = cat.spawn()?;
    std::thread::Builder::new().spawn(move || cat.wait()).map(drop)
}

/// Collects the output of the process until it has ended.
fn wait(
    pid: Pid,
    deadline: Instant,
    options: RunOptions<'_>,
    mut reader: &PipeReader,
    output: &mut Vec<u8>,
) -> Result<(), Error> {
    let process = pidfd_open(pid, PidfdFlags::empty()).map_err(io::Error::from)?;
    let mut bytes = vec![0; PIPE_BYTES];
    loop {
        let fds = [process.as_fd(), options.cancel.as_fd(), reader.as_fd()];
        let mut fds = fds.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN));
        let left = deadline.since(clock::now()).try_into().map_err(io::Error::other)?;
        match poll(&mut fds, Some(&left)) {
            Err(Errno::INTR) => continue,
            result => result.map_err(io::Error::from)?,
        };
        let [has_ended, is_cancelled, has_output] = fds.map(|fd| !fd.revents().is_empty());

        if has_output {
            let count = reader.read(&mut bytes)?;
            output.extend(&bytes[..count.min(options.output_bytes_max - output.len())]);
        }

        if has_ended {
            return Ok(());
        } else if is_cancelled {
            return Err(Error::Cancelled);
        } else if clock::now() >= deadline {
            return Err(Error::Timeout(options.timeout));
        }
    }
}
