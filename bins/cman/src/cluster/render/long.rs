//! Information that has no place in the classic text.

use cman_client::ipc::{
    NetworkPath, StatusReply,
    status::{DaemonStatus, LeasePromise, LinkStatus},
};
use cman_overview::{older_daemons::is_about_fencing, time, troubles::troubles};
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
    let alone = status.view.as_ref().is_none_or(|view| view.members.len() < 2);
    lines.extend(status.links.iter().map(|one| link(one, alone)));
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
    let alone = status.view.as_ref().is_none_or(|view| view.members.len() < 2);
    let links = status.links.iter().flat_map(|one| {
        let paths = paths.iter().filter(|path| path.link == one.id);
        let paths = paths.map(|it| format!("  Node {}: {}", name(it.node), path(it)));
        [link(one, alone)].into_iter().chain(paths)
    });
    let paths = status.path_troubles.iter().map(|t| format!("Node {}: {}", name(t.node), t.text));
    links.chain(paths).collect::<Vec<_>>().join("\n") + "\n"
}

/// The state of a path.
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

/// The condition under which a node notices the loss of quorum before the others act without it:
/// the lease, measured by a slow clock, plus the time from a check to its effect is shorter than
/// the token timeout, measured by a fast clock.
fn promise(promise: &LeasePromise) -> String {
    let LeasePromise { token_ms, lease_ms, rho_ppm, stall_bound_ms, beat_ms } = promise;
    let longest = scaled(*lease_ms, MILLION, MILLION.saturating_sub(*rho_ppm));
    let longest = longest.saturating_add(*stall_bound_ms);
    let shortest = scaled(*token_ms, MILLION, MILLION.saturating_add(*rho_ppm));
    let verdict = if longest < shortest { "holds" } else { "DOES NOT HOLD" };
    let percent = format!("{}.{:02} %", rho_ppm / 10_000, rho_ppm % 10_000 / 100);
    format!(
        "lease {lease_ms} ms / (1 - {percent}) + stall {stall_bound_ms} ms = {longest} ms < \
         token {token_ms} ms / (1 + {percent}) = {shortest} ms {verdict}; beat {beat_ms} ms"
    )
}

const MILLION: u64 = 1_000_000;

/// `value * by / per` without overflow.
fn scaled(value: u64, by: u64, per: u64) -> u64 {
    let wide = u128::from(value) * u128::from(by) / u128::from(per.max(1));
    u64::try_from(wide).unwrap_or(u64::MAX)
}

fn link(link: &LinkStatus, alone: bool) -> String {
    if link.address.is_unspecified() {
        return format!("Link {}: no address, port {}, down", link.id, link.port);
    }
    if !link.up && link.id > 0 {
        return format!("Link {}: {} port {}, down", link.id, link.address, link.port);
    }
    let state = if link.up { "up" } else { "down" };
    let multicast = match (link.multicast, link.multicast_heard) {
        (None, _) => "unicast only".to_owned(),
        (Some(group), _) if !link.up => format!("multicast {group}"),
        (Some(group), true) => format!("multicast {group}, received"),
        // A cluster without other nodes.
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
    // The short status shows the others already.
    let notes = daemon.notes.iter().filter(|note| !is_about_fencing(note));
    lines.extend(notes.map(|note| format!("Note: {note}")));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn promise_with_stall(stall_bound_ms: u64) -> String {
        promise(&LeasePromise {
            token_ms: 2000,
            lease_ms: 1500,
            beat_ms: 166,
            rho_ppm: 10_000,
            stall_bound_ms,
        })
    }

    #[test]
    fn promise_shows_whether_it_holds() {
        assert_eq!(
            promise_with_stall(400),
            "lease 1500 ms / (1 - 1.00 %) + stall 400 ms = 1915 ms < token 2000 ms / \
             (1 + 1.00 %) = 1980 ms holds; beat 166 ms"
        );
        assert!(promise_with_stall(464).contains("1979 ms < token 2000 ms / (1 + 1.00 %) = 1980"));
        assert!(promise_with_stall(464).contains(" holds"));
        assert!(promise_with_stall(465).contains(" DOES NOT HOLD"));
    }

    #[test]
    fn senseless_numbers_do_no_harm() {
        let most = LeasePromise {
            token_ms: u64::MAX,
            lease_ms: u64::MAX,
            beat_ms: u64::MAX,
            rho_ppm: u64::MAX,
            stall_bound_ms: u64::MAX,
        };
        assert!(promise(&most).contains("DOES NOT HOLD"));
    }
}
