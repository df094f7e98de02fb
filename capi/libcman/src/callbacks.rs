//! The C functions that a program has registered on a handle, for events, messages and changes of
//! the membership ("confchg"). `include/libcman.h` names their parameters.

use std::ffi::{c_char, c_int, c_uint, c_void};

/// `cman_callback_t`.
pub(crate) type EventCallback = unsafe extern "C-unwind" fn(*mut c_void, *mut c_void, c_int, c_int);
/// `cman_datacallback_t`.
pub(crate) type DataCallback =
    unsafe extern "C-unwind" fn(*mut c_void, *mut c_void, *mut c_char, c_int, u8, c_int);
/// `cman_confchgcallback_t`.
pub(crate) type ConfchgCallback = unsafe extern "C-unwind" fn(
    *mut c_void,
    *mut c_void,
    *mut c_uint,
    c_int,
    *mut c_uint,
    c_int,
    *mut c_uint,
    c_int,
);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Callbacks {
    pub(crate) event: Option<EventCallback>,
    pub(crate) data: Option<DataCallback>,
    pub(crate) confchg: Option<ConfchgCallback>,
    /// The bound port. It stays bound when the callback is removed.
    pub(crate) port: Option<u8>,
}
