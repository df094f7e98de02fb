//! The inputs of a node.

use bytes::Bytes;
use cman_quorum::{ClusterConfig, DeviceError};
use cman_replicated::{
    LockRules,
    fencing::LastSeen,
    locks::{StopTime, WorkId},
};
use cman_types::{
    ConfigId, Epoch, Incarnation, Instant, NodeId, NodeSet, Salt, ViewId, VoteChange, VoteState,
    lock::LockName, witness::ViewName,
};
use cman_wire::{WIRE_VERSIONS, frame::ConfigFile};
use core::{fmt, net::SocketAddr};
use std::collections::{BTreeMap, BTreeSet};

use crate::{link_set::Links, names::NodeNames};

/// The two ports of a node. A flood of messages on one neither delays heartbeats on the other nor
/// makes them look replayed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Lane {
    /// Membership: `port`.
    Control,
    /// Messages: `port - 1`.
    Data,
}

impl Lane {
    /// The address of this lane for a node with control address `control`.
    #[must_use]
    pub const fn address_of(self, mut control: SocketAddr) -> SocketAddr {
        if matches!(self, Self::Data) {
            control.set_port(control.port().saturating_sub(1));
        }
        control
    }

    /// The control address of the node that sent a datagram of this lane from `source`.
    #[must_use]
    pub const fn control_address_of(self, mut source: SocketAddr) -> SocketAddr {
        if matches!(self, Self::Data) {
            source.set_port(source.port().saturating_add(1));
        }
        source
    }
}

/// A configuration, as one node uses it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeConfig {
    /// What all members have in common.
    pub cluster: ClusterConfig,
    /// The control port of all nodes. The caller has opened its sockets.
    pub port: u16,
    /// Whether hubs and candidates multicast; if not, they send to every known address.
    pub multicast: bool,
    /// The configured control addresses, as far as names resolved. A node may have several. Others
    /// are learnt from authenticated datagrams.
    pub addresses: BTreeSet<(NodeId, SocketAddr)>,
    /// What texts call the nodes.
    pub names: NodeNames,
    /// The nodes that run no programs.
    pub votes_only: NodeSet,
    /// Whether a side without quorum removes silent members at once, to fence them.
    pub needs_quick_views: bool,
    /// The nodes that can be fenced.
    pub fenceable: NodeSet,
    /// The nodes that get their storage by unfencing themselves.
    pub unfencing: NodeSet,
    /// The locks of the services whose stop time is longer than the usual one.
    pub stop_times: BTreeMap<LockName, StopTime>,
    /// The locks of all services, each with its work (LK-15).
    pub works: BTreeMap<LockName, WorkId>,
}

impl NodeConfig {
    /// For tests: node N has the address 10.0.0.N, and all multicast.
    #[must_use]
    pub fn plain(cluster: ClusterConfig) -> Self {
        let address = |node: NodeId| {
            let [.., high, low] = node.get().to_be_bytes();
            (node, ([10, 0, high, low], 5405).into())
        };
        let addresses = cluster.rules.votes.keys().copied().map(address).collect();
        Self {
            cluster,
            port: 5405,
            multicast: true,
            addresses,
            votes_only: NodeSet::default(),
            needs_quick_views: false,
            fenceable: NodeSet::default(),
            unfencing: NodeSet::default(),
            names: NodeNames::default(),
            stop_times: BTreeMap::new(),
            works: BTreeMap::new(),
        }
    }

    /// All configured nodes.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.cluster.rules.votes.keys().copied()
    }

    pub(crate) fn lock_rules(&self) -> LockRules {
        LockRules {
            level: self.cluster.feature_level,
            version: self.cluster.id.version,
            working: self.nodes().filter(|node| !self.votes_only.contains(*node)).collect(),
            fenceable: self.fenceable.clone(),
            unfencing: self.unfencing.clone(),
            stop_times: self.stop_times.clone(),
            works: self.works.clone(),
            pair: self.cluster.rules.two_node.then(|| self.nodes().collect()),
        }
    }

    /// The configured addresses of a node.
    pub(crate) fn addresses_of(&self, node: NodeId) -> impl Iterator<Item = SocketAddr> + '_ {
        self.addresses.iter().filter(move |(id, _)| *id == node).map(|(_, address)| *address)
    }
}

