//! The exported functions for the quorum device: a voter that is not a node, such as a shared disk.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] looks up the handle, and turns an
//! error into -1 and `errno`.

use crate::{
    error::{Result, of_classic},
    ffi_call,
    handle::Handle,
    layouts::DeviceInfo,
    pointer::{Out, Text, padded},
};
use cman_classic::{
    ClassicCall, calls,
    cluster::counted,
    constants::{NODENAME_MAX, state},
    nodes,
};
use cman_client::ipc::{Reply, classic::DeviceStatus};
use rustix::io::Errno;
use std::ffi::{c_int, c_void};

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_register_quorum_device(
    handle: *mut c_void,
    name: Text,
    votes: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(calls::register_device(name.read(NODENAME_MAX)?, votes)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_update_quorum_device(
    handle: *mut c_void,
    name: Text,
    votes: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(calls::update_device(name.read(NODENAME_MAX)?, votes)).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_unregister_quorum_device(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(Ok(calls::unregister_device())).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_poll_quorum_device(
    handle: *mut c_void,
    available: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        handle.execute_admin(Ok(calls::poll_device(available != 0))).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_quorum_device(
    handle: *mut c_void,
    info: Out<DeviceInfo>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        info.require()?;
        let DeviceStatus { name, alive, votes } = device(handle).await?.ok_or(Errno::NOENT)?;
        let state = if alive { state::MEMBER } else { state::DEAD };
        info.put(DeviceInfo { name: padded(&name), state, votes: counted(votes) })?;
        Ok(0)
    })
}

/// Requests the quorum device of this node.
pub(super) async fn device(handle: &Handle) -> Result<Option<DeviceStatus>> {
    match handle.exchange(&ClassicCall::device()).await? {
        reply @ (Reply::Device(_) | Reply::Error(_)) => nodes::device(reply).map_err(of_classic),
        _ => Err(handle.protocol_error()),
    }
}
