//! The text of `cman groups`, which lists the process groups through which programs on different
//! nodes exchange messages.

use cman_client::ipc::{ListedGroup, NodesReply};
use cman_overview::{events::name_or_id, table};
use cman_types::Process;

/// One line for each group: its name, and its members as node and process.
pub(crate) fn table(groups: &[ListedGroup], nodes: &NodesReply) -> String {
    let row = |group: &ListedGroup| {
        let members: Vec<String> =
            group.members.iter().map(|process| member(*process, nodes)).collect();
        [group.group.to_string(), members.join(" ")]
    };
    table::text(["Group", "Members"], groups.iter().map(row))
}

fn member(process: Process, nodes: &NodesReply) -> String {
    format!("{}:{}", name_or_id(process.node, &nodes.nodes), process.pid)
}
