//! Standard output carries data only; a reader that closes it early is no error. Standard error
//! carries messages, which may be lost.

use cman_cli::{Failure, spelling};
use cman_overview::troubles::escape_control;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
};
use serde_json::Value;
use std::{
    io::{self, ErrorKind, IsTerminal},
    os::fd::{AsFd, BorrowedFd},
    time::Duration,
};

/// Prints text and flushes.
pub(crate) fn text(text: &str) -> Result<(), Failure> {
    cman_cli::print(text).map_err(failed)
}

/// Prints a message for a person on standard error.
pub(crate) fn message(line: &str) {
    cman_cli::message(&escape_control(line));
}

/// Prints a message that begins with the name of the program.
pub(crate) fn remark(line: &str) {
    message(&format!("{}: {line}", spelling::program()));
}

/// Prints one JSON object as a line and flushes.
pub(crate) fn json_line(object: &Value) -> Result<(), Failure> {
    text(&format!("{object}\n"))
}

/// Reports an error: as JSON on standard output, otherwise as text on standard error.
pub(crate) fn failure(failure: &Failure, json: bool) {
    if failure.is_silent() {
        return;
    }
    if json {
        // If standard output is closed, the exit code must be enough.
        let _written = json_line(&failure.json());
    } else if spelling::is_classic() && failure.is_not_running && !io::stderr().is_terminal() {
        remark(NOT_RUNNING);
    } else {
        remark(&failure.to_string());
    }
}

/// The original text of the error without a daemon. `pcs` compares the whole output with it.
const NOT_RUNNING: &str = "Cannot open connection to cman, is it running ?";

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
