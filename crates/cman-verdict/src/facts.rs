//! Simple questions about the state of a cluster, on which its verdict depends.

use crate::words;
use cman_ipc::{
    ClusterState, NodeStatus, nodes::NodeState, outages::ServiceOutage, problems::ProblemCode,
    services::ServiceStatus,
};
use cman_types::NodeId;

/// What the daemon of one node has replied about the cluster. "This node" is that daemon's node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts<'a>(pub(crate) &'a ClusterState);

impl core::ops::Deref for Facts<'_> {
    type Target = ClusterState;

    fn deref(&self) -> &ClusterState {
        self.0
    }
}

impl Facts<'_> {
    pub(crate) fn name(&self, node: NodeId) -> String {
        words::name(node, &self.nodes)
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

    pub(crate) fn absent_names(&self) -> Vec<String> {
        self.absent().map(|node| node.name.clone()).collect()
    }
}
