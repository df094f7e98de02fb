//! Whether this process runs in the foreground of a terminal.

use rustix::termios::tcgetpgrp;
use std::os::fd::AsFd;

/// Whether the process group of this process is the foreground group of `terminal`.
///
/// Returns `None` if it is not the controlling terminal, or if its foreground group is outside the
/// PID namespace of this process.
#[must_use]
pub fn is_in_foreground(terminal: impl AsFd) -> Option<bool> {
    let foreground = tcgetpgrp(terminal).ok()?;
    // After `nsenter --pid` the own group has the id 0, which rustix's `getpgrp` cannot return.
    // SAFETY: getpgrp(2) takes no arguments and cannot fail.
    let own = unsafe { libc::getpgrp() };
    Some(foreground.as_raw_pid() == own)
}
