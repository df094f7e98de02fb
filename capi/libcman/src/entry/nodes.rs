//! The exported functions that query the nodes of the cluster.
//!
//! `include/libcman.h` documents each function. [`ffi_call`] looks up the handle, and turns an
//! error into -1 and `errno`.

use super::{
    cluster::{put_structure, status},
    device::device,
};
use crate::{
    error::{Result, of_classic},
    ffi_call,
    handle::Handle,
    layouts::{Node, NodeAddress, NodeExtra},
    pointer::{Out, padded},
};
use cman_classic::{
    ClassicCall, address, calls,
    cluster::shortened,
    constants::{AGENT_ROOM, state},
    nodes::{self, Nodes, is_device},
};
use cman_client::ipc::{Reply, Request};
use libc::timeval;
use rustix::io::Errno;
use std::{
    ffi::{CStr, c_int, c_void},
    net::IpAddr,
};

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_node_count(handle: *mut c_void) -> c_int {
    ffi_call::call(handle, async move |handle| Ok(nodes_and_device(handle).await?.count()))
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_nodes(
    handle: *mut c_void,
    max: c_int,
    count: Out<c_int>,
    room: Out<Node>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        let list = async { Ok(nodes_and_device(handle).await?.all().map(to_c_node).collect()) };
        put_nodes(max, count, room, list).await
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_disallowed_nodes(
    handle: *mut c_void,
    max: c_int,
    count: Out<c_int>,
    room: Out<Node>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        let list = async {
            let nodes = nodes_only(handle).await?;
            Ok(nodes.all().filter(|node| node.state == state::DISALLOWED).map(to_c_node).collect())
        };
        put_nodes(max, count, room, list).await
    })
}

/// Writes at most `max` nodes of a list, and their number. The list is requested only if the
/// arguments are valid.
async fn put_nodes(
    max: c_int,
    count: Out<c_int>,
    room: Out<Node>,
    list: impl Future<Output = Result<Vec<Node>>>,
) -> Result<c_int> {
    let max = usize::try_from(max).map_err(|_| Errno::INVAL)?;
    if max == 0 || count.is_null() || room.is_null() {
        return Err(Errno::INVAL);
    }
    let nodes = list.await?;
    // SAFETY: the header requires room for `max` nodes.
    unsafe { room.put_all(max, &nodes) }?;
    count.put(shortened(nodes.len().min(max))).map(|()| 0)
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_node(
    handle: *mut c_void,
    id: c_int,
    to: Out<Node>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        let wanted = to.read()?;
        let name = CStr::from_bytes_until_nul(&wanted.name).map_err(|_| Errno::INVAL)?;
        let found = query_nodes(handle, is_device(id)).await?.one(id, name.to_bytes());
        to.put(to_c_node(found.map_err(of_classic)?)).map(|()| 0)
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_node_extra(
    handle: *mut c_void,
    id: c_int,
    to: Out<NodeExtra>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        to.require()?;
        let nodes = nodes_only(handle).await?;
        let expected_votes = status(handle).await?.quorum.expected_votes;
        put_structure(to, &nodes.extra(id, expected_votes).map_err(of_classic)?)
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_node_addrs(
    handle: *mut c_void,
    id: c_int,
    max: c_int,
    count: Out<c_int>,
    room: Out<NodeAddress>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        let max = usize::try_from(max).map_err(|_| Errno::INVAL)?;
        if count.is_null() || (room.is_null() && max > 0) {
            return Err(Errno::INVAL);
        }
        let found = nodes_only(handle).await?.addresses(id).map_err(of_classic)?;
        let found: Vec<_> = found.into_iter().map(|ip| node_address(Some(ip))).collect();
        // SAFETY: the header requires room for `max` addresses.
        unsafe { room.put_all(max, &found) }?;
        count.put(shortened(found.len())).map(|()| 0)
    })
}

#[unsafe(no_mangle)]
pub(crate) extern "C-unwind" fn cman_get_fenceinfo(
    handle: *mut c_void,
    id: c_int,
    time: Out<u64>,
    fenced: Out<c_int>,
    agent: Out<[u8; AGENT_ROOM]>,
) -> c_int {
    ffi_call::call(handle, async move |handle| {
        time.require().and(fenced.require())?;
        let call = calls::fencing(id).map_err(of_classic)?;
        let Reply::Fence(status) = handle.query(&call).await? else {
            return Err(handle.protocol_error());
        };
        time.put(status.at)?;
        fenced.put(status.fenced.into())?;
        agent.put_if_wanted(padded(&status.agent));
        Ok(0)
    })
}

async fn nodes_only(handle: &Handle) -> Result<Nodes> {
    query_nodes(handle, false).await
}

/// The classic interface lists the quorum device like a node.
async fn nodes_and_device(handle: &Handle) -> Result<Nodes> {
    query_nodes(handle, true).await
}

async fn query_nodes(handle: &Handle, with_device: bool) -> Result<Nodes> {
    let Reply::Nodes(reply) = handle.query(&ClassicCall::query(Request::Nodes)).await? else {
        return Err(handle.protocol_error());
    };
    let device = if with_device { device(handle).await? } else { None };
    Nodes::new(handle.node()?, reply, device).map_err(of_classic)
}

fn to_c_node(node: nodes::Node) -> Node {
    let (tv_sec, tv_usec) = node.joined_at;
    Node {
        nodeid: node.id,
        address: node_address(node.address),
        name: padded(&node.name),
        member: (node.state == state::MEMBER).into(),
        incarnation: node.incarnation.cast_signed(),
        jointime: timeval { tv_sec, tv_usec },
    }
}

fn node_address(ip: Option<IpAddr>) -> NodeAddress {
    let bytes = ip.map(address::sockaddr_bytes).unwrap_or_default();
    let mut address = [0; address::ADDRESS_ROOM];
    for (place, byte) in address.iter_mut().zip(&bytes) {
        *place = *byte;
    }
    NodeAddress { addrlen: shortened(bytes.len()), address }
}
