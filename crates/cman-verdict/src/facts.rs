//! The input from which the health of a cluster is judged, and simple queries on that input.

use crate::words;
use cman_ipc::{
    NetworkPath, NodeStatus, StatusReply,
    diagnosis::Diagnosis,
    forecast::Forecast,
    nodes::NodeState,
    outages::ServiceOutage,
    problems::ProblemCode,
    services::{ServiceState, ServiceStatus},
};
use cman_types::NodeId;

/// What the daemon of one node has replied about the cluster. "This node" is that daemon's node.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub status: &'a StatusReply,
    pub nodes: &'a [NodeStatus],
    pub paths: &'a [NetworkPath],
    pub services: &'a [ServiceStatus],
    pub diagnosis: &'a Diagnosis,
    pub forecast: &'a Forecast,
    pub outages: &'a [ServiceOutage],
}

impl Facts<'_> {
    pub(crate) fn name(&self, node: NodeId) -> String {
        words::name(node, self.nodes)
    }

    /// Whether the daemon reports a problem with this code about `node`.
    #[must_use]
    pub fn reports(&self, code: ProblemCode, node: NodeId) -> bool {
        let alarms = &self.diagnosis.problems;
        alarms.iter().any(|alarm| alarm.code == code && alarm.node == Some(node))
    }

    /// Whether this node seems to have another encryption key than the others: it is alone, and
    /// receives packets of its cluster that it cannot decrypt.
    pub(crate) fn has_other_key(&self) -> bool {
        let is_alone = self.nodes.len() > 1 && self.absent().count() + 1 == self.nodes.len();
        is_alone && self.reports(ProblemCode::WrongKey, self.status.node)
    }

    /// Whether this node has no quorum, and hears a node with an incompatible release.
    pub(crate) fn waits_for_upgrade(&self) -> bool {
        let mut alarms = self.diagnosis.problems.iter();
        !self.status.quorum.quorate && alarms.any(|alarm| alarm.code == ProblemCode::WireVersion)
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

    /// The record of the service's current outage, if a failure has caused one that is not over
    /// yet.
    pub(crate) fn open_failure(&self, service: &ServiceStatus) -> Option<&ServiceOutage> {
        let latest = self.outages.iter().rfind(|outage| outage.service == service.name);
        latest.filter(|outage| outage.is_open_failure())
    }

    /// Whether a maintenance covers this service.
    pub(crate) fn is_in_maintenance(&self, service: &ServiceStatus) -> bool {
        self.diagnosis
            .maintenance
            .iter()
            .any(|maintenance| maintenance.services.contains(&service.name))
    }

    /// The other nodes that are not members, or that are still members although they are silent.
    pub(crate) fn absent(&self) -> impl Iterator<Item = &NodeStatus> {
        let others = self.nodes.iter().filter(|node| node.id != self.status.node);
        others.filter(|node| {
            node.state != NodeState::Member || self.reports(ProblemCode::NodeSilent, node.id)
        })
    }

    /// Whether an absent node has left at the request of an operator, rather than failing or
    /// withdrawing by itself.
    pub(crate) fn was_stopped(&self, node: &NodeStatus) -> bool {
        let has_left = matches!(node.left_reason.as_deref(), Some("left" | "removed"));
        has_left && !self.reports(ProblemCode::NodeWithdrew, node.id)
    }

    /// The word for an absent node. Only a node with quorum may call another one "down", because
    /// without quorum it may itself be the one that is cut off.
    pub(crate) fn absence_word(&self, node: &NodeStatus) -> &'static str {
        if self.was_stopped(node) { "stopped" } else { "down" }
    }

    pub(crate) fn absent_names(&self) -> Vec<String> {
        self.absent().map(|node| node.name.clone()).collect()
    }
}
