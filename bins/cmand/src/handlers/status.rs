//! Replies that show the state of the node.

use crate::{
    blocking::in_thread,
    context::Context,
    engine::Snapshot,
    handlers::{diagnosis, fencing, fencing_alarms},
    health::{FirstLink, FurtherLinkReport, MULTICAST_BLOCKED, RELAYED, multicast_by_link},
};
use cman_io::clock;
use cman_ipc::{
    NetworkPath, NetworkPathsReply,
    nodes::{NodeState, NodeStatus, NodesReply, PathKind},
    reply::{DaemonMetrics, VersionReply},
    status::{
        DaemonStatus, FENCES_ON_REQUEST, Flag, HoldDown, LeasePromise, LinkStatus, PathTrouble,
        QuorumStatus, RejectedDatagrams, State, StatusReply, ViewStatus,
    },
};
use cman_node as node;
use cman_types::Instant;
use std::{
    fs,
    time::{Duration, UNIX_EPOCH},
};

pub(crate) fn status(context: &Context, snapshot: &Snapshot) -> StatusReply {
    let Snapshot { at, status, ports, .. } = snapshot;
    let config = context.configuration.config();
    let (health, own) = (&context.health, context.startup.interface.address);
    let first_link = health.first_link(own, context.multicast_group(), snapshot);
    let FurtherLinkReport { links: further_links, failed_paths, .. } = health.further_links.get();
    StatusReply {
        cluster: config.cluster_name.clone(),
        cluster_id: config.cluster_id,
        config_version: context.configuration.version(),
        wire_version: status.wire_version.into(),
        node: context.startup.own_node.id,
        node_name: context.startup.own_node.name.clone(),
        node_votes: own_votes(context, status),
        incarnation: status.me.incarnation,
        state: state(status),
        view: view(*at, status),
        quorum: quorum(*at, status),
        flags: flags(context, status),
        encrypted: config.encryption,
        links: links(link(context, &first_link), further_links, status),
        rejected_datagrams: rejected(status.rejected),
        daemon: daemon(context, status),
        hold_downs: hold_downs(*at, status),
        path_troubles: path_troubles(status)
            .into_iter()
            .chain(failed_paths)
            .chain(context.announcements.separated(status, &config))
            .collect(),
        alarms: diagnosis::alarms(context, snapshot).into_iter().map(|it| it.text).collect(),
        disallowed: disallowed(context, status),
        promise: promise(&status.timing),
        active_subsystems: context.clients.sessions.client_count(),
        ports_bound: ports.clone(),
        quorum_device_votes: status.device.as_ref().map(|device| device.votes),
    }
}

/// Probes show on which links multicasts arrive, if there are several and other members.
fn links(first: LinkStatus, further: Vec<LinkStatus>, status: &node::Status) -> Vec<LinkStatus> {
    let any = first.multicast_heard;
    let probed = multicast_by_link(status.nodes.iter().flat_map(|node| &node.paths));
    let heard = |link: &LinkStatus| {
        let heard = probed.get(&link.id).copied().unwrap_or(any);
        heard && link.up && link.multicast.is_some()
    };
    let links = [first].into_iter().chain(further);
    links.map(|link| LinkStatus { multicast_heard: heard(&link), ..link }).collect()
}

/// The current votes of this node. An administrator may have changed them.
fn own_votes(context: &Context, status: &node::Status) -> u32 {
    let own = status.nodes.iter().find(|found| found.id == context.startup.own_node.id);
    own.map_or(context.startup.own_node.votes, |own| own.votes)
}

pub(crate) fn nodes(context: &Context, snapshot: &Snapshot) -> NodesReply {
    let Snapshot { at, status, .. } = snapshot;
    let config = context.configuration.config();
    let nodes = config.nodes.iter().filter_map(|configured| {
        let found = status.nodes.iter().find(|node| node.id == configured.id)?;
        Some(one_node(context, *at, found, &configured.name))
    });
    NodesReply { nodes: nodes.collect() }
}

/// The paths to all members, by link and node.
pub(crate) fn network_paths(snapshot: &Snapshot) -> NetworkPathsReply {
    let Snapshot { at, status, .. } = snapshot;
    let of_node = |node: &node::NodeStatus| {
        let (id, headers) = (node.id, header_bytes(node));
        let paths = node.paths.iter().map(move |path| NetworkPath {
            link: path.link,
            node: id,
            up: path.works,
            since: wall_ns(*at, path.since),
            latency_us: path.latency.map(microseconds),
            jitter_us: microseconds(path.jitter),
            loss: path.loss_percent,
            mtu: (path.size_max > 0).then(|| path.size_max + headers),
            carries_messages: path.carries_messages,
        });
        paths.collect::<Vec<_>>()
    };
    let mut paths: Vec<NetworkPath> = status.nodes.iter().flat_map(of_node).collect();
    paths.sort_by_key(|path| (path.link, path.node));
    NetworkPathsReply { paths }
}

