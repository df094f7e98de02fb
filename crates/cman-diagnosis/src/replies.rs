//! Converts a node's internal status into the replies that clients get for `cman status` and the
//! list of nodes. The daemon and the simulator share this code. Fields that only the real daemon
//! knows are left empty here, and the daemon fills them in.

use crate::{NANOS_PER_SECOND, Observations, alarms, milliseconds};
use cman_ipc::{
    nodes::{Fenced, NodeState, NodeStatus, PathKind},
    status::{
        DaemonStatus, HoldDown, LeasePromise, PathTrouble, QuorumStatus, RejectedDatagrams, State,
        StatusReply, ViewStatus,
    },
};
use cman_node::{self as node, FenceRecord};
use cman_types::Instant;

/// Text for a member that this node receives only through another node.
pub const RELAYED: &str = "it is reachable only through another node: the direct path is broken";
/// Text for a member whose multicasts do not arrive, or that does not receive ours.
pub const MULTICAST_BLOCKED: &str = "unicast works but multicast does not; is a router in \
     between, or IGMP snooping on without a querier?";

/// The status, without what only the daemon knows about its process, its clients and its links.
/// `now` is the time of the reply, by which the node's lease, and with it its quorum, may have
/// expired.
#[must_use]
pub fn status(seen: &Observations<'_>, now: Instant) -> StatusReply {
    let Observations { at, config, status, .. } = *seen;
    let own = status.me.node;
    let disallowed = status.nodes.iter().filter(|node| node.disallowed);
    StatusReply {
        cluster: config.cluster_name.clone(),
        cluster_id: config.cluster_id,
        config_version: config.config_version,
        wire_version: status.wire_version.into(),
        node: own,
        node_name: config.node_name(own),
        node_votes: status.nodes.iter().find(|node| node.id == own).map_or(0, |node| node.votes),
        incarnation: status.me.incarnation,
        state: state(status),
        view: view(seen),
        quorum: quorum(now.max(at), status),
        flags: Vec::new(),
        encrypted: config.encryption,
        links: Vec::new(),
        rejected_datagrams: rejected(status.rejected),
        daemon: DaemonStatus::default(),
        hold_downs: hold_downs(at, status),
        path_troubles: path_problems(status),
        alarms: alarms::of_node(seen).into_iter().map(|problem| problem.text).collect(),
        disallowed: disallowed
            .filter_map(|node| Some(config.node(node.id)?.name.clone()))
            .collect(),
        promise: promise(&status.timing),
        active_subsystems: 0,
        ports_bound: Vec::new(),
        quorum_device_votes: status.device.as_ref().map(|device| device.votes),
    }
}

/// The configured nodes, without their past memberships and their further addresses.
#[must_use]
pub fn nodes(seen: &Observations<'_>) -> Vec<NodeStatus> {
    let nodes = seen.config.nodes.iter().filter_map(|configured| {
        let found = seen.status.nodes.iter().find(|node| node.id == configured.id)?;
        Some(one_node(seen, found, &configured.name))
    });
    nodes.collect()
}

fn one_node(seen: &Observations<'_>, found: &node::NodeStatus, name: &str) -> NodeStatus {
    let member = found.member;
    let state = match member {
        Some(_) if found.leaving => NodeState::Leaving,
        Some(_) => NodeState::Member,
        None if found.disallowed => NodeState::Disallowed,
        None if seen.seen_nodes.contains(found.id) => NodeState::Dead,
        None => NodeState::NeverSeen,
    };
    let path = if found.relayed { PathKind::Relay } else { PathKind::Direct };
    NodeStatus {
        id: found.id,
        name: name.to_owned(),
        state,
        votes: found.votes,
        incarnation: member.map(|id| id.incarnation),
        joined_epoch: 0,
        joined_at: member.and(found.joined_at).map(|joined| seen.wall_ns(joined)),
        left_reason: None,
        addresses: found.address.iter().map(|address| address.ip()).collect(),
        delay_ms: milliseconds(found.stall_delay),
        path: member.map(|_| path),
        last_fenced: found.fenced.as_ref().and_then(shown_fencing),
    }
}

