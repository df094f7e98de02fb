//! The reply that describes the state of this node and its cluster, and some fixed texts that occur
//! in it.
//!
//! A *view* is a list of members that the nodes have agreed on. It has a number, its *epoch*, and
//! was proposed by its *coordinator*. Quorum is a *lease*, which expires unless a majority renews
//! it. The *classic text* is the output of `cman_tool status`.
//!
//! The reply has two lists of sentences for people: *alarms* about problems, and less urgent
//! *notes*.

use crate::ids;
use cman_types::{Epoch, Incarnation, NodeId};
use core::{fmt, net::IpAddr};
use serde::{Deserialize, Serialize};

/// The note for a cluster that could fence lost nodes automatically, but does not. This is not an
/// alarm, because DLM or Pacemaker may request the fencing.
pub const FENCES_ON_REQUEST: &str =
    "lost nodes are fenced on request only; see fence_daemon in cluster.conf(5)";

/// The note while the cluster's key is being rotated, until all nodes have the new key.
pub const EARLIER_KEY_NOTE: &str =
    "an earlier cluster key is still accepted, until all nodes are members at the same time";

/// The beginning of the note for a machine that has a *guard*: the program that lets the watchdog
/// reset the machine if protected programs still run after quorum is lost.
pub const GUARD_NOTE: &str = "this machine is reset by";

/// The alarm when the guard has decided to reset the machine.
pub const RESET_ALARM: &str =
    "the watchdog is about to reset this machine, because programs could not be stopped";

/// The content of `cman_tool status`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StatusReply {
    /// The name of the cluster.
    pub cluster: String,
    /// The number of the cluster, by default derived from its name.
    pub cluster_id: u16,
    /// The active version of the configuration.
    pub config_version: u64,
    /// The version of the wire protocol in the current view, or the highest version of this node
    /// without a view.
    pub wire_version: u16,
    /// This node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Its configured name.
    pub node_name: String,
    /// Its current votes.
    pub node_votes: u32,
    /// Identifies this run of its daemon.
    #[serde(with = "ids::incarnation")]
    pub incarnation: Incarnation,
    /// Its state.
    pub state: State,
    /// The latest view, if any.
    pub view: Option<ViewStatus>,
    /// Votes and quorum.
    pub quorum: QuorumStatus,
    /// The flags in the classic text.
    pub flags: Vec<Flag>,
    /// Whether datagrams are encrypted.
    pub encrypted: bool,
    /// Its links.
    pub links: Vec<LinkStatus>,
    /// The numbers of datagrams that were dropped since the daemon started.
    pub rejected_datagrams: RejectedDatagrams,
    /// The daemon process.
    pub daemon: DaemonStatus,
    /// Nodes whose rejoin is delayed because they joined and left too often.
    pub hold_downs: Vec<HoldDown>,
    /// Nodes that can be reached, but not over the configured path.
    pub path_troubles: Vec<PathTrouble>,
    /// Problems for the operator, one sentence each: a link that is down, multicast that does not
    /// pass, a failing disk, missing real-time priority or locked memory. Programs read
    /// the codes in [`Diagnosis`](crate::diagnosis::Diagnosis) instead.
    pub alarms: Vec<String>,
    /// The names of nodes that may not join, because their programs have state from another
    /// partition, such as locks.
    pub disallowed: Vec<String>,
    /// The timing values that the quorum lease is based on.
    pub promise: LeasePromise,
    /// The number of clients that count as subsystems.
    pub active_subsystems: u32,
    /// The ports that clients of this node have bound, in ascending order.
    pub ports_bound: Vec<u8>,
    /// The votes of the quorum device, while one is registered.
    pub quorum_device_votes: Option<u32>,
}

impl StatusReply {
    /// Returns whether a node is a member of the latest view.
    #[must_use]
    pub fn has_member(&self, node: NodeId) -> bool {
        self.view.as_ref().is_some_and(|view| view.members.contains(&node))
    }
}

/// The states of a daemon.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum State {
    /// The daemon reads its configuration and opens its sockets. Current daemons accept no clients
    /// before that is done.
    Starting,
    /// The daemon looks for the other nodes and has had no view since it started.
    Joining,
    /// The node is in a view. If the view fails, this state remains until the next view, and only
    /// quorum is lost.
    Member,
    /// The node is leaving the cluster.
    Leaving,
    /// The other nodes refused this one because both have state. Current daemons end instead.
    Disallowed,
    /// The node has left, and the process is about to end.
    Left,
}

