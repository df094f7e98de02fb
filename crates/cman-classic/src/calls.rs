//! Converts calls of the C library `libcman` into requests to the daemon.
//!
//! Each function here stands for the C function that its comment names, and checks the arguments as
//! that function does. libcman(3) describes what the calls mean. Node ids are `int`s, in which 0
//! may stand for the local node or for all nodes.

use crate::{
    constants::{
        NODEID_ALL, NODENAME_MAX, VERSION, barrier_attribute as attribute, leave, shutdown,
    },
    errno::{CallKind, Errno},
};
use bytes::Bytes;
use cman_ipc::{
    ClassicRequest, Request,
    classic::{AGENT_NAME_MAX, BarrierChange, PORT_MESSAGE_MAX, barrier as barrier_flags},
};
use cman_types::{BarrierName, NodeId};

/// A request, and the kind of call that decides how its errors are converted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClassicCall {
    /// The kind of call.
    pub kind: CallKind,
    /// The request to the daemon.
    pub request: Request,
}

impl ClassicCall {
    /// A call that is safe to repeat, such as one that only reads.
    #[must_use]
    pub const fn query(request: Request) -> Self {
        Self { kind: CallKind::Query, request }
    }

    /// The request for the quorum device.
    #[must_use]
    pub const fn device() -> Self {
        Self::query(Request::Classic(ClassicRequest::DeviceGet))
    }

    const fn classic(kind: CallKind, request: ClassicRequest) -> Self {
        Self { kind, request: Request::Classic(request) }
    }
}

/// `cman_set_expected_votes`.
///
/// # Errors
/// Fails unless `votes` is positive.
pub fn set_expected_votes(votes: i32) -> Result<ClassicCall, Errno> {
    let votes = positive(votes)?;
    Ok(ClassicCall::classic(CallKind::Other, ClassicRequest::SetExpectedVotes { votes }))
}

/// `cman_set_votes`. Node 0 is the local node.
///
/// # Errors
/// Fails unless `votes` is positive, and for a negative node id.
pub fn set_votes(votes: i32, node: i32) -> Result<ClassicCall, Errno> {
    let votes = positive(votes)?;
    let node = node_id_or_local(node)?;
    Ok(ClassicCall::classic(CallKind::Votes, ClassicRequest::SetVotes { node, votes }))
}

/// `cman_set_version`. Only the last number can change, the version of the configuration.
///
/// # Errors
/// Fails when the first three numbers are not those of this interface.
pub fn set_version([major, minor, patch, config]: [u32; 4]) -> Result<ClassicCall, Errno> {
    if [major, minor, patch] != VERSION {
        return Err(Errno::INVAL);
    }
    let version = config.into();
    Ok(ClassicCall::classic(CallKind::Other, ClassicRequest::SetConfigVersion { version }))
}

/// `cman_kill_node`.
///
/// # Errors
/// Fails for an invalid node id.
pub fn kill_node(node: i32) -> Result<ClassicCall, Errno> {
    Ok(ClassicCall { kind: CallKind::Kill, request: Request::Kill { node: node_id(node)? } })
}

/// `cman_leave_cluster`.
#[must_use]
pub const fn leave_cluster(flags: i32) -> ClassicCall {
    let remove = flags & leave::REASON_MASK == leave::REMOVED;
    let force = flags & leave::FORCE != 0;
    ClassicCall::query(Request::Leave { remove, force })
}

/// `cman_shutdown`.
#[must_use]
pub const fn shut_down(flags: i32) -> ClassicCall {
    let anyway = flags & shutdown::ANYWAY != 0;
    let remove = flags & shutdown::REMOVED != 0;
    ClassicCall::classic(CallKind::Other, ClassicRequest::Shutdown { anyway, remove })
}

/// `cman_replyto_shutdown`. It has no reply.
#[must_use]
pub const fn reply_to_shutdown(agree: bool) -> ClassicCall {
    ClassicCall::classic(CallKind::Other, ClassicRequest::ShutdownReply { agree })
}

