//! The text output of `cman_tool`, in the format of the original tool. Programs parse it, so every
//! byte is fixed, including trailing blanks.

use super::long;
use clap::ValueEnum;
use cman_client::ipc::{
    NetworkPath, NodeStatus, NodesReply, StatusReply,
    classic::{DeviceStatus, FenceStatus},
    nodes::{Fenced, NodeState},
    reply::VersionReply,
    status::{Flag, State},
};
use cman_overview::{sentences::is_about_fencing, time};
use cman_types::NodeId;
use std::{
    collections::BTreeMap,
    fmt::{Display, Write as _},
    net::IpAddr,
};

/// A column that `cman_tool nodes -F` selects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum NodeField {
    Id,
    Name,
    Type,
    Addr,
    Votes,
    Exp,
    State,
}

/// The protocol version that the original tool printed.
pub(super) const PROTOCOL: &str = "6.2.0";
/// Blanks in the width of a date with time.
const NO_TIME: &str = "                   ";
/// The id under which a quorum device, which votes but is not a node, is listed.
const DEVICE_ID: u32 = 0;
const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// `cman_tool version`.
pub(crate) fn version(version: &VersionReply) -> String {
    format!("{PROTOCOL} config {}\n", version.config_version)
}

/// `cman_tool status`.
pub(crate) fn status(status: &StatusReply) -> String {
    let mut lines = Lines::default();
    identity(status, &mut lines);
    votes(status, &mut lines);
    addresses(status, &mut lines);
    for note in status.daemon.notes.iter().filter(|note| is_about_fencing(note)) {
        lines.add("Fencing", note);
    }
    lines.0
}

fn identity(status: &StatusReply, lines: &mut Lines) {
    let is_member = status.state == State::Member;
    lines.add("Version", PROTOCOL);
    lines.add("Config Version", status.config_version);
    lines.add("Cluster Name", &status.cluster);
    lines.add("Cluster Id", status.cluster_id);
    lines.add("Cluster Member", if is_member { "Yes" } else { "No" });
    lines.add("Cluster Generation", status.view.as_ref().map_or(0, |view| view.epoch.0));
    lines.add("Membership state", membership(status.state));
}

const fn membership(state: State) -> &'static str {
    match state {
        State::Starting | State::Joining => "Joining",
        State::Member => "Cluster-Member",
        State::Leaving => "Leaving",
        State::Disallowed => "Disallowed",
        State::Left => "Not-in-Cluster",
    }
}

fn votes(status: &StatusReply, lines: &mut Lines) {
    let quorum = &status.quorum;
    lines.add("Nodes", status.view.as_ref().map_or(0, |view| view.members.len()));
    lines.add("Expected votes", quorum.expected_votes);
    if let Some(votes) = status.quorum_device_votes {
        lines.add("Quorum device votes", votes);
    }
    lines.add("Total votes", quorum.votes);
    lines.add("Node votes", status.node_votes);
    let activity = if quorum.quorate { " " } else { "Activity blocked" };
    lines.add("Quorum", format_args!("{} {activity}", quorum.needed));
    lines.add("Active subsystems", status.active_subsystems);
    let flags = status.flags.iter().copied().filter_map(Flag::classic_name);
    lines.add("Flags", each_with_blank(flags));
    lines.add("Ports Bound", each_with_blank(&status.ports_bound) + " ");
}

fn addresses(status: &StatusReply, lines: &mut Lines) {
    let multicast = status.links.iter().filter_map(|link| link.multicast);
    // A link whose name does not resolve has no address.
    let own =
        status.links.iter().map(|link| link.address).filter(|address| !address.is_unspecified());
    lines.add("Node name", &status.node_name);
    lines.add("Node ID", status.node);
    lines.add("Multicast addresses", each_with_blank(multicast));
    lines.add("Node addresses", each_with_blank(own));
    if !status.disallowed.is_empty() {
        lines.add("Disallowed nodes", each_with_blank(&status.disallowed));
    }
}

/// The minimum widths of the numbers in `cman_tool nodes`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Widths {
    id: usize,
    /// The column `Inc`, which shows the number of the membership change in which a node joined.
    epoch: usize,
}

impl Widths {
    /// The original widths: longer numbers shift the rest of the line to the right.
    pub(crate) const CLASSIC: Self = Self { id: 4, epoch: 5 };

    /// Widths with which all columns are aligned with their titles.
    pub(crate) fn fitting(reply: &NodesReply) -> Self {
        let widest = |of: fn(&NodeStatus) -> u64| {
            let largest = reply.nodes.iter().map(of).max().unwrap_or_default();
            largest.to_string().len()
        };
        Self {
            id: Self::CLASSIC.id.max(widest(|node| node.id.get().into())),
            epoch: Self::CLASSIC.epoch.max(widest(|node| node.joined_epoch)),
        }
    }
}

