//! Tells the problems that follow from an operator's own work from those that are unexpected
//! (AL-05).
//!
//! An operator who reboots a node needs no alert that it is absent. Planned work can affect a
//! problem in two ways. If it *explains* the problem, the alert is only delayed, in case the
//! operator forgets to finish. If it *silences* the problem, there is no alert at all.

use crate::Facts;
use cman_ipc::{
    ClusterState, NodeStatus,
    diagnosis::MaintenanceStatus,
    fencing::Standing,
    nodes::NodeState,
    problems::{Problem, ProblemCode},
};
use cman_types::{NodeId, NodeSet};

/// Finds the nodes that have been added to the configuration, and are still to join.
#[derive(Debug, Default)]
pub struct Newcomers {
    /// The nodes that were configured at the first call, or have been seen since.
    established: Option<NodeSet>,
}

impl Newcomers {
    /// Takes all configured nodes, and returns the newcomers among them.
    pub fn among(&mut self, nodes: &[NodeStatus]) -> Vec<NodeId> {
        let all = || nodes.iter().map(|node| node.id);
        let established = self.established.get_or_insert_with(|| all().collect());
        for node in nodes.iter().filter(|node| node.state != NodeState::NeverSeen) {
            established.insert(node.id);
        }
        all().filter(|node| !established.contains(*node)).collect()
    }
}

/// What operators are doing to the cluster.
#[derive(Clone, Debug, Default)]
pub struct PlannedWork {
    /// The nodes that are leaving, have left cleanly, or are still to be set up.
    pub stopped_nodes: NodeSet,
    /// Whether an operator has drained a node, so that it runs no services.
    pub has_drained_node: bool,
    /// The services that have not failed. If one of them is not running, it is being added, moved,
    /// started or stopped on purpose.
    pub changing_services: Vec<String>,
    /// The maintenance in force.
    pub maintenance: Option<MaintenanceStatus>,
}

impl PlannedWork {
    /// Infers the planned work from the reply of a daemon. `newcomers` are absent on purpose too.
    #[must_use]
    pub fn of(state: &ClusterState, newcomers: Vec<NodeId>) -> Self {
        let facts = Facts(state);
        let left = state.fencing.iter().filter(|node| node.standing == Standing::Left);
        // A node that has withdrawn by itself, because of a fault, was not stopped by an operator.
        let leaving = facts.nodes.iter().filter(|node| node.state == NodeState::Leaving);
        let stopped = leaving
            .map(|node| node.id)
            .chain(left.map(|left| left.node))
            .chain(newcomers)
            .filter(|node| !facts.reports(ProblemCode::NodeWithdrew, *node));

        // If a service has no failure on record, any change of its state is intended.
        let changing =
            facts.services.iter().filter(|service| facts.open_failure(service).is_none());

        Self {
            stopped_nodes: stopped.collect(),
            has_drained_node: !facts.diagnosis.drained.is_empty(),
            changing_services: changing.map(|service| service.name.clone()).collect(),
            maintenance: facts.diagnosis.maintenance.clone(),
        }
    }

    /// Whether a maintenance covers the problem. Such a problem is not reported however long it
    /// lasts, because a maintenance that does not end has an alarm of its own.
    pub(crate) fn silences(&self, problem: &Problem) -> bool {
        use ProblemCode::*;
        let maintenance = self.maintenance.as_ref();
        match problem.code {
            // These are expected if the operator has announced an outage of the network.
            LinkDown | MulticastBlocked | PathImpaired | NodeLate | ViewChangeWaits
            | VoteDelayed | WitnessUnreachable => {
                maintenance.is_some_and(|work| work.outage_ms.is_some())
            }
            // These are expected for the services on which the operator is working.
            ServiceChanging | ServiceUnhealthy => {
                maintenance.is_some_and(|work| concerns(problem, &work.services))
            }
            // The alarms about the maintenance itself and its longer timeouts.
            code => code.is_planned(),
        }
    }

    /// Whether the problem is a normal consequence of the work. If a fault contributes to it, that
    /// fault is a problem of its own.
    pub(crate) fn explains(&self, problem: &Problem) -> bool {
        use ProblemCode::*;
        match problem.code {
            ServiceChanging | ServiceDown => concerns(problem, &self.changing_services),
            NoStandby => self.has_drained_node || !self.stopped_nodes.is_empty(),
            NotFenceable => !self.stopped_nodes.is_empty(),
            // The node has left by itself, because of a fault.
            NodeWithdrew => false,
            // Nothing repeats the run, even if an operator has stopped its node.
            JobLost => false,
            // These are expected after the end of a maintenance, or the addition of a witness.
            VoteDelayed | WitnessTrial | WitnessVoteNew => true,
            _ => problem.node.is_some_and(|node| self.stopped_nodes.contains(node)),
        }
    }
}

fn concerns(problem: &Problem, services: &[String]) -> bool {
    problem.service.as_ref().is_some_and(|service| services.contains(service))
}

#[cfg(test)]
mod tests {
    use super::*;
    use NodeState::{Member, NeverSeen};

    const NO_NODES: [u32; 0] = [];

    fn node(id: u32, state: NodeState) -> NodeStatus {
        NodeStatus {
            id: NodeId::new(id).unwrap(),
            name: format!("n{id}"),
            state,
            votes: 1,
            incarnation: None,
            joined_epoch: 0,
            joined_at: None,
            left_reason: None,
            addresses: Vec::new(),
            delay_ms: 0,
            path: None,
            last_fenced: None,
        }
    }

    /// Each call lists the states of n1, n2 and, once it is configured, n3 (AL-05).
    #[test]
    fn an_added_node_is_a_newcomer_until_it_has_joined() {
        let mut newcomers = Newcomers::default();
        let mut among = |states: &[NodeState]| -> Vec<u32> {
            let nodes: Vec<_> = (1..).zip(states).map(|(id, state)| node(id, *state)).collect();
            newcomers.among(&nodes).into_iter().map(NodeId::get).collect()
        };

        // n2 is not new: it may have died before the first call.
        assert_eq!(among(&[Member, NeverSeen]), NO_NODES);

        // n3 is added to the configuration, and then joins.
        assert_eq!(among(&[Member, NeverSeen, NeverSeen]), [3]);
        assert_eq!(among(&[Member, NeverSeen, Member]), NO_NODES);

        // The daemon restarts, and reports n3 as never seen, but that does not make n3 new again.
        assert_eq!(among(&[Member, NeverSeen, NeverSeen]), NO_NODES);
    }
}