impl State {
    /// The word in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Joining => "joining",
            Self::Member => "member",
            Self::Leaving => "leaving",
            Self::Disallowed => "disallowed",
            Self::Left => "left",
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The current view.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ViewStatus {
    /// The number of the view.
    #[serde(with = "ids::epoch")]
    pub epoch: Epoch,
    /// The coordinator of the view.
    #[serde(with = "ids::node")]
    pub coordinator: NodeId,
    /// The members in ascending order.
    #[serde(with = "ids::nodes")]
    pub members: Vec<NodeId>,
    /// The number of views since the daemon started.
    pub changes: u64,
    /// The time of the view: wall clock, nanoseconds since 1970.
    pub installed_at: u64,
}

/// Votes and quorum.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// Whether this node had quorum when the reply was created.
    pub quorate: bool,
    /// The votes of the members.
    pub votes: u32,
    /// The votes of all nodes.
    pub expected_votes: u32,
    /// The votes that quorum needs.
    pub needed: u32,
    /// The remaining time of the lease in milliseconds, unless it is renewed; `None` without one.
    pub lease_ms_left: Option<u64>,
    /// The reason, one sentence. May be empty.
    pub why: String,
}

/// The flags in the `Flags:` line of the classic text, in its order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Flag {
    /// Two-node mode: one of two nodes with one vote each has quorum.
    TwoNode,
    /// Shutting down.
    Shutdown,
    /// The configuration has an error.
    Error,
    /// Some nodes are disallowed.
    DisallowedNodes,
    /// Clients declared state that must not be merged.
    Dirty,
    /// The node has no quorum until all nodes have been members once.
    WaitForAll,
    /// The node has earlier left with `remove`, which gave up its votes. It has no quorum until it
    /// is readmitted by a node that has quorum and did not leave.
    Removed,
    /// Exactly half of the votes suffice with the tie-breaker.
    AutoTieBreaker,
    /// The votes of nodes that stay away are no longer expected after a while.
    LastManStanding,
}

impl Flag {
    /// The word in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::TwoNode => "two_node",
            Self::Shutdown => "shutdown",
            Self::Error => "error",
            Self::DisallowedNodes => "disallowed_nodes",
            Self::Dirty => "dirty",
            Self::WaitForAll => "wait_for_all",
            Self::Removed => "removed",
            Self::AutoTieBreaker => "auto_tie_breaker",
            Self::LastManStanding => "last_man_standing",
        }
    }

    /// The word in the classic text; `None` for flags that it does not contain.
    #[must_use]
    pub const fn classic_name(self) -> Option<&'static str> {
        match self {
            Self::TwoNode => Some("2node"),
            Self::Shutdown => Some("Shutdown"),
            Self::Error => Some("Error"),
            Self::DisallowedNodes => Some("DisallowedNodes"),
            Self::Dirty => Some("Dirty"),
            Self::AutoTieBreaker => Some("AutoTieBreaker"),
            Self::LastManStanding => Some("LastManStanding"),
            Self::WaitForAll | Self::Removed => None,
        }
    }
}

/// A network that connects all nodes, as seen by this node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LinkStatus {
    /// Its number, 0 to 7.
    pub id: u8,
    /// This node's address on it.
    pub address: IpAddr,
    /// The control port; data uses the port below it.
    pub port: u16,
    /// The multicast address; `None` with unicast only.
    pub multicast: Option<IpAddr>,
    /// Whether the interface with this address is up and has a carrier.
    pub up: bool,
    /// Whether multicasts pass between this node and any of the members that it monitors.
    pub multicast_heard: bool,
}

/// The numbers of dropped datagrams since the daemon started, by cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RejectedDatagrams {
    /// Datagrams of this cluster's name that could not be authenticated or were not encrypted.
    pub unauthenticated: u64,
    /// Datagrams that were received before, or are too old.
    pub replayed: u64,
    /// Datagrams of other protocols, or damaged ones.
    pub malformed: u64,
    /// Datagrams of another cluster.
    pub foreign_cluster: u64,
}

/// The daemon process.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DaemonStatus {
    /// Its process id.
    pub pid: u32,
    /// Its release, such as `1.2.3`.
    pub release: String,
    /// Its resident memory.
    pub rss_bytes: u64,
    /// How often the process was not scheduled in time.
    pub stalls: u64,
    /// Whether its memory is locked.
    pub memory_locked: bool,
    /// Whether its engine thread has real-time priority.
    pub realtime: bool,
    /// Notes for the operator, for example about missing permissions, each as one sentence.
    pub notes: Vec<String>,
    /// The path of its configuration file.
    pub config_file: String,
    /// Its state directory.
    pub state_dir: String,
}

/// A node whose rejoin is delayed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HoldDown {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// The remaining delay in milliseconds.
    pub left_ms: u64,
    /// The reason, one sentence.
    pub why: String,
}

/// A node that can be reached, but not over the configured path.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PathTrouble {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// The problem, one sentence.
    pub text: String,
}

/// The timing values of the quorum lease. With them an isolated node loses quorum before the others
/// can act without it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LeasePromise {
    /// The time from the last heartbeat of a node to its removal.
    pub token_ms: u64,
    /// The duration of the lease without renewal.
    pub lease_ms: u64,
    /// The interval of heartbeats.
    pub beat_ms: u64,
    /// The largest error of clock rates in parts per million.
    pub rho_ppm: u64,
    /// The longest time between a check of the lease and its effect.
    pub stall_bound_ms: u64,
}
