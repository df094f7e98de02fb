//! The state of a service as users see it, derived from the configuration and the reports.

#[cfg(test)]
mod tests;

use crate::reports::{self, Holder, Report, Reports, Role};
use cman_config::{Config, NodeConfig, ServiceConfig};
use cman_ipc::{
    diagnosis::ServicePlaces,
    locks::{Hindrance, ListedLock},
    problems::{Problem, ProblemCode},
    services::{ServiceObstacle, ServiceState, ServiceStatus},
};
use cman_types::{NodeId, NodeSet, holder_state::HolderState, lock::STOP_TIME};
use std::collections::BTreeSet;

const FORMER_MACHINE: &str = "a replaced or removed machine may still run it; see `cman status`";
const NO_KEEPER: &str = "cman-services.service does not run there";

/// The name of a service, and a member that is meant to run it.
pub type Place = (String, NodeId);

/// What one node knows about the cluster, as far as the states of services depend on it.
#[derive(Clone, Copy, Debug)]
pub struct ClusterFacts<'a> {
    /// The configuration in force.
    pub config: &'a Config,
    /// The requests for the locks of all services.
    pub locks: &'a [ListedLock],
    /// The nodes in the view.
    pub members: &'a NodeSet,
    /// Whether this node has quorum.
    pub is_quorate: bool,
    /// The members that are leaving.
    pub leaving: &'a NodeSet,
    /// The absent nodes that need no fencing, but whose guards may still be stopping work (FR-14).
    pub guarded: &'a NodeSet,
    /// The requests that have been missing for so short a time that they may still come.
    pub expected: &'a BTreeSet<Place>,
}

