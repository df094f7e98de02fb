//! Converts the daemon's list of nodes into what programs get from `libcman`.
//!
//! In that API, the quorum device (a voter that is not a node) appears as one more node. The
//! `write` functions build the C structures for the sockets of the original library. The first
//! argument of each [`StructWriter`] call is the offset of a field, as listed in
//! `docs/spec/classic.md`.

use crate::{
    address::{STORAGE, sockaddr_bytes},
    c_struct::StructWriter,
    calls::node_id,
    cluster::{counted, low_half, shortened},
    constants::{AGENT_ROOM, NODEID_QDISK, NODEID_US, NODENAME_MAX, left, state},
    errno::{CallKind, Errno},
};
use cman_ipc::{
    NodeStatus, NodesReply, Reply,
    classic::{DeviceStatus, FenceStatus},
    nodes::NodeState,
};
use cman_types::NodeId;
use core::net::IpAddr;

/// All nodes, and the quorum device if one is registered.
#[derive(Clone, Debug)]
pub struct Nodes {
    own: NodeId,
    nodes: Vec<NodeStatus>,
    device: Option<DeviceStatus>,
}

/// One node, or the quorum device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// 0 for the device.
    pub id: i32,
    /// The name.
    pub name: Vec<u8>,
    /// The first address.
    pub address: Option<IpAddr>,
    /// One of [`state`].
    pub state: i32,
    /// The current votes.
    pub votes: u32,
    /// The number of the membership change with which the node became a member.
    pub incarnation: u32,
    /// The time when the node became a member: seconds since 1970 and microseconds.
    pub joined_at: (i64, i64),
    /// Whether this is the local node.
    pub is_own: bool,
}

/// Converts the daemon's reply to a request for the quorum device.
///
/// # Errors
/// Fails when the reply does not fit the request.
pub fn device(reply: Reply) -> Result<Option<DeviceStatus>, Errno> {
    match reply {
        Reply::Device(device) => Ok(Some(device)),
        Reply::Error(error) => match CallKind::Query.errno(error.code) {
            Errno::NOENT => Ok(None),
            errno => Err(errno),
        },
        _ => Err(Errno::IO),
    }
}

impl Nodes {
    /// Converts the reply of the daemon of node `own`.
    ///
    /// # Errors
    /// Fails when that node has not been a member since it started.
    pub fn new(
        own: NodeId,
        reply: NodesReply,
        device: Option<DeviceStatus>,
    ) -> Result<Self, Errno> {
        let has_joined = reply.nodes.iter().any(|node| node.id == own && node.joined_epoch != 0);
        if has_joined { Ok(Self { own, nodes: reply.nodes, device }) } else { Err(Errno::NOENT) }
    }

    /// The number of nodes, with the device.
    #[must_use]
    pub fn count(&self) -> i32 {
        shortened(self.nodes.len().saturating_add(self.device.iter().len()))
    }

    /// All nodes in ascending order, followed by the device.
    pub fn all(&self) -> impl Iterator<Item = Node> {
        self.nodes.iter().map(|status| self.node(status)).chain(self.device.iter().map(as_node))
    }

    /// Finds the quorum device by its id, a node by its name, or by its id if the name is empty.
    ///
    /// # Errors
    /// Fails when there is no such node.
    pub fn one(&self, id: i32, name: &[u8]) -> Result<Node, Errno> {
        if is_device(id) {
            return self.device.as_ref().map(as_node).ok_or(Errno::NOENT);
        }
        let id = if id == NODEID_US { number(self.own) } else { id };
        let is_wanted = |node: &&NodeStatus| match name {
            [] => number(node.id) == id,
            name => node.name.as_bytes() == name,
        };
        self.nodes.iter().find(is_wanted).map(|status| self.node(status)).ok_or(Errno::NOENT)
    }

    /// `cman_node_extra_t`.
    ///
    /// # Errors
    /// Fails when there is no such node.
    pub fn extra(&self, id: i32, expected_votes: u32) -> Result<Vec<u8>, Errno> {
        let id = if id == NODEID_US { self.own } else { node_id(id)? };
        let status = self.nodes.iter().find(|node| node.id == id).ok_or(Errno::INVAL)?;
        let node = self.node(status);
        Ok(StructWriter::new(NODE_EXTRA_SIZE)
            .int(0, node.id)
            .int(4, node.state)
            .int(8, counted(node.votes))
            .int(12, counted(expected_votes))
            .int(16, status.left_reason.as_deref().map_or(left::DOWN, left_reason))
            .into_bytes())
    }

    /// The addresses of a node. A node that is not a member has none.
    ///
    /// # Errors
    /// Fails when there is no such node.
    pub fn addresses(&self, id: i32) -> Result<Vec<IpAddr>, Errno> {
        let id = node_id(id)?;
        let node = self.nodes.iter().find(|node| node.id == id).ok_or(Errno::INVAL)?;
        let member = node.state == NodeState::Member;
        Ok(if member { node.addresses.clone() } else { Vec::new() })
    }

