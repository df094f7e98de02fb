//! Decides whether a node takes itself out of the cluster, without an operator's command (LK-16).
//!
//! A node has two reasons for such a *departure*:
//!
//! - It cannot stop a service. The service is then *stuck*, and can run elsewhere only after this
//!   node has been fenced (KP-06).
//! - It cannot write its state directory. Before another node starts a service with fencing, the
//!   members have to store that start on their disks. So this node holds such starts up, which is
//!   called a *blockade* (FR-20).
//!
//! Either way, the node leaves only if the others are better off afterwards. The same fault often
//! hits several nodes at once, and they must not all leave. So they queue, and only the first node
//! in the queue may leave. Each node decides anew with the members that are left by then.

use crate::{LongWaits, guard_ms, redundancy};
use cman_config::{Config, Fencing};
use cman_ipc::{
    diagnosis::{Redundancy, ServicePlaces},
    locks::ListedLock,
    problems::{Problem, ProblemCode},
};
use cman_node::Status;
use cman_reports::HolderState;
use cman_service::reports::{self, Report, Reports};
use cman_types::{NodeId, NodeSet};
use cman_verdict::losses::Loss;
use core::fmt;

/// Why a node wants to leave.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reason {
    /// This service cannot be stopped, so only the fencing of the node lets it run again.
    FailedStop(String),
    /// The node cannot write its state directory, and another node is waiting for that.
    StateDirectory,
}

/// What the daemon has to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DepartureStep {
    /// Join the queue of the nodes that want to leave.
    AskForTurn,
    /// Leave that queue, because the reason for the departure has gone.
    GiveUpTurn,
    /// Hand the services over, and leave.
    Leave(Reason),
}

/// Why a departure would do more harm than good.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Objection {
    EndsQuorum,
    CannotBeFenced,
    /// No other node could run this service.
    Strands(String),
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EndsQuorum => f.write_str("the other nodes need its vote"),
            Self::CannotBeFenced => f.write_str("no other node could fence it"),
            Self::Strands(service) => write!(f, "no other node could run {service}"),
        }
    }
}

/// What one node knows at one moment.
#[derive(Debug)]
pub struct DepartureFacts<'a> {
    /// The configuration in force.
    pub config: &'a Config,
    /// Its fence methods.
    pub fencing: &'a Fencing,
    /// The status of this node.
    pub status: &'a Status,
    /// The requests of all members for the locks of services. A service runs on the holder of its
    /// lock, and each request carries a report on the state of the service on its node.
    pub locks: &'a [ListedLock],
    /// What long timeouts are delaying: the votes that do not count yet, and the removal of silent
    /// members.
    pub waits: LongWaits,
    /// The members that have the vote of the witness or the quorum device, even if that vote is too
    /// new to count.
    pub with_device_vote: NodeSet,
}

/// The service with fencing that the node `own` has failed to stop, if there is one.
#[must_use]
pub fn stuck_service<'a>(config: &Config, locks: &'a [ListedLock], own: NodeId) -> Option<&'a str> {
    let is_stuck = |report: &Report<'_>| {
        let name = report.service();
        let Some(holder) = report.as_holder().filter(|holder| holder.node == own) else {
            return false;
        };
        // `awaits_fencing_of` tells from the kind of the lock whether the service has fencing. But
        // a restarted daemon *inherits* the locks of the services that are still running, and lists
        // them all as needing fencing (LK-07). So for an inherited lock, the configuration decides.
        // If the service has no fencing, a departure would let another node start it while it is
        // still running here.
        let has_fencing =
            || config.services.iter().any(|service| service.name == name && service.fencing);
        holder.state != HolderState::Running
            && Reports::of(name, locks).awaits_fencing_of(own)
            && (!holder.is_inherited() || has_fencing())
    };
    reports::all(locks).find(is_stuck).map(Report::service)
}

/// Whether there is anything to decide. This is cheaper than collecting the [`DepartureFacts`].
#[must_use]
pub fn is_in_question(config: &Config, status: &Status, locks: &[ListedLock]) -> bool {
    let own = status.me.node;
    status.blockade.is_some()
        || status.departures.queue.contains(&own)
        || stuck_service(config, locks, own).is_some()
}