/// The messages of the present view; none without a view.
pub(crate) async fn daemon_metrics(context: &Context, snapshot: &Snapshot) -> DaemonMetrics {
    let key = context.keys.path();
    let stored_at = in_thread(|| fs::metadata(key?).ok()?.modified().ok()).await;
    let stored_at = stored_at.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let stats = snapshot.stream.unwrap_or_default();
    let bytes = |size| u64::try_from(size).unwrap_or(u64::MAX);
    DaemonMetrics {
        delivered: stats.delivered_messages,
        sent_packets: stats.sent_units,
        repeated_packets: stats.resent_units + stats.repaired_units + stats.forwarded_units,
        queued_bytes: bytes(stats.queued_bytes),
        held_bytes: bytes(stats.held_bytes),
        key_stored_at_s: stored_at.map(|at| at.as_secs()),
    }
}

/// The bytes of the headers of IP and UDP.
fn header_bytes(node: &node::NodeStatus) -> u16 {
    if node.address.is_some_and(|address| address.is_ipv6()) { 48 } else { 28 }
}

fn microseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

pub(crate) fn version(context: &Context, snapshot: &Snapshot) -> VersionReply {
    VersionReply {
        release: env!("CARGO_PKG_VERSION").to_owned(),
        config_version: context.configuration.version(),
        wire_version: snapshot.status.wire_version.into(),
    }
}

fn one_node(context: &Context, at: Instant, found: &node::NodeStatus, name: &str) -> NodeStatus {
    let past = context.events.membership_log().membership(found.id);
    let member = found.member;
    let state = match (member, past) {
        (Some(_), _) if found.leaving => NodeState::Leaving,
        (Some(_), _) => NodeState::Member,
        (None, _) if found.disallowed => NodeState::Disallowed,
        (None, Some(_)) => NodeState::Dead,
        (None, None) => NodeState::NeverSeen,
    };
    let left = past.and_then(|past| past.left_reason());
    let path = if found.relayed { PathKind::Relay } else { PathKind::Direct };
    let first = found.address.map(|address| address.ip());
    let further = first.map(|first| context.health.further_links.addresses_of(first));
    NodeStatus {
        id: found.id,
        name: name.to_owned(),
        state,
        votes: found.votes,
        incarnation: member.or(past.map(|past| past.id)).map(|id| id.incarnation),
        joined_epoch: past.map_or(0, |past| past.joined_epoch.0),
        joined_at: member.and(found.joined_at).map(|joined| wall_ns(at, joined)),
        left_reason: left.map(str::to_owned),
        addresses: first.into_iter().chain(further.into_iter().flatten()).collect(),
        delay_ms: milliseconds(found.stall_delay),
        path: member.map(|_| path),
        last_fenced: found.fenced.as_ref().and_then(fencing::shown_fencing),
    }
}

/// A node that searches for the others again is still a member of its last view, because its
/// clients have no other view. It only has no quorum.
const fn state(status: &node::Status) -> State {
    match status.state {
        node::State::Joining if status.view.is_some() => State::Member,
        node::State::Joining => State::Joining,
        node::State::Leaving => State::Leaving,
        node::State::Left => State::Left,
        node::State::Member => State::Member,
    }
}

fn view(at: Instant, status: &node::Status) -> Option<ViewStatus> {
    let view = status.view.as_ref()?;
    Some(ViewStatus {
        epoch: status.shown_epoch.unwrap_or(view.id.epoch),
        coordinator: view.id.coordinator.node,
        members: view.nodes().collect(),
        changes: status.changes,
        installed_at: status.installed_at.map_or(0, |installed| wall_ns(at, installed)),
    })
}

fn quorum(at: Instant, status: &node::Status) -> QuorumStatus {
    // The lease may have expired since the engine thread replied.
    let now = clock::now();
    let lease_end = status.lease_end.filter(|end| status.quorate && *end > now.max(at));
    QuorumStatus {
        quorate: lease_end.is_some(),
        votes: status.votes,
        expected_votes: status.expected_votes,
        needed: status.needed,
        lease_ms_left: lease_end.map(|end| milliseconds(end.since(now))),
        why: status.why_quorate.clone(),
    }
}

