//! Runs a program in a process group of its own, with a time limit, and captures one of its output
//! streams. Checks, OCF agents and tools such as `mount` are all run through this module.

mod survivors;

use cman_io::{
    child::{Capture, Group, Running, Waited},
    clock,
    waker::Waker,
};
use cman_types::secret::{HIDDEN, secrets_within};
use rustix::process::Signal;
use std::{
    fs,
    io::{self, PipeReader},
    os::fd::AsFd,
    os::unix::process::ExitStatusExt,
    process::{Command, Stdio},
    time::Duration,
};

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

/// Runs the program, stores what it prints in `output`, and returns its exit status.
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

    let capture = match options.stream {
        Stream::Output => Capture::Output(options.output_bytes_max),
        Stream::Errors => Capture::Errors(options.output_bytes_max),
    };
    command.current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut running = Running::start(command, Group::Own, capture).map_err(Error::Spawn)?;
    // This program is protected from the OOM killer, and the child must not inherit that.
    let _has_ended = fs::write(format!("/proc/{}/oom_score_adj", running.pid().as_raw_pid()), "0");

    let waited = running.wait(deadline.since(clock::now()), Some(options.cancel.as_fd()));
    *output = running.take_output().bytes;
    let failure = match waited {
        Ok(Waited::Exited) => None,
        Ok(Waited::TimedOut) => Some(Error::Timeout(options.timeout)),
        Ok(Waited::Cancelled) => Some(Error::Cancelled),
        Err(error) => Some(Error::Wait(error)),
    };
    if let Some(error) = failure {
        // This kills all descendants, even those that have left the process group. Dropping
        // `running` then kills the group, and does not wait for a process that hangs on a disk.
        survivors::kill(&identity, running.pid());
        return Err(error);
    }

    if !options.starts_daemons {
        running.signal(Signal::KILL);
    }
    let status = running.reap()?;
    if options.starts_daemons
        && let Some(pipe) = running.take_open_pipe()
    {
        discard_rest(pipe)?;
    }
    status.code().ok_or_else(|| Error::Signal(status.signal().unwrap_or(0)))
}

/// Keeps draining the pipe, so that a daemon which has inherited it does not get SIGPIPE. The
/// reader has to be a separate process, because the daemon outlives this one.
fn discard_rest(reader: PipeReader) -> io::Result<()> {
    let mut cat = Command::new("cat");
    cat.current_dir("/").stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
    let mut cat = cat.spawn()?;
    std::thread::Builder::new().spawn(move || cat.wait()).map(drop)
}
