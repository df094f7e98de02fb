//! The state that all client connections and background tasks of the daemon share. They all run on
//! the *client thread*. The cluster protocol has a thread of its own.

use crate::{
    announcements::Announcements,
    blocking::in_thread,
    clients::{
        access::{access_log::AccessLog, pacemaker_account::PacemakerAccount},
        queue::large_messages::LargeMessageSlots,
    },
    configuration::{Configuration, cluster_keys::ClusterKeys},
    corosync::{corosync_file::CorosyncFile, corosync_users, key_map::SharedKeyMap},
    engine::{
        EngineHandle,
        requests::{inbox::Inbox, session_table::SessionTable},
    },
    events::{Events, member_events::MemberEvents, outages::Outages, overlaps::Overlaps},
    flag_files::{blockade_mark::BlockadeMark, dirty_flag::DirtyFlag},
    health::Health,
    log::Log,
};
use cman_config::{Config, NodeConfig, Overrides};
use cman_io::{clock, interface::Interface, lease_page::LeaseWriter};
use cman_types::{NodeId, VoteChange};
use std::{net::IpAddr, sync::Arc, time::Duration};

/// Everything that a request handler may need.
#[derive(Debug)]
pub(crate) struct Context {
    /// Sends commands to the thread that runs the cluster protocol.
    pub(crate) engine: EngineHandle,
    pub(crate) clients: Clients,
    pub(crate) events: Events,
    /// The problems of this machine, from which the alarms are made.
    pub(crate) health: Health,
    /// When services were down.
    pub(crate) outages: Outages,
    /// When a service ran on two nodes at once.
    pub(crate) overlaps: Overlaps,
    /// What each member has told the others about itself.
    pub(crate) announcements: Announcements,
    /// The keys and values for programs that use corosync's `cmap`.
    pub(crate) key_map: SharedKeyMap,
    pub(crate) configuration: Configuration,
    /// The keys that encrypt cluster traffic.
    pub(crate) keys: Arc<ClusterKeys>,
    pub(crate) startup: StartupInfo,
    /// Set while programs here have state, such as locks, that must not be merged with that of
    /// another partition.
    pub(crate) dirty_flag: DirtyFlag,
    /// Keeps this node out of the cluster until its state directory is writable again.
    pub(crate) blockade_mark: BlockadeMark,
    /// The shared memory that shows clients until when this node may act for the cluster.
    pub(crate) lease: Arc<LeaseWriter>,
    pub(crate) log: Log,
}

/// The state that all client connections share.
#[derive(Debug)]
pub(crate) struct Clients {
    /// The clients that use process groups, ports, barriers or locks.
    pub(crate) sessions: Arc<SessionTable>,
    pub(crate) large_messages: LargeMessageSlots,
    /// Collects the event histories of the other members.
    pub(crate) member_events: MemberEvents,
    pub(crate) access_log: AccessLog,
    pub(crate) pacemaker_account: PacemakerAccount,
}

impl Clients {
    /// Requests of the sessions go to `inbox`.
    pub(crate) fn new(inbox: Inbox) -> Self {
        let sessions = SessionTable::new(inbox);
        let member_events = MemberEvents::new(&sessions);
        Self {
            sessions,
            large_messages: LargeMessageSlots::default(),
            member_events,
            access_log: AccessLog::default(),
            pacemaker_account: PacemakerAccount::default(),
        }
    }
}

/// Values from the start of the daemon. They do not change until it ends.
#[derive(Debug)]
pub(crate) struct StartupInfo {
    /// What the node started with. `Context::configuration` has what is in force now.
    pub(crate) config: Config,
    /// The longest token timeout (how long a member may be silent) that this or an earlier daemon
    /// may have used. It determines how long a restarted node waits before it votes.
    pub(crate) longest_token: Duration,
    pub(crate) config_file: String,
    pub(crate) state_dir: String,
    pub(crate) run_dir: std::path::PathBuf,
    /// The `corosync.conf` that the daemon maintains for tools such as pcs, if one was requested.
    pub(crate) corosync_file: Option<CorosyncFile>,
    pub(crate) own_node: NodeConfig,
    pub(crate) interface: Interface,
    /// The settings that the command line overrides.
    pub(crate) overrides: Overrides,
    /// The id of this node in the configuration, before any override.
    pub(crate) configured_id: NodeId,
    /// Changes of votes that the command line requests from the cluster.
    pub(crate) requested_votes: Vec<VoteChange>,
    /// Problems that did not prevent the start, one sentence each, for `cman status`.
    pub(crate) warnings: Vec<String>,
}

impl Context {
    /// Whether this node may still act for the cluster, by the lease that it shows to its clients.
    pub(crate) fn lease_is_valid(&self) -> bool {
        self.lease.deadline().is_some_and(|deadline| clock::now() < deadline)
    }

    /// Writes the `corosync.conf` of the configuration in force, if one was requested.
    pub(crate) async fn write_corosync_file(&self) {
        let Some(file) = self.startup.corosync_file.clone() else { return };
        let content = self.configuration.state().content().to_vec();
        let key = self.keys.path();
        if let Err(error) = in_thread(move || file.write(&content, key.as_deref())).await {
            tracing::warn!("corosync.conf, which other tools read, cannot be written: {error}");
        }
    }

    /// Reloads the users and groups that may connect as corosync clients, from the files beside
    /// `corosync.conf`.
    pub(crate) async fn read_corosync_users(&self) {
        let Some(file) = &self.startup.corosync_file else { return };
        let directory = file.users_dir();
        self.key_map.set_users(in_thread(move || corosync_users::read(&directory)).await);
    }

    /// The multicast group in use; `None` with unicast only.
    pub(crate) fn multicast_group(&self) -> Option<IpAddr> {
        self.configuration.config().multicast_group(self.startup.interface.address)
    }
}
