//! The text of `cman_tool status --long` and of `cman links`. It has the details for which the
//! fixed format of the original `cman_tool status` has no place.
//!
//! A *link* is one of the networks that the cluster uses, and a *path* is the connection to one
//! other member over a link. The *lease* is the time for which this node's quorum stays valid
//! unless the other members renew it. A *view* is a list of members that the nodes have agreed on,
//! and the *incarnation* identifies one run of the daemon.

use cman_client::ipc::{
    NetworkPath, StatusReply,
    status::{DaemonStatus, LeasePromise, LinkStatus},
};
use cman_overview::{sentences::is_about_fencing, time, troubles::troubles};
use cman_types::NodeId;

/// The additional lines of `cman_tool status --long`.
pub(crate) fn status(status: &StatusReply) -> String {
    let mut lines = vec![format!("Incarnation: {}", status.incarnation)];
    if let Some(view) = &status.view {
        let members: Vec<String> = view.members.iter().map(ToString::to_string).collect();
        lines.push(format!(
            "View: {} of coordinator {}, members {}, since {}, {} installed",
            view.epoch,
            view.coordinator,
            members.join(" "),
            time::local_ms(view.installed_at),
            view.changes
        ));
    }

    lines.push(format!("Quorum reason: {}", status.quorum.why));
    lines.push(format!("Quorum lease: {}", lease(status)));
    lines.push(format!("Lease promise: {}", promise(&status.promise)));

    lines.push(format!("Encryption: {}", if status.encrypted { "on" } else { "off" }));
    lines.extend(status.links.iter().map(|link| link_line(link, is_alone(status))));
    let rejected = &status.rejected_datagrams;
    lines.push(format!(
        "Rejected datagrams: {} unauthenticated, {} replayed, {} malformed, {} of other clusters",
        rejected.unauthenticated, rejected.replayed, rejected.malformed, rejected.foreign_cluster
    ));

    lines.extend(daemon(&status.daemon));
    lines.extend(troubles(status).into_iter().map(|trouble| format!("Trouble: {trouble}")));
    lines.join("\n") + "\n"
}

/// `cman links` and `cman_tool links`.
pub(crate) fn links(
    status: &StatusReply,
    paths: &[NetworkPath],
    name: impl Fn(NodeId) -> String,
) -> String {
    let mut lines = Vec::new();
    for link in &status.links {
        lines.push(link_line(link, is_alone(status)));
        for to_node in paths.iter().filter(|path| path.link == link.id) {
            lines.push(format!("  Node {}: {}", name(to_node.node), path(to_node)));
        }
    }
    for trouble in &status.path_troubles {
        lines.push(format!("Node {}: {}", name(trouble.node), trouble.text));
    }
    lines.join("\n") + "\n"
}

/// Whether the cluster has no other member.
fn is_alone(status: &StatusReply) -> bool {
    status.view.as_ref().is_none_or(|view| view.members.len() < 2)
}

pub(super) fn path(path: &NetworkPath) -> String {
    let NetworkPath { up, since, latency_us, jitter_us, loss, mtu, carries_messages, .. } = path;
    let state = if *up { "up" } else { "down" };
    let mut text = format!("{state} since {}", time::local_ms(*since));
    if let Some(latency) = latency_us {
        text.push_str(&format!(", latency {latency} us, jitter {jitter_us} us"));
    }
    text.push_str(&format!(", loss {loss} %"));
    if let Some(mtu) = mtu {
        text.push_str(&format!(", packets up to {mtu} bytes"));
    }
    if *carries_messages {
        text.push_str(", carries messages");
    }
    text
}

fn lease(status: &StatusReply) -> String {
    match status.quorum.lease_ms_left {
        Some(left_ms) => format!("{left_ms} ms left"),
        None => "none".to_owned(),
    }
}

/// States that a node that is cut off loses its quorum before the others continue without it. The
/// daemon derives its timeouts so that this always holds. It is not checked here, because
/// the reply has only whole milliseconds, which is too coarse.
fn promise(&LeasePromise { lease_ms, token_ms, .. }: &LeasePromise) -> String {
    format!(
        "if cut off, this node loses quorum within {lease_ms} ms; the others wait {token_ms} ms"
    )
}

fn link_line(link: &LinkStatus, alone: bool) -> String {
    if link.address.is_unspecified() {
        return format!("Link {}: no address, port {}, down", link.id, link.port);
    }
    // For an additional link that is down, the multicast settings are left out.
    if !link.up && link.id > 0 {
        return format!("Link {}: {} port {}, down", link.id, link.address, link.port);
    }

    let state = if link.up { "up" } else { "down" };
    let multicast = match (link.multicast, link.multicast_heard) {
        (None, _) => "unicast only".to_owned(),
        (Some(group), _) if !link.up => format!("multicast {group}"),
        (Some(group), true) => format!("multicast {group}, received"),
        // Without other members, nobody sends multicast that this node could receive.
        (Some(group), false) if alone => format!("multicast {group}"),
        (Some(group), false) => format!("multicast {group}, not received"),
    };
    format!("Link {}: {} port {}, {state}, {multicast}", link.id, link.address, link.port)
}

fn daemon(daemon: &DaemonStatus) -> Vec<String> {
    let yes_no = |yes| if yes { "yes" } else { "no" };
    let mut lines = vec![
        format!(
            "Daemon: process {}, version {}, {} KiB resident, {} {}",
            daemon.pid,
            daemon.release,
            daemon.rss_bytes / 1024,
            daemon.stalls,
            if daemon.stalls == 1 { "stall" } else { "stalls" }
        ),
        format!(
            "Daemon memory locked: {}, real-time priority: {}",
            yes_no(daemon.memory_locked),
            yes_no(daemon.realtime)
        ),
        format!("Configuration file: {}", daemon.config_file),
        format!("State directory: {}", daemon.state_dir),
    ];
    // The short status already shows the notes about fencing.
    let notes = daemon.notes.iter().filter(|note| !is_about_fencing(note));
    lines.extend(notes.map(|note| format!("Note: {note}")));
    lines
}
