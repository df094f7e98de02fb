//! `cman_tool nodes`, which lists the configured nodes and the quorum device (a voter that is not a
//! node) in the format of the original tool.

use super::cli::Nodes;
use crate::{
    cluster::{
        commands::{kill::find, nodes::fencings},
        render::{
            self,
            classic::{NodeField, Widths},
        },
    },
    ui::{Common, output},
};
use cman_client::ipc::{NodesReply, nodes::NodeState};
use cman_tool_support::Failure;
use std::io::{IsTerminal, stdout};

/// Shows all or some of the configured nodes.
pub(super) fn show(common: &Common, args: &Nodes) -> Result<(), Failure> {
    let mut daemon = common.connect()?;
    let mut reply = daemon.nodes()?;
    let mut device = daemon.quorum_device()?;
    if !args.name.is_empty() {
        keep_only(&mut reply, &args.name)?;
        device = None;
    }
    let device = device.as_ref();

    if common.json {
        return output::json_line(&render::json::nodes(&reply, device));
    }
    if !args.format.is_empty() {
        // The expected votes take another request, and are unused unless their column is selected.
        let expected_votes = match args.format.contains(&NodeField::Exp) {
            true => daemon.status()?.quorum.expected_votes,
            false => 0,
        };
        let text = render::classic::node_fields(&reply, device, expected_votes, &args.format);
        return output::text(&text);
    }

    // A disallowed node may not join, because its programs have state from another partition.
    if reply.nodes.iter().any(|node| node.state == NodeState::Disallowed) {
        output::remark("warning: some nodes are disallowed; other nodes may show other members.");
    }

    // Programs rely on fixed columns; on a terminal the columns are aligned.
    let on_terminal = stdout().is_terminal();
    let widths = if on_terminal { Widths::fitting(&reply) } else { Widths::CLASSIC };
    let fencings = if args.fence { Some(fencings(&mut daemon, &reply)?) } else { None };
    let fencings = fencings.as_ref();
    let has_several_links = reply.nodes.iter().any(|node| node.addresses.len() > 1);

    // `None` hides the addresses. If the cluster has several links (networks), the addresses are
    // followed by the state of the *path* to the node over each link. An empty list shows only the
    // addresses.
    let paths = if !args.addresses {
        None
    } else if has_several_links {
        Some(daemon.network_paths()?.paths)
    } else {
        Some(Vec::new())
    };
    output::text(&render::classic::nodes(&reply, device, widths, paths.as_deref(), fencings))
}

fn keep_only(reply: &mut NodesReply, names: &[String]) -> Result<(), Failure> {
    let ids = names.iter().map(|name| find(reply, name)).collect::<Result<Vec<_>, _>>()?;
    reply.nodes.retain(|node| ids.contains(&node.id));
    Ok(())
}
