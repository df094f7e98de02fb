//! What the caller gives to a node: its [`Setup`] at the start, and [`Command`]s while it runs.
//!
//! These terms are used below:
//!
//! - An *incarnation* is one run of a node's daemon.
//! - An *epoch* is the number of a view, which is an agreed list of members. It grows with every
//!   view, also across restarts.
//! - A *ring* is a series of consecutive views with the same members, and a *ballot* is a view that
//!   has been proposed but not installed yet.
//! - A *quorum device* is a voter that is not a node. A program on each node reports its vote.
//! - The *witness* is cman's own quorum device. It is a log on shared storage, whose last record
//!   names the nodes that have its vote.
//! - A *unit* is a systemd unit that runs under a cluster-wide lock, as a part of a service.

use bytes::Bytes;
use cman_quorum::{ClusterConfig, DeviceError};
use cman_replicated::{
    LockRules,
    locks::{StopTime, WorkId},
};
use cman_types::{
    ConfigId, Epoch, Incarnation, Instant, NodeId, NodeSet, Salt, ViewId, VoteChange, VoteState,
    lock::LockName, witness::ViewName,
};
use cman_wire::{WIRE_VERSION, frame::ConfigFile};
use core::{fmt, net::SocketAddr};
use std::collections::{BTreeMap, BTreeSet};

use crate::{link_set::Links, names::NodeNames};

/// One of the two UDP ports of a node. They are separate so that a flood of messages can neither
/// delay heartbeats, nor overtake them so far that they are dropped as replays.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Lane {
    /// Carries heartbeats and the membership protocol, on the configured port.
    Control,
    /// Carries the messages of clients, on the port below it.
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
    /// Whether datagrams for all nodes are multicast. Otherwise they go to each known address.
    pub multicast: bool,
    /// The control addresses of the nodes whose host names have been resolved. A node may have
    /// several. Further addresses are learnt from authenticated datagrams.
    pub addresses: BTreeSet<(NodeId, SocketAddr)>,
    /// The names of the nodes, for log messages.
    pub names: NodeNames,
    /// The nodes that only vote, and run no services.
    pub votes_only: NodeSet,
    /// Whether silent members are removed at once even if that leaves no quorum, because the
    /// remaining node has to fence them.
    pub needs_quick_views: bool,
    /// Whether nodes that are no majority can get quorum, through a witness, a quorum device or
    /// `two_node` (LK-14).
    pub has_tie_breaker: bool,
    /// The nodes that can be fenced.
    pub fenceable: NodeSet,
    /// The nodes that have to be *unfenced* when they return, because their fencing cuts them off
    /// from shared storage.
    pub unfencing: NodeSet,
    /// For each service that needs longer than usual to stop, the name of its lock and that time.
    pub stop_times: BTreeMap<LockName, StopTime>,
    /// For each service, the name of its lock and an identifier of what it runs (LK-15).
    pub works: BTreeMap<LockName, WorkId>,
}

