//! `cman groups`, which lists the process groups. Programs on different nodes join such a group in
//! order to exchange messages.

use crate::{
    cluster::render,
    ui::{Common, output},
};
use cman_tool_support::Failure;

/// Shows all groups of the cluster with their members.
pub(crate) fn run(common: &Common) -> Result<(), Failure> {
    let mut daemon = common.connect()?;
    let groups = daemon.groups()?;
    if common.json {
        return output::json_line(&render::json::groups(&groups));
    }
    // `cman_tool`, whose output scripts parse, prints only the empty table.
    if groups.is_empty() && !common.dialect.is_classic() {
        output::message("No program has joined a process group.");
    }
    let nodes = daemon.nodes()?;
    output::text(&render::groups::table(&groups, &nodes))
}
