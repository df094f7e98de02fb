//! The output of a starting daemon on stderr.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    io::Read,
    process::ChildStderr,
    thread,
    time::{Duration, Instant},
};

/// More than one line. Longer output takes several calls.
const READ_BYTES: usize = 4096;

/// Begins the line that a daemon prints if it ends although its start succeeded. Other messages
/// begin with a time or a level.
const EXIT_REASON: &str = "ended: ";

/// The pipe from the stderr of a daemon.
#[derive(Debug)]
pub(super) struct DaemonOutput {
    /// `None` if the daemon has closed it.
    pipe: Option<ChildStderr>,
    /// The start of a line whose end has not arrived.
    partial: Vec<u8>,
    exit_reason: Option<String>,
}

impl DaemonOutput {
    pub(super) const fn new(pipe: Option<ChildStderr>) -> Self {
        Self { pipe, partial: Vec::new(), exit_reason: None }
    }

    /// Returns the messages that the daemon has printed. Waits for output for `limit` at most.
    pub(super) fn lines(&mut self, limit: Duration) -> Vec<String> {
        if self.pipe.is_none() {
            thread::sleep(limit);
        }
        let mut limit = limit;
        while self.read(limit) {
            limit = Duration::ZERO;
        }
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

    /// Returns whether there was output. Waits for it for `limit` at most.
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
            _ => {
                self.pipe = None;
                false
            }
        }
    }
}
