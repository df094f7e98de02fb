//! The exported functions of `libcpg`, with which a process joins a named group and sends messages
//! to its members.
//!
//! The names, arguments and results are those of corosync's `cpg.h`. [`handle::with`] looks up the
//! handle `id`, and turns the result into a `cs_error_t`.

use super::{
    Cpg,
    events::RingEvents,
    iteration::{ITERATIONS, Iteration, Selection},
    layouts::{Address, Callbacks, Description, ModelV1, Name, Part},
};
use crate::{
    connection::Connection,
    error::{Error, Result, run},
    guard::lock,
    handle::{self, Handle, export_common_functions},
    pointer::{In, Out},
};
use bytes::Bytes;
use cman_client::ipc::CorosyncRequest;
use cman_types::group::GROUP_MESSAGE_MAX;
use std::{
    ffi::{c_int, c_uint, c_void},
    ptr,
    sync::Mutex,
};

/// `CPG_MODEL_V1`
const MODEL_V1: c_int = 1;
/// `CPG_MODEL_V1_DELIVER_INITIAL_TOTEM_CONF`
const DELIVER_INITIAL_RING: u32 = 1;
/// `CPG_MEMBERS_MAX`
const MEMBERS_MAX: usize = 128;
/// `CPG_FLOW_CONTROL_DISABLED`: the program may send.
const FLOW_CONTROL_DISABLED: c_int = 0;
/// The size above which programs split their messages: 1 MiB, less corosync's headers.
const ATOMIC_MESSAGE_SIZE: u32 = (1 << 20) - 1024;
/// The longest message from a zero-copy buffer.
const BUFFER_MESSAGE_MAX: usize = 1 << 20;
/// The largest number of `iovec` parts in one message.
const PARTS_MAX: usize = 1024;

// The values of `cpg_iteration_type_t`.
const ITERATION_NAME_ONLY: c_int = 1;
const ITERATION_ONE_GROUP: c_int = 2;
const ITERATION_ALL: c_int = 3;

#[unsafe(no_mangle)]
extern "C" fn cpg_initialize(id: Out<u64>, callbacks: In<Callbacks>) -> c_int {
    handle::initialize(id, || {
        let Callbacks { deliver, confchg } = callbacks.read().unwrap_or_default();
        open(ModelV1 { deliver, confchg, ..ModelV1::default() }, ptr::null_mut())
    })
}

#[unsafe(no_mangle)]
extern "C" fn cpg_model_initialize(
    id: Out<u64>,
    model: c_int,
    data: In<ModelV1>,
    context: *mut c_void,
) -> c_int {
    handle::initialize(id, || {
        let data = data.read().unwrap_or_default();
        if model != MODEL_V1 || data.flags & !DELIVER_INITIAL_RING != 0 {
            return Err(Error::INVALID_PARAM);
        }
        open(data, context)
    })
}

fn open(callbacks: ModelV1, context: *mut c_void) -> Result<Handle<Cpg>> {
    let connection = Connection::open_streamed("libcpg")?;
    // Changes of the cluster's membership (the "ring") are requested only if they have a callback,
    // so that the program is not woken for nothing.
    let rings = if callbacks.totem_confchg.is_some() {
        RingEvents::new(connection.ring(CorosyncRequest::WatchRings)?, callbacks.flags != 0)
    } else {
        RingEvents::default()
    };
    let cpg = Cpg {
        callbacks,
        membership: Mutex::default(),
        rings: rings.into(),
        buffers: Mutex::default(),
    };
    Ok(Handle::new(connection, cpg, context))
}

export_common_functions!(
    Cpg: cpg_finalize, cpg_fd_get, cpg_dispatch, cpg_context_get, cpg_context_set
);

#[unsafe(no_mangle)]
extern "C" fn cpg_join(id: u64, group: In<Name>) -> c_int {
    handle::with::<Cpg>(id, |handle| handle.join(Name::read(group)?))
}

#[unsafe(no_mangle)]
extern "C" fn cpg_leave(id: u64, group: In<Name>) -> c_int {
    handle::with::<Cpg>(id, |handle| handle.leave(&Name::read(group)?))
}

#[unsafe(no_mangle)]
extern "C" fn cpg_mcast_joined(
    id: u64,
    _guarantee: c_int,
    parts: In<Part>,
    count: c_uint,
) -> c_int {
    handle::with::<Cpg>(id, |handle| handle.send(joined_parts(parts, count)?))
}

