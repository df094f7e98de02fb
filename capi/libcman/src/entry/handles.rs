//! The exported functions that open and close a handle, and keep the program's private pointer in
//! it.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] looks up the handle, and turns an
//! error into `errno` and the result -1, or NULL in the functions that open a handle.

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