impl ClusterFacts<'_> {
    /// Where a service runs, or why it runs nowhere.
    pub fn status(&self, service: &ServiceConfig) -> ServiceStatus {
        let reports = Reports::of(&service.name, self.locks);
        let obstacles = if service.enabled {
            let nodes = self.config.nodes.iter();
            nodes.filter_map(|node| self.obstacle(service, node, &reports)).collect()
        } else {
            Vec::new()
        };
        let holder = reports.holder();
        let (state, reason) = match &holder {
            Some(holder) => (shown_state(holder), holder.state.reason()),
            None => self.state_without_holder(service, &reports, &obstacles),
        };
        let standby = if self.is_quorate && self.foreign_use(&reports).is_none() {
            reports.waiting().map(Report::node).collect()
        } else {
            Vec::new()
        };
        let addresses = service.ips().map(|ip| ip.to_string());
        ServiceStatus {
            name: service.name.clone(),
            resources: addresses.chain(service.steps.iter().map(ToString::to_string)).collect(),
            state,
            node: holder.map(|holder| holder.node),
            reason,
            standby,
            obstacles,
        }
    }

    /// The state of a service that no node holds, and the reason. It is `Waiting` if it will start
    /// by itself within a known time, and otherwise `Down`.
    fn state_without_holder(
        &self,
        service: &ServiceConfig,
        reports: &Reports<'_>,
        obstacles: &[ServiceObstacle],
    ) -> (ServiceState, String) {
        if !service.enabled {
            return (ServiceState::Stopped, String::new());
        }
        if !self.is_quorate {
            return (ServiceState::Unknown, "this node has no quorum".to_owned());
        }
        if let Some(reason) = self.foreign_use(reports) {
            return (ServiceState::Down, reason);
        }

        // What the best candidate is waiting for explains why the service has not started.
        if let Some(hindrance) = reports.iter().find_map(Report::waits_for) {
            return match hindrance {
                Hindrance::Waiting if service.stop_time > STOP_TIME => {
                    let seconds = service.stop_time.as_secs();
                    let reason = format!("a former holder has up to {seconds} s to stop");
                    (ServiceState::Waiting, reason)
                }
                Hindrance::Waiting => (ServiceState::Waiting, hindrance.to_string()),
                Hindrance::Held(node) => self.awaiting_stop(*node, reports),
                Hindrance::Fencing(nodes) => self.awaiting_fencing(nodes),
                _ => (ServiceState::Down, hindrance.describe(|node| self.name(node))),
            };
        }

        // There is no candidate, but a node that is stopping a stray unit becomes one afterwards,
        // and so may a keeper that has only just learnt of the service.
        if let Some(occupier) = reports.occupier() {
            return self.awaiting_stop(occupier.node(), reports);
        }
        if self.expected.iter().any(|(name, _)| *name == service.name) {
            return (ServiceState::Waiting, "no node is ready for it yet".to_owned());
        }
        (ServiceState::Down, self.no_candidate(obstacles))
    }

    /// Describes a use of its disk that blocks the service until an operator ends it (KP-37).
    fn foreign_use(&self, reports: &Reports<'_>) -> Option<String> {
        reports.iter().find_map(|report| {
            let Role::ForeignUse(how) = report.role() else { return None };
            let node = self.name(report.node());
            Some(format!("no node may start it while {node} uses its disk: {how}"))
        })
    }

    /// Why a member that is meant to run a service neither holds its lock nor waits for it.
    fn obstacle(
        &self,
        service: &ServiceConfig,
        node: &NodeConfig,
        reports: &Reports<'_>,
    ) -> Option<ServiceObstacle> {
        if service.rank(node).is_none() || !self.members.contains(node.id) {
            return None;
        }
        let is_leaving = self.leaving.contains(node.id);
        let is_expected = self.expected.contains(&(service.name.clone(), node.id));
        let report = reports.of_node(node.id);
        let text = match report.map(Report::role) {
            Some(Role::Holder(_) | Role::Candidate | Role::LastResort) => return None,
            Some(Role::Occupied(stop)) => stop.reason(),
            Some(Role::NotReady(text) | Role::Obstacle(text) | Role::ForeignUse(text)) => text,
            None if is_leaving => "it shuts down".to_owned(),
            // This is not a problem. It is listed so that commands can wait for the request.
            None if is_expected => "it is not ready at the moment".to_owned(),
            None => NO_KEEPER.to_owned(),
        };
        let is_replica = report.is_some_and(|report| report.is_replica(service));
        Some(ServiceObstacle {
            node: node.id,
            text,
            is_intended: node.drained || is_leaving || is_expected || is_replica,
        })
    }

    /// The state of a service that cannot start before its unit has stopped on this node.
    fn awaiting_stop(&self, node: NodeId, reports: &Reports<'_>) -> (ServiceState, String) {
        let reason = format!("its unit still stops on {}", self.name(node));
        match reports.occupier().map(Report::role) {
            Some(Role::Occupied(stop)) if stop.is_down() => {
                (ServiceState::Down, format!("{reason}: {}", stop.reason()))
            }
            _ => (ServiceState::Waiting, reason),
        }
    }

    /// The state of a service that cannot start before these nodes are known to be off.
    fn awaiting_fencing(&self, nodes: &[NodeId]) -> (ServiceState, String) {
        if nodes.iter().any(|node| self.is_former_machine(*node)) {
            return (ServiceState::Down, FORMER_MACHINE.to_owned());
        }
        let name = |node| self.name(node);
        let unfenced: Vec<_> =
            nodes.iter().copied().filter(|node| !self.guarded.contains(*node)).collect();
        if !unfenced.is_empty() {
            return (ServiceState::Down, Hindrance::Fencing(unfenced).with_advice(name));
        }
        let nodes = nodes.iter().copied().map(name).collect::<Vec<_>>().join(" and ");
        (ServiceState::Waiting, format!("it starts when the watchdog of {nodes} has had its time"))
    }

    /// Neither a member nor an unknown node needs fencing. So a lock that waits for such an id is
    /// waiting for the machine that had it earlier, and was replaced or removed (FR-16).
    fn is_former_machine(&self, id: NodeId) -> bool {
        self.members.contains(id) || self.config.node(id).is_none()
    }

    fn no_candidate(&self, obstacles: &[ServiceObstacle]) -> String {
        if obstacles.is_empty() {
            return "all nodes that may run it are absent".to_owned();
        }
        let clauses: Vec<_> = obstacles
            .iter()
            .map(|obstacle| format!("{}: {}", self.name(obstacle.node), obstacle.text))
            .collect();
        format!("no node can run it ({})", clauses.join("; "))
    }

    fn name(&self, id: NodeId) -> String {
        node_name(id, self.config)
    }
}

