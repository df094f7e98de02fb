//! The text of `cman_tool services`.

use cman_client::ipc::{ListedGroup, NodesReply};
use cman_overview::events::name_or_id;
use cman_types::Process;

/// The title of the first column.
const GROUP: &str = "Group";

/// One line for each group: its name, and its members as node and process.
pub(crate) fn table(groups: &[ListedGroup], nodes: &NodesReply) -> String {
    let names: Vec<String> = groups.iter().map(|one| one.group.to_string()).collect();
    let width = names.iter().map(String::len).max().unwrap_or_default().max(GROUP.len());
    let mut text = format!("{GROUP:width$}  Members\n");
    for (name, group) in names.iter().zip(groups) {
        let members: Vec<String> = group.members.iter().map(|one| member(*one, nodes)).collect();
        text.push_str(&format!("{name:width$}  {}\n", members.join(" ")));
    }
    text
}

fn member(process: Process, nodes: &NodesReply) -> String {
    format!("{}:{}", name_or_id(process.node, &nodes.nodes), process.pid)
}
