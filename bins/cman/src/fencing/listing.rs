//! `cman fence list`: shows the fence methods of each node, in the order in which they are tried.

use super::{request::Request, target};
use crate::ui::{Answer, json::Schema};
use cman_client::{Connection, connection::REPLY_TIMEOUT};
use cman_config::{FenceDevice, FenceMethod, GUARD_AGENT, NodeConfig, Parsed};
use cman_overview::events::one_line;
use cman_tool_support::Failure;
use serde::Serialize;
use serde_json::{Map, Value};

#[derive(Serialize)]
struct NodeJson<'a> {
    id: u32,
    name: String,
    methods: Vec<MethodJson<'a>>,
}

#[derive(Serialize)]
struct Listing<'a> {
    schema: Schema,
    automatic: bool,
    nodes: Vec<NodeJson<'a>>,
}

/// The configuration in force with its secrets hidden. Users in the group `cman` may read that,
/// even though they cannot read the file.
fn without_secrets(request: &Request) -> Option<Parsed> {
    if request.config.is_some() {
        return None;
    }
    let mut daemon = Connection::open_to_read(&request.run_dir, "cman", REPLY_TIMEOUT).ok()?;
    cman_config::parse("cluster.conf", &daemon.redacted_configuration().ok()?).ok()
}

/// Lists the methods of each node in their order, without secrets.
pub(crate) fn run(request: &Request) -> Result<Answer, Failure> {
    let Parsed { config, fencing, .. } =
        target::read(request).or_else(|failure| without_secrets(request).ok_or(failure))?;

    let is_automatic = fencing.automatic.is_some();
    let mut lines =
        vec![format!("Automatic fencing is {}.", if is_automatic { "on" } else { "off" })];
    lines.extend(config.guard.iter().map(|guard| {
        format!(
            "The guard uses the watchdog {}. It protects services that need fencing, and these \
             programs if they run: {}",
            guard.watchdog.display(),
            guard.programs.join(" ")
        )
    }));
    lines.extend(config.nodes.iter().flat_map(|node| node_lines(node, fencing.methods(node.id))));

    let node_json = |node: &NodeConfig| {
        let methods = fencing.methods(node.id).iter().map(method_json).collect();
        NodeJson { id: node.id.get(), name: node.name.clone(), methods }
    };
    let nodes = config.nodes.iter().map(node_json).collect();
    let text: String = lines.iter().map(|line| one_line(line) + "\n").collect();
    Ok(Answer::new(text, Listing { schema: Schema, automatic: is_automatic, nodes }))
}

/// A warning for an operator who has just added `device` to a node, if another method is tried
/// first. That method may be left over from a replaced machine, and would then report a fencing
/// that has not happened.
pub(crate) fn earlier_method(parsed: &Parsed, node: &str, device: &str) -> Option<String> {
    let id = parsed.config.nodes.iter().find(|configured| configured.name == node)?.id;
    let FenceMethod { name, devices } = parsed.fencing.methods(id).first()?;
    // The agent that relies on the node's own watchdog cannot belong to another machine.
    let is_other = |other: &FenceDevice| other.name() != device && other.agent() != GUARD_AGENT;
    devices.iter().flatten().all(is_other).then(|| {
        format!(
            "The method {name} is tried first. If it no longer belongs to this machine, run `cman \
             fence remove {node} {name}`."
        )
    })
}

fn node_lines(node: &NodeConfig, methods: &[FenceMethod]) -> Vec<String> {
    let name = &node.name;
    if methods.is_empty() {
        return vec![format!(
            "{name}: no method{}",
            if node.votes_only { " (votes only)" } else { "" }
        )];
    }

    let line = |FenceMethod { name: method, devices }: &FenceMethod| match devices {
        Ok(devices) => {
            let devices: Vec<String> = devices.iter().map(device_text).collect();
            format!("{name}: method {method}: {}", devices.join(" and "))
        }
        Err(problem) => format!("{name}: method {method} cannot be used: {problem}"),
    };
    methods.iter().map(line).collect()
}

fn device_text(device: &FenceDevice) -> String {
    let options =
        device.options().map(|option| format!(" {}={}", option.name, option.shown_value()));
    format!("{} ({}{})", device.name(), device.agent(), options.collect::<String>())
}

#[derive(Serialize)]
struct DeviceJson {
    name: String,
    agent: String,
    options: Map<String, Value>,
}

#[derive(Serialize)]
struct MethodJson<'a> {
    name: &'a str,
    problem: Option<&'a String>,
    devices: Vec<DeviceJson>,
}

fn method_json(method: &FenceMethod) -> MethodJson<'_> {
    let device_json = |device: &FenceDevice| {
        let options =
            device.options().map(|option| (option.name.clone(), option.shown_value().into()));
        let options = options.collect();
        DeviceJson { name: device.name().to_owned(), agent: device.agent().to_owned(), options }
    };
    MethodJson {
        name: &method.name,
        problem: method.devices.as_ref().err(),
        devices: method.devices.iter().flatten().map(device_json).collect(),
    }
}
