//! Protects the boundary between a C program and the Rust code of both C libraries.
//!
//! Two things must not cross it. A panic must not reach the program, so it becomes an error. And
//! pthread_cancel(3) must not end a thread while Rust functions that own something are on its
//! stack, so cancellation is disabled during a call, except at chosen points.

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

/// Runs a function with cancellation disabled, and turns a panic into an error.
pub(crate) fn guarded<T>(what: impl FnOnce() -> Result<T>) -> Result<T> {
    let program_setting = forbid_cancellation();
    let result = catch_panic(what);
    allow_cancellation(program_setting);
    result
}

/// Runs a function. A panic becomes an error. This function is never inlined, because the
/// thread may be cancelled in its caller, whose frame must therefore contain no cleanup code.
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

/// Locks a mutex even if it is poisoned. Its data is valid, because the libraries change it in one
/// step.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Disables cancellation of this thread. Returns the program's setting.
pub(crate) fn forbid_cancellation() -> c_int {
    let mut before = 0;
    // SAFETY: the pointer is to a live integer.
    unsafe { pthread_setcancelstate(CANCEL_DISABLE, &raw mut before) };
    before
}

/// Restores the program's setting.
pub(crate) fn allow_cancellation(program: c_int) {
    // SAFETY: NULL is allowed. A thread with asynchronous cancellation may end in this call, and
    // then nothing has to be dropped.
    unsafe { pthread_setcancelstate(program, ptr::null_mut()) };
}

/// Waits in poll(2), and returns its result. The thread may end here, so the Rust functions on its
/// stack must own nothing.
pub(crate) fn wait_cancellably(fd: c_int, events: libc::c_short, limit_ms: c_int) -> c_int {
    let mut waits = libc::pollfd { fd, events, revents: 0 };
    // SAFETY: the pointer is to one live `pollfd`.
    unsafe { poll(&raw mut waits, 1, limit_ms) }
}

/// Sets `errno` of this thread.
pub(crate) fn set_errno(number: c_int) {
    // SAFETY: returns the address of this thread's `errno`. There is no safe function for it.
    let place = unsafe { libc::__errno_location() };
    // SAFETY: it is valid as long as the thread runs.
    unsafe { place.write(number) };
}
