//! Translates between the ids of the configured nodes and the names that operators read and type.

use cman_config::{Config, shown};
use cman_tool_support::Failure;
use cman_types::{NodeId, NodeSet};

/// The most nodes that a sentence lists.
const LISTED_MAX: usize = 8;

/// The name of a node, or its id if the configuration does not have the node.
pub(crate) fn name(config: &Config, id: NodeId) -> String {
    config.node(id).map_or_else(|| id.to_string(), |node| shown(&node.name))
}

/// The names of these nodes, separated by commas. A long list is cut short.
pub(super) fn names(config: &Config, nodes: &NodeSet) -> String {
    let listed: Vec<String> = nodes.iter().take(LISTED_MAX).map(|id| name(config, id)).collect();
    match nodes.len().saturating_sub(LISTED_MAX) {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

/// Finds the node with this name, in any case, or else the node with this id.
pub(crate) fn node(config: &Config, name: &str) -> Result<NodeId, Failure> {
    let id = name.parse().ok().and_then(NodeId::new);
    let by_name = config.nodes.iter().find(|node| node.name.eq_ignore_ascii_case(name));
    let found = by_name.or_else(|| config.node(id?)).map(|node| node.id);
    found.ok_or_else(|| {
        let all = names(config, &config.nodes.iter().map(|node| node.id).collect());
        Failure::of(format!("there is no node {}; the nodes are {all}", shown(name)))
    })
}
