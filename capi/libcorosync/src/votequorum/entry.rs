//! The exported functions of `libvotequorum`, with which programs read and change votes, and run a
//! quorum device.
//!
//! The names, arguments and results are those of corosync's `votequorum.h`. [`handle::with`] looks
//! up the handle `id`, and turns the result into a `cs_error_t`.

use super::{
    Votequorum, device,
    layouts::{Callbacks, ExtraInfoNotify, Info, ModelV1},
};
use crate::{
    connection::Connection,
    error::{Error, Result},
    handle::{self, Handle, export_common_functions},
    pointer::{In, Out, Text},
    ring_id::RingId,
    tracking::{Events, Tracking},
};
use cman_client::ipc::ClassicRequest;
use cman_types::NodeId;
use std::{
    ffi::{c_int, c_uint, c_void},
    ptr,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

/// `VOTEQUORUM_MODEL_V1`
const MODEL_V1: c_int = 1;

#[unsafe(no_mangle)]
extern "C" fn votequorum_initialize(id: Out<u64>, callbacks: In<Callbacks>) -> c_int {
    handle::initialize(id, || open(callbacks.read().unwrap_or_default(), None))
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_model_initialize(id: Out<u64>, model: In<ModelV1>) -> c_int {
    handle::initialize(id, || match model.read() {
        Err(_null) => open(Callbacks::default(), None),
        Ok(ModelV1 { model: MODEL_V1, callbacks, extra_info }) => open(callbacks, extra_info),
        Ok(_) => Err(Error::INVALID_PARAM),
    })
}

fn open(callbacks: Callbacks, extra_info: Option<ExtraInfoNotify>) -> Result<Handle<Votequorum>> {
    let votequorum = Votequorum {
        callbacks,
        extra_info,
        tracking: Tracking::new(Events::All),
        context: AtomicU64::default(),
        nodes: Mutex::default(),
    };
    Ok(Handle::new(Connection::open("libvotequorum")?, votequorum, ptr::null_mut()))
}

export_common_functions!(
    Votequorum: votequorum_finalize, votequorum_fd_get, votequorum_dispatch,
    votequorum_context_get, votequorum_context_set
);

#[unsafe(no_mangle)]
extern "C" fn votequorum_getinfo(id: u64, node: c_uint, info: Out<Info>) -> c_int {
    handle::with::<Votequorum>(id, |handle| info.put(handle.info(node)?))
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_setexpected(id: u64, votes: c_uint) -> c_int {
    handle::with::<Votequorum>(id, |handle| {
        if votes < handle.connection.status()?.quorum.votes {
            return Err(Error::INVALID_PARAM);
        }
        handle.execute(ClassicRequest::SetExpectedVotes { votes })
    })
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_setvotes(id: u64, node: c_uint, votes: c_uint) -> c_int {
    handle::with::<Votequorum>(id, |handle| {
        let node = NodeId::new(node);
        let changed = handle.execute(ClassicRequest::SetVotes { node, votes });
        changed.map_err(|error| error.replace(Error::NOT_EXIST, Error::NAME_NOT_FOUND))
    })
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_trackstart(id: u64, context: u64, flags: c_uint) -> c_int {
    handle::with::<Votequorum>(id, |handle| {
        // If the program is tracking already, its callbacks keep the first `context`.
        if !handle.library.tracking.is_on() {
            handle.library.context.store(context, Ordering::Release);
        }
        handle.start_tracking(flags)
    })
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_trackstop(id: u64) -> c_int {
    handle::with::<Votequorum>(id, |handle| {
        let was_tracking = handle.stop_tracking()?;
        if was_tracking { Ok(()) } else { Err(Error::NOT_EXIST) }
    })
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_qdevice_register(id: u64, name: Text) -> c_int {
    handle::with::<Votequorum>(id, |handle| handle.register(device::name(name)?))
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_qdevice_unregister(id: u64, name: Text) -> c_int {
    handle::with::<Votequorum>(id, |handle| handle.unregister(&device::name(name)?))
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_qdevice_update(id: u64, old: Text, new: Text) -> c_int {
    handle::with::<Votequorum>(id, |handle| handle.rename(&device::name(old)?, device::name(new)?))
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_qdevice_poll(
    id: u64,
    name: Text,
    cast_vote: c_uint,
    ring: RingId,
) -> c_int {
    handle::with::<Votequorum>(id, |handle| handle.poll(&device::name(name)?, cast_vote != 0, ring))
}

#[unsafe(no_mangle)]
extern "C" fn votequorum_qdevice_master_wins(id: u64, name: Text, allow: c_uint) -> c_int {
    handle::with::<Votequorum>(id, |handle| handle.let_master_win(&device::name(name)?, allow != 0))
}

/// Node 0 stands for the device itself, and its information is empty.
#[unsafe(no_mangle)]
extern "C" fn votequorum_get_qdevice_extra_info(
    id: u64,
    node: c_uint,
    size: Out<u32>,
    info: Out<u8>,
) -> c_int {
    handle::with::<Votequorum>(id, |handle| {
        size.require().and(info.require())?;
        let found = match NodeId::new(node) {
            Some(node) => {
                let mut known = handle.connection.nodes()?.into_iter();
                known.find(|known| known.id == node).ok_or(Error::NOT_EXIST)?;
                device::extra_info(&handle.connection, node)?
            }
            None => Vec::new(),
        };
        // SAFETY: the program has room for the longest information.
        unsafe { info.put_all(device::EXTRA_INFO_MAX, &found) }?;
        size.put(u32::try_from(found.len()).unwrap_or(u32::MAX))
    })
}

/// NULL or no bytes withdraw the information.
#[unsafe(no_mangle)]
extern "C" fn votequorum_set_qdevice_extra_info(id: u64, size: u32, info: In<u8>) -> c_int {
    handle::with::<Votequorum>(id, |handle| {
        let size = if info.is_null() { 0 } else { usize::try_from(size).unwrap_or(usize::MAX) };
        if size > device::EXTRA_INFO_MAX {
            return Err(Error::INVALID_PARAM);
        }
        // SAFETY: the header requires that the information has this size.
        handle.set_extra_info(unsafe { info.bytes(size) }?)
    })
}
