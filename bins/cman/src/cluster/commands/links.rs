//! `cman links` and `cman_tool links`. A *link* is one of the networks that the cluster uses, and a
//! *path* is the connection to one other member over a link.

use crate::{
    cluster::render,
    ui::{Common, Dialect, output},
};
use cman_overview::events::name_or_id;
use cman_tool_support::Failure;

/// Shows the links of this node, and the paths to the other members over each link.
pub(crate) fn run(common: &Common) -> Result<(), Failure> {
    let mut connection = common.connect()?;
    let status = connection.status()?;
    let paths = connection.network_paths()?.paths;
    if common.json {
        return output::json_line(&render::json::links(&status, &paths));
    }

    // `cman` shows the names of nodes. `cman_tool` must show their ids, which scripts may read, so
    // it gets an empty list in which no name is found.
    let nodes = if matches!(common.dialect, Dialect::Cman) {
        connection.nodes()?.nodes
    } else {
        Vec::new()
    };
    output::text(&render::long::links(&status, &paths, |node| name_or_id(node, &nodes)))
}