/// `cman_node_fenced`.
///
/// # Errors
/// Fails for an invalid node id or a name that is too long.
pub fn node_fenced(node: i32, at: u64, agent: &[u8]) -> Result<ClassicCall, Errno> {
    let node = node_id(node)?;
    let agent = bytes_up_to(agent, AGENT_NAME_MAX)?;
    Ok(ClassicCall::classic(CallKind::Fence, ClassicRequest::FenceSet { node, at, agent }))
}

/// `cman_get_fenceinfo`.
///
/// # Errors
/// Fails for an invalid node id.
pub fn fencing(node: i32) -> Result<ClassicCall, Errno> {
    Ok(ClassicCall::classic(CallKind::Fence, ClassicRequest::FenceGet { node: node_id(node)? }))
}

/// `cman_set_dirty`.
#[must_use]
pub const fn set_dirty() -> ClassicCall {
    ClassicCall::classic(CallKind::Other, ClassicRequest::SetDirty)
}

/// `cman_set_debuglog`.
#[must_use]
pub const fn set_debug(mask: i32) -> ClassicCall {
    ClassicCall::classic(CallKind::Other, ClassicRequest::SetDebug { mask: mask.cast_unsigned() })
}

/// `cman_start_notification` and `cman_stop_notification`.
#[must_use]
pub const fn notify(on: bool) -> ClassicCall {
    ClassicCall::classic(CallKind::Other, ClassicRequest::Notify { on })
}

/// `cman_start_confchg` and `cman_stop_confchg`.
#[must_use]
pub const fn notify_views(on: bool) -> ClassicCall {
    ClassicCall::classic(CallKind::Other, ClassicRequest::NotifyViews { on })
}

/// `cman_start_recv_data`.
///
/// # Errors
/// Fails for port 0.
pub fn bind(port: u8) -> Result<ClassicCall, Errno> {
    if port == 0 {
        return Err(Errno::INVAL);
    }
    Ok(ClassicCall::classic(CallKind::Bind, ClassicRequest::PortBind { port }))
}

/// `cman_send_data`. `own` is the port that the client has bound; port 0 stands for it. It has no
/// reply.
///
/// # Errors
/// Fails when the message is too long, without a port, or for an invalid node id.
pub fn send_data(
    payload: &[u8],
    port: u8,
    node: i32,
    own: Option<u8>,
) -> Result<ClassicCall, Errno> {
    let payload = bytes_up_to(payload, PORT_MESSAGE_MAX)?;
    let port = if port == 0 { own.ok_or(Errno::INVAL)? } else { port };
    let to = if node == NODEID_ALL { None } else { Some(node_id(node)?) };
    Ok(ClassicCall::classic(CallKind::Other, ClassicRequest::PortSend { to, port, payload }))
}

/// `cman_is_listening`. `EBUSY` is returned and not retried: programs wait for this answer.
///
/// # Errors
/// Fails for an invalid node id.
pub fn is_listening(node: i32, port: u8) -> Result<ClassicCall, Errno> {
    let node = node_id_or_local(node)?;
    Ok(ClassicCall::classic(CallKind::Other, ClassicRequest::PortIsBound { node, port }))
}

/// `cman_barrier_register`.
///
/// # Errors
/// Fails for an invalid name or number of nodes.
pub fn barrier_register(name: &[u8], flags: i32, nodes: i32) -> Result<ClassicCall, Errno> {
    // The original ignores this flag here: a node arrives only when a client waits or enables it.
    let flags = flags.cast_unsigned() & !barrier_flags::ENABLED;
    let name = barrier_name(name)?;
    let nodes = not_negative(nodes)?;
    Ok(ClassicCall::classic(
        CallKind::Barrier,
        ClassicRequest::BarrierRegister { name, flags, nodes },
    ))
}

