//! The exported functions with which a program subscribes to events, and dispatches them to its
//! callbacks.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] looks up the handle, and turns an
//! error into -1 and `errno`.

use crate::{
    callbacks::{Callbacks, ConfchgCallback, EventCallback},
    dispatch,
    error::Result,
    ffi_call,
    handle::Handle,
};
use cman_classic::{ClassicCall, calls};
use rustix::io::Errno;
use std::ffi::{c_int, c_void};

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_start_notification(
    handle: *mut c_void,
    callback: Option<EventCallback>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        subscribe(handle, |all| &mut all.event, callback, calls::notify(true)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_stop_notification(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| {
        unsubscribe(handle, |all| &mut all.event, calls::notify(false)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_start_confchg(
    handle: *mut c_void,
    callback: Option<ConfchgCallback>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        subscribe(handle, |all| &mut all.confchg, callback, calls::notify_views(true)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_stop_confchg(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| {
        unsubscribe(handle, |all| &mut all.confchg, calls::notify_views(false)).await
    })
}

/// Selects one of the callbacks of a handle.
type Place<C> = fn(&mut Callbacks) -> &mut Option<C>;

async fn subscribe<C>(
    handle: &Handle,
    place: Place<C>,
    callback: Option<C>,
    call: ClassicCall,
) -> Result<c_int> {
    handle.require_public()?;
    let callback = callback.ok_or(Errno::INVAL)?;
    // It is set before the request, so that another thread that dispatches misses no event.
    let before = place(&mut handle.callbacks()).replace(callback);
    let done = handle.execute(Ok(call)).await;
    if done.is_err() {
        *place(&mut handle.callbacks()) = before;
    }
    done
}

async fn unsubscribe<C>(handle: &Handle, place: Place<C>, call: ClassicCall) -> Result<c_int> {
    handle.require_public()?;
    let was_subscribed = place(&mut handle.callbacks()).take().is_some();
    if was_subscribed { handle.execute(Ok(call)).await } else { Ok(0) }
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_replyto_shutdown(handle: *mut c_void, yesno: c_int) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.send(calls::reply_to_shutdown(yesno != 0)).await.map(|()| 0)
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_fd(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| Ok(handle.fd()))
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_dispatch(handle: *mut c_void, flags: c_int) -> c_int {
    ffi_call::call(handle, async move |known| dispatch::dispatch(known, handle, flags).await)
}
