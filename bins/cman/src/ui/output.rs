//! Writes to standard output and standard error.
//!
//! Standard output carries only data. If its reader closes it early, as `head` does, the command
//! ends silently with the exit status 0. Standard error carries messages for people, and a failure
//! to write one is ignored.

use super::json;
use cman_tool_support::Failure;
use cman_types::text::escape_control;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
};
use serde::Serialize;
use std::{
    io::{self, ErrorKind},
    os::fd::{AsFd, BorrowedFd},
    sync::OnceLock,
    time::Duration,
};

/// The name of this program, unless it was started as a classic tool, such as `cman_tool`.
pub(crate) const CMAN: &str = "cman";

static PROGRAM: OnceLock<&'static str> = OnceLock::new();

/// Sets the name that [`program`] returns. Only the first call has an effect.
pub(crate) fn set_program(name: &'static str) {
    PROGRAM.get_or_init(|| name);
}

/// The name that begins messages, and appears in the log of the daemon.
pub(crate) fn program() -> &'static str {
    PROGRAM.get().copied().unwrap_or(CMAN)
}

/// Prints data and flushes.
pub(crate) fn text(text: &(impl AsRef<[u8]> + ?Sized)) -> Result<(), Failure> {
    cman_tool_support::print(text).map_err(write_failure)
}

/// Prints a message for a person on standard error.
pub(crate) fn message(line: &str) {
    cman_tool_support::message(&escape_control(line));
}

/// Prints a message that begins with the name of the program.
pub(crate) fn remark(line: &str) {
    message(&format!("{}: {line}", program()));
}

/// Like [`remark`], but only queues the message, so that a slow reader cannot block the caller.
/// `background_log::flush` waits until the queue has been written.
pub(super) fn remark_in_background(line: &str) {
    cman_tool_support::background_log::write(format!("{}: {}", program(), escape_control(line)));
}

/// Prints one JSON object as a line and flushes.
pub(crate) fn json_line(object: &impl Serialize) -> Result<(), Failure> {
    text(&format!("{}\n", json::value(object)))
}

#[derive(Serialize)]
struct ErrorJson<'a> {
    error: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    advice: &'a str,
}

/// Reports an error: as JSON on standard output, otherwise as text on standard error.
pub(crate) fn failure(failure: &Failure, json: bool) {
    if failure.is_silent() {
        return;
    }
    if json {
        // If standard output is closed, the exit code must be enough.
        let _written = json_line(&ErrorJson { error: &failure.sentence, advice: &failure.advice });
    } else {
        remark(&failure.to_string());
    }
}

/// Waits until `source` is readable, or the time `at_most` has passed. If the reader of standard
/// output closes it meanwhile, returns a silent failure that ends the command.
pub(crate) fn wait_for(source: BorrowedFd<'_>, at_most: Option<Duration>) -> Result<(), Failure> {
    let timeout = at_most.and_then(|span| Timespec::try_from(span).ok());
    let out = io::stdout();
    // Without requested events the second entry still reports that the other end is closed.
    let mut fds = [
        PollFd::from_borrowed_fd(source, PollFlags::IN),
        PollFd::from_borrowed_fd(out.as_fd(), PollFlags::empty()),
    ];

    match poll(&mut fds, timeout.as_ref()) {
        Ok(_) | Err(Errno::INTR) => {}
        Err(error) => return Err(write_failure(error.into())),
    }

    let [_, out] = fds;
    if out.revents().intersects(PollFlags::ERR | PollFlags::HUP) {
        return Err(Failure::silent(0));
    }
    Ok(())
}

fn write_failure(error: io::Error) -> Failure {
    if error.kind() == ErrorKind::BrokenPipe {
        Failure::silent(0)
    } else {
        Failure::new(format!("Cannot write to standard output: {error}."), "")
    }
}
