//! The exported functions of `libquorum`, with which a program asks whether its node has quorum, or
//! tracks the changes.
//!
//! The names, arguments and results are those of corosync's `quorum.h`. [`handle::with`] looks up
//! the handle `id`, and turns the result into a `cs_error_t`.

use super::{
    Callbacks, Quorum,
    layouts::{CallbacksV0, ModelV0, ModelV1},
};
use crate::{
    connection::Connection,
    error::{Error, Result},
    handle::{self, Handle, export_common_functions},
    pointer::{In, Out},
    tracking::{Events, Tracking},
};
use cman_client::ipc::{CorosyncRequest, Reply, Request};
use std::{
    ffi::{c_int, c_uint, c_void},
    ptr,
};

// The values of `quorum_model_t`, which select the structure with the callbacks.
const MODEL_V0: c_int = 0;
const MODEL_V1: c_int = 1;

/// `QUORUM_SET`: the cluster decides by votes.
const QUORUM_SET: u32 = 1;

#[unsafe(no_mangle)]
extern "C" fn quorum_initialize(
    id: Out<u64>,
    callbacks: In<CallbacksV0>,
    quorum_type: Out<u32>,
) -> c_int {
    handle::initialize(id, || {
        let notify = callbacks.read().unwrap_or_default().notify;
        open(Callbacks::V0(notify), quorum_type, ptr::null_mut())
    })
}

#[unsafe(no_mangle)]
extern "C" fn quorum_model_initialize(
    id: Out<u64>,
    model: c_int,
    data: In<c_int>,
    quorum_type: Out<u32>,
    context: *mut c_void,
) -> c_int {
    handle::initialize(id, || {
        let callbacks = match model {
            MODEL_V0 => {
                // SAFETY: the header requires that the data belong to the model.
                let data = unsafe { data.cast::<ModelV0>() }.read().unwrap_or_default();
                Callbacks::V0(data.notify)
            }
            MODEL_V1 => {
                // SAFETY: as above.
                let data = unsafe { data.cast::<ModelV1>() }.read().unwrap_or_default();
                Callbacks::V1 { quorum: data.quorum_notify, nodes: data.nodelist_notify }
            }
            _ => return Err(Error::INVALID_PARAM),
        };
        open(callbacks, quorum_type, context)
    })
}

fn open(
    callbacks: Callbacks,
    quorum_type: Out<u32>,
    context: *mut c_void,
) -> Result<Handle<Quorum>> {
    let connection = Connection::open("libquorum")?;
    quorum_type.put_if_wanted(QUORUM_SET);
    let tracking = Tracking::new(match callbacks {
        Callbacks::V0(_) => Events::Quorum,
        Callbacks::V1 { .. } => Events::QuorumAndNodes,
    });
    let quorum = Quorum { callbacks, tracking };
    Ok(Handle::new(connection, quorum, context))
}

export_common_functions!(
    Quorum: quorum_finalize, quorum_fd_get, quorum_dispatch, quorum_context_get, quorum_context_set
);

#[unsafe(no_mangle)]
extern "C" fn quorum_getquorate(id: u64, quorate: Out<c_int>) -> c_int {
    handle::with::<Quorum>(id, |handle| {
        match handle.connection.request(Request::Corosync(CorosyncRequest::IsQuorate))? {
            Reply::Is(is) => quorate.put(is.into()),
            _ => Err(handle.connection.protocol_error()),
        }
    })
}

#[unsafe(no_mangle)]
extern "C" fn quorum_trackstart(id: u64, flags: c_uint) -> c_int {
    handle::with::<Quorum>(id, |handle| handle.library.tracking.start(&handle.connection, flags))
}

#[unsafe(no_mangle)]
extern "C" fn quorum_trackstop(id: u64) -> c_int {
    handle::with::<Quorum>(id, |handle| handle.library.tracking.stop(&handle.connection).map(drop))
}
