//! The table that `cman node list` prints.

use cman_client::ipc::{NodeStatus, NodesReply, classic::DeviceStatus, nodes::NodeState};
use cman_overview::{events::one_line, table, time};
use cman_types::NodeId;

type Row = [String; 6];

/// A row for each node, and one for a quorum device. A star marks the node `own`. `votes_only`
/// tells whether a node only votes and runs no services, or returns `None` if that is unknown.
pub(crate) fn table(
    reply: &NodesReply,
    device: Option<&DeviceStatus>,
    own: NodeId,
    votes_only: impl Fn(NodeId) -> Option<bool>,
) -> String {
    // The first title is indented to leave room for the star.
    let head = ["  NODE", "ID", "STATE", "VOTES", "ADDRESSES", "SINCE"];
    let nodes = reply.nodes.iter();
    let nodes =
        nodes.map(|node| node_row(node, node.id == own, votes_only(node.id).unwrap_or(false)));
    table::text(head, nodes.chain(device.map(device_row)))
}

fn node_row(node: &NodeStatus, is_own: bool, votes_only: bool) -> Row {
    let state = match node.state {
        NodeState::Dead | NodeState::NeverSeen => "absent",
        state => state.name(),
    };
    let addresses: Vec<String> = node.addresses.iter().map(ToString::to_string).collect();
    let since = if node.state == NodeState::Member { node.joined_at } else { None };
    [
        format!("{} {}", if is_own { '*' } else { ' ' }, one_line(&node.name)),
        node.id.to_string(),
        state.to_owned(),
        format!("{}{}", node.votes, if votes_only { " (votes only)" } else { "" }),
        addresses.join(" "),
        since.map(time::local).unwrap_or_default(),
    ]
}

fn device_row(device: &DeviceStatus) -> Row {
    [
        format!("  {}", one_line(&String::from_utf8_lossy(&device.name))),
        "-".to_owned(),
        if device.alive { "alive" } else { "absent" }.to_owned(),
        format!("{} (quorum device)", device.votes),
        String::new(),
        String::new(),
    ]
}
