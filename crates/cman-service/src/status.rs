//! The state of a service as users see it: where it runs, or why it does not, and whether that will
//! change without an operator.
//!
//! Each node that is meant to run a service *reports* on it through its request for the service's
//! lock. The *holder* has the lock, and the *candidates* wait for it. A *hindrance* is what keeps a
//! candidate from getting the lock now, such as a pending fencing. An *obstacle* is why a node is
//! not a candidate at all. The program that makes these requests is the *keeper*, `cman-services`.

#[cfg(test)]
mod tests;

use crate::{
    copies, details,
    reports::{self, Holder, Report, Reports, Role},
};
use cman_config::{Config, Fencing, NodeConfig, ServiceConfig};
use cman_ipc::{
    diagnosis::ServicePlaces,
    fencing::FenceWait,
    locks::{Hindrance, ListedLock},
    problems::{Outlook, Problem, ProblemCode},
    services::{ServiceFailure, ServiceObstacle, ServiceState, ServiceStatus},
};
use cman_reports::{HolderState, Reason};
use cman_types::{NodeId, NodeSet, lock::STOP_TIME};
use std::collections::{BTreeMap, BTreeSet};

const FORMER_MACHINE: &str = "a replaced or removed machine may still run it; see `cman status`";
const NO_KEEPER: &str = "cman-services.service is not running there";

/// The name of a service, and a member that is meant to run it.
pub type Place = (String, NodeId);

/// A fencing that is expected to succeed without an operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PendingFencing {
    /// What the fencing is waiting for, if this node's `cman-fence` has reported that.
    pub wait: Option<FenceWait>,
    /// How soon it is expected to be complete.
    pub outlook: Outlook,
}

/// The fencings that need no operator, by the node that is to be fenced.
pub type PendingFencings = BTreeMap<NodeId, PendingFencing>;

/// The state of a service, why it has that state, and for how long.
struct Condition {
    state: ServiceState,
    reason: String,
    outlook: Outlook,
}

impl Condition {
    /// A state that will not end by itself.
    fn lasting(state: ServiceState, reason: impl Into<String>) -> Self {
        Self { state, reason: reason.into(), outlook: Outlook::NeedsAttention }
    }

    fn waiting(reason: impl Into<String>, outlook: Outlook) -> Self {
        Self { state: ServiceState::Waiting, reason: reason.into(), outlook }
    }
}

/// What one node knows about the cluster, as far as the states of services depend on it.
#[derive(Clone, Copy, Debug)]
pub struct ClusterFacts<'a> {
    /// The configuration in force.
    pub config: &'a Config,
    /// The fence methods in that configuration.
    pub fencing: &'a Fencing,
    /// The requests for the locks of all services.
    pub locks: &'a [ListedLock],
    /// The present members of the cluster.
    pub members: &'a NodeSet,
    /// Whether this node has quorum.
    pub is_quorate: bool,
    /// The members that are leaving.
    pub leaving: &'a NodeSet,
    /// The absent nodes that need no fence device, but whose watchdogs may not have stopped their
    /// work yet (FR-14).
    pub guarded: &'a NodeSet,
    /// The services and nodes for which a request is missing, but so recently that it may still
    /// come.
    pub expected: &'a BTreeSet<Place>,
    /// The members that have stopped responding.
    pub unresponsive: &'a NodeSet,
    /// The fencings that need no operator.
    pub fencings: &'a PendingFencings,
}

