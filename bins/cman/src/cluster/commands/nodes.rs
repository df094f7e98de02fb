//! `cman node list`.

use crate::{
    cluster::render,
    ui::{Common, output},
};
use cman_client::{
    Connection, Error,
    ipc::{NodesReply, classic::FenceStatus},
};
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::collections::BTreeMap;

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
    output::json_line(&render::json::nodes(&reply, device.as_ref()).with_roles(votes_only))
}

/// The fencing record of each node, including fencings before its last failure.
pub(crate) fn fencings(
    daemon: &mut Connection,
    reply: &NodesReply,
) -> Result<BTreeMap<NodeId, FenceStatus>, Error> {
    reply.nodes.iter().map(|node| Ok((node.id, daemon.fencing(node.id)?))).collect()
}
