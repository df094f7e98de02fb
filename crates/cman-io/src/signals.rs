//! Blocks signals for a moment, or ignores those with which terminals and service managers end
//! programs.

use std::mem;

/// Runs `action` while all signals are blocked in this thread. Signals that arrive meanwhile are
/// delivered afterwards. Threads that `action` starts keep them blocked.
///
/// Signal handlers must be installed in this way, while no other thread accepts signals.
/// `signal-hook`, which tokio uses too, installs a handler before it records what the handler has
/// to do, and loses a signal that arrives in between. systemd sends only one, and may send it right
/// after the start.
pub fn while_blocked<T>(action: impl FnOnce() -> T) -> T {
    let mut all = empty_set();
    // SAFETY: needed because no safe wrapper exists. The pointer is valid during the call.
    unsafe { libc::sigfillset(&raw mut all) };
    let before = change_mask(libc::SIG_BLOCK, &all);
    let result = action();
    change_mask(libc::SIG_SETMASK, &before);
    result
}

/// Changes which signals are blocked in this thread. Returns those that were blocked before.
pub(crate) fn change_mask(how: libc::c_int, set: &libc::sigset_t) -> libc::sigset_t {
    let mut before = empty_set();
    // SAFETY: needed because no safe wrapper exists. The pointers are valid during the call, which
    // only fails for an invalid `how`.
    unsafe { libc::pthread_sigmask(how, set, &raw mut before) };
    before
}

pub(crate) const fn empty_set() -> libc::sigset_t {
    // SAFETY: needed because the type is opaque. On Linux, zeros are the empty set.
    unsafe { mem::zeroed() }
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
