//! The exported functions of `libcfg`, with which programs query the links, kill a node, and
//! request or veto a shutdown.
//!
//! The names, arguments and results are those of corosync's `cfg.h`. [`handle::with`] looks up the
//! handle `id`, and turns the result into a `cs_error_t`.

use super::{
    Cfg,
    layouts::{Callbacks, NodeAddress, NodeStatusV1},
    link_status,
};
use crate::{
    connection::Connection,
    error::Error,
    guard::set_errno,
    handle::{self, Handle, export_common_functions},
    pointer::{In, Out, Text},
};
use cman_client::ipc::{ClassicRequest, CorosyncRequest, Request};
use cman_types::NodeId;
use std::{
    ffi::{c_char, c_int, c_uint},
    ptr,
    sync::atomic::{AtomicBool, Ordering},
};

/// The longest reason for killing a node, in bytes.
const REASON_SIZE_MAX: usize = 255;
/// `COROSYNC_CFG_SHUTDOWN_FLAG_REQUEST`: the node leaves if no program objects.
const SHUTDOWN_REQUEST: c_int = 0;
/// `COROSYNC_CFG_SHUTDOWN_FLAG_REGARDLESS`: programs are asked, but cannot object.
const SHUTDOWN_REGARDLESS: c_int = 1;
/// `COROSYNC_CFG_SHUTDOWN_FLAG_IMMEDIATE`: no program is asked.
const SHUTDOWN_IMMEDIATE: c_int = 2;
/// `CFG_NODE_STATUS_V1`
const NODE_STATUS_V1: c_int = 1;
/// `COROSYNC_CFG_SHUTDOWN_FLAG_YES`
const REPLY_YES: c_int = 1;

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_initialize(id: Out<u64>, callbacks: In<Callbacks>) -> c_int {
    handle::initialize(id, || {
        let shutdown = callbacks.read().unwrap_or_default().shutdown;
        let cfg = Cfg { shutdown, is_voting: AtomicBool::new(false) };
        Ok(Handle::new(Connection::open("libcfg")?, cfg, ptr::null_mut()))
    })
}

export_common_functions!(Cfg: corosync_cfg_finalize, corosync_cfg_fd_get, corosync_cfg_dispatch);

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_local_get(id: u64, node: Out<c_uint>) -> c_int {
    handle::with::<Cfg>(id, |handle| node.put(handle.connection.node()?.get()))
}

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_get_node_addrs(
    id: u64,
    node: c_uint,
    room: usize,
    count: Out<c_int>,
    addresses: Out<NodeAddress>,
) -> c_int {
    handle::with::<Cfg>(id, |handle| {
        count.put(0)?;
        // Some programs print errno instead of the result.
        let node = handle.node(node).inspect_err(|error| set_errno(error.0))?;
        // The node has one address on each link.
        let found: Vec<_> = node.addresses.into_iter().map(NodeAddress::new).collect();
        // SAFETY: the program has stated how much room it has.
        unsafe { addresses.put_all(room, &found) }?;
        count.put(c_int::try_from(found.len()).unwrap_or(c_int::MAX))
    })
}

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_kill_node(id: u64, node: c_uint, reason: Text) -> c_int {
    handle::with::<Cfg>(id, |handle| {
        let reason = String::from_utf8_lossy(reason.read(REASON_SIZE_MAX)?).into_owned();
        let node = NodeId::new(node).ok_or(Error::NOT_EXIST)?;
        let request = CorosyncRequest::KillBecause { node, reason };
        handle.connection.execute(Request::Corosync(request))
    })
}

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_try_shutdown(id: u64, flags: c_int) -> c_int {
    handle::with::<Cfg>(id, |handle| {
        let anyway = match flags {
            SHUTDOWN_REQUEST => false,
            SHUTDOWN_REGARDLESS => true,
            SHUTDOWN_IMMEDIATE => {
                return handle.connection.execute(Request::Leave { remove: false, force: true });
            }
            _ => return Err(Error::INVALID_PARAM),
        };

        // The daemon must not ask the requesting program itself, which is blocked in this call.
        let is_voting = handle.library.is_voting.load(Ordering::Acquire);
        if is_voting {
            handle.vote(false)?;
        }
        let request = ClassicRequest::Shutdown { anyway, remove: false };
        let result = handle.connection.execute(Request::Classic(request));
        if is_voting && result.is_err() {
            handle.vote(true)?;
        }
        // corosync reports a veto as `BUSY`.
        result.map_err(|error| error.replace(Error::TRY_AGAIN, Error::BUSY))
    })
}

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_trackstart(id: u64, _flags: u8) -> c_int {
    vote(id, true)
}

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_trackstop(id: u64) -> c_int {
    vote(id, false)
}

/// Starts or stops voting on shutdowns.
fn vote(id: u64, on: bool) -> c_int {
    handle::with::<Cfg>(id, |handle| {
        handle.vote(on)?;
        handle.library.is_voting.store(on, Ordering::Release);
        Ok(())
    })
}

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_replyto_shutdown(id: u64, reply: c_int) -> c_int {
    handle::with::<Cfg>(id, |handle| {
        let request = ClassicRequest::ShutdownReply { agree: reply == REPLY_YES };
        handle.connection.send(Request::Classic(request))
    })
}

/// Proposes the content of this node's configuration files to the cluster, and returns when all
/// members use it.
#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_reload_config(id: u64) -> c_int {
    handle::with::<Cfg>(id, |handle| {
        let request = ClassicRequest::SetConfigVersion { version: 0 };
        handle.connection.execute_or_explain(Request::Classic(request))
    })
}

/// This only checks that the daemon is running, because cman keeps no log file open.
#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_reopen_log_files(id: u64) -> c_int {
    handle::with::<Cfg>(id, |handle| handle.connection.node().map(drop))
}

/// The program has to free both lists and their strings.
#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_ring_status_get(
    id: u64,
    names: Out<*mut *mut c_char>,
    status: Out<*mut *mut c_char>,
    count: Out<c_uint>,
) -> c_int {
    handle::with::<Cfg>(id, |handle| {
        names.require().and(status.require()).and(count.require())?;
        let links = handle.links()?;
        let found = c_uint::try_from(links.len()).unwrap_or(c_uint::MAX);
        let (link_names, states): (Vec<_>, Vec<_>) = links.into_iter().unzip();
        let link_names = link_status::texts(&link_names)?;
        let states = link_status::texts(&states)?;
        names.put(link_names)?;
        status.put(states)?;
        count.put(found)
    })
}

#[unsafe(no_mangle)]
extern "C" fn corosync_cfg_node_status_get(
    id: u64,
    node: c_uint,
    version: c_int,
    status: Out<NodeStatusV1>,
) -> c_int {
    handle::with::<Cfg>(id, |handle| {
        if version != NODE_STATUS_V1 || status.is_null() {
            return Err(Error::INVALID_PARAM);
        }
        let found = handle.node_status(node);
        status.put(found.map_err(|error| error.replace(Error::NOT_EXIST, Error::FAILED_OPERATION))?)
    })
}