impl NodeConfig {
    /// A configuration for tests, in which node N has the address 10.0.0.N and multicast is used.
    #[must_use]
    pub fn plain(cluster: ClusterConfig) -> Self {
        let port = 5405;
        let address = |node: NodeId| {
            let [.., high, low] = node.get().to_be_bytes();
            (node, ([10, 0, high, low], port).into())
        };
        let addresses = cluster.rules.votes.keys().copied().map(address).collect();
        Self {
            cluster,
            port,
            multicast: true,
            addresses,
            votes_only: NodeSet::default(),
            needs_quick_views: false,
            has_tie_breaker: false,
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

/// Everything that a node needs to know at its start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setup {
    pub me: NodeId,
    /// The incarnation of this start. It must be on disk before the first datagram is sent.
    pub incarnation: Incarnation,
    /// 128 fresh random bits, so that two starts never encrypt with the same key and nonce, even if
    /// the incarnation is repeated.
    pub salt: Salt,
    /// Seed of the random generator: fresh random bits in the daemon.
    pub seed: u64,
    /// This node's own control address. All nodes have the same ports.
    pub address: SocketAddr,
    /// The cluster's name. Its hash goes into the unencrypted header of each datagram.
    pub cluster_name: String,
    pub cluster_id: u16,
    /// The configuration in force.
    pub config: NodeConfig,
    /// The file of that configuration, to be sent to nodes that lack it.
    pub config_content: Bytes,
    /// Whether a cluster has switched to that configuration, or has had quorum with it.
    pub config_agreed: bool,
    /// The ids of the keys that the cipher has, where `None` stands for no encryption. This node
    /// encrypts with the first one, and accepts all.
    pub keys: Vec<Option<u8>>,
    /// The wire version; the daemon passes [`WIRE_VERSION`].
    pub wire_version: u8,
    /// A stored upper bound on the epochs of earlier incarnations. It is `None` if the state file
    /// was lost or never written.
    pub epoch_ceiling: Option<Epoch>,
    /// The wall clock, in seconds since 1970. The epochs of this incarnation start above it.
    pub wall_seconds: u64,
    /// Earlier incarnations may have helped to renew leases that last until this time.
    pub promised_until: Instant,
    /// How votes were counted when the last incarnation ended.
    pub vote_state: VoteState,
    /// Whether the node must not vote, because it may have lost a newer vote state. See
    /// [`FoundState`](crate::FoundState).
    pub abstains: bool,
    /// The locks of the units that former incarnations may have left running (LK-07).
    pub inherited_locks: Vec<LockName>,
    /// Distinguishes this machine from others that have had its node id. It stays the same across
    /// reboots (FR-16).
    pub machine: u64,
    /// What this node has stored about fencing: the content of the last
    /// [`Event::Remember`](crate::Event::Remember) that reached the disk, or nothing.
    pub memory: Bytes,
    /// Whether each delivered message is also reported as an event, so that tests can check their
    /// order.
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
            wire_version: WIRE_VERSION,
            epoch_ceiling: None,
            wall_seconds: 1,
            promised_until: Instant::ZERO,
            vote_state: VoteState::default(),
            abstains: false,
            inherited_locks: Vec::new(),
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
    /// Prepare to leave: ask the holders of locks on this node to release them, and grant no more
    /// (LK-09).
    HandOverLocks,
    /// Tell the other members something that they need in order to plan departures, such as that
    /// this node wants to leave. Nodes use these notices to leave one at a time (LK-16), and to let
    /// the others stop their services before a departure ends the quorum (LK-17).
    SetDepartureNotice {
        /// What to tell them.
        notice: cman_replicated::locks::DepartureNotice,
        /// False withdraws the notice.
        is_given: bool,
    },
    /// Remove another member from the cluster.
    Kill {
        node: NodeId,
        /// The reason, for the logs of all members. It may be empty.
        because: String,
    },
    /// Change votes at run time. [`Event::VoteChangeDone`](crate::Event::VoteChangeDone) reports
    /// the result later.
    ChangeVotes {
        /// Identifies the command in the result.
        ticket: u64,
        change: VoteChange,
    },
    /// Register the quorum device of this node.
    DeviceRegister {
        name: Vec<u8>,
        /// The votes that it adds while it is available.
        votes: u32,
    },
    /// Change the name and the votes of the quorum device.
    DeviceUpdate {
        name: Vec<u8>,
        votes: u32,
    },
    DeviceUnregister,
    /// Report the state of the quorum device.
    DevicePoll {
        /// Whether the device is available.
        available: bool,
        /// The ring for which it votes, from [`ViewEvent::ring`](crate::ViewEvent), or a ballot
        /// from [`Event::DeviceAsked`](crate::Event). With `None` it votes for this node, whoever
        /// the members are.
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
    /// Report that the witness votes as [`Node::witness_question`](crate::Node::witness_question)
    /// has asked. It is refused if the question has changed since.
    WitnessVote {
        /// The ring that the question named.
        ring: ViewName,
        /// When the vote was confirmed. It must not be later than the moment at which the witness's
        /// program fetched the question from this node.
        confirmed_at: Instant,
        /// When the nodes that had the vote before can no longer act. A new vote does not count
        /// until then (W-07).
        clear_at: Instant,
        /// Whether the vote is *sole*: the log names only this node, so no other node can take the
        /// vote, and the node keeps it without further reports (W-11).
        is_sole: bool,
    },
    /// Turn a sole vote into an ordinary one that was confirmed just now. The program sends this
    /// before it names another node in the log.
    WitnessShare,
    /// Report the current *streak* of the witness's log: the series of records in which no node has
    /// gained the vote. While it lasts, no absent node can have had the vote (W-20).
    WitnessStreak {
        /// Identifies the streak; `None` if no record is known.
        streak: Option<u64>,
    },
    /// The program of the witness has exited. Its vote ends too, unless it is sole.
    WitnessDetach,
    /// Note that clients of this node have state, such as locks, that must not be merged with that
    /// of another partition. This lasts until the daemon ends (R-80m).
    SetDirty,
    /// Propose a configuration to all members. [`Event::ConfigSwitched`](crate::Event) or
    /// [`Event::ConfigRefused`](crate::Event) reports the result.
    ProposeConfig(ConfigFile),
    /// The configuration of [`Event::ConfigReceived`](crate::Event) is on disk.
    AcceptConfig(Box<NodeConfig>),
    /// The configuration of [`Event::ConfigReceived`](crate::Event) cannot come into force.
    RefuseConfig {
        id: ConfigId,
        /// Why, as a clause.
        reason: String,
    },
    /// Stop accepting datagrams that are encrypted with earlier keys of the cluster. The present
    /// key stays valid, and so does that of a configuration to which the members may still switch.
    /// A node that has only an earlier key can then no longer rejoin.
    RetireKeys {
        /// The version of the configuration in force. The command is refused if the node has
        /// switched to another one meanwhile.
        version: u64,
        /// The file of that configuration, encrypted with the present key.
        config_content: Bytes,
    },
    /// Set the networks on which this node can send and receive.
    SetLinks(Links),
    /// Confirm that the disk no longer holds anything older than an
    /// [`Event::Remember`](crate::Event::Remember): it has either that content or none (FR-18).
    Remembered {
        /// The number of the event.
        number: u64,
    },
    /// Measure loss and latency to the members for a while. With several links, that is done all
    /// the time anyway.
    MeasurePaths,
    /// Remove silent members now. Normally they stay for a while if there would be no quorum
    /// without them.
    RemoveSilent,
    /// Replace the list of this node's clients that read too slowly, and for which senders have to
    /// wait.
    SetSlowReaders(Vec<cman_replicated::Session>),
    /// Report that the wall clock was set to another time (LK-14).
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
