//! The reply that lists all configured nodes, as this node sees them.
//!
//! A *view* is a list of members that the nodes have agreed on. Its number is its *epoch*. An
//! *incarnation* is one run of a node's daemon.

use crate::ids;
use cman_types::{Incarnation, NodeId};
use core::{fmt, net::IpAddr};
use serde::{Deserialize, Serialize};

/// The content of `cman_tool nodes`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodesReply {
    /// The nodes in ascending order of their ids.
    pub nodes: Vec<NodeStatus>,
}

/// The release that the daemon of a node runs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeRelease {
    /// The node.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Its release, such as `1.2.3`.
    pub release: String,
}

/// One configured node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Its id.
    #[serde(with = "ids::node")]
    pub id: NodeId,
    /// Its configured name.
    pub name: String,
    /// Its state.
    pub state: NodeState,
    /// Its votes.
    pub votes: u32,
    /// The incarnation that is, or was last, a member.
    #[serde(with = "ids::maybe_incarnation")]
    pub incarnation: Option<Incarnation>,
    /// The epoch of the view in which it last became a member; 0 if it never was one.
    pub joined_epoch: u64,
    /// The time when it became a member: wall clock, nanoseconds since 1970. `None` unless it
    /// is a member now.
    pub joined_at: Option<u64>,
    /// Why it last left, as in the event about that. `None` for members and for nodes that never
    /// were one.
    pub left_reason: Option<String>,
    /// Its known addresses, best first.
    pub addresses: Vec<IpAddr>,
    /// The recent delay of its timers in milliseconds, as reported by the node itself.
    pub delay_ms: u64,
    /// The path of its heartbeats; `None` for nodes that are not members.
    pub path: Option<PathKind>,
    /// Its last confirmed fencing; removed when it fails again.
    pub last_fenced: Option<Fenced>,
}

/// The states of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum NodeState {
    /// A member of the view.
    Member,
    /// Was a member, but is not any more.
    Dead,
    /// Leaving the cluster.
    Leaving,
    /// Running, but may not join, because its programs have state from another partition, such as
    /// locks.
    Disallowed,
    /// Never a member since this daemon started.
    NeverSeen,
}

impl NodeState {
    /// The word in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Dead => "dead",
            Self::Leaving => "leaving",
            Self::Disallowed => "disallowed",
            Self::NeverSeen => "never_seen",
        }
    }

    /// The letter that `cman_tool nodes` prints.
    #[must_use]
    pub const fn letter(self) -> char {
        match self {
            Self::Member => 'M',
            Self::Dead | Self::Leaving | Self::NeverSeen => 'X',
            Self::Disallowed => 'd',
        }
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The path of a node's heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum PathKind {
    /// Directly from the node.
    Direct,
    /// Through another node.
    Relay,
}

impl PathKind {
    /// The word in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Direct => "direct",
            Self::Relay => "relay",
        }
    }
}

/// A fencing of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fenced {
    /// Wall clock, nanoseconds since 1970.
    pub at: u64,
    /// The fence agent.
    pub by: String,
}