/// Copies the parts of a message.
fn joined_parts(parts: In<Part>, count: c_uint) -> Result<Bytes> {
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    if count > PARTS_MAX {
        return Err(Error::INVALID_PARAM);
    }
    let mut slices = Vec::with_capacity(count);
    for at in 0..count {
        // SAFETY: the header requires `count` parts.
        let part = unsafe { parts.read_at(at) }?;
        // SAFETY: each part has the length that it names.
        slices.push(unsafe { part.base.bytes(part.len) }?);
    }
    let size = slices.iter().fold(0_usize, |size, slice| size.saturating_add(slice.len()));
    if size > GROUP_MESSAGE_MAX {
        return Err(Error::TOO_BIG);
    }
    Ok(slices.concat().into())
}

#[unsafe(no_mangle)]
extern "C" fn cpg_membership_get(
    id: u64,
    group: In<Name>,
    list: Out<Address>,
    count: Out<c_int>,
) -> c_int {
    handle::with::<Cpg>(id, |handle| {
        list.require().and(count.require())?;
        let members = handle.members(Name::read(group)?)?;
        let members: Vec<_> = members.iter().take(MEMBERS_MAX).map(Address::member).collect();
        // SAFETY: the list of the program has this many entries.
        unsafe { list.put_all(MEMBERS_MAX, &members) }?;
        count.put(c_int::try_from(members.len()).unwrap_or(c_int::MAX))
    })
}

#[unsafe(no_mangle)]
extern "C" fn cpg_local_get(id: u64, node: Out<c_uint>) -> c_int {
    handle::with::<Cpg>(id, |handle| node.put(handle.connection.node()?.get()))
}

#[unsafe(no_mangle)]
extern "C" fn cpg_max_atomic_msgsize_get(id: u64, size: Out<u32>) -> c_int {
    handle::with::<Cpg>(id, |_| size.put(ATOMIC_MESSAGE_SIZE))
}

#[unsafe(no_mangle)]
extern "C" fn cpg_flow_control_state_get(id: u64, state: Out<c_int>) -> c_int {
    handle::with::<Cpg>(id, |_| state.put(FLOW_CONTROL_DISABLED))
}

#[unsafe(no_mangle)]
extern "C" fn cpg_zcb_alloc(id: u64, size: usize, buffer: Out<*mut c_void>) -> c_int {
    handle::with::<Cpg>(id, |handle| {
        buffer.require()?;
        buffer.put(lock(&handle.library.buffers).allocate(size)?)
    })
}

#[unsafe(no_mangle)]
extern "C" fn cpg_zcb_free(id: u64, buffer: *mut c_void) -> c_int {
    handle::with::<Cpg>(id, |handle| lock(&handle.library.buffers).free(buffer))
}

#[unsafe(no_mangle)]
extern "C" fn cpg_zcb_mcast_joined(
    id: u64,
    _guarantee: c_int,
    message: *mut c_void,
    size: usize,
) -> c_int {
    handle::with::<Cpg>(id, |handle| {
        if size > BUFFER_MESSAGE_MAX {
            return Err(Error::TOO_BIG);
        }
        let payload = lock(&handle.library.buffers).copy(message, size)?;
        handle.send(payload)
    })
}

#[unsafe(no_mangle)]
extern "C" fn cpg_iteration_initialize(
    id: u64,
    selection: c_int,
    group: In<Name>,
    iteration: Out<u64>,
) -> c_int {
    handle::with::<Cpg>(id, |_| {
        let selection = match selection {
            ITERATION_NAME_ONLY if group.is_null() => Selection::Names,
            ITERATION_ONE_GROUP => Selection::OneGroup(Name::read(group)?),
            ITERATION_ALL if group.is_null() => Selection::All,
            _ => return Err(Error::INVALID_PARAM),
        };
        iteration.require()?;
        iteration.put(ITERATIONS.add(Iteration::new(id, &selection)?))
    })
}

#[unsafe(no_mangle)]
extern "C" fn cpg_iteration_next(iteration: u64, description: Out<Description>) -> c_int {
    run(|| {
        let iteration = ITERATIONS.find(iteration)?;
        description.require()?;
        description.put(iteration.next()?)
    })
}

#[unsafe(no_mangle)]
extern "C" fn cpg_iteration_finalize(iteration: u64) -> c_int {
    run(|| ITERATIONS.remove(iteration).map(drop))
}
