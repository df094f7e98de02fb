//! Handles and their private data.

use crate::{ffi_call, handle::Handle, pointer::Out};
use cman_client::Socket;
use std::ffi::{c_int, c_void};

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_init(private: *mut c_void) -> *mut c_void {
    ffi_call::open(|| Handle::open(Socket::Public, private))
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_admin_init(private: *mut c_void) -> *mut c_void {
    ffi_call::open(|| Handle::open(Socket::Admin, private))
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_finish(handle: *mut c_void) -> c_int {
    ffi_call::finish(handle)
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_setprivdata(
    handle: *mut c_void,
    private: *mut c_void,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.set_private(private);
        Ok(0)
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_getprivdata(
    handle: *mut c_void,
    private: Out<*mut c_void>,
) -> c_int {
    ffi_call::call(handle, async move |handle| private.put(handle.private()).map(|()| 0))
}
