//! Predicts what stops in the cluster if this node leaves it, so that a command can warn the
//! operator first.

use cman_client::{Connection, ipc::problems::ProblemCode};
use cman_tool_support::Failure;
use cman_verdict::{
    losses::Loss,
    words::{listed, name},
};

/// The consequences of a clean leave, as sentences for the operator.
#[derive(Debug, Default)]
pub(crate) struct Consequences {
    /// A sentence for each running service that no node would take over.
    pub(crate) services: Vec<String>,
    /// Present if the other nodes would lose quorum.
    pub(crate) quorum: Option<String>,
    /// Present if the others would lose quorum, and one of them is still waiting for the extra vote
    /// of a tie-breaker, as happens after a maintenance. Leaving later, once that vote counts, may
    /// avoid the loss (MT-06).
    pub(crate) too_early: Option<String>,
}

impl Consequences {
    pub(crate) fn read(mut daemon: Connection) -> Result<Self, Failure> {
        let status = daemon.status()?;
        let diagnosis = daemon.diagnosis()?;
        // Without quorum, there is nothing left to lose.
        if !status.quorum.quorate {
            return Ok(Self::default());
        }

        // `Loss` predicts the effect of a crash. A node that leaves cleanly needs no fencing,
        // however, and only services that are running somewhere are of interest.
        let mut facts = diagnosis.redundancy;
        facts.need_fencing.clear();
        facts.services.retain(|service| service.holder.is_some());
        let loss = Loss::of(&facts, [status.node].into_iter().collect());

        let nodes = daemon.nodes()?.nodes;
        let mut consequences = Self::default();
        for service in &facts.services {
            // The holder is the node on which the service runs. Without quorum, every service
            // stops.
            if let Some(holder) = service.holder
                && (loss.ends_quorum || loss.stopped.contains(&service.name))
            {
                consequences.services.push(format!(
                    "Service {} will stop on {}, with no failover.",
                    service.name,
                    name(holder, &nodes)
                ));
            }
        }
        if !loss.ends_quorum {
            return Ok(consequences);
        }

        let others = facts.members.iter().filter(|&&member| member != status.node);
        let others: Vec<_> = others.map(|&member| name(member, &nodes)).collect();
        if !others.is_empty() {
            let others = listed(&others);
            let own = name(status.node, &nodes);
            consequences.quorum = Some(format!(
                "Without this node, {others} will lose quorum. To avoid that, first run \
                 `cman node drain {own}` and `cman node remove {own}`."
            ));
        }

        let delayed_vote = diagnosis.problems.iter().find(|problem| {
            problem.code == ProblemCode::VoteDelayed && problem.node != Some(status.node)
        });
        consequences.too_early = delayed_vote
            .map(|problem| format!("Without this node the cluster stops: {}.", problem.text));
        Ok(consequences)
    }
}
