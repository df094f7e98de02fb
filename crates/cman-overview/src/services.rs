//! The services of the configuration: where they run, or why nowhere.

use cman_client::ipc::{
    NodeStatus,
    services::{ServiceState, ServiceStatus},
};
use cman_types::text::one_line;
use cman_verdict::words::{name, some};
use serde::Serialize;

/// One service with the names of its nodes, for tables and as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ServiceRow {
    /// Its name.
    pub name: String,
    /// The word of its [`ServiceState`].
    pub state: &'static str,
    /// The node that holds its lock.
    pub node: Option<String>,
    /// Its address and its unit.
    pub resources: Vec<String>,
    /// Why it does not run.
    pub reason: Option<String>,
    /// The nodes that would take it over, the next one first.
    pub standby: Vec<String>,
    /// Why other members cannot run it, each as `NODE: REASON`.
    pub obstacles: Vec<String>,
}

impl ServiceRow {
    /// Replaces the ids of nodes by their names.
    #[must_use]
    pub fn new(service: &ServiceStatus, nodes: &[NodeStatus]) -> Self {
        let obstacles = service.obstacles.iter();
        Self {
            name: service.name.clone(),
            state: service.state.name(),
            node: service.node.map(|node| name(node, nodes)),
            resources: service.resources.clone(),
            reason: Some(one_line(&service.reason)).filter(|reason| !reason.is_empty()),
            standby: service.standby.iter().map(|node| name(*node, nodes)).collect(),
            obstacles: obstacles
                .map(|it| format!("{}: {}", name(it.node, nodes), it.text))
                .collect(),
        }
    }

    /// The last column of a table: the reason, or else what the service consists of, and where it
    /// could go.
    #[must_use]
    pub fn details(&self) -> String {
        let resources = self.resources.join(", ");
        // Scripts read the address as a word, so no punctuation may follow the resources.
        match (&self.reason, &self.node, self.standby.as_slice()) {
            (Some(reason), ..) => reason.clone(),
            (None, None, _) => resources,
            (None, Some(_), []) => format!("{resources}  no standby"),
            (None, Some(_), standby) => format!("{resources}  standby: {}", some(standby)),
        }
    }

    /// Its state as a sentence without the full stop.
    #[must_use]
    pub fn sentence(&self) -> String {
        let Self { name, state, .. } = self;
        let place = self.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
        let reason = self.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        if *state == ServiceState::Unknown.name() {
            return format!("The state of service {name} is unknown{reason}");
        }
        format!("Service {name} is {state}{place}{reason}")
    }
}

/// A heading and a line for each service.
#[must_use]
pub fn table(rows: &[ServiceRow]) -> Vec<String> {
    let node = |row: &ServiceRow| row.node.clone().unwrap_or_else(|| "-".to_owned());
    let cells =
        rows.iter().map(|row| [row.name.clone(), row.state.into(), node(row), row.details()]);
    crate::table::lines(["SERVICE", "STATE", "NODE", "DETAILS"], cells)
}
