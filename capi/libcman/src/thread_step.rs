//! The steps of a call that the calling thread executes itself: waiting, and running callbacks.
//!
//! The program may cancel its thread during such a step, or end it in a callback. So a call is a
//! future that suspends itself and leaves a [`ThreadStep`] here, which
//! [`ffi_call`](crate::ffi_call) then runs. Nothing in a step needs to be dropped.

use crate::{
    callbacks::{ConfchgCallback, DataCallback, EventCallback},
    guard::wait_cancellably,
};
use cman_client::split_connection::{self, Wait};
use std::{
    cell::Cell,
    ffi::{c_char, c_int, c_short, c_uint, c_void},
    future::poll_fn,
    os::fd::{AsFd, AsRawFd, RawFd},
    task::Poll,
    time::Duration,
};

// Declared with `C-unwind`, because this function may end the thread.
unsafe extern "C-unwind" {
    fn pthread_testcancel();
}

thread_local! {
    static NEXT_STEP: Cell<Option<ThreadStep>> = const { Cell::new(None) };
    static STEP_RESULT: Cell<c_int> = const { Cell::new(0) };
}

/// A step between two polls of a call. Its pointers belong to the call, which is suspended
/// meanwhile.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ThreadStep {
    Wait {
        fd: RawFd,
        events: c_short,
        limit_ms: c_int,
    },
    Event {
        to: CallbackContext,
        callback: EventCallback,
        reason: c_int,
        argument: c_int,
    },
    Data {
        to: CallbackContext,
        callback: DataCallback,
        buffer: *mut c_char,
        len: c_int,
        port: u8,
        node: c_int,
    },
    Confchg {
        to: CallbackContext,
        callback: ConfchgCallback,
        members: Ids,
        left: Ids,
        joined: Ids,
    },
}

/// The arguments that every callback receives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallbackContext {
    /// The handle as the program knows it.
    pub(crate) known_as: *mut c_void,
    pub(crate) private: *mut c_void,
}

/// A list of node ids.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ids {
    first: *mut c_uint,
    count: c_int,
}

impl Ids {
    pub(crate) fn of(ids: &mut [c_uint]) -> Self {
        Self { first: ids.as_mut_ptr(), count: c_int::try_from(ids.len()).unwrap_or(c_int::MAX) }
    }
}

impl ThreadStep {
    /// Executes the step. Returns the result of the called function, or 0.
    pub(crate) fn run(self) -> c_int {
        match self {
            Self::Wait { fd, events, limit_ms } => return wait_cancellably(fd, events, limit_ms),
            Self::Event { to, callback, reason, argument } => {
                // SAFETY: the program registered the callback with this signature, and it receives
                // only values that belong to the program.
                unsafe { callback(to.known_as, to.private, reason, argument) }
            }
            Self::Data { to, callback, buffer, len, port, node } => {
                // SAFETY: as above. The buffer has this size, and is valid until the call
                // continues; it is a copy, so the program may write into it.
                unsafe { callback(to.known_as, to.private, buffer, len, port, node) }
            }
            Self::Confchg { to, callback, members, left, joined } => {
                // SAFETY: as above. Each list has as many ids as its count says.
                unsafe {
                    callback(
                        to.known_as,
                        to.private,
                        members.first,
                        members.count,
                        left.first,
                        left.count,
                        joined.first,
                        joined.count,
                    );
                }
            }
        }
        0
    }

    /// Suspends the call until the thread has executed this step. Returns the result of the step.
    pub(crate) async fn run_on_caller(self) -> c_int {
        let mut wanted = Some(self);
        poll_fn(|_| match wanted.take() {
            Some(step) => {
                NEXT_STEP.set(Some(step));
                Poll::Pending
            }
            None => Poll::Ready(STEP_RESULT.get()),
        })
        .await
    }
}

/// Waits until a connection is ready. Returns `false` after a signal.
pub(crate) async fn wait(connection: impl AsFd, wait: Wait) -> bool {
    let fd = connection.as_fd().as_raw_fd();
    let events = match wait {
        Wait::Arrival => libc::POLLIN,
        Wait::Room => libc::POLLOUT,
        Wait::Turn => return pause(split_connection::RETRY_PAUSE).await,
    };
    ThreadStep::Wait { fd, events, limit_ms: -1 }.run_on_caller().await >= 0
}

/// Waits for a period. Returns `false` after a signal.
pub(crate) async fn pause(time: Duration) -> bool {
    let limit_ms = c_int::try_from(time.as_millis()).unwrap_or(c_int::MAX);
    ThreadStep::Wait { fd: -1, events: 0, limit_ms }.run_on_caller().await >= 0
}

/// Returns the step that the suspended call has requested.
pub(crate) fn take_next() -> Option<ThreadStep> {
    NEXT_STEP.take()
}

/// Stores the result of a step for the call that continues.
pub(crate) fn set_result(outcome: c_int) {
    STEP_RESULT.set(outcome);
}

/// Ends the thread if another thread has cancelled it.
pub(crate) fn cancellation_point() {
    // SAFETY: nothing has to be dropped if the thread ends here.
    unsafe { pthread_testcancel() }
}
