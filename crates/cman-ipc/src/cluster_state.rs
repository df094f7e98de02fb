//! The reply that has everything that one daemon knows about its cluster, at one instant.
//!
//! The status, the check, the metrics, the web page and the alerts are all views of this reply, so
//! they agree with each other, and with themselves even in the middle of a failover.

use crate::{
    EventMessage, NetworkPath, NodeStatus, StatusReply,
    classic::OpenFencing,
    diagnosis::Diagnosis,
    fencing::NodeFencing,
    nodes::NodeRelease,
    outages::ServiceOutage,
    problems::ProblemCode,
    reply::DaemonMetrics,
    services::{ServiceState, ServiceStatus},
};
use cman_types::NodeId;
use serde::{Deserialize, Serialize};

/// What the daemon of one node knows. "This node" is the node of that daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterState {
    /// This node, its members and its quorum.
    pub status: StatusReply,
    /// All configured nodes, in ascending order of their ids.
    pub nodes: Vec<NodeStatus>,
    /// The alarms, and the facts that show which failures the cluster would survive.
    pub diagnosis: Diagnosis,
    /// The services, in the order of the configuration.
    pub services: Vec<ServiceStatus>,
    /// The times in which services did not work, by service, and then oldest first.
    pub outages: Vec<ServiceOutage>,
    /// The paths from this node to the members, as far as they are being measured.
    pub paths: Vec<NetworkPath>,
    /// The releases of the members that have announced theirs.
    pub releases: Vec<NodeRelease>,
    /// Whether each node is a member, has left, is lost or was fenced.
    pub fencing: Vec<NodeFencing>,
    /// The nodes that still have to be fenced.
    pub open_fencings: Vec<OpenFencing>,
    /// The daemon's counters of messages.
    pub counters: DaemonMetrics,
    /// The events that the daemon remembers, oldest first. They travel as messages of their own,
    /// just before the rest.
    #[serde(skip)]
    pub events: Vec<EventMessage>,
}

impl ClusterState {
    /// A state in which nothing else is known.
    #[must_use]
    pub fn new(status: StatusReply, nodes: Vec<NodeStatus>, diagnosis: Diagnosis) -> Self {
        Self {
            status,
            nodes,
            diagnosis,
            services: Vec::new(),
            outages: Vec::new(),
            paths: Vec::new(),
            releases: Vec::new(),
            fencing: Vec::new(),
            open_fencings: Vec::new(),
            counters: DaemonMetrics::default(),
            events: Vec::new(),
        }
    }

    /// The bytes that the chunks of the reply carry.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Only a type that postcard does not support could fail.
        postcard::to_extend(self, Vec::new()).unwrap_or_default()
    }

    /// `None` if the bytes come from another release.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }

    /// Whether there is an alarm with this code about `node`.
    #[must_use]
    pub fn reports(&self, code: ProblemCode, node: NodeId) -> bool {
        let alarms = &self.diagnosis.problems;
        alarms.iter().any(|alarm| alarm.code == code && alarm.node == Some(node))
    }

    /// Whether a node is still a member although it does not respond.
    #[must_use]
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.reports(ProblemCode::NodeSilent, node) || self.reports(ProblemCode::NodeLate, node)
    }

    /// Whether a service keeps running although a check fails, or its interface has a problem.
    #[must_use]
    pub fn is_unhealthy(&self, service: &ServiceStatus) -> bool {
        match service.state {
            // The `reason` of a running service is empty unless something is wrong.
            ServiceState::Running => !service.reason.is_empty(),
            // A service whose check fails is listed as down, even though its processes are running.
            ServiceState::Down => self.diagnosis.problems.iter().any(|problem| {
                matches!(problem.code, ProblemCode::ServiceUnhealthy | ProblemCode::WrongInstance)
                    && problem.service.as_ref() == Some(&service.name)
            }),
            _ => false,
        }
    }
}
