//! Tells the problems that an operator expects from those that are news (AL-05).

use crate::Facts;
use cman_ipc::{
    diagnosis::MaintenanceStatus,
    nodes::NodeState,
    problems::{Problem, ProblemCode},
};
use cman_types::{NodeId, NodeSet};

/// What operators are doing to the cluster.
#[derive(Clone, Debug, Default)]
pub struct PlannedWork {
    /// The nodes that are leaving, or have left cleanly.
    pub stopped_nodes: NodeSet,
    /// Whether a node is drained.
    pub has_drained_node: bool,
    /// The services that are being moved, started or stopped on purpose.
    pub changing_services: Vec<String>,
    /// The maintenance in force.
    pub maintenance: Option<MaintenanceStatus>,
}

impl PlannedWork {
    /// The work that the replies of a daemon show. `left` are the nodes that have left cleanly.
    #[must_use]
    pub fn of(facts: &Facts<'_>, left: impl Iterator<Item = NodeId>) -> Self {
        let leaving = facts.nodes.iter().filter(|node| node.state == NodeState::Leaving);
        let stopped = leaving.map(|node| node.id).chain(left);
        // A service that changes without a failure is being added, moved, started or stopped.
        let changing = facts.services.iter().filter(|it| facts.open_failure(it).is_none());
        Self {
            stopped_nodes: stopped
                .filter(|node| !facts.reports(ProblemCode::NodeWithdrew, *node))
                .collect(),
            has_drained_node: !facts.diagnosis.drained.is_empty(),
            changing_services: changing.map(|service| service.name.clone()).collect(),
            maintenance: facts.diagnosis.maintenance.clone(),
        }
    }

    /// Whether a maintenance covers the problem. It is not reported however long it lasts, because
    /// a maintenance that does not end has an alarm of its own.
    pub(crate) fn silences(&self, problem: &Problem) -> bool {
        use ProblemCode::*;
        let maintenance = self.maintenance.as_ref();
        match problem.code {
            LinkDown | MulticastBlocked | PathImpaired | NodeLate | ViewChangeWaits
            | VoteDelayed | WitnessUnreachable => {
                maintenance.is_some_and(|work| work.outage_ms.is_some())
            }
            ServiceChanging | ServiceUnhealthy => {
                maintenance.is_some_and(|work| concerns(problem, &work.services))
            }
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
            NodeWithdrew => false,
            // These follow the end of a maintenance, and the addition of a witness.
            VoteDelayed | WitnessTrial | WitnessVoteNew => true,
            _ => problem.node.is_some_and(|node| self.stopped_nodes.contains(node)),
        }
    }
}

fn concerns(problem: &Problem, services: &[String]) -> bool {
    problem.service.as_ref().is_some_and(|service| services.contains(service))
}
