//! Reads the standard error of a daemon that `cman start` has started, without blocking.
//!
//! The output has two kinds of lines: log messages, which are shown to the operator, and at most
//! one line with the reason why the daemon exited right after a successful start.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    io::Read,
    process::ChildStderr,
    thread,
    time::{Duration, Instant},
};

const READ_BYTES: usize = 4096;

/// The prefix of the line with the exit reason. Log messages begin with a time or a level instead.
const EXIT_REASON: &str = "ended: ";

/// The pipe from the stderr of a daemon.
#[derive(Debug)]
pub(super) struct DaemonOutput {
    /// `None` if the daemon has closed it.
    pipe: Option<ChildStderr>,
    /// Output that has not been returned yet. Between calls, that is the start of an unfinished
    /// line.
    partial: Vec<u8>,
    exit_reason: Option<String>,
}

impl DaemonOutput {
    pub(super) const fn new(pipe: Option<ChildStderr>) -> Self {
        Self { pipe, partial: Vec::new(), exit_reason: None }
    }

    /// Returns the complete log messages that have arrived, and stores the exit reason if it is
    /// among the lines. Waits up to `limit` for the first output.
    pub(super) fn lines(&mut self, limit: Duration) -> Vec<String> {
        // Callers poll in a loop, which would spin if this returned at once for a closed pipe.
        if self.pipe.is_none() {
            thread::sleep(limit);
        }
        let mut limit = limit;
        while self.read(limit) {
            limit = Duration::ZERO;
        }

        // An unfinished line stays in the buffer, unless the pipe is closed.
        let end = match &self.pipe {
            Some(_) => self.partial.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1),
            None => self.partial.len(),
        };
        let complete: Vec<u8> = self.partial.drain(..end).collect();

        let mut messages = Vec::new();
        for line in String::from_utf8_lossy(&complete).lines() {
            match line.strip_prefix(EXIT_REASON) {
                Some(reason) => self.exit_reason = Some(reason.to_owned()),
                None => messages.push(line.to_owned()),
            }
        }
        messages
    }

    /// Returns why the daemon ended after its start. Waits for `limit` at most.
    pub(super) fn exit_reason(&mut self, limit: Duration) -> Option<String> {
        let end = Instant::now() + limit;
        loop {
            let left = end.saturating_duration_since(Instant::now());
            let _startup_messages = self.lines(left);
            if self.exit_reason.is_some() || self.pipe.is_none() || left.is_zero() {
                return self.exit_reason.take();
            }
        }
    }

    /// Appends available output to the buffer, and returns whether there was any. Waits up to
    /// `limit`.
    fn read(&mut self, limit: Duration) -> bool {
        let Some(pipe) = &mut self.pipe else { return false };
        let limit = Timespec::try_from(limit).ok();
        let mut fds = [PollFd::new(pipe, PollFlags::IN)];
        if !matches!(poll(&mut fds, limit.as_ref()), Ok(1..)) {
            return false;
        }

        let mut buffer = [0; READ_BYTES];
        match pipe.read(&mut buffer) {
            Ok(count @ 1..) => {
                self.partial.extend(buffer.iter().take(count));
                true
            }
            // The daemon has closed the pipe, or it cannot be read.
            _ => {
                self.pipe = None;
                false
            }
        }
    }
}
