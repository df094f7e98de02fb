//! The names of nodes, for the sentences that operators read.

use cman_types::{NodeId, NodeSet, limits::NODES_MAX};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// More nodes are listed as ranges of ids.
const LISTED_MAX: usize = 8;

/// The configured names. A node without one is called by its id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeNames {
    by_id: BTreeMap<NodeId, NodeName>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct NodeName {
    text: String,
}

record!(NodeNames { by_id: BTreeMap<NodeId, NodeName> });
record!(NodeName { text: String });

impl Item<'_> for NodeName {
    const LIST: &'static str = "names of nodes";
    const COUNT_MAX: usize = NODES_MAX;
}

impl FromIterator<(NodeId, String)> for NodeNames {
    fn from_iter<I: IntoIterator<Item = (NodeId, String)>>(names: I) -> Self {
        Self { by_id: names.into_iter().map(|(id, text)| (id, NodeName { text })).collect() }
    }
}

impl NodeNames {
    fn get(&self, node: NodeId) -> Option<String> {
        self.by_id.get(&node).map(|name| name.text.clone())
    }

    /// `n3`, or `node 3`.
    pub(crate) fn of(&self, node: NodeId) -> String {
        self.get(node).unwrap_or_else(|| format!("node {node}"))
    }

    /// `n3` or `3`, to follow a word such as "coordinator".
    pub(crate) fn bare(&self, node: NodeId) -> String {
        self.get(node).unwrap_or_else(|| node.to_string())
    }

    /// `n1, n2, n3`, or `1-3`.
    pub(crate) fn list(&self, nodes: &NodeSet) -> String {
        if nodes.len() <= LISTED_MAX && !self.by_id.is_empty() {
            return nodes.iter().map(|node| self.bare(node)).collect::<Vec<_>>().join(", ");
        }
        let run = |&(from, to): &(u32, u32)| match to - from {
            0 => from.to_string(),
            1 => format!("{from},{to}"),
            _ => format!("{from}-{to}"),
        };
        nodes.ranges().iter().map(run).collect::<Vec<_>>().join(",")
    }
}