/// The names of nodes whose state must not be merged with the state of this node.
fn disallowed(context: &Context, status: &node::Status) -> Vec<String> {
    let config = context.configuration.config();
    let nodes = config.nodes.iter().filter(|configured| {
        status.nodes.iter().any(|node| node.id == configured.id && node.disallowed)
    });
    nodes.map(|node| node.name.clone()).collect()
}

/// In the order of the classic text output.
fn flags(context: &Context, status: &node::Status) -> Vec<Flag> {
    let removed = status.removed.contains(&context.startup.own_node.id);
    [
        (Flag::TwoNode, context.configuration.config().two_node),
        (
            Flag::Shutdown,
            status.state == node::State::Leaving || context.events.shutdown.deadline().is_some(),
        ),
        (Flag::Error, context.configuration.alarm().is_some()),
        (Flag::DisallowedNodes, status.nodes.iter().any(|node| node.disallowed)),
        (Flag::Dirty, status.dirty),
        (Flag::WaitForAll, status.waiting_for_all),
        (Flag::Removed, removed),
        (Flag::AutoTieBreaker, context.configuration.config().auto_tie_breaker.is_some()),
        (Flag::LastManStanding, context.configuration.config().last_man_standing.is_some()),
    ]
    .into_iter()
    .filter_map(|(flag, is_set)| is_set.then_some(flag))
    .collect()
}

fn link(context: &Context, link: &FirstLink) -> LinkStatus {
    LinkStatus {
        id: 0,
        address: context.startup.interface.address,
        port: context.configuration.config().port,
        multicast: link.group,
        up: link.problem.is_none(),
        multicast_heard: link.is_multicast_heard(),
    }
}

const fn rejected(rejected: node::Rejected) -> RejectedDatagrams {
    let node::Rejected { unauthenticated, replayed, malformed, foreign_cluster } = rejected;
    RejectedDatagrams { unauthenticated, replayed, malformed, foreign_cluster }
}

fn daemon(context: &Context, status: &node::Status) -> DaemonStatus {
    let fences_on_request = context.configuration.state().fences_on_request();
    let fencing = fences_on_request.then(|| FENCES_ON_REQUEST.to_owned());
    let guard = fencing_alarms::guard_note(context, status, &context.configuration.config());
    let level = fencing_alarms::level_note(&context.configuration.config());
    DaemonStatus {
        pid: std::process::id(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        rss_bytes: resident_bytes(),
        stalls: status.stalls,
        memory_locked: context.health.memory_locked,
        realtime: context.health.realtime,
        notes: context
            .startup
            .warnings
            .iter()
            .cloned()
            .chain(fencing)
            .chain(guard)
            .chain(level)
            .collect(),
        config_file: context.startup.config_file.clone(),
        state_dir: context.startup.state_dir.clone(),
    }
}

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

fn path_troubles(status: &node::Status) -> Vec<PathTrouble> {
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

/// Converts `then` into nanoseconds since 1970. `at` is the current time.
pub(super) fn wall_ns(at: Instant, then: Instant) -> u64 {
    let wall = clock::wall().saturating_sub(at.since(then));
    u64::try_from(wall.as_nanos()).unwrap_or(u64::MAX)
}

pub(super) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Resident memory of this process in bytes. 0 if the system does not report it.
fn resident_bytes() -> u64 {
    let pages = fs::read_to_string("/proc/self/statm")
        .ok()
        .and_then(|statm| statm.split(' ').nth(1)?.parse::<u64>().ok());
    let page_bytes = u64::try_from(rustix::param::page_size()).unwrap_or(4096);
    pages.unwrap_or(0).saturating_mul(page_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::test_support::status;

    #[test]
    fn last_view_remains_until_the_next_one() {
        const NOW: Instant = Instant::from_nanos(1_000_000_000);
        let mut status = status(5, 3);
        let shown = |status: &node::Status| {
            (view(NOW, status).map(|view| view.epoch.0), quorum(NOW, status).votes, state(status))
        };
        assert_eq!(shown(&status), (Some(5), 3, State::Member));
        // After a pause the node searches for the others again.
        status.state = node::State::Joining;
        assert_eq!(shown(&status), (Some(5), 3, State::Member));
        status.state = node::State::Leaving;
        assert_eq!(shown(&status), (Some(5), 3, State::Leaving));
        (status.state, status.view) = (node::State::Joining, None);
        assert_eq!((shown(&status).0, shown(&status).2), (None, State::Joining));
    }
}
