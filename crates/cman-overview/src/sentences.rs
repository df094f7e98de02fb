//! Interprets the sentences in which a daemon describes events and notes.
//!
//! The stored history of events may refer to nodes by id, and the *notes* in a status have no
//! codes.

use cman_client::ipc::{
    NodeStatus,
    status::{FENCES_ON_REQUEST, GUARD_NOTE},
};
use cman_types::text;

/// Replaces `node 3` by the name of that node.
#[must_use]
pub fn with_names(text: &str, nodes: &[NodeStatus]) -> String {
    text::with_names(text, |id| Some(&nodes.iter().find(|node| node.id == id)?.name))
}

/// Whether a note of the daemon says how its node fences, or is fenced.
#[must_use]
pub fn is_about_fencing(note: &str) -> bool {
    note == FENCES_ON_REQUEST || note.starts_with(GUARD_NOTE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::fake_daemon::member_node;
    use cman_types::NodeId;

    #[test]
    fn only_ids_of_known_nodes_are_replaced_by_names() {
        let node = |id, name| member_node(NodeId::new(id).unwrap(), name);
        let nodes = [node(1, "db-a"), node(11, "db-b")];
        for (text, expected) in [
            ("node 1 left: detected by node 11", "db-a left: detected by db-b"),
            // An unknown id, and texts that only resemble an id, stay as they are.
            ("node 12, node id 1, this node", "node 12, node id 1, this node"),
            ("node ", "node "),
            ("node 1.2.3.4, node 1-a, node 1::2", "node 1.2.3.4, node 1-a, node 1::2"),
            ("node 1: lost by node 11.", "db-a: lost by db-b."),
            ("lost contact with coordinator 11", "lost contact with coordinator db-b"),
        ] {
            assert_eq!(with_names(text, &nodes), expected);
        }
    }
}