fn node_name(id: NodeId, config: &Config) -> String {
    config.node(id).map_or_else(|| format!("node {id}"), |node| node.name.clone())
}

/// How users see the state that a holder reports (KP-01).
fn shown_state(holder: &Holder) -> ServiceState {
    match holder.state {
        HolderState::Starting | HolderState::StartFailed(_) | HolderState::NotReady(_) => {
            ServiceState::Starting
        }
        HolderState::Unhealthy(_) if holder.is_unusable() => ServiceState::Down,
        HolderState::Running | HolderState::Unhealthy(_) | HolderState::Unattended(_) => {
            ServiceState::Running
        }
        HolderState::Paused(_) => ServiceState::Stopped,
        HolderState::Stopping(_) => ServiceState::Stopping,
        // Such a start or stop will not end by itself at any known time.
        HolderState::NotUp(_) | HolderState::StopDelayed(_) | HolderState::Stuck(_) => {
            ServiceState::Down
        }
    }
}

/// The alarms for services that count as down although their holders keep them running. Clients
/// cannot tell this case from the state alone.
pub fn unhealthy_alarms(config: &Config, locks: &[ListedLock]) -> Vec<Problem> {
    let services: BTreeSet<_> = reports::all(locks).map(Report::service).collect();
    let alarm = |service: &str| {
        let holder = Reports::of(service, locks).holder().filter(Holder::is_unusable)?;
        let text = format!(
            "service {service} is unhealthy on {}, but keeps running there until another node can \
             take it over",
            node_name(holder.node, config)
        );
        let problem = Problem::new(ProblemCode::ServiceUnhealthy, text).on(holder.node);
        Some(problem.of_service(service).with_command(format!("cman why {service}")))
    };
    services.into_iter().filter_map(alarm).collect()
}

/// The status of a service that is no longer configured. Its last holder may still be stopping it.
pub fn of_removed_service(name: &str, reports: &Reports<'_>) -> ServiceStatus {
    let holder = reports.holder();
    ServiceStatus {
        name: name.to_owned(),
        resources: Vec::new(),
        state: if holder.is_some() { ServiceState::Stopping } else { ServiceState::Stopped },
        node: holder.as_ref().map(|holder| holder.node),
        reason: holder.map(|holder| holder.state.reason()).unwrap_or_default(),
        standby: Vec::new(),
        obstacles: Vec::new(),
    }
}

/// Narrows the nodes that are configured for a service down to those that the verdict can count on.
/// `may_start` tells whether the state of fencing would let a node start the service.
pub fn narrow_places(
    places: &mut ServicePlaces,
    service: &ServiceConfig,
    reports: &Reports<'_>,
    may_start: impl Fn(NodeId) -> bool,
) {
    // Another program decides whether a replica is promoted. So the verdict neither promises a
    // failover nor complains about the lack of a standby (KP-23).
    places.is_pinned |= reports.iter().any(|report| report.is_replica(service));

    let holder = reports.holder().filter(|holder| holder.is_eligible);
    places.holder = holder.as_ref().map(|holder| holder.node);
    if holder.is_some_and(|holder| holder.state.is_down()) {
        // This holder neither runs the service, nor lets another node do so.
        places.candidates.clear();
        return;
    }

    let dependable: NodeSet = reports
        .iter()
        .filter(|report| report.is_eligible() && report.failed_start().is_none())
        .filter(|report| report.as_holder().is_some() || may_start(report.node()))
        .map(Report::node)
        .collect();
    places.candidates.retain(|node| dependable.contains(*node));
}