impl ClusterFacts<'_> {
    /// Where a service runs or why it does not, and what happens next. `stop_wait` is present while
    /// a former holder may still have time to stop it (LK-04). `takeover` tells when the others
    /// would take the service over from a member that does not respond.
    pub fn assess(
        &self,
        service: &ServiceConfig,
        stop_wait: Option<Outlook>,
        takeover: impl FnOnce(NodeId) -> Outlook,
    ) -> ServiceStatus {
        let reports = Reports::of(&service.name, self.locks);
        let obstacles = if service.enabled {
            let nodes = self.config.nodes.iter();
            nodes.filter_map(|node| self.obstacle(service, node, &reports)).collect()
        } else {
            Vec::new()
        };
        let is_responsive = |node: &NodeId| !self.unresponsive.contains(*node);
        // No node can take over without quorum, or while another program uses the service's disk.
        let standby = if self.is_quorate && self.foreign_use(&reports).is_none() {
            reports.waiting().map(Report::node).filter(is_responsive).collect()
        } else {
            Vec::new()
        };

        let failures = details::failures(&service.name, self.locks);
        let holder = reports.holder();
        let Condition { state, reason, outlook } = match &holder {
            Some(holder) if is_responsive(&holder.node) => with_holder(holder, &reports, &failures),
            _ if !service.enabled => Condition::lasting(ServiceState::Stopped, ""),
            _ if !self.is_quorate => {
                Condition::lasting(ServiceState::Unknown, "this node has no quorum")
            }
            // The table lists the holder until the members have agreed on its removal.
            Some(holder) => Condition {
                state: ServiceState::Interrupted,
                reason: format!("its node {} is not responding", self.name(holder.node)),
                outlook: if standby.is_empty() {
                    Outlook::NeedsAttention
                } else {
                    takeover(holder.node)
                },
            },
            None => self.without_holder(service, &reports, &obstacles, stop_wait),
        };

        let addresses = service.ips().map(|ip| ip.to_string());
        ServiceStatus {
            name: service.name.clone(),
            resources: addresses.chain(service.steps.iter().map(ToString::to_string)).collect(),
            state,
            node: holder.map(|holder| holder.node).filter(is_responsive),
            reason,
            standby,
            obstacles,
            outlook,
            failures,
            copies: copies::of(service, self.locks),
        }
    }

    /// Why no node holds a service that should run.
    fn without_holder(
        &self,
        service: &ServiceConfig,
        reports: &Reports<'_>,
        obstacles: &[ServiceObstacle],
        stop_wait: Option<Outlook>,
    ) -> Condition {
        if let Some(reason) = self.foreign_use(reports) {
            return Condition::lasting(ServiceState::Down, reason);
        }

        // What the best candidate is waiting for explains why the service has not started.
        if let Some(hindrance) = reports.iter().find_map(Report::waits_for) {
            let outlook = stop_wait.unwrap_or(Outlook::Ends);
            return match hindrance {
                Hindrance::Waiting if service.stop_time > STOP_TIME => {
                    let seconds = service.stop_time.as_secs();
                    let reason = format!("its previous node has up to {seconds} s to stop it");
                    Condition::waiting(reason, outlook)
                }
                Hindrance::Waiting => {
                    Condition::waiting("its previous node may still be stopping it", outlook)
                }
                Hindrance::Held(node) => self.awaiting_stop(*node, reports),
                Hindrance::Fencing(nodes) => self.awaiting_fencing(nodes, stop_wait),
                _ => Condition::lasting(
                    ServiceState::Down,
                    hindrance.describe(|node| self.name(node)),
                ),
            };
        }

        // There is no candidate yet. But a node that is stopping a unit which ran without the lock
        // becomes a candidate afterwards, and so may a node that has only just learnt of the
        // service.
        if let Some(occupier) = reports.occupier() {
            return self.awaiting_stop(occupier.node(), reports);
        }
        if self.expected.iter().any(|(name, _)| *name == service.name) {
            return Condition::waiting("no node is ready for it yet", Outlook::Ends);
        }
        Condition::lasting(ServiceState::Down, self.no_candidate(obstacles))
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
        if !service.is_meant_for(node) || !self.members.contains(node.id) {
            return None;
        }
        let is_leaving = self.leaving.contains(node.id);
        let is_expected = self.expected.contains(&(service.name.clone(), node.id));
        let report = reports.of_node(node.id);
        let text = match report.map(Report::role) {
            Some(Role::Holder(_) | Role::Candidate | Role::LastResort) => return None,
            Some(Role::Occupied(stop)) => stop.reason(),
            Some(Role::Obstacle(reason)) => reason.to_string(),
            Some(Role::ForeignUse(how)) => how,
            None if is_leaving => "it is shutting down".to_owned(),
            // This is not a problem. It is listed so that commands can wait for the request.
            None if is_expected => "it is not ready at the moment".to_owned(),
            // The request is missing. The configuration may explain that: for example, the daemon
            // of a node without a fence method refuses it. Otherwise the keeper is not running.
            None => service.obstacle(node, self.fencing).unwrap_or(NO_KEEPER).to_owned(),
        };

        // Two obstacles are normal, and need no alarm: the node is a database replica, or it lacks
        // only another service that would move there together with this one.
        let is_normal = report
            .is_some_and(|report| report.is_replica(service) || report.would_follow(self.locks));
        Some(ServiceObstacle {
            node: node.id,
            text,
            is_intended: node.drained || is_leaving || is_expected || is_normal,
            is_passing: is_expected && !node.drained && !is_leaving,
        })
    }

    /// The state of a service that cannot start before its unit has stopped on this node.
    fn awaiting_stop(&self, node: NodeId, reports: &Reports<'_>) -> Condition {
        let reason = format!("its unit is still stopping on {}", self.name(node));
        match reports.occupier().map(Report::role) {
            Some(Role::Occupied(stop)) if stop.is_down() => {
                Condition::lasting(ServiceState::Down, format!("{reason}: {}", stop.reason()))
            }
            _ => Condition::waiting(reason, Outlook::Ends),
        }
    }

    /// The state of a service that cannot start before these nodes are known to be off.
    fn awaiting_fencing(&self, nodes: &[NodeId], stop_wait: Option<Outlook>) -> Condition {
        if nodes.iter().any(|node| self.is_former_machine(*node)) {
            return Condition::lasting(ServiceState::Down, FORMER_MACHINE);
        }
        let name = |node| self.name(node);
        // The watchdog of a guarded node stops its work, so only the others need a fence device.
        let unfenced: Vec<_> =
            nodes.iter().copied().filter(|node| !self.guarded.contains(*node)).collect();

        // The advice is to run `cman node confirm-off`, which declares a node to be off. That
        // destroys data if it is wrong, so it is advised only for nodes whose fencing will not
        // succeed by itself.
        let stuck: Vec<_> =
            unfenced.iter().copied().filter(|node| !self.fencings.contains_key(node)).collect();
        if !stuck.is_empty() {
            return Condition::lasting(
                ServiceState::Down,
                Hindrance::Fencing(stuck).with_advice(name),
            );
        }

        // The service waits for the slowest fencing, or for `stop_wait` if that is longer.
        let without_deadline = PendingFencing { wait: None, outlook: Outlook::Ends };
        let fencings =
            nodes.iter().map(|node| *self.fencings.get(node).unwrap_or(&without_deadline));
        let slowest = fencings.max_by_key(|fencing| fencing.outlook).unwrap_or(without_deadline);
        let outlook = stop_wait.map_or(slowest.outlook, |wait| wait.max(slowest.outlook));

        if unfenced.is_empty() {
            let nodes = nodes.iter().copied().map(name).collect::<Vec<_>>().join(" and ");
            return Condition::waiting(format!("waiting for the watchdog of {nodes}"), outlook);
        }
        let detail = match slowest.wait {
            Some(FenceWait::Join { .. }) => " (there is still time to rejoin)",
            Some(FenceWait::Agent) => " (waiting for the fence device)",
            Some(FenceWait::Watchdog) => " (waiting for the watchdog)",
            _ => "",
        };
        let reason = Hindrance::Fencing(unfenced).describe(name) + detail;
        Condition { state: ServiceState::Down, reason, outlook }
    }

    /// Whether a pending fencing of this id concerns a machine that was replaced or removed
    /// (FR-16). That must be so if the id belongs to a member or to no node, because neither needs
    /// fencing.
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
        self.config.node_name(id)
    }
}

