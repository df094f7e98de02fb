//! What stops in the cluster when this node leaves it.

use cman_client::{Connection, ipc::problems::ProblemCode};
use cman_tool_support::Failure;
use cman_verdict::{
    losses::Loss,
    words::{listed, name},
};

/// The consequences of a clean leave, as sentences for the operator.
#[derive(Debug, Default)]
pub(crate) struct Consequences {
    /// One for each running service that no node would take over.
    pub(crate) services: Vec<String>,
    /// Present if the other nodes would lose quorum.
    pub(crate) quorum: Option<String>,
    /// Present if they would lose it only because a vote is delayed, so that waiting helps (MT-06).
    pub(crate) too_early: Option<String>,
}

impl Consequences {
    pub(crate) fn read(mut daemon: Connection) -> Result<Self, Failure> {
        let status = daemon.status()?;
        let Some(diagnosis) = daemon.diagnosis()?.filter(|_| status.quorum.quorate) else {
            return Ok(Self::default());
        };
        let mut facts = diagnosis.redundancy;
        // A node that leaves cleanly is not fenced, and only a running service can stop.
        facts.need_fencing.clear();
        facts.services.retain(|service| service.holder.is_some());
        let loss = Loss::of(&facts, [status.node].into_iter().collect());

        let nodes = daemon.nodes()?.nodes;
        let mut services = Vec::new();
        for service in &facts.services {
            if let Some(holder) = service.holder
                && (loss.ends_quorum || loss.stopped.contains(&service.name))
            {
                let (service, holder) = (&service.name, name(holder, &nodes));
                services
                    .push(format!("Service {service} will stop on {holder}, with no failover."));
            }
        }
        let others = facts.members.iter().filter(|&&member| member != status.node);
        let others: Vec<_> = others.map(|&member| name(member, &nodes)).collect();
        let quorum = (loss.ends_quorum && !others.is_empty()).then(|| {
            let (others, own) = (listed(&others), name(status.node, &nodes));
            format!(
                "Without this node, {others} will lose quorum. To avoid that, first run \
                 `cman node drain {own}` and `cman node remove {own}`."
            )
        });
        let delayed_vote = diagnosis.problems.iter().find(|problem| {
            problem.code == ProblemCode::VoteDelayed && problem.node != Some(status.node)
        });
        let too_early = delayed_vote
            .filter(|_| loss.ends_quorum)
            .map(|problem| format!("Without this node the cluster stops: {}.", problem.text));
        Ok(Self { services, quorum, too_early })
    }
}