/// The parameters of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setup {
    /// This node.
    pub me: NodeId,
    /// The incarnation of this start. It must be on disk before the first datagram is sent.
    pub incarnation: Incarnation,
    /// 128 fresh random bits.
    pub salt: Salt,
    /// Seed of the random generator: fresh random bits in the daemon.
    pub seed: u64,
    /// This node's own control address. All nodes have the same ports.
    pub address: SocketAddr,
    /// The cluster's name, for the clear header.
    pub cluster_name: String,
    /// The configuration's cluster id.
    pub cluster_id: u16,
    /// The configuration in force.
    pub config: NodeConfig,
    /// Its content, for nodes that lack it.
    pub config_content: Bytes,
    /// Whether a cluster agreed on it, or had quorum with it.
    pub config_agreed: bool,
    /// The ids of the keys that the cipher has, `None` for no encryption. This node seals with the
    /// first one, and accepts all.
    pub keys: Vec<Option<u8>>,
    /// Lowest and highest supported wire version; the daemon passes [`WIRE_VERSIONS`].
    pub wire_versions: (u8, u8),
    /// The epoch ceiling found on disk; `None` if the state was lost or never written.
    pub epoch_ceiling: Option<Epoch>,
    /// Seconds of the wall clock: the epochs of a node without stored state start above them.
    pub wall_seconds: u64,
    /// Promises of former incarnations may hold until then, on this node's clock.
    pub promised_until: Instant,
    /// How votes were counted when the last incarnation ended.
    pub vote_state: VoteState,
    /// Whether the node may have lost a newer vote state: see [`FoundState`](crate::FoundState).
    pub abstains: bool,
    /// The locks of the units that former incarnations may have left running (LK-07).
    pub inherited_locks: Vec<LockName>,
    /// In which views former incarnations saw the other nodes last (FR-13).
    pub last_seen: Vec<LastSeen>,
    /// Tells this machine from others that have had its node id. It outlasts a boot (FR-16).
    pub machine: u64,
    /// The last [`Event::Remember`](crate::Event::Remember) that reached the disk; empty if none.
    pub memory: Bytes,
    /// Whether to report every delivery and transition as an event: for checkers.
    pub observe: bool,
}

impl Setup {
    /// For tests: a node of the cluster alpha starts for the first time, without encryption.
    #[must_use]
    pub fn plain(me: NodeId, config: NodeConfig) -> Self {
        let unknown = SocketAddr::from(([127, 0, 0, 1], config.port));
        let address = config.addresses_of(me).next().unwrap_or(unknown);
        Self {
            me,
            incarnation: Incarnation(1),
            salt: Salt::default(),
            seed: 1,
            address,
            cluster_name: "alpha".to_owned(),
            cluster_id: 1,
            config,
            config_content: Bytes::new(),
            config_agreed: true,
            keys: vec![None],
            wire_versions: WIRE_VERSIONS,
            epoch_ceiling: None,
            wall_seconds: 1,
            promised_until: Instant::ZERO,
            vote_state: VoteState::default(),
            abstains: false,
            inherited_locks: Vec::new(),
            last_seen: Vec::new(),
            machine: 0,
            memory: Bytes::new(),
            observe: false,
        }
    }
}

