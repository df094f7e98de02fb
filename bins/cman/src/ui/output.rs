//! Standard output carries data only; a reader that closes it early is no error. Standard error
//! carries messages, which may be lost.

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

/// The name of this program, unless it was started under a classic one.
pub(crate) const CMAN: &str = "cman";

static PROGRAM: OnceLock<&'static str> = OnceLock::new();

/// Sets the name of this process. The first call counts.
pub(crate) fn set_program(name: &'static str) {
    PROGRAM.get_or_init(|| name);
}

/// The name that begins messages, and appears in the log of the daemon.
pub(crate) fn program() -> &'static str {
    PROGRAM.get().copied().unwrap_or(CMAN)
}

/// Prints data and flushes.
pub(crate) fn text(text: &(impl AsRef<[u8]> + ?Sized)) -> Result<(), Failure> {
    cman_tool_support::print(text).map_err(failed)
}

/// Prints a message for a person on standard error.
pub(crate) fn message(line: &str) {
    cman_tool_support::message(&escape_control(line));
}

/// Prints a message that begins with the name of the program.
pub(crate) fn remark(line: &str) {
    message(&format!("{}: {line}", program()));
}

/// The same without waiting for the reader. `background_log::flush` waits.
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

/// Waits until `source` is readable, at most `at_most`.
///
/// # Errors
/// A silent failure when the reader has closed standard output.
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
        Err(error) => return Err(failed(error.into())),
    }
    let [_, out] = fds;
    if out.revents().intersects(PollFlags::ERR | PollFlags::HUP) {
        return Err(Failure::silent(0));
    }
    Ok(())
}

fn failed(error: io::Error) -> Failure {
    if error.kind() == ErrorKind::BrokenPipe {
        Failure::silent(0)
    } else {
        Failure::new(format!("Cannot write to standard output: {error}."), "")
    }
}
