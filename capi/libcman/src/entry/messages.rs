//! The exported functions that send and receive messages. A message is addressed to a numbered
//! *port* on one node or on all nodes.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] looks up the handle, and turns an
//! error into -1 and `errno`.

use crate::{callbacks::DataCallback, error::of_classic, ffi_call, pointer::In};
use cman_classic::{calls, cluster::shortened, frame::DATA_HEAD};
use cman_client::ipc::Reply;
use rustix::io::Errno;
use std::ffi::{c_int, c_void};

/// Returns the length that the original library would have sent.
#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_send_data(
    handle: *mut c_void,
    message: In<u8>,
    len: c_int,
    // The requested ordering. This library always uses total order, which includes all others.
    _flags: c_int,
    port: u8,
    id: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        let len = usize::try_from(len).map_err(|_| Errno::INVAL)?;
        // SAFETY: the header requires that the message has `len` bytes.
        let payload = unsafe { message.bytes(len) }?;
        handle.require_public()?;
        let bound_port = handle.callbacks().port;
        handle.send(calls::send_data(payload, port, id, bound_port).map_err(of_classic)?).await?;
        Ok(shortened(DATA_HEAD.saturating_add(len)))
    })
}

/// A handle keeps its port until it is finished; a second callback for the same port replaces the
/// first.
#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_start_recv_data(
    handle: *mut c_void,
    callback: Option<DataCallback>,
    port: u8,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.require_public()?;
        let callback = callback.ok_or(Errno::INVAL)?;
        if port == 0 {
            return Err(Errno::INVAL);
        }

        let (port_before, callback_before) = {
            let mut callbacks = handle.callbacks();
            if callbacks.port.is_some_and(|bound| bound != port) {
                return Err(Errno::INVAL);
            }
            // Set before the request, so that another thread that dispatches misses no message.
            (callbacks.port.replace(port), callbacks.data.replace(callback))
        };
        if port_before.is_some() {
            return Ok(0);
        }

        let done = handle.execute(calls::bind(port)).await;
        if done.is_err() {
            let mut callbacks = handle.callbacks();
            callbacks.port = port_before;
            callbacks.data = callback_before;
        }
        done
    })
}

/// The port stays bound.
#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_end_recv_data(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.require_public()?;
        handle.callbacks().data = None;
        Ok(0)
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_is_listening(
    handle: *mut c_void,
    id: c_int,
    port: u8,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        match handle.query(&calls::is_listening(id, port).map_err(of_classic)?).await? {
            Reply::Is(is) => Ok(is.into()),
            _ => Err(handle.protocol_error()),
        }
    })
}
