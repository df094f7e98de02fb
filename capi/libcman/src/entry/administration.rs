//! The exported functions that change the cluster. They need a handle from `cman_admin_init`.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] looks up the handle, and turns an
//! error into -1 and `errno`.

use crate::{
    ffi_call,
    layouts::Version,
    pointer::{In, Text},
};
use cman_classic::{calls, constants::AGENT_ROOM};
use std::ffi::{c_int, c_void};

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_set_version(
    handle: *mut c_void,
    version: In<Version>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        let Version { major, minor, patch, config } = version.read()?;
        handle.execute_admin(calls::set_version([major, minor, patch, config])).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_leave_cluster(handle: *mut c_void, flags: c_int) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(Ok(calls::leave_cluster(flags))).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_set_votes(
    handle: *mut c_void,
    votes: c_int,
    id: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(calls::set_votes(votes, id)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_set_expected_votes(
    handle: *mut c_void,
    votes: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(calls::set_expected_votes(votes)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_kill_node(handle: *mut c_void, id: c_int) -> c_int {
    ffi_call::call(handle, async move |handle| handle.execute_admin(calls::kill_node(id)).await)
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_node_fenced(
    handle: *mut c_void,
    id: c_int,
    time: u64,
    agent: Text,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(calls::node_fenced(id, time, agent.read(AGENT_ROOM - 1)?)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_shutdown(handle: *mut c_void, flags: c_int) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(Ok(calls::shut_down(flags))).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_set_dirty(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| handle.execute_admin(Ok(calls::set_dirty())).await)
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_set_debuglog(handle: *mut c_void, mask: c_int) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(Ok(calls::set_debug(mask))).await
    })
}