/// `cman_barrier_change`.
///
/// # Errors
/// Fails for an invalid name, attribute or value.
pub fn barrier_change(name: &[u8], what: i32, argument: i32) -> Result<ClassicCall, Errno> {
    let name = barrier_name(name)?;
    let change = match what {
        attribute::AUTODELETE => BarrierChange::Autodelete(argument != 0),
        attribute::ENABLED if argument != 0 => BarrierChange::Enable,
        attribute::NODES => BarrierChange::Nodes(not_negative(argument)?),
        attribute::TIMEOUT => BarrierChange::Timeout(not_negative(argument)?),
        attribute::ENABLED | attribute::MULTISTEP => return Err(Errno::INVAL),
        // Callbacks and unknown attributes have no effect.
        _ => {
            let request = ClassicRequest::BarrierCheck { name };
            return Ok(ClassicCall::classic(CallKind::Barrier, request));
        }
    };
    Ok(ClassicCall::classic(CallKind::Barrier, ClassicRequest::BarrierChange { name, change }))
}

/// `cman_barrier_wait`.
///
/// # Errors
/// Fails for an invalid name.
pub fn barrier_wait(name: &[u8]) -> Result<ClassicCall, Errno> {
    Ok(ClassicCall::classic(
        CallKind::Barrier,
        ClassicRequest::BarrierWait { name: barrier_name(name)? },
    ))
}

/// `cman_barrier_delete`.
///
/// # Errors
/// Fails for an invalid name.
pub fn barrier_delete(name: &[u8]) -> Result<ClassicCall, Errno> {
    Ok(ClassicCall::classic(
        CallKind::Barrier,
        ClassicRequest::BarrierDelete { name: barrier_name(name)? },
    ))
}

/// `cman_register_quorum_device`.
///
/// # Errors
/// Fails when the name is too long or the votes are negative.
pub fn register_device(name: &[u8], votes: i32) -> Result<ClassicCall, Errno> {
    let name = bytes_up_to(name, NODENAME_MAX)?;
    let votes = not_negative(votes)?;
    Ok(ClassicCall::classic(CallKind::Device, ClassicRequest::DeviceRegister { name, votes }))
}

/// `cman_update_quorum_device`.
///
/// # Errors
/// Fails when the name is too long or the votes are negative.
pub fn update_device(name: &[u8], votes: i32) -> Result<ClassicCall, Errno> {
    let name = bytes_up_to(name, NODENAME_MAX)?;
    let votes = not_negative(votes)?;
    Ok(ClassicCall::classic(CallKind::Device, ClassicRequest::DeviceUpdate { name, votes }))
}

/// `cman_unregister_quorum_device`.
#[must_use]
pub const fn unregister_device() -> ClassicCall {
    ClassicCall::classic(CallKind::Device, ClassicRequest::DeviceUnregister)
}

/// `cman_poll_quorum_device`.
#[must_use]
pub const fn poll_device(available: bool) -> ClassicCall {
    ClassicCall::classic(CallKind::Device, ClassicRequest::DevicePoll { available })
}

/// Converts the id of one particular node, which must be positive.
pub(crate) fn node_id(node: i32) -> Result<NodeId, Errno> {
    u32::try_from(node).ok().and_then(NodeId::new).ok_or(Errno::INVAL)
}

/// A node id, or `None` for the local node.
fn node_id_or_local(node: i32) -> Result<Option<NodeId>, Errno> {
    u32::try_from(node).map(NodeId::new).map_err(|_| Errno::NOENT)
}

fn positive(votes: i32) -> Result<u32, Errno> {
    u32::try_from(votes).ok().filter(|votes| *votes > 0).ok_or(Errno::INVAL)
}

fn not_negative(number: i32) -> Result<u32, Errno> {
    u32::try_from(number).map_err(|_| Errno::INVAL)
}

fn barrier_name(name: &[u8]) -> Result<BarrierName, Errno> {
    BarrierName::new(name).map_err(|_| Errno::INVAL)
}

fn bytes_up_to(bytes: &[u8], max: usize) -> Result<Bytes, Errno> {
    if bytes.len() > max { Err(Errno::INVAL) } else { Ok(Bytes::copy_from_slice(bytes)) }
}
