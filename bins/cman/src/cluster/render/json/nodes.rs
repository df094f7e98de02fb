//! The JSON of `cman node list` and `cman_tool nodes`: the configured nodes, and the quorum device,
//! which votes but is not a node.

use cman_client::ipc::{
    NodeStatus, NodesReply,
    classic::DeviceStatus,
    nodes::{Fenced, PathKind},
};
use cman_overview::time;
use cman_types::NodeId;
use serde::Serialize;
use std::net::IpAddr;

#[derive(Serialize)]
struct Device {
    name: String,
    alive: bool,
    votes: u32,
}

#[derive(Serialize)]
pub(crate) struct Nodes<'a> {
    nodes: Vec<Node<'a>>,
    quorum_device: Option<Device>,
}

/// `cman_tool nodes --json`.
pub(crate) fn nodes<'a>(reply: &'a NodesReply, device: Option<&DeviceStatus>) -> Nodes<'a> {
    let device = device.map(|device| Device {
        name: String::from_utf8_lossy(&device.name).into(),
        alive: device.alive,
        votes: device.votes,
    });
    Nodes { nodes: reply.nodes.iter().map(node).collect(), quorum_device: device }
}

#[derive(Serialize)]
struct Fencing {
    at: String,
    by: String,
}

#[derive(Serialize)]
struct Node<'a> {
    id: u32,
    name: &'a str,
    state: &'a str,
    votes: u32,
    /// Identifies the run of the node's daemon that is, or was last, a member.
    incarnation: Option<u64>,
    joined_at: Option<String>,
    /// The number of the membership change in which it last joined; 0 if it never has.
    joined_epoch: u64,
    addresses: &'a [IpAddr],
    /// How late its timers have recently been.
    delay_ms: u64,
    /// The kind of path that its heartbeats take.
    path: Option<&'a str>,
    last_fenced: Option<Fencing>,
    left_reason: Option<&'a str>,
    #[serde(flatten)]
    role: Option<Role>,
}

fn node(node: &NodeStatus) -> Node<'_> {
    let fenced =
        |fenced: &Fenced| Fencing { at: time::rfc3339_ms(fenced.at), by: fenced.by.clone() };
    Node {
        id: node.id.get(),
        name: &node.name,
        state: node.state.name(),
        votes: node.votes,
        incarnation: node.incarnation.map(|incarnation| incarnation.0),
        joined_at: node.joined_at.map(time::rfc3339_ms),
        joined_epoch: node.joined_epoch,
        addresses: &node.addresses,
        delay_ms: node.delay_ms,
        path: node.path.map(PathKind::name),
        last_fenced: node.last_fenced.as_ref().map(fenced),
        left_reason: node.left_reason.as_deref(),
        role: None,
    }
}

/// Whether a node only votes, and runs no services. The value is `null` if the user may not read
/// the configuration.
#[derive(Serialize)]
struct Role {
    votes_only: Option<bool>,
}

impl Nodes<'_> {
    /// Adds `votes_only` to each node. Only `cman node list` prints that field.
    pub(crate) fn with_roles(mut self, votes_only: impl Fn(NodeId) -> Option<bool>) -> Self {
        for node in &mut self.nodes {
            node.role = Some(Role { votes_only: NodeId::new(node.id).and_then(&votes_only) });
        }
        self
    }
}
