//! The boundary between C and Rust: handles, errors, panics, and threads that end during a call.
//!
//! A program may end a thread during a call: with pthread_cancel(3) while it waits, or with
//! pthread_exit(3) in a callback. The C library then unwinds the stack, which is undefined
//! behaviour for Rust frames that own something. So each call is a future outside of the stack,
//! driven by the calling thread. Whenever the call has to wait or to run a callback, it returns a
//! [`ThreadStep`]. The thread executes the step in a frame that owns nothing, and can be cancelled
//! only there. If it ends, its thread-local destructor drops the future.

use crate::{
    guard::{allow_cancellation, catch_panic, forbid_cancellation, guarded, set_errno},
    handle::Handle,
    handle_table::Table,
    thread_step::{self, ThreadStep},
};
use rustix::io::Errno;
use std::{
    cell::RefCell,
    ffi::{c_int, c_void},
    mem::{ManuallyDrop, needs_drop},
    pin::Pin,
    ptr,
    sync::Arc,
    task::{Context, Poll, Waker},
};

/// The return value of a C function that fails.
const FAILED: c_int = -1;

static HANDLES: Table<Handle> = Table::new();

/// A call in progress.
type Call = Pin<Box<dyn Future<Output = Result<c_int, Errno>>>>;

thread_local! {
    /// The calls in progress on this thread, outermost first: callbacks may call the library. It is
    /// not dropped with the thread's other variables, because programs may call the library in
    /// their own destructors.
    static CALLS: ManuallyDrop<RefCell<Vec<Call>>> = const {
        ManuallyDrop::new(RefCell::new(Vec::new()))
    };
    static END: End = const { End };
}

/// Drops the calls of its thread when that ends.
struct End;

impl Drop for End {
    fn drop(&mut self) {
        drop(CALLS.with(|calls| calls.take()));
    }
}

/// What the thread has to do next for a call. This is `Copy`, so nothing is lost if the thread
/// ends.
#[derive(Clone, Copy)]
enum CallState {
    /// The call is complete and returns this value.
    Return(c_int),
    /// The thread must execute this step, for the call at this depth.
    Do(usize, ThreadStep),
}

/// Runs a function with the handle that a program passed. Returns the value for C: a non-negative
/// number, or -1 with `errno` set.
pub(crate) fn call<F>(handle: *mut c_void, what: F) -> c_int
where
    F: AsyncFnOnce(&Handle) -> Result<c_int, Errno> + 'static,
{
    run(async move || what(&*HANDLES.find(number_of(handle))?).await)
}

/// The same for a function without such a handle.
pub(crate) fn run<F>(what: F) -> c_int
where
    F: AsyncFnOnce() -> Result<c_int, Errno> + 'static,
{
    const { assert!(!needs_drop::<F>(), "the thread may end before this is dropped") };
    thread_step::cancellation_point();
    let mut program_setting = forbid_cancellation();
    let mut next = begin(what);
    loop {
        match next {
            CallState::Return(value) => {
                allow_cancellation(program_setting);
                return value;
            }
            CallState::Do(depth, step) => {
                allow_cancellation(program_setting);
                let outcome = step.run();
                // A callback may have changed the program's setting.
                program_setting = forbid_cancellation();
                next = resume(depth, outcome);
            }
        }
    }
}

// The next two functions own the future for a moment. They are never inlined, because the thread
// may end in `run`, whose frame must own nothing.

#[inline(never)]
fn begin<F>(what: F) -> CallState
where
    F: AsyncFnOnce() -> Result<c_int, Errno> + 'static,
{
    let state = catch_panic(|| {
        let call: Call = Box::pin(what());
        // The first access registers the destructor of `END`. It fails only while the thread is
        // ending, and then the thread cannot be cancelled any more.
        let _ending = END.try_with(|_| ());
        let depth = CALLS.with(|calls| calls.borrow().len());
        advance(depth, call)
    });
    or_failed(state, CallState::Return(FAILED))
}

#[inline(never)]
fn resume(depth: usize, outcome: c_int) -> CallState {
    let state = catch_panic(|| {
        let call = CALLS.with(|calls| {
            let mut calls = calls.borrow_mut();
            // A callback may have skipped the end of inner calls with longjmp(3).
            calls.truncate(depth.saturating_add(1));
            calls.pop()
        });
        thread_step::set_result(outcome);
        advance(depth, call.ok_or(Errno::IO)?)
    });
    or_failed(state, CallState::Return(FAILED))
}

/// Polls a call once. If it asks for a step, it is stored until [`resume`] continues it.
fn advance(depth: usize, mut call: Call) -> Result<CallState, Errno> {
    match call.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value.map(CallState::Return),
        Poll::Pending => {
            let step = thread_step::take_next().ok_or(Errno::IO)?;
            CALLS.with(|calls| calls.borrow_mut().push(call));
            Ok(CallState::Do(depth, step))
        }
    }
}

/// Creates a handle. Returns the value for C: NULL with `errno` set on failure.
pub(crate) fn open(open: impl FnOnce() -> Result<Handle, Errno>) -> *mut c_void {
    pointer_of(or_failed(guarded(|| Ok(HANDLES.add(open()?))), 0))
}

/// Disguises the number of a handle or a lock as the pointer that the C interface declares.
pub(crate) fn pointer_of(number: u64) -> *mut c_void {
    ptr::without_provenance_mut(usize::try_from(number).unwrap_or_default())
}

/// Finishes a handle.
pub(crate) fn finish(handle: *mut c_void) -> c_int {
    let finished = guarded(|| {
        let handle = HANDLES.remove(number_of(handle))?;
        handle.finish();
        // If another thread or an outer call still uses the handle, shut the sockets down to wake
        // it. Otherwise dropping them is enough. That also keeps a forked process, which finishes
        // its copy, from shutting down the connection of its parent.
        if Arc::strong_count(&handle) > 1 {
            handle.disconnect();
        }
        Ok(0)
    });
    or_failed(finished, FAILED)
}

pub(crate) fn number_of(handle: *mut c_void) -> u64 {
    u64::try_from(handle.addr()).unwrap_or_default()
}

/// Returns the result, or `failed` with `errno` set.
pub(crate) fn or_failed<T: Copy>(result: Result<T, Errno>, failed: T) -> T {
    result.unwrap_or_else(|error| {
        set_errno(error.raw_os_error());
        failed
    })
}
