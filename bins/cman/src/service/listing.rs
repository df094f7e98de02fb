//! The states of the services, as text and as JSON.

use crate::ui::{Answer, Common};
use cman_client::{
    Connection,
    ipc::{
        NodeStatus, copies::DataCopy, forecast::Forecast, nodes::NodeState, services::ServiceStatus,
    },
    locks::ListedLock,
};
use cman_config::ServiceConfig;
use cman_overview::{
    history::name,
    services::{self, ServiceRow, table},
};
use cman_service::{
    drbd,
    reports::{Holder, Reports},
    status::of_removed_service,
};
use cman_tool_support::Failure;
use cman_types::{NodeId, holder_state::HolderState};
use serde::Serialize;

#[derive(Serialize)]
struct ServicesJson<'a> {
    services: &'a [ServiceRow],
}

/// What the daemon knows about the services.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) nodes: Vec<NodeStatus>,
    /// Older than the states, so that a new token never comes with the state of the former holder.
    requests: Vec<ListedLock>,
    services: Vec<ServiceStatus>,
    forecast: Forecast,
    pub(super) is_quorate: bool,
}

impl Snapshot {
    pub(super) fn read(daemon: &mut Connection) -> Result<Self, Failure> {
        let (nodes, requests) = (daemon.nodes()?.nodes, daemon.service_locks()?);
        let (services, forecast) = services::read(daemon)?;
        let is_quorate = daemon.status()?.quorum.quorate;
        Ok(Self { nodes, requests, services, forecast, is_quorate })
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

    /// Whether only the pause after a failure keeps a service from this node, or from some node.
    pub(super) fn is_backing_off(&self, service: &str, node: Option<NodeId>) -> bool {
        let Some(forecast) = self.forecast.of_service(service) else { return false };
        let mut pausing = forecast.failures.iter().filter(|failure| failure.pause.is_some());
        pausing.any(|failure| node.is_none_or(|node| node == failure.node))
    }

    /// Its holder and its stopped units, if a maintenance lets them stay so.
    pub(super) fn paused_on(&self, service: &str) -> Option<(NodeId, Vec<String>)> {
        let holder = self.holder(service)?;
        let HolderState::Paused(units) = holder.state else { return None };
        Some((holder.node, units))
    }

    pub(super) fn status(&self, service: &str) -> ServiceStatus {
        match self.services.iter().find(|status| status.name == service) {
            Some(status) => status.clone(),
            None => of_removed_service(service, &self.reports(service)),
        }
    }

    pub(super) fn copies(&self, service: &ServiceConfig) -> Vec<DataCopy> {
        drbd::copies(service, &self.requests)
    }

    pub(super) fn row(&self, service: &str) -> ServiceRow {
        ServiceRow::new(&self.status(service), &self.nodes)
            .with_forecast(&self.forecast, &self.nodes)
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
    let mut daemon = common.connect()?;
    let nodes = daemon.nodes()?.nodes;
    let (services, forecast) = services::read(&mut daemon)?;
    let row = |service| ServiceRow::new(service, &nodes).with_forecast(&forecast, &nodes);
    let rows: Vec<_> = services.iter().map(row).collect();
    let json = ServicesJson { services: &rows };
    if rows.is_empty() {
        return Ok(Answer::new("There are no services. Add one with `cman service add`.\n", json));
    }

    // The JSON has all nodes to which a service can be moved, even if its start has failed there.
    let diagnosis = daemon.diagnosis()?.unwrap_or_default();
    let shown: Vec<_> =
        rows.iter().map(|row| row.clone().with_dependable_standbys(&diagnosis, &nodes)).collect();
    let mut lines = table(&shown);
    // The reason of a service that runs nowhere has the obstacles already.
    for row in rows.iter().filter(|row| row.node.is_some() || !row.standby.is_empty()) {
        lines.extend(row.obstacles.iter().map(|it| format!("{} cannot run on {it}", row.name)));
    }
    lines.extend(rows.iter().flat_map(|row| services::failed_starts(&row.name, &diagnosis)));
    Ok(Answer::new(lines.join("\n") + "\n", json))
}
