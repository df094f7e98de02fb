//! JSON output. Names and types of the fields are stable; new fields may be added. Parts of a reply
//! that have exactly the promised form are serialized directly; the tests compare everything with
//! stored texts.

use super::classic;
use cman_client::ipc::{
    Event, EventMessage, ListedGroup, NetworkPath, NodeStatus, NodesReply, StatusReply,
    classic::DeviceStatus,
    nodes::{Fenced, PathKind},
    reply::VersionReply,
    status::{DaemonStatus, ViewStatus},
};
use cman_overview::{history::Recorded, time};
use cman_types::{NodeId, Process};
use serde_json::{Value, json};

/// Changes only if a field is removed or changes its type.
const SCHEMA: u32 = 1;

/// `cman_tool version --json`.
pub(crate) fn version(version: &VersionReply) -> Value {
    json!({
        "version": classic::PROTOCOL,
        "config_version": version.config_version,
        "protocol_version": version.wire_version.to_string(),
        "daemon_version": version.release,
        "tool_version": env!("CARGO_PKG_VERSION"),
    })
}

/// `cman_tool services --json`.
pub(crate) fn groups(groups: &[ListedGroup]) -> Value {
    let process = |it: &Process| json!({ "node": it.node.get(), "pid": it.pid });
    let group = |ListedGroup { group, members }: &ListedGroup| {
        let members: Value = members.iter().map(process).collect();
        json!({ "name": group.to_string(), "members": members })
    };
    json!({ "groups": groups.iter().map(group).collect::<Value>() })
}

/// `cman_tool status --json`.
pub(crate) fn status(status: &StatusReply) -> Value {
    let quorum = &status.quorum;
    json!({
        "schema": SCHEMA,
        "cluster": status.cluster,
        "cluster_id": status.cluster_id,
        "config_version": status.config_version,
        "protocol_version": status.wire_version.to_string(),
        "node_id": status.node.get(),
        "node_name": status.node_name,
        "node_votes": status.node_votes,
        "incarnation": status.incarnation.0,
        "state": status.state.name(),
        "view": status.view.as_ref().map(view),
        "quorum": {
            "quorate": quorum.quorate,
            "votes": quorum.votes,
            "expected_votes": quorum.expected_votes,
            "needed": quorum.needed,
            "flags": status.flags.iter().map(|flag| flag.name()).collect::<Value>(),
            "lease_ms_left": quorum.lease_ms_left,
            "why": quorum.why,
            "device_votes": status.quorum_device_votes,
        },
        "encrypted": status.encrypted,
        "links": status.links,
        "rejected_datagrams": status.rejected_datagrams,
        "daemon": daemon(&status.daemon),
        "hold_downs": status.hold_downs,
        "path_troubles": status.path_troubles,
        "alarms": status.alarms,
        "disallowed": status.disallowed,
        "promise": status.promise,
        "active_subsystems": status.active_subsystems,
        "ports_bound": status.ports_bound,
    })
}

fn view(view: &ViewStatus) -> Value {
    json!({
        "epoch": view.epoch.0,
        "coordinator": view.coordinator.get(),
        "members": ids(&view.members),
        "changes": view.changes,
        "installed_at": time::rfc3339_ms(view.installed_at),
    })
}

fn daemon(daemon: &DaemonStatus) -> Value {
    json!({
        "pid": daemon.pid,
        "version": daemon.release,
        "rss_bytes": daemon.rss_bytes,
        "stalls": daemon.stalls,
        "memory_locked": daemon.memory_locked,
        "realtime": daemon.realtime,
        "notes": daemon.notes,
        "config_file": daemon.config_file,
        "state_dir": daemon.state_dir,
    })
}

/// `cman_tool links --json`.
pub(crate) fn links(status: &StatusReply, paths: &[NetworkPath]) -> Value {
    let links = status.links.iter().map(|link| {
        let paths: Value = paths.iter().filter(|path| path.link == link.id).map(path).collect();
        joined(json!(link), json!({ "paths": paths }))
    });
    let links: Value = links.collect();
    json!({ "schema": SCHEMA, "links": links, "path_troubles": status.path_troubles })
}

fn path(path: &NetworkPath) -> Value {
    json!({
        "node": path.node.get(),
        "up": path.up,
        "since": time::rfc3339_ms(path.since),
        "latency_us": path.latency_us,
        "jitter_us": path.jitter_us,
        "loss": path.loss,
        "mtu": path.mtu,
        "carries_messages": path.carries_messages,
    })
}

/// `cman_tool nodes --json`.
pub(crate) fn nodes(reply: &NodesReply, device: Option<&DeviceStatus>) -> Value {
    let device = device.map(|it| {
        json!({ "name": String::from_utf8_lossy(&it.name), "alive": it.alive, "votes": it.votes })
    });
    json!({ "nodes": reply.nodes.iter().map(node).collect::<Value>(), "quorum_device": device })
}

fn node(node: &NodeStatus) -> Value {
    let fenced = |it: &Fenced| json!({ "at": time::rfc3339_ms(it.at), "by": it.by });
    json!({
        "id": node.id.get(),
        "name": node.name,
        "state": node.state.name(),
        "votes": node.votes,
        "incarnation": node.incarnation.map(|incarnation| incarnation.0),
        "joined_at": node.joined_at.map(time::rfc3339_ms),
        "joined_epoch": node.joined_epoch,
        "addresses": node.addresses,
        "delay_ms": node.delay_ms,
        "path": node.path.map(PathKind::name),
        "last_fenced": node.last_fenced.as_ref().map(fenced),
        "left_reason": node.left_reason,
    })
}

/// One line of `cman_tool events --json`.
pub(crate) fn event(message: &EventMessage) -> Value {
    let (name, fields) = match &message.event {
        Event::Config(event) => ("config", json!(event)),
        Event::Fencing(it) => {
            let (node, change) = (it.node.get(), it.change.name());
            ("fencing", json!({ "node": node, "change": change, "text": it.text }))
        }
        Event::Link(event) => ("link", json!(event)),
        Event::Node(event) => {
            let fields = json!({
                "node": event.node.get(),
                "state": event.state.name(),
                "change": event.change.name(),
                "reason": event.reason,
                "text": event.text,
            });
            ("node", fields)
        }
        Event::Port(event) => ("message_port", json!(event)),
        Event::Quorum(event) => ("quorum", json!(event)),
        Event::Service(event) => {
            let fields = json!({
                "service": event.service,
                "state": event.state.name(),
                "node": event.node.map(NodeId::get),
                "previous": event.previous.map(NodeId::get),
                "text": event.text,
            });
            ("service", fields)
        }
        Event::Shutdown(event) => ("shutdown", json!(event)),
        Event::View(event) => ("view", json!(event)),
        // An event that the library knows and this tool does not.
        other => ("other", json!({ "text": format!("{other:?}") })),
    };
    let at = time::rfc3339_us(message.at);
    joined(json!({ "at": at, "monotonic_ns": message.monotonic_ns, "event": name }), fields)
}

/// One line of `cman_tool history --json`: an event, and who recorded it.
pub(crate) fn recorded(recorded: &Recorded) -> Value {
    joined(event(&recorded.message), json!({ "recorded_by": ids(&recorded.by) }))
}

/// One object with the fields of both.
fn joined(mut object: Value, more: Value) -> Value {
    if let (Value::Object(fields), Value::Object(more)) = (&mut object, more) {
        fields.extend(more);
    }
    object
}

fn ids(nodes: &[NodeId]) -> Value {
    nodes.iter().map(|node| node.get()).collect()
}
