//! `cman node kill`, which expels nodes from the running cluster. They stay in the configuration.

use crate::ui::{Common, output};
use cman_client::ipc::{NodesReply, StatusReply, nodes::NodeState};
use cman_tool_support::Failure;
use cman_types::NodeId;

/// Removes nodes from the cluster. If one name is unknown, it removes none.
pub(crate) fn run(common: &Common, names: &[String]) -> Result<(), Failure> {
    let mut daemon = common.connect_admin()?;
    let nodes = daemon.nodes()?;
    let ids: Vec<NodeId> = names.iter().map(|name| find(&nodes, name)).collect::<Result<_, _>>()?;

    // The warning needs the votes from before the nodes are gone.
    let status = daemon.status()?;
    for &id in &ids {
        daemon.kill(id)?;
    }
    if let Some(warning) = lost_quorum(&status, &nodes, &ids) {
        output::message(&warning);
    }
    common.done(&format!("The cluster is removing {}.", names.join(", ")))
}

/// A warning if the remaining members lose quorum when the `killed` nodes are gone.
fn lost_quorum(status: &StatusReply, nodes: &NodesReply, killed: &[NodeId]) -> Option<String> {
    let is_lost = |id, state| killed.contains(&id) && state == NodeState::Member;
    let lost_members = nodes.nodes.iter().filter(|node| is_lost(node.id, node.state));
    let lost_votes: u32 = lost_members.map(|node| node.votes).sum();

    let quorum = &status.quorum;
    let left = quorum.votes.saturating_sub(lost_votes);
    let needed = quorum.needed;
    if !quorum.quorate || lost_votes == 0 || left >= needed {
        return None;
    }
    Some(format!(
        "The rest of the cluster loses quorum: it has {left} of the {needed} votes that it needs."
    ))
}

/// Finds a node by its name, or by its id.
pub(crate) fn find(nodes: &NodesReply, name: &str) -> Result<NodeId, Failure> {
    let nodes = &nodes.nodes;
    let by_name = nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name));
    let by_id = || nodes.iter().find(|node| node.id.to_string() == name);
    by_name.or_else(by_id).map(|node| node.id).ok_or_else(|| {
        let known: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
        Failure::new(
            format!("There is no node {name} in the configuration of this cluster."),
            format!("It has {}.", known.join(", ")),
        )
    })
}
