//! The replies of the daemon as JSON. Scripts rely on this format, so it has its own types. A type
//! of the daemon's protocol is serialized directly only where it has exactly the documented form.
//! Tests compare all output with stored texts.

mod events;
mod links;
mod nodes;
mod status;

pub(crate) use events::{EventJson, event, recorded};
pub(crate) use links::links;
pub(crate) use nodes::nodes;
pub(crate) use status::status;

use super::classic;
use cman_client::ipc::{ListedGroup, reply::VersionReply};
use cman_types::{NodeId, Process};
use serde::Serialize;

#[derive(Serialize)]
struct Version<'a> {
    /// The fixed protocol version that the original `cman_tool` printed.
    version: &'a str,
    config_version: u64,
    /// The version of the protocol that the daemons really speak.
    protocol_version: String,
    daemon_version: &'a str,
    tool_version: &'a str,
}

/// `cman version --json`.
pub(crate) fn version(version: &VersionReply) -> impl Serialize {
    Version {
        version: classic::PROTOCOL,
        config_version: version.config_version,
        protocol_version: version.wire_version.to_string(),
        daemon_version: &version.release,
        tool_version: env!("CARGO_PKG_VERSION"),
    }
}

#[derive(Serialize)]
struct Member {
    node: u32,
    pid: u32,
}

#[derive(Serialize)]
struct Group {
    name: String,
    members: Vec<Member>,
}

#[derive(Serialize)]
struct Groups {
    groups: Vec<Group>,
}

/// `cman groups --json`.
pub(crate) fn groups(groups: &[ListedGroup]) -> impl Serialize {
    let process = |member: &Process| Member { node: member.node.get(), pid: member.pid };
    let group = |ListedGroup { group, members }: &ListedGroup| {
        let members = members.iter().map(process).collect();
        Group { name: group.to_string(), members }
    };
    Groups { groups: groups.iter().map(group).collect() }
}

fn ids(nodes: &[NodeId]) -> Vec<u32> {
    nodes.iter().map(|node| node.get()).collect()
}
