//! `cman node list`, which lists the configured nodes, and the quorum device if there is one.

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

/// Lists the nodes, and says which of them only vote, and run no services.
pub(crate) fn list(common: &Common) -> Result<(), Failure> {
    let mut daemon = common.connect()?;
    let status = daemon.status()?;
    let reply = daemon.nodes()?;
    let device = daemon.quorum_device()?;

    // Only the configuration says which nodes only vote, and not every user may read it.
    let present = common.cluster(&status).configuration().ok();
    let parsed = present.and_then(|present| cman_config::parse("", present.config.bytes()).ok());
    let votes_only = |id| Some(parsed.as_ref()?.config.node(id)?.votes_only);

    if !common.json {
        let table = render::node_table::table(&reply, device.as_ref(), status.node, votes_only);
        return output::text(&table);
    }
    output::json_line(&render::json::nodes(&reply, device.as_ref()).with_roles(votes_only))
}

/// When and by which agent each node was last fenced. Unlike `reply`, this still has a fencing
/// after the node has returned and failed again. `cman_tool nodes` and `cman report` show it.
pub(crate) fn fencings(
    daemon: &mut Connection,
    reply: &NodesReply,
) -> Result<BTreeMap<NodeId, FenceStatus>, Error> {
    reply.nodes.iter().map(|node| Ok((node.id, daemon.fencing(node.id)?))).collect()
}
