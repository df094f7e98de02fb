//! What the requests for the lock of a service mean.
//!
//! A service runs on the node that holds its lock. On each node that is meant to run the service,
//! the keeper has a request for that lock, which carries a [`ServiceReport`] (KP-01). This module
//! puts these reports together with what the table of locks adds: who holds the lock, and who would
//! get it next.

use cman_config::ServiceConfig;
use cman_ipc::locks::{Hindrance, ListedLock};
use cman_reports::{Candidacy, Content, HolderState, Reason, ServiceReport};
use cman_types::{
    NodeId,
    lock::{LockKind, SERVICE_PREFIX},
};

/// A node that was granted the lock of a service, and has not released it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    pub node: NodeId,
    /// The fencing token of its grant. A later grant has a greater one.
    pub token: u64,
    /// The state of the service on that node.
    pub state: HolderState,
    /// False if the node is known to have lost the lock or to be giving it up, so that it is only
    /// listed until its work has ended.
    pub is_eligible: bool,
}

impl Holder {
    /// Whether the service was already running when the daemon of its node started. The new daemon
    /// then holds the lock for it, with the token 0 (LK-07).
    pub const fn is_inherited(&self) -> bool {
        self.token == 0
    }

    /// Whether the service runs, but fails its check or has a broken interface.
    pub fn is_unusable(&self) -> bool {
        // The `ready` command chooses between nodes, and does not show whether the service works.
        matches!(self.state, HolderState::Unhealthy(_)) && !self.is_not_ready()
    }

    /// Whether the service runs, and only its `ready` command fails.
    pub fn is_not_ready(&self) -> bool {
        matches!(&self.state, HolderState::Unhealthy(problem) if problem.is_about_readiness())
    }
}

/// The relation of one node to a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    /// The node was granted the lock. There can be several such nodes: see [`Reports::holder`].
    Holder(Holder),
    /// The node would take the service over.
    Candidate,
    /// The node is not ready, but would take the service because no other node does (KP-22).
    LastResort,
    /// The node cannot run the service.
    Obstacle(Reason),
    /// A unit runs there without the lock. No node may start until this stop is complete (KP-10).
    Occupied(HolderState),
    /// No node may start, because something else there uses the service's disk in this way (KP-37).
    ForeignUse(String),
}

/// What one node reports about one service.
#[derive(Clone, Copy, Debug)]
pub struct Report<'a> {
    service: &'a str,
    request: &'a ListedLock,
}

/// The reports about all services in a list of locks.
pub fn all(locks: &[ListedLock]) -> impl Iterator<Item = Report<'_>> {
    locks.iter().filter_map(|request| {
        let service = request.terms.name.service()?;
        Some(Report { service, request })
    })
}

/// The requests for one lock. `locks` is sorted by name, as the daemon lists it. A search of the
/// whole list for each service would take most of the time of a status with hundreds of them.
pub(crate) fn named<'a>(locks: &'a [ListedLock], name: &str) -> &'a [ListedLock] {
    debug_assert!(locks.is_sorted_by_key(|request| request.terms.name.as_str()));
    let (_, rest) = locks.split_at(locks.partition_point(|other| other.terms.name.as_str() < name));
    rest.split_at(rest.partition_point(|other| other.terms.name.as_str() == name)).0
}

