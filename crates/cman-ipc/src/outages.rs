//! The history of the periods in which a service did not work.
//!
//! Each node records the outages that it observes, and the nodes then agree on one record for each.

use crate::ids;
use cman_types::NodeId;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// One period in which a service did not work. Times are in nanoseconds since 1970.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ServiceOutage {
    /// The name of the service.
    pub service: String,
    /// Counts the outages of the service, so that all nodes recognise the same one.
    pub number: u64,
    /// Whether an operator has caused it.
    pub kind: OutageKind,
    /// When the service was last known to work before it.
    pub since: u64,
    /// When the service was next known to work, or when the next recorded outage began. `None`
    /// while the outage lasts.
    pub until: Option<u64>,
    /// The node on which the service was running, or had failed to start.
    #[serde(with = "ids::maybe_node")]
    pub node: Option<NodeId>,
    /// The name of that node, which may have been replaced or removed since. Empty without one.
    pub node_name: String,
    /// The node on which it came back.
    #[serde(with = "ids::maybe_node")]
    pub next_node: Option<NodeId>,
    /// The first cause, as a clause with the names of the nodes.
    pub cause: String,
    /// How directly the recording node observed its beginning and its end.
    pub sight: Sight,
    /// Whether an alert has reported its end. Also true if no alert was configured at that time.
    pub is_reported: bool,
}

/// Why a service did not work. If nodes disagree, the later variant wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum OutageKind {
    /// It was being moved or restarted on purpose, or the cluster was shut down.
    Planned,
    /// An operator had stopped it.
    Stopped,
    /// Something had failed.
    Failure,
}

/// How a node has learnt of a change. The variants are ordered from the worst evidence to the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Sight {
    /// It has compared what it found after its start with what it had stored.
    AfterRestart,
    /// It has compared what it found when quorum returned with what it had seen before.
    AfterQuorumLoss,
    /// It saw the change.
    Direct,
}

impl ServiceOutage {
    /// `None` while it lasts.
    #[must_use]
    pub fn length(&self) -> Option<Duration> {
        Some(Duration::from_nanos(self.until?.saturating_sub(self.since)))
    }

    /// Whether this is a failure that is not over.
    #[must_use]
    pub fn is_open_failure(&self) -> bool {
        self.kind == OutageKind::Failure && self.until.is_none()
    }

    /// The two nodes, if the service has failed on one and come back on another.
    #[must_use]
    pub fn failover(&self) -> Option<(NodeId, NodeId)> {
        let nodes = self.node.zip(self.next_node);
        nodes.filter(|(from, to)| self.kind == OutageKind::Failure && from != to)
    }
}
