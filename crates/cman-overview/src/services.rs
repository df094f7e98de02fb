//! The services of the configuration: where they run, or why nowhere.

use crate::history::name;
use cman_client::ipc::{
    NodeStatus,
    services::{ServiceState, ServiceStatus},
};
use cman_types::text::one_line;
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

    /// The last column of a table: the reason, or else what the service consists of.
    #[must_use]
    pub fn details(&self) -> String {
        self.reason.clone().unwrap_or_else(|| self.resources.join(", "))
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
    let heading = ["SERVICE", "STATE", "NODE", "DETAILS"].map(String::from);
    let cells: Vec<[String; 4]> = [heading].into_iter().chain(cells).collect();
    let width = |column: usize| cells.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let (names, states, nodes) = (width(0), width(1), width(2));
    let line = |[name, state, node, details]: &[String; 4]| {
        format!("{name:names$}  {state:states$}  {node:nodes$}  {details}")
    };
    cells.iter().map(line).collect()
}

/// The problems of a service, one sentence each.
pub(crate) fn troubles(service: &ServiceStatus, nodes: &[NodeStatus]) -> Vec<String> {
    let ServiceStatus { name: own, reason, .. } = service;
    let of_holder = match (service.state, service.node.map(|node| name(node, nodes))) {
        (ServiceState::Unknown, _) => return Vec::new(),
        (ServiceState::Down, None) => return vec![format!("service {own} runs nowhere: {reason}")],
        (ServiceState::Down, Some(node)) => {
            Some(format!("service {own} is down on {node}: {reason}"))
        }
        (_, Some(node)) if is_unhealthy(service) => {
            Some(format!("service {own} is unhealthy on {node}: {reason}"))
        }
        _ => None,
    };
    let unwanted = service.obstacles.iter().filter(|it| !it.is_intended);
    let sentence = |node, text| format!("service {own} cannot run on {node}: {text}");
    of_holder
        .into_iter()
        .chain(unwanted.map(|it| sentence(name(it.node, nodes), &it.text)))
        .collect()
}

/// Whether a service runs although its check fails, or its interface has a problem.
#[must_use]
pub fn is_unhealthy(service: &ServiceStatus) -> bool {
    service.state == ServiceState::Running && !service.reason.is_empty()
}
