//! The exported functions for barriers, at which programs on several nodes wait for each other.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] looks up the handle, and turns an
//! error into -1 and `errno`.

use crate::{ffi_call, pointer::Text};
use cman_classic::calls;
use cman_types::BarrierName;
use std::ffi::{c_int, c_void};

/// Longest name of a barrier, in bytes.
const NAME_MAX: usize = BarrierName::SIZE_MAX;

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_barrier_register(
    handle: *mut c_void,
    name: Text,
    flags: c_int,
    nodes: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute(calls::barrier_register(name.read(NAME_MAX)?, flags, nodes)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_barrier_change(
    handle: *mut c_void,
    name: Text,
    what: c_int,
    argument: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute(calls::barrier_change(name.read(NAME_MAX)?, what, argument)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_barrier_wait(handle: *mut c_void, name: Text) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute(calls::barrier_wait(name.read(NAME_MAX)?)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_barrier_delete(handle: *mut c_void, name: Text) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute(calls::barrier_delete(name.read(NAME_MAX)?)).await
    })
}