/// A command of an administrator or client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Leave the cluster cleanly; with `remove`, give up the votes. It is refused while this node
    /// holds the lock of a unit.
    Leave {
        /// Whether the other nodes no longer expect this node's votes.
        remove: bool,
    },
    /// Ask the holders of locks on this node to release, and grant no more.
    /// This precedes a departure (LK-09).
    HandOverLocks,
    /// Tell the other members something that concerns departures (LK-16, LK-17).
    SetDepartureNotice {
        /// What to tell them.
        notice: cman_replicated::locks::DepartureNotice,
        /// False withdraws the notice.
        is_given: bool,
    },
    /// Remove another member from the cluster.
    Kill {
        /// The node to remove.
        node: NodeId,
        /// The reason, for the logs of all members; or nothing.
        because: String,
    },
    /// Change votes at run time. [`Event::VoteChangeDone`](crate::Event::VoteChangeDone) reports
    /// the result later.
    ChangeVotes {
        /// Identifies the command in the result.
        ticket: u64,
        /// The change.
        change: VoteChange,
    },
    /// Register the quorum device of this node.
    DeviceRegister {
        /// Its name.
        name: Vec<u8>,
        /// The votes that it adds while it is available.
        votes: u32,
    },
    /// Change the name and the votes of the quorum device.
    DeviceUpdate {
        /// The new name.
        name: Vec<u8>,
        /// The new votes.
        votes: u32,
    },
    /// Unregister the quorum device.
    DeviceUnregister,
    /// Report the state of the quorum device.
    DevicePoll {
        /// Whether the device is available.
        available: bool,
        /// The ring for which it votes: [`ViewEvent::ring`](crate::ViewEvent), or a ballot that
        /// [`Event::DeviceAsked`](crate::Event) names. `None`: it votes for the node, whoever the
        /// members are.
        ring: Option<ViewId>,
    },
    /// Report that the quorum device votes for a ring, as its program confirmed at an earlier time.
    /// The vote lasts from that time on.
    DevicePollDated {
        /// The ring, as in [`DevicePoll`](Self::DevicePoll).
        ring: ViewId,
        /// When the vote was confirmed. A time in the future counts as now.
        confirmed_at: Instant,
    },
    /// Register the witness as the quorum device. It has one vote, which counts only for a tie.
    WitnessRegister,
    /// Report the vote of the witness, as [`DevicePollDated`](Self::DevicePollDated) does. It is
    /// refused if the question has changed since.
    WitnessVote {
        /// The ring of [`Node::witness_question`](crate::Node::witness_question).
        ring: ViewName,
        /// When the vote was confirmed; not after that question was asked.
        confirmed_at: Instant,
        /// A new vote does not count before (W-07).
        clear_at: Instant,
        /// Whether the node keeps the vote without further reports (W-11).
        is_sole: bool,
    },
    /// A sole vote becomes an ordinary one with the date of now.
    WitnessShare,
    /// The present streak of the witness's log (W-20).
    WitnessStreak {
        /// Identifies the streak; `None` if no record is known.
        streak: Option<u64>,
    },
    /// The program of the witness has ended. So does its vote, unless that is a sole one.
    WitnessDetach,
    /// Clients of this node carry state that must not be merged. This lasts until the node ends
    /// (R-80m).
    SetDirty,
    /// Propose a configuration to all members. [`Event::ConfigSwitched`](crate::Event) or
    /// [`Event::ConfigRefused`](crate::Event) reports the result.
    ProposeConfig(ConfigFile),
    /// The configuration of [`Event::ConfigReceived`](crate::Event) is on disk.
    AcceptConfig(Box<NodeConfig>),
    /// The configuration of [`Event::ConfigReceived`](crate::Event) cannot come into force.
    RefuseConfig {
        /// The configuration.
        id: ConfigId,
        /// Why, as a clause.
        reason: String,
    },
    /// Accept only the present key of the cluster, and that of an accepted configuration. Nodes
    /// that missed the introduction of the present key cannot return without it.
    RetireKeys {
        /// The version of the configuration in force. The command is refused if the node has
        /// switched to another one meanwhile.
        version: u64,
        /// The content of that configuration, sealed with the present key.
        config_content: Bytes,
    },
    /// The links on which this node can send and receive.
    SetLinks(Links),
    /// The disk has an [`Event::Remember`](crate::Event::Remember), or else none at all (FR-18).
    Remembered {
        /// The number of the event.
        number: u64,
    },
    /// Measure the paths of the only link for a while.
    MeasurePaths,
    /// Wait no longer for silent members.
    RemoveSilent,
    /// Senders have to wait for exactly these clients of this node.
    SetSlowReaders(Vec<cman_replicated::Session>),
    /// The wall clock was set (LK-14).
    SetWallClock {
        /// Its seconds since 1970.
        seconds: u64,
    },
    /// Make a value of this node known to all members, which get
    /// [`Event::Announced`](crate::Event::Announced) (AN-01).
    Announce {
        /// The value; empty to withdraw it.
        value: Bytes,
    },
    /// The name of a peer was resolved after the start.
    Resolved {
        /// The peer.
        node: NodeId,
        /// Its control address.
        address: SocketAddr,
    },
}

/// Why a command was refused. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandError {
    /// The command is not possible now. The text is one sentence.
    Refused(String),
    /// The quorum device is not in the required state.
    Device(DeviceError),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(why) => f.write_str(why),
            Self::Device(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for CommandError {}

impl From<DeviceError> for CommandError {
    fn from(error: DeviceError) -> Self {
        Self::Device(error)
    }
}
