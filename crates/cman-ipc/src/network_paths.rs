//! The daemon's measurements of the network between this node and the other members.
//!
//! A *link* is a network that connects all nodes, and a *path* is the route to one member over one
//! link. The daemon measures each path with probes.

use crate::ids;
use cman_types::NodeId;
use serde::{Deserialize, Serialize};

/// The paths to all members, for `cman_tool links`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NetworkPathsReply {
    /// The paths in ascending order of links and nodes.
    pub paths: Vec<NetworkPath>,
}

/// The path to one member over one link.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NetworkPath {
    /// The number of the link.
    pub link: u8,
    /// The member.
    #[serde(with = "ids::node")]
    pub node: NodeId,
    /// Whether the member answers on it.
    pub up: bool,
    /// When it began to answer, or stopped: wall clock, nanoseconds since 1970.
    pub since: u64,
    /// The time from a probe to its answer in microseconds; `None` without an answer yet.
    pub latency_us: Option<u64>,
    /// How much that time varies, in microseconds.
    pub jitter_us: u64,
    /// How many percent of the last probes had no answer.
    pub loss: u8,
    /// The size of the largest IP packet that is known to pass. Sizes above those that this daemon
    /// sends are not tested. `None` until it is known.
    pub mtu: Option<u16>,
    /// Whether messages travel on it.
    pub carries_messages: bool,
}