impl<'a> Report<'a> {
    /// The name of the service.
    pub const fn service(self) -> &'a str {
        self.service
    }

    /// The node that reports.
    pub const fn node(self) -> NodeId {
        self.request.node
    }

    /// The kind of work that the service had when the node made its request.
    pub const fn kind(self) -> LockKind {
        self.request.terms.kind
    }

    /// What the node has said. A request that says nothing is not mistaken for a running service.
    fn content(self) -> ServiceReport {
        ServiceReport::of(&self.request.terms)
            .unwrap_or_else(|| ServiceReport::Candidate(Candidacy::default()))
    }

    fn candidacy(self) -> Candidacy {
        match self.content() {
            ServiceReport::Candidate(candidacy) => candidacy,
            _ => Candidacy::default(),
        }
    }

    pub fn role(self) -> Role {
        if let Some(holder) = self.as_holder() {
            return Role::Holder(holder);
        }
        match self.content() {
            ServiceReport::Candidate(candidacy) if candidacy.is_last_resort => Role::LastResort,
            ServiceReport::Candidate(_) | ServiceReport::Holder(_) => Role::Candidate,
            ServiceReport::Obstacle(reason) => Role::Obstacle(reason),
            ServiceReport::Occupied(stop) => Role::Occupied(stop),
            ServiceReport::ForeignUse(how) => Role::ForeignUse(how),
        }
    }

    /// The grant of this node, if it has one. Use this to find every node on which the work may be
    /// running, and [`Reports::holder`] to find the one node that has the service.
    pub fn as_holder(self) -> Option<Holder> {
        Some(Holder {
            node: self.node(),
            token: self.request.token?,
            state: self.content().holder_state(),
            is_eligible: self.is_eligible(),
        })
    }

    /// Whether the node can win the lock, or may keep the lock that it holds.
    pub const fn is_eligible(self) -> bool {
        self.request.terms.is_candidate
    }

    /// Whether the node ranks behind the others because the service has failed there (KP-17).
    pub fn is_unproven(self) -> bool {
        self.candidacy().is_unproven
    }

    /// Whether the service has failed to come up there since it last worked on any node (KP-17).
    fn has_tried(self) -> bool {
        self.candidacy().has_tried
    }

    /// What a candidate or a last resort is waiting for; `None` for all other roles.
    pub const fn waits_for(self) -> Option<&'a Hindrance> {
        self.request.hindrance.as_ref()
    }

    /// Why the last start on this node has failed, if the node is willing to try again (KP-17).
    pub fn failed_start(self) -> Option<String> {
        self.candidacy().failed_start.as_ref().map(Reason::to_string)
    }

    /// Whether the node cannot run the service because its readiness check has not passed (KP-21).
    pub fn is_not_ready(self) -> bool {
        matches!(self.role(), Role::Obstacle(reason) if reason.is_about_readiness())
    }

    /// Whether the obstacle of this node is a missing service for which the node is a candidate.
    /// If that service fails over to the node, this service follows. So the node is in effect a
    /// standby (KP-14).
    pub fn would_follow(self, locks: &'a [ListedLock]) -> bool {
        // Finds this node's report on the service that `report` names as missing.
        let needed = |report: &Self| {
            let Role::Obstacle(Reason::MissingService { service, .. }) = report.role() else {
                return None;
            };
            all(locks).find(|other| other.service == service && other.node() == self.node())
        };
        // The needed service may itself need another one. The limit ends a cycle of such needs.
        let mut chain = core::iter::successors(needed(&self), needed).take(locks.len());
        chain.any(|report| report.role() == Role::Candidate && report.failed_start().is_none())
    }

    /// Whether the node is not ready for a service that requires readiness. That is the normal
    /// state of a database replica, so it is no cause for an alarm (KP-23).
    pub fn is_replica(self, service: &ServiceConfig) -> bool {
        service.ready.as_ref().is_some_and(|check| check.is_required) && self.is_not_ready()
    }
}

/// What all nodes report about one service.
#[derive(Clone, Debug)]
pub struct Reports<'a>(Vec<Report<'a>>);

impl<'a> Reports<'a> {
    /// Selects the reports about the service with this name from a list of locks.
    pub fn of(service: &str, locks: &'a [ListedLock]) -> Self {
        Self(all(named(locks, &format!("{SERVICE_PREFIX}{service}"))).collect())
    }

