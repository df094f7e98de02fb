//! Reads from the daemon what a plan depends on.

use crate::ui::Common;
use cman_client::ipc::{fencing::Standing, nodes::NodeState, problems::ProblemCode};
use cman_failover_plan::recovery::{AbsentNode, Situation, TieBreaker};
use cman_tool_support::Failure;

pub(super) fn read(common: &Common) -> Result<Situation, Failure> {
    let mut daemon = common.connect_admin()?;
    let config = cman_config::parse("cluster.conf", &daemon.configuration()?)?.config;
    let (diagnosis, quorum) = (daemon.diagnosis()?, daemon.status()?.quorum);
    let arbiter = diagnosis.as_ref().and_then(|diagnosis| diagnosis.arbiter.as_ref());
    let witness_votes =
        arbiter.is_some_and(|arbiter| arbiter.witness.is_some() && arbiter.votes > 0);
    let problems = diagnosis.map(|it| it.problems).unwrap_or_default();
    let (nodes, fencing) = (daemon.nodes()?.nodes, daemon.fencing_status()?);
    // A side without quorum keeps silent members in its view for a while.
    let is_silent =
        |id| problems.iter().any(|it| it.code == ProblemCode::NodeSilent && it.node == Some(id));
    let (members, absent): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| {
        node.id == fencing.node || node.state == NodeState::Member && !is_silent(node.id)
    });
    let absent = absent.into_iter().map(|node| {
        let unfenced = fencing.of(node.id).filter(|it| it.standing != Standing::Fenced);
        let unfenced_period = unfenced.map(|it| it.period);
        AbsentNode { id: node.id, name: node.name, votes: node.votes, unfenced_period }
    });
    // Only lowered votes help a node that has no vote.
    let has_vote = problems.iter().all(|it| it.code != ProblemCode::NoVote);
    let witness = config.voting_witness().map(|_| TieBreaker::Witness);
    let tie_breaker = witness.or(config.survivor_acts.then_some(TieBreaker::Fencing));
    Ok(Situation {
        absent: absent.collect(),
        quorate: fencing.quorate,
        votes: members.iter().map(|node| node.votes).fold(0, u32::saturating_add),
        expected_votes: fencing.expected_votes,
        tie_breaker: tie_breaker.filter(|_| has_vote),
        rests_on_witness: witness_votes && quorum.votes == quorum.needed,
    })
}

/// The names of the services that use DRBD.
pub(super) fn drbd_services(common: &Common) -> Result<Vec<String>, Failure> {
    let text = common.connect_admin()?.configuration()?;
    let services = cman_config::parse("cluster.conf", &text)?.config.services.into_iter();
    Ok(services.filter(|service| service.drbd().is_some()).map(|service| service.name).collect())
}
