//! The JSON of `cman node show` and `cman_tool status`, which describes this node. Scripts rely on
//! these field names, so the daemon's reply is copied into separate types.

use crate::ui::json::Schema;
use cman_client::ipc::{
    StatusReply,
    status::{
        DaemonStatus, HoldDown, LeasePromise, LinkStatus, PathTrouble, RejectedDatagrams,
        ViewStatus,
    },
};
use cman_overview::time;
use serde::Serialize;

#[derive(Serialize)]
struct Status<'a> {
    schema: Schema,
    cluster: &'a str,
    cluster_id: u16,
    config_version: u64,
    protocol_version: String,
    node_id: u32,
    node_name: &'a str,
    node_votes: u32,
    /// Identifies this run of the daemon.
    incarnation: u64,
    state: &'a str,
    view: Option<View>,
    quorum: Quorum<'a>,
    encrypted: bool,
    links: &'a [LinkStatus],
    rejected_datagrams: &'a RejectedDatagrams,
    daemon: Daemon<'a>,
    /// The nodes whose rejoin is delayed because they joined and left too often.
    hold_downs: &'a [HoldDown],
    path_troubles: &'a [PathTrouble],
    alarms: &'a [String],
    /// The nodes that may not join, because their programs have state from another partition.
    disallowed: &'a [String],
    /// The timeouts on which the *lease* is based: the time for which quorum lasts unless renewed.
    promise: &'a LeasePromise,
    active_subsystems: u32,
    ports_bound: &'a [u8],
}

#[derive(Serialize)]
struct Quorum<'a> {
    quorate: bool,
    votes: u32,
    expected_votes: u32,
    needed: u32,
    flags: Vec<&'a str>,
    lease_ms_left: Option<u64>,
    why: &'a str,
    device_votes: Option<u32>,
}

/// `cman node show --json`.
pub(crate) fn status(status: &StatusReply) -> impl Serialize {
    let quorum = &status.quorum;
    Status {
        schema: Schema,
        cluster: &status.cluster,
        cluster_id: status.cluster_id,
        config_version: status.config_version,
        protocol_version: status.wire_version.to_string(),
        node_id: status.node.get(),
        node_name: &status.node_name,
        node_votes: status.node_votes,
        incarnation: status.incarnation.0,
        state: status.state.name(),
        view: status.view.as_ref().map(view),
        quorum: Quorum {
            quorate: quorum.quorate,
            votes: quorum.votes,
            expected_votes: quorum.expected_votes,
            needed: quorum.needed,
            flags: status.flags.iter().map(|flag| flag.name()).collect(),
            lease_ms_left: quorum.lease_ms_left,
            why: &quorum.why,
            device_votes: status.quorum_device_votes,
        },
        encrypted: status.encrypted,
        links: &status.links,
        rejected_datagrams: &status.rejected_datagrams,
        daemon: daemon(&status.daemon),
        hold_downs: &status.hold_downs,
        path_troubles: &status.path_troubles,
        alarms: &status.alarms,
        disallowed: &status.disallowed,
        promise: &status.promise,
        active_subsystems: status.active_subsystems,
        ports_bound: &status.ports_bound,
    }
}

/// The list of members that the nodes have agreed on.
#[derive(Serialize)]
struct View {
    epoch: u64,
    coordinator: u32,
    members: Vec<u32>,
    /// The number of views since the daemon started.
    changes: u64,
    installed_at: String,
}

fn view(view: &ViewStatus) -> View {
    View {
        epoch: view.epoch.0,
        coordinator: view.coordinator.get(),
        members: super::ids(&view.members),
        changes: view.changes,
        installed_at: time::rfc3339_ms(view.installed_at),
    }
}

#[derive(Serialize)]
struct Daemon<'a> {
    pid: u32,
    version: &'a str,
    rss_bytes: u64,
    /// How often the daemon was not scheduled in time.
    stalls: u64,
    memory_locked: bool,
    realtime: bool,
    notes: &'a [String],
    config_file: &'a str,
    state_dir: &'a str,
}

fn daemon(daemon: &DaemonStatus) -> Daemon<'_> {
    Daemon {
        pid: daemon.pid,
        version: &daemon.release,
        rss_bytes: daemon.rss_bytes,
        stalls: daemon.stalls,
        memory_locked: daemon.memory_locked,
        realtime: daemon.realtime,
        notes: &daemon.notes,
        config_file: &daemon.config_file,
        state_dir: &daemon.state_dir,
    }
}
