//! Reads the states of the services from the daemon, and prints them for `cman service list`.
//!
//! A service runs on the *holder*, the node that has its lock. Each node that is meant to run the
//! service requests that lock, and publishes a *report* about its own state in the request. The
//! daemon sums the reports up as the service's status. A [`Snapshot`] has both, and is what the
//! other commands for services base their decisions on.

use crate::ui::{Answer, Common};
use cman_client::{
    Connection,
    ipc::{
        ClusterState, NodeStatus, copies::DataCopy, diagnosis::Diagnosis, nodes::NodeState,
        services::ServiceStatus,
    },
    locks::ListedLock,
};
use cman_config::ServiceConfig;
use cman_overview::{
    history::name,
    services::{self, ServiceRow, table},
};
use cman_reports::HolderState;
use cman_service::{
    copies,
    reports::{Holder, Reports},
    status::of_removed_service,
};
use cman_tool_support::Failure;
use cman_types::NodeId;
use serde::Serialize;

#[derive(Serialize)]
struct ServicesJson<'a> {
    services: &'a [ServiceRow],
}

/// What the daemon knew about the services at one moment.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) nodes: Vec<NodeStatus>,
    /// The requests for the locks of services. They are read before `services`, so that a new
    /// holder is never seen together with the status from the time of the former one.
    requests: Vec<ListedLock>,
    services: Vec<ServiceStatus>,
    pub(super) diagnosis: Diagnosis,
    pub(super) is_quorate: bool,
}

impl Snapshot {
    pub(super) fn read(daemon: &mut Connection) -> Result<Self, Failure> {
        let requests = daemon.service_locks()?;
        let ClusterState { status, nodes, services, diagnosis, .. } =
            daemon.cluster_state(false)?;
        Ok(Self { nodes, requests, services, diagnosis, is_quorate: status.quorum.quorate })
    }

    pub(super) fn reports(&self, service: &str) -> Reports<'_> {
        Reports::of(service, &self.requests)
    }

    pub(super) fn holder(&self, service: &str) -> Option<Holder> {
        self.reports(service).holder()
    }

    pub(super) fn holder_state(&self, service: &str) -> Option<HolderState> {
        self.holder(service).map(|holder| holder.state)
    }

    /// Whether `node`, or any node if that is `None`, is waiting after a failure before it takes
    /// the service again.
    pub(super) fn is_backing_off(&self, service: &str, node: Option<NodeId>) -> bool {
        let status = self.status(service);
        let mut pausing = status.failures.iter().filter(|failure| failure.pause.is_some());
        pausing.any(|failure| node.is_none_or(|node| node == failure.node))
    }

    /// If systemd units of the service were stopped during a maintenance, and are left stopped,
    /// returns the holder and those units.
    pub(super) fn paused_on(&self, service: &str) -> Option<(NodeId, Vec<String>)> {
        let holder = self.holder(service)?;
        let HolderState::Paused(units) = holder.state else { return None };
        Some((holder.node, units))
    }

    /// The daemon has no status for a service that was removed from the configuration, and may
    /// still be stopping. Its status is derived from the reports.
    pub(super) fn status(&self, service: &str) -> ServiceStatus {
        match self.services.iter().find(|status| status.name == service) {
            Some(status) => status.clone(),
            None => of_removed_service(service, &self.reports(service)),
        }
    }

    /// The states of the service's replicated data, one for each node that has a copy.
    pub(super) fn copies(&self, service: &ServiceConfig) -> Vec<DataCopy> {
        copies::of(service, &self.requests)
    }

    /// What the keeper of a node reports about its copy.
    pub(super) fn copy_report(&self, service: &str, node: NodeId) -> Option<copies::Report> {
        copies::Report::all(service, &self.requests).remove(&node)
    }

    pub(super) fn row(&self, service: &str) -> ServiceRow {
        ServiceRow::new(&self.status(service), &self.nodes)
    }

    pub(super) fn is_member(&self, id: NodeId) -> bool {
        self.nodes.iter().any(|node| node.id == id && node.state == NodeState::Member)
    }

    pub(super) fn name(&self, node: NodeId) -> String {
        name(node, &self.nodes)
    }

    /// Adds the states of these services to the result of a command.
    pub(super) fn report(&self, answer: Answer, services: &[&str]) -> Answer {
        let rows: Vec<_> = services.iter().map(|service| self.row(service)).collect();
        let text: String = rows.iter().map(|row| row.sentence() + ".\n").collect();
        Answer { text: text.into_bytes(), ..answer }.with_fields(ServicesJson { services: &rows })
    }
}

/// The result of a command that changes no configuration, before [`Snapshot::report`].
pub(super) fn empty_answer() -> Answer {
    Answer::new("", ServicesJson { services: &[] })
}

/// `cman service list`.
pub(crate) fn list(common: &Common) -> Result<Answer, Failure> {
    let ClusterState { nodes, services, diagnosis, .. } = common.connect()?.cluster_state(false)?;
    let rows: Vec<_> = services.iter().map(|service| ServiceRow::new(service, &nodes)).collect();
    let json = ServicesJson { services: &rows };
    if rows.is_empty() {
        return Ok(Answer::new("There are no services. Add one with `cman service add`.\n", json));
    }

    // A standby is a node that could take the service over. The table leaves out one on which the
    // last start has failed. The JSON keeps it, because the service can still be moved there.
    let shown: Vec<_> =
        rows.iter().map(|row| row.clone().with_dependable_standbys(&diagnosis, &nodes)).collect();
    let mut lines = table(&shown);
    // Below the table, explain why nodes cannot run a service. If no node can, its row says so
    // already.
    for row in rows.iter().filter(|row| row.node.is_some() || !row.standby.is_empty()) {
        lines.extend(
            row.obstacles.iter().map(|obstacle| format!("{} cannot run on {obstacle}", row.name)),
        );
    }
    lines.extend(rows.iter().flat_map(|row| services::failed_starts(&row.name, &diagnosis)));
    Ok(Answer::new(lines.join("\n") + "\n", json))
}
