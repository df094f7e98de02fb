//! Builds the replies that show the state of the node and of the cluster.
//!
//! A *link* is a network that the cluster uses, and a *path* is the connection to one other node on
//! one link.

use crate::{
    context::Context,
    engine::Snapshot,
    handlers::{diagnosis::observe, fencing},
    health::{FirstLink, FurtherLinkReport, multicast_by_link},
};
use cman_diagnosis::replies;
use cman_io::clock;
use cman_ipc::{
    ClusterState, NetworkPath, NetworkPathsReply, NodeStatus,
    nodes::NodesReply,
    reply::{DaemonMetrics, VersionReply},
    status::{DaemonStatus, EARLIER_KEY_NOTE, FENCES_ON_REQUEST, Flag, LinkStatus, StatusReply},
};
use cman_node as node;
use cman_types::Instant;
use std::{
    fs,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Everything that this daemon knows, except for its events.
pub(crate) fn cluster_state(
    context: &Context,
    snapshot: &Snapshot,
    key_stored_at: Option<SystemTime>,
) -> ClusterState {
    let status = status(context, snapshot);
    let state = observe(context, snapshot, |seen| cman_diagnosis::cluster_state(seen, status));
    ClusterState {
        nodes: with_memberships(context, state.nodes),
        outages: context.outages.all(),
        paths: network_paths(snapshot).paths,
        releases: context.announcements.releases(),
        fencing: snapshot.status.fencing.nodes.clone(),
        open_fencings: fencing::open_fencings(&snapshot.status, &context.configuration.config()),
        counters: daemon_metrics(snapshot, key_stored_at),
        ..state
    }
}

pub(crate) fn status(context: &Context, snapshot: &Snapshot) -> StatusReply {
    let Snapshot { status, ports, .. } = snapshot;
    let config = context.configuration.config();
    let health = &context.health;
    let own = context.startup.interface.address;
    let first_link = health.first_link(own, context.multicast_group(), snapshot);
    let FurtherLinkReport { links: further_links, failed_paths, .. } = health.further_links.get();

    let mut reply = observe(context, snapshot, |seen| replies::status(seen, clock::now()));
    reply.path_troubles.extend(failed_paths);
    reply.path_troubles.extend(context.announcements.separated(status, &config));
    StatusReply {
        config_version: context.configuration.version(),
        // This is the name that the node had when the daemon started, because a removed node is no
        // longer in the configuration.
        node_name: context.startup.own_node.name.clone(),
        node_votes: own_votes(context, status),
        flags: flags(context, status),
        links: links(first_link_status(context, &first_link), further_links, status),
        daemon: daemon(context, status),
        active_subsystems: context.clients.sessions.client_count(),
        ports_bound: ports.clone(),
        ..reply
    }
}

/// The state of all links. With several links, probes show on which of them multicasts arrive. A
/// link that was not probed gets the result for all links together, which is in
/// `first.multicast_heard`.
fn links(first: LinkStatus, further: Vec<LinkStatus>, status: &node::Status) -> Vec<LinkStatus> {
    let heard_on_any_link = first.multicast_heard;
    let probed = multicast_by_link(status.nodes.iter().flat_map(|node| &node.paths));
    let heard = |link: &LinkStatus| {
        let is_heard = probed.get(&link.id).copied().unwrap_or(heard_on_any_link);
        is_heard && link.up && link.multicast.is_some()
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
    NodesReply { nodes: with_memberships(context, observe(context, snapshot, replies::nodes)) }
}

fn with_memberships(context: &Context, mut nodes: Vec<NodeStatus>) -> Vec<NodeStatus> {
    for node in &mut nodes {
        // Add what this daemon remembers about the current or last membership of the node.
        if let Some(past) = context.events.membership_log().membership(node.id) {
            node.incarnation.get_or_insert(past.id.incarnation);
            node.joined_epoch = past.joined_epoch.0;
            node.left_reason = past.left_reason().map(str::to_owned);
        }
        // This daemon has met the members that were there before it only when it joined them.
        node.joined_at = node
            .joined_at
            .map(|met_at| context.announcements.member_since(node.id).unwrap_or(met_at));
        if let Some(&first) = node.addresses.first() {
            node.addresses.extend(context.health.further_links.addresses_of(first));
        }
    }
    nodes
}

/// The paths to all members, by link and node.
pub(crate) fn network_paths(snapshot: &Snapshot) -> NetworkPathsReply {
    let Snapshot { at, status, .. } = snapshot;
    let of_node = |node: &node::NodeStatus| {
        let id = node.id;
        let headers = header_bytes(node);
        let paths = node.paths.iter().map(move |path| NetworkPath {
            link: path.link,
            node: id,
            up: path.works,
            since: wall_ns(*at, path.since),
            latency_us: path.latency.map(microseconds),
            jitter_us: microseconds(path.jitter),
            loss: path.loss_percent,
            // `size_max` is the largest datagram without its headers, or 0 while that is unknown.
            mtu: (path.size_max > 0).then(|| path.size_max + headers),
            carries_messages: path.carries_messages,
        });
        paths.collect::<Vec<_>>()
    };
    let mut paths: Vec<NetworkPath> = status.nodes.iter().flat_map(of_node).collect();
    paths.sort_by_key(|path| (path.link, path.node));
    NetworkPathsReply { paths }
}

/// The message counters of the present view (list of members), which are 0 without a view, and the
/// time at which the cluster's key file was written.
fn daemon_metrics(snapshot: &Snapshot, key_stored_at: Option<SystemTime>) -> DaemonMetrics {
    let stored_at = key_stored_at.and_then(|at| at.duration_since(UNIX_EPOCH).ok());

    // The protocol calls the content of one datagram a *unit*.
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
    const IPV4: u16 = 20;
    const IPV6: u16 = 40;
    const UDP: u16 = 8;
    if node.address.is_some_and(|address| address.is_ipv6()) { IPV6 + UDP } else { IPV4 + UDP }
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

/// The flags that are set, in the order in which `cman_tool status` prints them.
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
    .filter(|(_, is_set)| *is_set)
    .map(|(flag, _)| flag)
    .collect()
}

fn first_link_status(context: &Context, link: &FirstLink) -> LinkStatus {
    LinkStatus {
        id: 0,
        address: context.startup.interface.address,
        port: context.configuration.config().port,
        multicast: link.group,
        up: link.problem.is_none(),
        multicast_heard: link.is_multicast_heard(),
    }
}

fn daemon(context: &Context, status: &node::Status) -> DaemonStatus {
    let mut notes = context.startup.warnings.clone();
    if context.configuration.state().fences_on_request() {
        notes.push(FENCES_ON_REQUEST.to_owned());
    }
    notes.extend(fencing::guard_note(context, status, &context.configuration.config()));
    if context.keys.accepts_others() {
        notes.push(EARLIER_KEY_NOTE.to_owned());
    }

    DaemonStatus {
        pid: std::process::id(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        rss_bytes: resident_bytes(),
        stalls: status.stalls,
        memory_locked: context.health.memory_locked,
        realtime: context.health.realtime,
        notes,
        config_file: context.startup.config_file.clone(),
        state_dir: context.startup.state_dir.clone(),
    }
}

/// Converts `then` into nanoseconds since 1970. `at` is the current time.
fn wall_ns(at: Instant, then: Instant) -> u64 {
    let wall = clock::wall().saturating_sub(at.since(then));
    u64::try_from(wall.as_nanos()).unwrap_or(u64::MAX)
}

/// Resident memory of this process in bytes. 0 if the system does not report it.
fn resident_bytes() -> u64 {
    // The second field is the number of resident pages.
    let pages = fs::read_to_string("/proc/self/statm")
        .ok()
        .and_then(|statm| statm.split(' ').nth(1)?.parse::<u64>().ok());
    let page_bytes = u64::try_from(rustix::param::page_size()).unwrap_or(4096);
    pages.unwrap_or(0).saturating_mul(page_bytes)
}

#[cfg(test)]
mod tests {
    use crate::events::test_support::status;
    use cman_diagnosis::replies::state;
    use cman_ipc::status::State;
    use cman_node as node;

    #[test]
    fn a_node_is_a_member_of_its_last_view_until_the_next_one() {
        let epoch = 5;
        let votes = 3;
        let mut status = status(epoch, votes);
        assert_eq!(state(&status), State::Member);

        // After a pause the node searches for the others again.
        status.state = node::State::Joining;
        assert_eq!(state(&status), State::Member);

        status.state = node::State::Leaving;
        assert_eq!(state(&status), State::Leaving);

        status.state = node::State::Joining;
        status.view = None;
        assert_eq!(state(&status), State::Joining);
    }
}