/// The last fencing of a node, as tools show it. `None` if the node has been lost again since then,
/// so that the record no longer says that it is fenced (FR-04).
#[must_use]
pub fn shown_fencing(record: &FenceRecord) -> Option<Fenced> {
    let at = record.at.saturating_mul(NANOS_PER_SECOND);
    let by = String::from_utf8_lossy(&record.agent).into_owned();
    record.fenced.then_some(Fenced { at, by })
}

/// The state that clients see. A node that has lost the others and is searching for them is shown
/// as a member without quorum, because its clients still have its last view.
#[must_use]
pub const fn state(status: &node::Status) -> State {
    match status.state {
        node::State::Joining if status.view.is_some() => State::Member,
        node::State::Joining => State::Joining,
        node::State::Leaving => State::Leaving,
        node::State::Left => State::Left,
        node::State::Member => State::Member,
    }
}

fn view(seen: &Observations<'_>) -> Option<ViewStatus> {
    let status = seen.status;
    let view = status.view.as_ref()?;
    Some(ViewStatus {
        epoch: status.shown_epoch.unwrap_or(view.id.epoch),
        coordinator: view.id.coordinator.node,
        members: view.nodes().collect(),
        changes: status.changes,
        installed_at: status.installed_at.map_or(0, |installed| seen.wall_ns(installed)),
    })
}

fn quorum(now: Instant, status: &node::Status) -> QuorumStatus {
    let lease_end = status.lease_end.filter(|end| status.quorate && *end > now);
    QuorumStatus {
        quorate: lease_end.is_some(),
        votes: status.votes,
        expected_votes: status.expected_votes,
        needed: status.needed,
        lease_ms_left: lease_end.map(|end| milliseconds(end.since(now))),
        why: status.why_quorate.clone(),
    }
}

const fn rejected(rejected: node::Rejected) -> RejectedDatagrams {
    let node::Rejected { unauthenticated, replayed, malformed, foreign_cluster } = rejected;
    RejectedDatagrams { unauthenticated, replayed, malformed, foreign_cluster }
}

/// The nodes that have to wait before they may join again.
fn hold_downs(at: Instant, status: &node::Status) -> Vec<HoldDown> {
    let held = status.nodes.iter().filter_map(|node| {
        let until = node.rejoin_delayed_until.filter(|until| *until > at)?;
        Some(HoldDown {
            node: node.id,
            left_ms: milliseconds(until.since(at)),
            why: "its last join failed, or it left again soon".to_owned(),
        })
    });
    held.collect()
}

fn path_problems(status: &node::Status) -> Vec<PathTrouble> {
    let mut problems = Vec::new();
    for node in &status.nodes {
        let mut add = |text: &str| {
            problems.push(PathTrouble { node: node.id, text: text.to_owned() });
        };
        if let Some(node::SizeLimit { outbound, bytes, .. }) = node.size_limit {
            let fate = if outbound { "do not reach it" } else { "from it do not arrive here" };
            add(&format!("datagrams above {bytes} bytes {fate}; is the MTU of the path smaller?"));
        }
        if node.member.is_some() && node.relayed {
            add(RELAYED);
        }
        if node.member.is_some() && node.multicast == Some(false) {
            add(MULTICAST_BLOCKED);
        }
    }
    problems
}

fn promise(timing: &node::Timing) -> LeasePromise {
    LeasePromise {
        token_ms: milliseconds(timing.token),
        lease_ms: milliseconds(timing.lease),
        beat_ms: milliseconds(timing.heartbeat_interval),
        rho_ppm: timing.clock_error_ppm.into(),
        stall_bound_ms: milliseconds(timing.stall_bound),
    }
}
