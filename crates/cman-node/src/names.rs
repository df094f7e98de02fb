//! The names of nodes, for the sentences that operators read.

use cman_types::{NodeId, NodeSet, limits::NODES_MAX};
use cman_wire::{field::Item, record};
use std::collections::BTreeMap;

/// A list of more nodes than this shows ranges of ids in place of names.
const LISTED_MAX: usize = 8;

/// The configured names. A node without one is called by its id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeNames {
    by_id: BTreeMap<NodeId, NodeName>,
}

/// A name. It has a type of its own so that a list of names can be encoded in a recording.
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

    /// Returns the node's name, such as `n3`, or `node 3` if it has none.
    pub(crate) fn of(&self, node: NodeId) -> String {
        self.get(node).unwrap_or_else(|| format!("node {node}"))
    }

    /// Like [`Self::of`], but without the word "node", for use after a word such as "coordinator".
    pub(crate) fn bare(&self, node: NodeId) -> String {
        self.get(node).unwrap_or_else(|| node.to_string())
    }

    /// Returns a list such as `n1, n2, n3`. If it would be long, or no node has a name, it has the
    /// form `1-3,7`.
    pub(crate) fn list(&self, nodes: &NodeSet) -> String {
        if nodes.len() <= LISTED_MAX && !self.by_id.is_empty() {
            return nodes.iter().map(|node| self.bare(node)).collect::<Vec<_>>().join(", ");
        }

        let format_range = |&(from, to): &(u32, u32)| match to - from {
            0 => from.to_string(),
            1 => format!("{from},{to}"),
            _ => format!("{from}-{to}"),
        };
        nodes.ranges().iter().map(format_range).collect::<Vec<_>>().join(",")
    }
}