impl DepartureFacts<'_> {
    /// What this node has to do now, if anything.
    #[must_use]
    pub fn next_step(&self) -> Option<DepartureStep> {
        let queue_index = self.status.departures.queue.iter().position(|node| *node == self.own());
        match (self.reason(), queue_index) {
            (Some(reason), Some(0)) => Some(DepartureStep::Leave(reason)),
            (Some(_), None) => Some(DepartureStep::AskForTurn),
            (None, Some(_)) => Some(DepartureStep::GiveUpTurn),
            (Some(_), Some(_)) | (None, None) => None,
        }
    }

    /// The alarm of a node that stays although it cannot stop a service.
    #[must_use]
    pub fn alarm(&self) -> Option<Problem> {
        let service = stuck_service(self.config, self.locks, self.own())?;
        let objection = self.objection_to_fencing(service)?;
        if !self.status.quorate {
            return None;
        }

        let node = &self.config.node(self.own())?.name;
        let situation = match self.other_holder(service) {
            Some(_) => "has been taken over, but has not stopped",
            None => "stays down until it has stopped",
        };
        let text = format!(
            "service {service} {situation} on {node}, which is not being fenced because {objection}"
        );
        let problem = Problem::new(ProblemCode::ServiceAtRisk, text).of_service(service);
        let advice = ". Remove what blocks the stop. The last resort, which can stop other \
                      services too, is to run there";
        Some(problem.advising(advice, "reboot -f"))
    }

    const fn own(&self) -> NodeId {
        self.status.me.node
    }

    /// The node that has taken a service over, although it is still stuck here (LK-11).
    fn other_holder(&self, stuck: &str) -> Option<NodeId> {
        let holder = Reports::of(stuck, self.locks).holder()?;
        (holder.node != self.own()).then_some(holder.node)
    }

    /// Why this node should leave now; `None` if it has no reason, or leaving would not help.
    fn reason(&self) -> Option<Reason> {
        // Without quorum, the others are either fencing this node already, or need its vote. And
        // until the members have exchanged their state after a change of the membership
        // (`is_synced`), the facts are incomplete.
        if !self.status.quorate || !self.status.fencing.is_synced {
            return None;
        }
        match stuck_service(self.config, self.locks, self.own()) {
            Some(service) if self.objection_to_fencing(service).is_none() => {
                Some(Reason::FailedStop(service.to_owned()))
            }
            None if self.would_end_blockade() => Some(Reason::StateDirectory),
            _ => None,
        }
    }

    /// The other members that have not begun to leave.
    pub(crate) fn staying(&self) -> NodeSet {
        let members =
            self.status.nodes.iter().filter(|node| node.member.is_some() && !node.leaving);
        let others: NodeSet =
            members.map(|node| node.id).filter(|node| *node != self.own()).collect();
        others.without(&self.status.departures.begun)
    }

    /// The staying members that are responding, so that this node can count on them.
    pub(crate) fn remaining(&self) -> NodeSet {
        self.staying()
            .without(&self.waits.silent_members())
            .without(&self.status.patience.late)
            .without(&self.status.patience.unresponsive)
    }

    /// Whether these nodes would have quorum by themselves.
    pub(crate) fn have_quorum(&self, nodes: &NodeSet) -> bool {
        let facts = self.redundancy_for(nodes);
        let gone = facts.members.iter().copied().filter(|node| !nodes.contains(*node)).collect();
        !Loss::of(&facts, gone).ends_quorum
    }

    /// What the cluster could rely on if only these nodes were left.
    fn redundancy_for(&self, nodes: &NodeSet) -> Redundancy {
        // The *arbiter* is the tie-breaker: a witness on shared storage, or a quorum device. Its
        // vote counts if each of `nodes` has it. The leaving node need not have it, because the
        // fault that makes it leave may well have cut off its access to the witness.
        let has_device = nodes
            .iter()
            .all(|node| self.with_device_vote.contains(node) && !self.waits.delays_arbiter(node));
        let device_votes = self.status.device.as_ref().map_or(1, |device| device.votes);
        let arbiter_votes = if has_device { device_votes } else { 0 };
        redundancy(self.config, self.fencing, self.status, self.locks, &self.waits, arbiter_votes)
    }

    fn could_fence_this_node(&self, nodes: &NodeSet, facts: &Redundancy) -> bool {
        facts.fenceable.contains(&self.own())
            && facts.fencers.iter().any(|node| nodes.contains(*node))
    }

    /// What speaks against dropping out of the cluster because this service is stuck.
    fn objection_to_fencing(&self, stuck: &str) -> Option<Objection> {
        let remaining = self.remaining();
        let facts = self.redundancy_for(&remaining);
        let is_alone = facts.members == [self.own()];

        if is_alone {
            // No other node depends on this one. If it has a *guard*, the program that controls its
            // watchdog, it is reset and comes back without the stuck service.
            let own = self.status.nodes.iter().find(|node| node.id == self.own())?;
            if guard_ms(own, self.config).is_none() {
                return Some(Objection::CannotBeFenced);
            }
        } else if !self.have_quorum(&remaining) {
            return Some(Objection::EndsQuorum);
        } else if !self.could_fence_this_node(&remaining, &facts) {
            return Some(Objection::CannotBeFenced);
        }

        // A service that is working must not lose its last node. The exception is a *pinned*
        // service, which is configured to run only here. It is given up so that the stuck service
        // can move. If this node is alone, nothing can move, so a pinned service is protected too.
        let is_stranded = |service: &&ServicePlaces| {
            service.holder.is_some()
                && service.candidates.contains(&self.own())
                && !service.candidates.iter().any(|node| remaining.contains(*node))
                && (is_alone || !service.is_pinned)
        };
        if let Some(working) = facts.services.iter().find(is_stranded) {
            return Some(Objection::Strands(working.name.clone()));
        }

        // A node that is unfenced at its start is fenced by cutting it off from the storage. That
        // does not restart the machine, so the stuck service would not come back here. Leaving then
        // helps only if another node can take the service.
        let has_successor = Reports::of(stuck, self.locks)
            .waiting()
            .map(Report::node)
            .chain(self.other_holder(stuck))
            .any(|node| remaining.contains(node));
        let is_futile =
            self.fencing.is_unfenced_at_start(self.own()) && !has_successor && !is_alone;
        is_futile.then(|| Objection::Strands(stuck.to_owned()))
    }

    /// Whether this node causes a blockade, and the members with working disks would have quorum
    /// without it.
    fn would_end_blockade(&self) -> bool {
        let Some(blockade) = &self.status.blockade else { return false };
        // During a maintenance, an administrator may be working on a service on this node, and
        // expects the service to stay here.
        let is_held_here =
            |report: Report<'_>| report.node() == self.own() && report.as_holder().is_some();
        let is_maintained =
            self.config.maintenance.is_some() && reports::all(self.locks).any(is_held_here);

        let healthy =
            self.remaining().iter().filter(|node| blockade.healthy.contains(*node)).collect();
        !is_maintained && self.have_quorum(&healthy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_reports::{Content, ServiceReport};
    use cman_types::lock::{LockKind, LockName, LockTerms};

    /// Only a stuck service with fencing needs its node to be fenced (KP-06, LK-16).
    #[test]
    fn a_service_without_fencing_never_makes_its_node_drop_out() {
        let text = r#"<cluster name="a" config_version="1">
            <clusternodes><clusternode name="n1" nodeid="1"/></clusternodes><services>
            <service name="web" unit="web.service" fencing="off"/></services></cluster>"#;
        let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let node = NodeId::new(1).unwrap();
        let is_stuck = |kind, token| {
            let report = ServiceReport::Holder(HolderState::Stuck("busy".to_owned()));
            let terms = report.to_request(LockName::of_service("web").unwrap(), kind, 0);
            let locks = [ListedLock { node, terms, token: Some(token), hindrance: None }];
            stuck_service(&config, &locks, node).is_some()
        };

        let granted_token = 7;
        assert!(
            is_stuck(LockKind::FencedUnit, granted_token),
            "it had fencing when it was started"
        );
        assert!(!is_stuck(LockKind::Unit, granted_token));
        let inherited_token = 0;
        assert!(
            !is_stuck(LockKind::FencedUnit, inherited_token),
            "an inherited lock always has this kind"
        );
    }

    /// n1 cannot stop `web`, and n2 is already running it under a newer token (LK-11, LK-16).
    #[test]
    fn a_service_is_still_stuck_after_another_node_has_taken_it_over() {
        let text = r#"<cluster name="a" config_version="1"><clusternodes>
            <clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/></clusternodes>
            <services><service name="web" unit="web.service" fencing="off"/></services></cluster>"#;
        let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let holder = |id, token, state: HolderState| {
            let terms = LockTerms {
                kind: LockKind::FencedUnit,
                is_candidate: !state.is_ending(),
                payload: ServiceReport::Holder(state).to_payload(),
                ..LockTerms::new(LockName::of_service("web").unwrap())
            };
            let node = NodeId::new(id).unwrap();
            ListedLock { node, terms, token: Some(token), hindrance: None }
        };
        let old_token = 7;
        let locks = [
            holder(2, old_token + 1, HolderState::Running),
            holder(1, old_token, HolderState::Stuck("busy".into())),
        ];

        assert_eq!(stuck_service(&config, &locks, locks[1].node), Some("web"));
        assert_eq!(stuck_service(&config, &locks, locks[0].node), None);
    }
}
