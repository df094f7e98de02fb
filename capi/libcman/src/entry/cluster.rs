//! The exported functions that query the cluster and the daemon.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] looks up the handle, and turns an
//! error into -1 and `errno`.

use crate::{
    error::Result,
    ffi_call,
    handle::Handle,
    layouts::{Cluster, ExtraInfo, Version},
    pointer::Out,
};
use cman_classic::{
    ClassicCall,
    cluster::{self, counted},
};
use cman_client::ipc::{Reply, Request, StatusReply, reply::VersionReply};
use rustix::io::Errno;
use std::ffi::{c_int, c_void};

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_subsys_count(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| Ok(counted(status(handle).await?.active_subsystems)))
}

/// Returns 1 if the daemon answers.
#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_is_active(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| version(handle).await.map(|_| 1))
}

/// Reads the page that the daemon publishes, so that a stalled daemon cannot claim quorum. Without
/// a page the function sends a request to the daemon.
#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_is_quorate(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| {
        if handle.is_gone() {
            return Err(Errno::HOSTDOWN);
        }
        match handle.lease_is_quorate() {
            Some(quorate) => Ok(quorate.into()),
            None => Ok(status(handle).await?.quorum.quorate.into()),
        }
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_version(handle: *mut c_void, to: Out<Version>) -> c_int {
    ffi_call::call(handle, async move |handle| {
        to.require()?;
        put_structure(to, &cluster::version(&version(handle).await?))
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_cluster(handle: *mut c_void, to: Out<Cluster>) -> c_int {
    ffi_call::call(handle, async move |handle| {
        to.require()?;
        put_structure(to, &cluster::cluster(&*status(handle).await?))
    })
}

/// The addresses follow the structure if they fit.
#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_extra_info(
    handle: *mut c_void,
    info: Out<ExtraInfo>,
    len: c_int,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        info.require()?;
        let len = usize::try_from(len).ok().filter(|len| *len >= size_of::<ExtraInfo>());
        let len = len.ok_or(Errno::INVAL)?;
        let found = cluster::extra_info(&*status(handle).await?, len);
        // SAFETY: the header requires room for `len` bytes.
        unsafe { info.put_all(len, &found) }.map(|()| 0)
    })
}

/// Writes a structure that [`cman_classic`] has encoded.
pub(super) fn put_structure<T: Copy>(to: Out<T>, bytes: &[u8]) -> Result<c_int> {
    // SAFETY: the program has room for the structure.
    unsafe { to.put_all(size_of::<T>(), bytes) }.map(|()| 0)
}

pub(super) async fn status(handle: &Handle) -> Result<Box<StatusReply>> {
    match handle.query(&ClassicCall::query(Request::Status)).await? {
        Reply::Status(status) => Ok(status),
        _ => Err(handle.protocol_error()),
    }
}

async fn version(handle: &Handle) -> Result<VersionReply> {
    match handle.query(&ClassicCall::query(Request::Version)).await? {
        Reply::Version(version) => Ok(version),
        _ => Err(handle.protocol_error()),
    }
}
