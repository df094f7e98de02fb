//! Signals of terminals and service managers.

use std::{mem, ptr};

/// Runs `action` while all signals are blocked in this thread. Signals that arrive meanwhile are
/// delivered afterwards. Threads that `action` starts keep them blocked.
///
/// Signal handlers must be installed in this way, while no other thread accepts signals.
/// `signal-hook`, which tokio uses too, installs a handler before it records what the handler has
/// to do, and loses a signal that arrives in between. systemd sends only one, and may send it right
/// after the start.
pub fn while_blocked<T>(action: impl FnOnce() -> T) -> T {
    // SAFETY: needed because the type is opaque. On Linux, zeros are the empty set.
    let [mut all, mut before]: [libc::sigset_t; 2] = unsafe { mem::zeroed() };
    // SAFETY: needed because no safe wrapper exists. The pointer is valid during the call.
    unsafe { libc::sigfillset(&raw mut all) };
    // SAFETY: needed because no safe wrapper exists. The pointers are valid during the call, which
    // only fails for an invalid `how`.
    unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const all, &raw mut before) };
    let result = action();
    // SAFETY: needed because no safe wrapper exists. The pointer is valid during the call.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const before, ptr::null_mut()) };
    result
}

/// Ignores the signals by which terminals and service managers end programs. For a process that
/// ends by itself, right after the one that it serves.
pub fn ignore_requests_to_end() {
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGABRT, libc::SIGTERM] {
        // SAFETY: needed because no safe wrapper exists. No handler is installed, and the call only
        // fails for signals that do not exist.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}