    fn node(&self, status: &NodeStatus) -> Node {
        Node {
            id: number(status.id),
            name: status.name.clone().into_bytes(),
            address: status.addresses.first().copied(),
            state: match status.state {
                NodeState::Member => state::MEMBER,
                NodeState::Dead | NodeState::NeverSeen => state::DEAD,
                NodeState::Leaving => state::LEAVING,
                NodeState::Disallowed => state::DISALLOWED,
            },
            votes: status.votes,
            incarnation: low_half(status.joined_epoch),
            joined_at: timeval(status.joined_at.unwrap_or(0)),
            is_own: status.id == self.own,
        }
    }
}

/// Returns whether a program requests the quorum device. The name does not count, because the
/// original library leaves it uninitialised.
#[must_use]
pub const fn is_device(id: i32) -> bool {
    id == NODEID_QDISK
}

/// A node id in the type that programs use.
#[must_use]
pub const fn number(node: NodeId) -> i32 {
    node.get().cast_signed()
}

fn as_node(device: &DeviceStatus) -> Node {
    Node {
        id: 0,
        name: device.name.clone(),
        address: None,
        state: if device.alive { state::MEMBER } else { state::DEAD },
        votes: device.votes,
        incarnation: 0,
        joined_at: (0, 0),
        is_own: false,
    }
}

/// Converts the daemon's reason for the loss of a node.
fn left_reason(word: &str) -> i32 {
    match word {
        "left" => left::DOWN,
        "killed" => left::KILLED,
        "removed" => left::REMOVED,
        "unresponsive" => left::NO_RESPONSE,
        _ => left::DEAD,
    }
}

/// Converts nanoseconds since 1970 into the fields of `struct timeval`.
fn timeval(nanos: u64) -> (i64, i64) {
    let seconds = nanos / 1_000_000_000;
    let micros = nanos % 1_000_000_000 / 1_000;
    (i64::try_from(seconds).unwrap_or(i64::MAX), i64::try_from(micros).unwrap_or(0))
}

/// The size of `cman_node_extra_t`.
const NODE_EXTRA_SIZE: usize = 20;

/// The size of a node on the socket.
pub(crate) const NODE_SIZE: usize = 440;
/// The size of the quorum device on the socket.
const DEVICE_SIZE: usize = 264;
/// The size of a fencing record on the socket.
const FENCING_SIZE: usize = 272;

impl Node {
    /// The structure on the socket.
    pub(crate) fn write(&self) -> Vec<u8> {
        let address = self.address.map(sockaddr_bytes).unwrap_or_default();
        let (seconds, micros) = self.joined_at;
        StructWriter::new(NODE_SIZE)
            .int(0, shortened(NODE_SIZE))
            .int(4, self.id)
            .int(8, self.is_own.into())
            .unsigned(16, self.incarnation)
            .int(20, self.state)
            .text(24, NODENAME_MAX, &self.name)
            .put(279, &address)
            .int(408, shortened(address.len()))
            .put(416, &seconds.to_ne_bytes())
            .put(424, &micros.to_ne_bytes())
            .put(432, &[u8::try_from(self.votes).unwrap_or(u8::MAX)])
            .into_bytes()
    }
}

/// The structure of addresses on the socket.
pub(crate) fn write_addresses(addresses: &[IpAddr]) -> Vec<u8> {
    let mut bytes = StructWriter::new(8).int(0, shortened(addresses.len())).into_bytes();
    for ip in addresses {
        let address = sockaddr_bytes(*ip);
        let len = shortened(address.len());
        bytes.extend(StructWriter::new(8 + STORAGE).int(0, len).put(8, &address).into_bytes());
    }
    bytes
}

/// The structure of the quorum device on the socket. Its state is 1 or 0, not a state of nodes.
pub(crate) fn write_device(device: &DeviceStatus) -> Vec<u8> {
    let record = StructWriter::new(DEVICE_SIZE).text(0, NODENAME_MAX, &device.name);
    record.int(256, device.alive.into()).int(260, counted(device.votes)).into_bytes()
}

/// The structure of a fencing record on the socket.
pub(crate) fn write_fencing(node: i32, status: &FenceStatus) -> Vec<u8> {
    let flags = if status.fenced { FENCED } else { 0 };
    let record =
        StructWriter::new(FENCING_SIZE).int(0, node).int(4, flags).put(8, &status.at.to_ne_bytes());
    record.text(16, AGENT_ROOM, &status.agent).into_bytes()
}

/// The flag of a node that was fenced since it last failed.
const FENCED: i32 = 2;