/// The state of a service whose holder is responding.
fn with_holder(holder: &Holder, reports: &Reports<'_>, failures: &[ServiceFailure]) -> Condition {
    // A service that has just failed on another node may well fail here for the same reason.
    let has_failed = reports.iter().any(|report| report.failed_start().is_some())
        || failures.iter().any(|failure| failure.pause.is_some());
    let state = shown_state(holder);
    let outlook = match state {
        ServiceState::Starting if !has_failed => Outlook::Ends,
        ServiceState::Stopping => Outlook::Ends,
        _ => Outlook::NeedsAttention,
    };
    Condition { state, reason: holder.state.reason(), outlook }
}

/// How users see the state that a holder reports (KP-01).
fn shown_state(holder: &Holder) -> ServiceState {
    match holder.state {
        HolderState::Starting | HolderState::StartFailed(_) => ServiceState::Starting,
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

/// The alarms for services that fail their health check or have a broken interface. Their state is
/// `down`, which does not show that their holders keep them running.
pub fn unhealthy_alarms(config: &Config, locks: &[ListedLock]) -> Vec<Problem> {
    let services: BTreeSet<_> = reports::all(locks).map(Report::service).collect();
    let alarm = |service: &str| {
        let holder = Reports::of(service, locks).holder().filter(Holder::is_unusable)?;
        if holder.state == HolderState::Unhealthy(Reason::WrongInstance) {
            let text = format!(
                "the clients of {service} reach a program on {} that is not in the service, so a \
                 failover or a reboot would lose what they write",
                config.node_name(holder.node)
            );
            let problem = Problem::new(ProblemCode::WrongInstance, text).on(holder.node);
            let repair = format!("cman service set {service} --unit UNIT");
            return Some(
                problem.of_service(service).advising("; name the right unit with", repair),
            );
        }
        let text = format!(
            "service {service} is unhealthy on {}, but keeps running there unless another node is \
             likely to do better",
            config.node_name(holder.node)
        );
        let problem = Problem::new(ProblemCode::ServiceUnhealthy, text).on(holder.node);
        Some(problem.of_service(service).with_command(format!("cman why {service}")))
    };
    services.into_iter().filter_map(alarm).collect()
}

/// The status of a service that is no longer configured. Its last holder may still be stopping it.
pub fn of_removed_service(name: &str, reports: &Reports<'_>) -> ServiceStatus {
    let holder = reports.holder();
    let state = match &holder {
        Some(holder) if holder.state.is_ending() => shown_state(holder),
        Some(_) => ServiceState::Stopping,
        None => ServiceState::Stopped,
    };
    ServiceStatus {
        node: holder.as_ref().map(|holder| holder.node),
        reason: holder.map(|holder| holder.state.reason()).unwrap_or_default(),
        ..ServiceStatus::new(name, state)
    }
}

/// Narrows the nodes that are configured for a service down to those that could really run it.
/// Clients judge from the result which failures the service would survive. `may_start` tells
/// whether the state of fencing would let a node start the service.
pub fn narrow_places(
    places: &mut ServicePlaces,
    service: &ServiceConfig,
    locks: &[ListedLock],
    may_start: impl Fn(NodeId) -> bool,
) {
    let reports = Reports::of(&service.name, locks);
    // A service can require a readiness check that only the primary of a database passes. The other
    // nodes are then *replicas*, and another program decides whether one is promoted. So the
    // service counts as *pinned*: cman neither promises a failover, nor complains about the lack of
    // a standby (KP-23).
    places.has_replicas = reports.iter().any(|report| report.is_replica(service));
    places.is_pinned |= places.has_replicas;

    let holder = reports.holder().filter(|holder| holder.is_eligible);
    places.holder = holder.as_ref().map(|holder| holder.node);
    if holder.as_ref().is_some_and(|holder| holder.state.is_down()) {
        // This holder neither runs the service, nor lets another node do so.
        places.candidates.clear();
        return;
    }

    // No other node has the data of a wrong instance, so there is no standby (KP-49).
    if holder
        .as_ref()
        .is_some_and(|holder| holder.state == HolderState::Unhealthy(Reason::WrongInstance))
    {
        places.candidates.retain(|node| Some(*node) == places.holder);
        return;
    }

    // A holder that fails its readiness check runs the service only as a last resort. It is not
    // counted, because its failure would make nothing worse: another node would take its place.
    let last_resort = holder.filter(Holder::is_not_ready).map(|holder| holder.node);
    // A node counts if it could get the lock, now or together with a service that this one needs,
    // and if its last start has not failed. A standby must also be allowed to start.
    let dependable: NodeSet = reports
        .iter()
        .filter(|report| report.is_eligible() || report.would_follow(locks))
        .filter(|report| report.failed_start().is_none() && Some(report.node()) != last_resort)
        .filter(|report| report.as_holder().is_some() || may_start(report.node()))
        .map(Report::node)
        .collect();
    places.candidates.retain(|node| dependable.contains(*node));
}