    /// The reports in the order of the lock table.
    pub fn iter(&self) -> impl Iterator<Item = Report<'a>> {
        self.0.iter().copied()
    }

    /// Whether no node has a request for the service.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The report of one node.
    pub fn of_node(&self, node: NodeId) -> Option<Report<'a>> {
        self.iter().find(|report| report.node() == node)
    }

    /// The node that has the service.
    ///
    /// After a split has healed, the table can list several holders until all but one have stopped.
    /// The one that will remain is listed first (LK-11).
    pub fn holder(&self) -> Option<Holder> {
        let holder = self.iter().find_map(Report::as_holder)?;
        Some(self.with_current_state(holder))
    }

    /// A keeper cannot change the report of a lock that the daemon has inherited. If such a service
    /// does not stop in time, the keeper reports that with a second request (KP-09). Returns the
    /// holder with the state from that request.
    fn with_current_state(&self, mut holder: Holder) -> Holder {
        let second = self.occupiers().find(|report| report.node() == holder.node);
        if let Some(Role::Occupied(stop)) = second.map(Report::role) {
            holder.state = stop;
        }
        holder
    }

    /// The candidates and last resorts, in the order in which they would get the lock.
    pub fn waiting(&self) -> impl Iterator<Item = Report<'a>> {
        self.iter().filter(|report| report.waits_for().is_some())
    }

    /// The waiting nodes that have not tried to start the service since it last worked.
    pub fn untried(&self) -> impl Iterator<Item = Report<'a>> {
        self.waiting().filter(|report| !report.has_tried())
    }

    /// The first node that keeps all nodes from getting the lock.
    pub fn occupier(&self) -> Option<Report<'a>> {
        self.occupiers().next()
    }

    pub(crate) fn occupiers(&self) -> impl Iterator<Item = Report<'a>> {
        self.iter().filter(|report| report.request.terms.is_occupied)
    }

    /// Whether the service runs on this node with fencing, and the keeper has given up stopping it.
    /// Another node may have taken it over in the meantime.
    pub fn awaits_fencing_of(&self, node: NodeId) -> bool {
        let has_fencing = |report: Report<'_>| report.kind() == LockKind::FencedUnit;
        let is_stuck = |holder: Holder| {
            holder.node == node
                && matches!(self.with_current_state(holder).state, HolderState::Stuck(_))
        };
        self.of_node(node).is_some_and(has_fencing)
            && self.iter().filter_map(Report::as_holder).any(is_stuck)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::lock::LockName;

    /// KP-01
    #[test]
    fn each_report_gives_its_node_a_role() {
        let last_resort = Candidacy { is_last_resort: true, ..Candidacy::default() };
        let not_ready = Reason::NotReady("status 1".into());
        let stop = HolderState::Stuck("busy".into());
        for (report, role, is_eligible) in [
            (ServiceReport::Candidate(Candidacy::default()), Role::Candidate, true),
            (ServiceReport::Candidate(last_resort), Role::LastResort, true),
            (ServiceReport::Obstacle(not_ready.clone()), Role::Obstacle(not_ready), false),
            (ServiceReport::Occupied(stop.clone()), Role::Occupied(stop), false),
            (ServiceReport::ForeignUse("swap".into()), Role::ForeignUse("swap".into()), false),
        ] {
            let terms = report.to_request(LockName::of_service("web").unwrap(), LockKind::Unit, 0);
            let locks = [ListedLock { node: NodeId::MIN, terms, token: None, hindrance: None }];

            let read = Reports::of("web", &locks).of_node(NodeId::MIN).unwrap();
            assert_eq!((read.role(), read.is_eligible()), (role, is_eligible));
            assert!(Reports::of("db", &locks).is_empty());
        }
    }

    /// Decisions follow the type of a reason, whatever its words are.
    #[test]
    fn a_problem_that_only_sounds_like_a_readiness_check_makes_a_service_unusable() {
        let holder = |problem| {
            let state = HolderState::Unhealthy(problem);
            Holder { node: NodeId::MIN, token: 1, state, is_eligible: true }
        };

        assert!(!holder(Reason::NotReady("status 1".into())).is_unusable());
        assert!(holder("not ready: status 1".into()).is_unusable());
    }
}
