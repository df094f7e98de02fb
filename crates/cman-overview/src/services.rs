//! Describes each configured service: where it runs, or why it does not.
//!
//! A service runs on the node that holds its cluster lock. A *standby* is a node that waits for
//! that lock, and so would take the service over.

use crate::copies::CopyRow;
use cman_client::ipc::{
    NodeStatus,
    diagnosis::Diagnosis,
    problems::{Outlook, ProblemCode},
    services::{ServiceState, ServiceStatus},
};
use cman_types::{NodeId, text::one_line};
use cman_verdict::{
    start_promise,
    words::{name, some},
};
use serde::Serialize;

/// Whether a standby could really take a running service over. A node may be waiting for the lock
/// although it could not start the service, and the daemon's diagnosis leaves such a node out of
/// the service's candidates. Every standby counts if the service has no holder, or if the diagnosis
/// does not list the service.
pub(crate) fn is_dependable(standby: NodeId, service: &str, diagnosis: &Diagnosis) -> bool {
    let places = diagnosis.redundancy.services.iter().find(|places| places.name == service);
    places.is_none_or(|places| places.holder.is_none() || places.candidates.contains(&standby))
}

/// The alarms about the nodes on which the last start of a service has failed, as sentences.
pub fn failed_starts(service: &str, diagnosis: &Diagnosis) -> impl Iterator<Item = String> {
    let alarms = diagnosis.problems.iter().filter(move |alarm| {
        alarm.code == ProblemCode::ServiceObstacle && alarm.service.as_deref() == Some(service)
    });
    alarms.map(|alarm| format!("Warning: {}.", one_line(&alarm.text)))
}

/// One service with the names of its nodes, for tables and as JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ServiceRow {
    pub name: String,
    /// The name of its [`ServiceState`].
    pub state: &'static str,
    /// The node that holds its lock.
    pub node: Option<String>,
    /// What it consists of, such as its address and its systemd unit.
    pub resources: Vec<String>,
    /// Why it does not run.
    pub reason: Option<String>,
    /// The nodes that would take it over, the next one first.
    pub standby: Vec<String>,
    /// Why other members cannot run it, each as `NODE: REASON`.
    pub obstacles: Vec<String>,
    /// The two copies of its data, if DRBD replicates that data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<CopyRow>,
    /// Whether its wait, start or stop ends by itself.
    #[serde(flatten, serialize_with = "crate::json::outlook_fields")]
    pub outlook: Outlook,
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
                .map(|obstacle| format!("{}: {}", name(obstacle.node, nodes), obstacle.text))
                .collect(),
            copies: service.copies.iter().map(|copy| CopyRow::new(copy, nodes)).collect(),
            outlook: service.outlook,
        }
    }

    /// The same row with only those standbys that `cman status` and `cman check` count on.
    #[must_use]
    pub fn with_dependable_standbys(mut self, diagnosis: &Diagnosis, nodes: &[NodeStatus]) -> Self {
        for node in nodes.iter().filter(|node| !is_dependable(node.id, &self.name, diagnosis)) {
            self.standby.retain(|standby| *standby != node.name);
        }
        self
    }

    /// The state of both copies as a sentence; `None` if the service does not use DRBD.
    #[must_use]
    pub fn copies_sentence(&self) -> Option<String> {
        let [first, second] = self.copies.as_slice() else { return None };
        let rest = if first.text == second.text {
            format!(" and {}", second.node)
        } else {
            format!(", and {} on {}", second.text, second.node)
        };
        Some(format!("The data of {} is {} on {}{rest}.", self.name, first.text, first.node))
    }

    /// The reason, followed by when the service will start if it is only waiting.
    fn explanation(&self) -> Option<String> {
        let reason = self.reason.clone()?;
        match start_promise(self.standby.first().map(String::as_str), self.outlook) {
            Some(promise) if self.node.is_none() => Some(format!("{reason}. {promise}")),
            _ => Some(reason),
        }
    }

    /// The last column of a table: why the service does not run, or else its resources and
    /// standbys.
    #[must_use]
    pub fn details(&self) -> String {
        let resources = self.resources.join(", ");
        // Scripts read the address as a word, so no punctuation may follow the resources.
        match (self.explanation(), &self.node, self.standby.as_slice()) {
            (Some(reason), ..) => reason,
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
        let reason = self.explanation().map(|reason| format!(": {reason}")).unwrap_or_default();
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
