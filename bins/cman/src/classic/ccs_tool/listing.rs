//! `ccs_tool lsnode` and `ccs_tool lsfence`, which list the nodes and the fence devices of a
//! configuration.
//!
//! Scripts parse the text, so it has the format of the original tool. The XML is read directly and
//! without validation, so that an invalid configuration can be listed too.

use super::cli::List;
use crate::{
    config::files,
    submit::Cluster,
    ui::{Answer, json::Schema},
};
use cman_edit::find::{child, children, listed};
use cman_tool_support::Failure;
use cman_types::secret::{HIDDEN, is_secret};
use roxmltree::Node;
use serde::Serialize;
use std::{collections::BTreeMap, fmt::Write};

#[derive(Serialize)]
struct NodeList<'a> {
    schema: Schema,
    file: &'a str,
    cluster: Option<&'a str>,
    config_version: Option<u64>,
    multicast: Option<&'a str>,
    nodes: Vec<NodeJson<'a>>,
}

/// `ccs_tool lsnode`.
pub(super) fn nodes(cluster: &Cluster, args: &List) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, args.input.file.as_deref())?;
    let document = file.document()?;
    let root = document.root_element();
    let list = child(root, "clusternodes").ok_or_else(|| {
        let file = file.name();
        Failure::of(format!("Can't find \"clusternodes\" in {file}; is it a cluster.conf?"))
    })?;
    let nodes: Vec<_> = children(list, "clusternode").collect();
    let multicast = child(root, "cman").and_then(|cman| child(cman, "multicast"));
    let multicast = multicast.and_then(|multicast| value(multicast, "addr"));

    let json = NodeList {
        schema: Schema,
        file: file.name(),
        cluster: value(root, "name"),
        config_version: number(root, "config_version"),
        multicast,
        nodes: nodes.iter().copied().map(node_json).collect(),
    };

    let name = printable(root, "name");
    let version = printable(root, "config_version");
    let mut text = format!("\nCluster name: {name}, config_version: {version}\n\n");
    if let Some(multicast) = multicast {
        text.push_str(&format!("Multicast address for cluster: {}\n\n", clean(multicast)));
    }
    text.push_str("Nodename                        Votes Nodeid Fencetype\n");
    for node in nodes {
        // The column has room for only one fence device, so the first is shown.
        let device = devices(node).next();
        let fence = device.map(|device| printable(device, "name")).unwrap_or_default();
        let votes = number(node, "votes").unwrap_or(1);
        // A node without an id is listed with 0.
        let id = number(node, "nodeid").unwrap_or(0);
        let name = printable(node, "name");
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{name:<32} {votes:3}  {id:3}    {fence}");
        if args.verbose {
            // `altname` is the node's name on a second network.
            if let Some(altname) = child(node, "altname") {
                let others = properties(altname, &[]);
                let _ = writeln!(text, " altname name={}{others}", printable(altname, "name"));
            }
            push_properties(&mut text, "  Node properties: ", node, &["votes", "nodeid"]);
            if let Some(device) = device {
                push_properties(&mut text, "  Fence properties: ", device, &["agent"]);
            }
        }
    }
    Ok(Answer::new(text, json))
}

#[derive(Serialize)]
struct DeviceList<'a> {
    schema: Schema,
    file: &'a str,
    cluster: Option<&'a str>,
    config_version: Option<u64>,
    fence_devices: Vec<DeviceJson<'a>>,
}

/// `ccs_tool lsfence`.
pub(super) fn fence_devices(cluster: &Cluster, args: &List) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, args.input.file.as_deref())?;
    let document = file.document()?;
    let root = document.root_element();
    let devices = listed(root, "fencedevices", "fencedevice");

    let json = DeviceList {
        schema: Schema,
        file: file.name(),
        cluster: value(root, "name"),
        config_version: number(root, "config_version"),
        fence_devices: devices.iter().copied().map(device_json).collect(),
    };

    let mut text = "Name             Agent\n".to_owned();
    for device in devices {
        let name = printable(device, "name");
        let agent = printable(device, "agent");
        let _ = writeln!(text, "{name:<16} {agent}");
        if args.verbose {
            push_properties(&mut text, "  Properties: ", device, &["agent"]);
        }
    }
    Ok(Answer::new(text, json))
}

/// The fence devices that a node uses.
fn devices<'a, 'input>(node: Node<'a, 'input>) -> impl Iterator<Item = Node<'a, 'input>> {
    let methods = child(node, "fence").into_iter().flat_map(|fence| children(fence, "method"));
    methods.flat_map(|method| children(method, "device"))
}

/// The value of an attribute. As in the original tool, its XML namespace is ignored.
fn value<'a>(element: Node<'a, '_>, name: &str) -> Option<&'a str> {
    element.attributes().find(|found| found.name() == name).map(|found| found.value())
}

/// The numeric value of an attribute. As in the original tool, anything after the digits is
/// ignored, and a value without digits is 0.
fn number(element: Node<'_, '_>, name: &str) -> Option<u64> {
    let text = value(element, name)?.trim();
    let digits = text.find(|c: char| !c.is_ascii_digit()).map_or(text, |end| &text[..end]);
    Some(digits.parse().unwrap_or(0))
}

fn printable(element: Node<'_, '_>, name: &str) -> String {
    clean(value(element, name).unwrap_or(""))
}

/// Replaces control characters, which could move the cursor or colour the terminal.
fn clean(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Formats each attribute as ` key=value`, except for `name` and those in `omitted`.
fn properties(element: Node<'_, '_>, omitted: &[&str]) -> String {
    let mut text = String::new();
    for attribute in element.attributes() {
        let name = attribute.name();
        if name != "name" && !omitted.contains(&name) {
            let _ = write!(text, " {name}={}", clean(shown_value(name, attribute.value())));
        }
    }
    text
}

fn push_properties(text: &mut String, title: &str, element: Node<'_, '_>, omitted: &[&str]) {
    let properties = properties(element, omitted);
    if !properties.is_empty() {
        let _ = writeln!(text, "{title}{properties}");
    }
}

/// The value, or what is shown instead of a secret.
fn shown_value<'a>(name: &str, value: &'a str) -> &'a str {
    if is_secret(name, value) { HIDDEN } else { value }
}

#[derive(Serialize)]
struct NodeJson<'a> {
    id: Option<u64>,
    name: Option<&'a str>,
    votes: u64,
    altname: Option<&'a str>,
    fence_devices: Vec<&'a str>,
}

fn node_json<'a>(node: Node<'a, '_>) -> NodeJson<'a> {
    NodeJson {
        id: number(node, "nodeid").filter(|&id| id > 0),
        name: value(node, "name"),
        votes: number(node, "votes").unwrap_or(1),
        altname: child(node, "altname").and_then(|altname| value(altname, "name")),
        fence_devices: devices(node).filter_map(|device| value(device, "name")).collect(),
    }
}

#[derive(Serialize)]
struct DeviceJson<'a> {
    name: Option<&'a str>,
    agent: Option<&'a str>,
    options: BTreeMap<&'a str, &'a str>,
}

fn device_json<'a>(device: Node<'a, '_>) -> DeviceJson<'a> {
    let options = device.attributes().filter(|option| !["name", "agent"].contains(&option.name()));
    let options = options.map(|option| (option.name(), shown_value(option.name(), option.value())));
    DeviceJson {
        name: value(device, "name"),
        agent: value(device, "agent"),
        options: options.collect(),
    }
}
