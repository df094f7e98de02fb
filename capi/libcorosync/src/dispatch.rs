//! Implements `cpg_dispatch`, `quorum_dispatch` and the like, which pass the daemon's events to the
//! program's callbacks.
//!
//! A program may cancel a thread that waits here. That is safe only if no Rust function on its
//! stack owns anything. So the work is done in [`step`], which returns before each wait.

use crate::{
    connection::Received,
    error::{Error, OK, Result},
    guard::{guarded, wait_cancellably},
    handle::Library,
};
use std::{ffi::c_int, os::fd::RawFd};

/// How long a thread waits before it checks whether its handle still exists: another thread may
/// finalize it at any time.
const CHECK_INTERVAL_MS: c_int = 1000;

/// `cs_dispatch_flags_t`, whose values are 1 to 4 in this order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mode {
    /// Waits for one event.
    One,
    /// Handles all waiting events.
    All,
    /// Handles events until the handle is finalized.
    Blocking,
    /// Handles one event if one waits.
    OneNonblocking,
}

/// The next action of a dispatch. It owns nothing.
#[derive(Clone, Copy)]
enum Step {
    Return(c_int),
    Wait(RawFd),
}

/// Dispatches events as `flags` demand, and returns a `cs_error_t`.
pub(crate) fn dispatch<L: Library>(id: u64, flags: c_int) -> c_int {
    loop {
        match step::<L>(id, flags) {
            Step::Return(result) => return result,
            Step::Wait(fd) => wait_cancellably(fd, libc::POLLIN, CHECK_INTERVAL_MS),
        };
    }
}

/// Handles waiting events. Never inlined, because the thread may end in the frame of the caller.
#[inline(never)]
fn step<L: Library>(id: u64, flags: c_int) -> Step {
    let handled = guarded(|| {
        let mode = match flags {
            1 => Mode::One,
            2 => Mode::All,
            3 => Mode::Blocking,
            4 => Mode::OneNonblocking,
            _ => return Err(Error::INVALID_PARAM),
        };
        handle_waiting::<L>(id, mode)
    });
    handled.unwrap_or_else(|error| Step::Return(error.0))
}

fn handle_waiting<L: Library>(id: u64, mode: Mode) -> Result<Step> {
    let handle = L::table().find(id)?;
    loop {
        match handle.library.receive(&handle.connection) {
            Ok(Received::Message(message)) => handle.library.deliver(id, message),
            Ok(Received::ClosedByProgram) => return Ok(Step::Return(OK)),
            Ok(Received::Nothing) => {
                return match mode {
                    Mode::One | Mode::Blocking => Ok(Step::Wait(handle.connection.fd())),
                    Mode::All => Ok(Step::Return(OK)),
                    Mode::OneNonblocking => Err(Error::TRY_AGAIN),
                };
            }
            // Another thread has finalized the handle.
            Err(_) if handle.is_finalized() => return Err(Error::BAD_HANDLE),
            Err(error) => return Err(error),
        }
        // The callback may have finalized the handle.
        if handle.is_finalized() {
            return Err(Error::BAD_HANDLE);
        }
        if matches!(mode, Mode::One | Mode::OneNonblocking) {
            return Ok(Step::Return(OK));
        }
    }
}
