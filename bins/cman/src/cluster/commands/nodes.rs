//! `cman_tool nodes`.

use super::{follow, kill::find};
use crate::cluster::{
    cli::{Common, NodeField, Nodes},
    output,
    render::{self, classic::Widths},
};
use cman_cli::Failure;
use cman_client::{
    Connection, Error,
    ipc::{NodesReply, classic::FenceStatus, nodes::NodeState},
};
use cman_types::NodeId;
use std::{
    collections::BTreeMap,
    io::{IsTerminal, stdout},
};

/// Shows all or some of the configured nodes.
pub(crate) fn run(common: &Common, args: &Nodes) -> Result<(), Failure> {
    follow::watch(common, args.watch, || show(common, args))
}

fn show(common: &Common, args: &Nodes) -> Result<(), Failure> {
    let mut daemon = common.connect()?;
    let (mut reply, mut device) = (daemon.nodes()?, daemon.quorum_device()?);
    if !args.name.is_empty() {
        keep_only(&mut reply, &args.name)?;
        device = None;
    }
    let device = device.as_ref();
    if common.json {
        return output::json_line(&render::json::nodes(&reply, device));
    }
    if !args.format.is_empty() {
        let expected_votes = match args.format.contains(&NodeField::Exp) {
            true => daemon.status()?.quorum.expected_votes,
            false => 0,
        };
        let text = render::classic::node_fields(&reply, device, expected_votes, &args.format);
        return output::text(&text);
    }
    if reply.nodes.iter().any(|node| node.state == NodeState::Disallowed) {
        output::remark("warning: some nodes are disallowed; other nodes may show other members.");
    }
    // Programs rely on fixed columns; on a terminal the columns are aligned.
    let on_terminal = stdout().is_terminal();
    let widths = if on_terminal { Widths::fitting(&reply) } else { Widths::CLASSIC };
    let fencings = if args.fence { Some(fencings(&mut daemon, &reply)?) } else { None };
    let fencings = fencings.as_ref();
    let has_links = reply.nodes.iter().any(|node| node.addresses.len() > 1);
    let paths = match args.addresses {
        // A daemon of an earlier release does not know them.
        true if has_links => Some(daemon.network_paths().unwrap_or_default().paths),
        true => Some(Vec::new()),
        false => None,
    };
    output::text(&render::classic::nodes(&reply, device, widths, paths.as_deref(), fencings))
}

/// Lists the nodes for people, and says which of them only vote.
pub(crate) fn list(common: &Common) -> Result<(), Failure> {
    let mut daemon = common.connect()?;
    let (status, reply, device) = (daemon.status()?, daemon.nodes()?, daemon.quorum_device()?);
    // Not every user may read the configuration.
    let present = common.cluster(&status).configuration().ok();
    let parsed = present.and_then(|it| cman_config::parse("", it.config.bytes()).ok());
    let votes_only = |id| Some(parsed.as_ref()?.config.node(id)?.votes_only);
    if !common.json {
        let table = render::node_table::table(&reply, device.as_ref(), status.node, votes_only);
        return output::text(&table);
    }
    let mut json = render::json::nodes(&reply, device.as_ref());
    let objects = json["nodes"].as_array_mut().into_iter().flatten();
    objects.zip(&reply.nodes).for_each(|(it, node)| it["votes_only"] = votes_only(node.id).into());
    output::json_line(&json)
}

/// The fencing record of each node, including fencings before its last failure.
pub(super) fn fencings(
    daemon: &mut Connection,
    reply: &NodesReply,
) -> Result<BTreeMap<NodeId, FenceStatus>, Error> {
    reply.nodes.iter().map(|node| Ok((node.id, daemon.fencing(node.id)?))).collect()
}

fn keep_only(reply: &mut NodesReply, names: &[String]) -> Result<(), Failure> {
    let ids = names.iter().map(|name| find(reply, name)).collect::<Result<Vec<_>, _>>()?;
    reply.nodes.retain(|node| ids.contains(&node.id));
    Ok(())
}
