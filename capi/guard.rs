//! Keeps panics from the program, and keeps its threads from ending in Rust code, for both C
//! libraries.

use crate::error::{PANIC, Result};
use std::{
    ffi::c_int,
    panic::{AssertUnwindSafe, catch_unwind},
    ptr,
    sync::{Mutex, MutexGuard, Once, PoisonError},
};

/// `PTHREAD_CANCEL_DISABLE`
const CANCEL_DISABLE: c_int = 1;

// Declared with `C-unwind`, because these functions may end the thread.
unsafe extern "C-unwind" {
    fn poll(fds: *mut libc::pollfd, count: libc::nfds_t, timeout: c_int) -> c_int;
    fn pthread_setcancelstate(state: c_int, before: *mut c_int) -> c_int;
}

/// Runs a function without cancellation: a thread that ends while Rust functions are on its stack
/// would not drop what they own.
pub(crate) fn guarded<T>(what: impl FnOnce() -> Result<T>) -> Result<T> {
    let program = forbid_cancellation();
    let result = catch_panic(what);
    allow_cancellation(program);
    result
}

/// Runs a function. A panic becomes an error. This function is never inlined, because a thread may
/// end in the frame of its caller.
#[inline(never)]
pub(crate) fn catch_panic<T>(what: impl FnOnce() -> Result<T>) -> Result<T> {
    // Panics print nothing, because standard error belongs to the program. The library contains its
    // own copy of the standard library, so this does not affect other Rust code in the program.
    static SILENCE: Once = Once::new();
    if !cfg!(test) {
        SILENCE.call_once(|| std::panic::set_hook(Box::new(|_| {})));
    }
    catch_unwind(AssertUnwindSafe(what)).unwrap_or(Err(PANIC))
}

/// The data of a poisoned lock is valid, because the libraries change it in one step.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Disables cancellation of this thread. Returns the program's setting.
pub(crate) fn forbid_cancellation() -> c_int {
    let mut before = 0;
    // SAFETY: there is room for the number.
    unsafe { pthread_setcancelstate(CANCEL_DISABLE, &raw mut before) };
    before
}

/// Restores the program's setting.
pub(crate) fn allow_cancellation(program: c_int) {
    // SAFETY: nothing has to be dropped if the thread ends here, which it does if it is one that
    // ends at any time. NULL is allowed.
    unsafe { pthread_setcancelstate(program, ptr::null_mut()) };
}

/// Waits in poll(2), and returns its result. The thread may end here, so the Rust functions on its
/// stack must own nothing.
pub(crate) fn wait_cancellably(fd: c_int, events: libc::c_short, limit_ms: c_int) -> c_int {
    let mut waits = libc::pollfd { fd, events, revents: 0 };
    // SAFETY: there is one structure.
    unsafe { poll(&raw mut waits, 1, limit_ms) }
}

/// Sets `errno` of this thread.
pub(crate) fn set_errno(number: c_int) {
    // SAFETY: returns the address of this thread's `errno`. There is no safe function for it.
    let place = unsafe { libc::__errno_location() };
    // SAFETY: it is valid as long as the thread runs.
    unsafe { place.write(number) };
}