/// `cman_tool nodes`. The quorum device comes first.
///
/// If `addresses` is given, each node is followed by its addresses. If the cluster has several
/// links (networks), the state of the path to the node over each link follows too, which is taken
/// from that list. If `fencings` is given, each node's last fencing is shown too.
pub(crate) fn nodes(
    reply: &NodesReply,
    device: Option<&DeviceStatus>,
    widths: Widths,
    addresses: Option<&[NetworkPath]>,
    fencings: Option<&BTreeMap<NodeId, FenceStatus>>,
) -> String {
    let Widths { id, epoch } = widths;
    let mut text = format!("{:>id$}  Sts {:>epoch$}   Joined               Name\n", "Node", "Inc");
    if let Some(device) = device {
        // A device does not join in a membership change, so its `Inc` is 0.
        let letter = device_state(device).letter();
        let name = device_name(device);
        text.push_str(&format!(
            "{:>id$}   {letter}  {:>epoch$}   {NO_TIME}  {name}\n",
            DEVICE_ID, 0
        ));
    }

    for node in &reply.nodes {
        let joined = joined_at(node).map_or_else(|| NO_TIME.to_owned(), time::local);
        text.push_str(&format!(
            "{:>id$}   {}  {:>epoch$}   {joined}  {}\n",
            node.id,
            node.state.letter(),
            node.joined_epoch,
            node.name
        ));
        if let Some(fencings) = fencings {
            text.push_str(&fence_lines(node, fencings.get(&node.id)));
        }
        if let Some(paths) = addresses {
            let addresses = each_with_blank(&node.addresses);
            text.push_str(&format!("       Addresses: {addresses}\n"));
            // Links are numbered from 0, so a higher number means that there are several.
            let has_links = paths.iter().any(|path| path.link > 0);
            for path in paths.iter().filter(|path| has_links && path.node == node.id) {
                text.push_str(&format!("       Link {}: {}\n", path.link, long::path(path)));
            }
        }
    }
    text
}

/// The time when a member joined; `None` for other nodes.
fn joined_at(node: &NodeStatus) -> Option<u64> {
    if node.state == NodeState::Member { node.joined_at } else { None }
}

/// The time of the last fencing, and whether the node has failed since. Both lines may appear.
fn fence_lines(node: &NodeStatus, record: Option<&FenceStatus>) -> String {
    // `node.last_fenced` is cleared when the node fails again. The `record` keeps the last fencing
    // even then, and has the time 0 if there was none.
    let last = match (record.filter(|record| record.at != 0), &node.last_fenced) {
        (Some(FenceStatus { at, agent, .. }), _) => {
            Some((at.saturating_mul(NANOS_PER_SECOND), agent.escape_ascii().to_string()))
        }
        (None, last) => last.as_ref().map(|Fenced { at, by }| (*at, by.clone())),
    };

    let mut text = last.map_or_else(String::new, |(at, by)| {
        format!("       Last fenced:   {:<15} by {by}\n", time::local(at))
    });
    if node.last_fenced.is_none() && node.state == NodeState::Dead {
        text.push_str("       Node has not been fenced since it went down\n");
    }
    text
}

const fn device_state(device: &DeviceStatus) -> NodeState {
    if device.alive { NodeState::Member } else { NodeState::Dead }
}

/// The name on one line. Special characters are escaped.
fn device_name(device: &DeviceStatus) -> String {
    device.name.escape_ascii().to_string()
}

/// `cman_tool nodes -F`.
pub(crate) fn node_fields(
    reply: &NodesReply,
    device: Option<&DeviceStatus>,
    expected_votes: u32,
    fields: &[NodeField],
) -> String {
    let line = |id: u32, name: &str, state: NodeState, votes: u32, addresses: &[IpAddr]| {
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        each_with_blank(fields.iter().map(|field| match field {
            NodeField::Id => id.to_string(),
            NodeField::Name => name.to_owned(),
            NodeField::Type => state.letter().to_string(),
            NodeField::Addr => addresses.join(","),
            NodeField::Votes => votes.to_string(),
            NodeField::Exp => expected_votes.to_string(),
            NodeField::State => state_name(state).to_owned(),
        })) + "\n"
    };

    let mut text = String::new();
    if let Some(device) = device {
        text += &line(DEVICE_ID, &device_name(device), device_state(device), device.votes, &[]);
    }
    for node in &reply.nodes {
        text += &line(node.id.get(), &node.name, node.state, node.votes, &node.addresses);
    }
    text
}

const fn state_name(state: NodeState) -> &'static str {
    match state {
        NodeState::Member => "Member",
        NodeState::Dead | NodeState::NeverSeen => "Dead",
        NodeState::Leaving => "Leaving",
        NodeState::Disallowed => "Disallowed",
    }
}

fn each_with_blank<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| format!("{item} ")).collect()
}

/// Lines of a title, a colon, a blank and a value.
#[derive(Default)]
struct Lines(String);

impl Lines {
    fn add(&mut self, title: &str, value: impl Display) {
        // Writing into a string cannot fail.
        let _written = writeln!(self.0, "{title}: {value}");
    }
}
