//! Reads from the daemon the facts that are needed to plan `cman node confirm-off`: which nodes are
//! absent or not yet fenced, and how the members could get quorum.
//!
//! A *tie-breaker* decides which half gets quorum when the nodes are split evenly. It is either
//! fencing, or the *witness*: an extra vote on shared storage, which only one half can have.

use crate::ui::Common;
use cman_client::ipc::{fencing::Standing, nodes::NodeState, problems::ProblemCode};
use cman_tool_support::Failure;
use cman_verdict::failover::recovery::{AbsentNode, Situation, TieBreaker};

pub(super) fn read(common: &Common) -> Result<Situation, Failure> {
    let mut daemon = common.connect_admin()?;
    let config = cman_config::parse("cluster.conf", &daemon.configuration()?)?.config;
    let diagnosis = daemon.diagnosis()?;
    let quorum = daemon.status()?.quorum;
    let nodes = daemon.nodes()?.nodes;
    let fencing = daemon.fencing_status()?;

    // Whether the witness is giving its vote right now. The diagnosis calls any voter that is not a
    // node the `arbiter`, so that may also be another quorum device.
    let has_witness_vote = diagnosis
        .arbiter
        .as_ref()
        .is_some_and(|arbiter| arbiter.witness.is_some() && arbiter.votes > 0);
    let problems = diagnosis.problems;

    // A daemon without quorum keeps listing silent nodes as members for a while, in case they
    // return. Here they count as absent.
    let is_silent = |id| {
        problems
            .iter()
            .any(|problem| problem.code == ProblemCode::NodeSilent && problem.node == Some(id))
    };
    let (members, absent): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| {
        let is_this_node = node.id == fencing.node;
        is_this_node || (node.state == NodeState::Member && !is_silent(node.id))
    });
    let absent = absent.into_iter().map(|node| {
        let unfenced = fencing.of(node.id).filter(|entry| entry.standing != Standing::Fenced);
        // `period` is not a duration, but a number that identifies this particular loss of the
        // node. A fencing has to refer to it.
        let unfenced_period = unfenced.map(|entry| entry.period);
        AbsentNode { id: node.id, name: node.name, votes: node.votes, unfenced_period }
    });

    let tie_breaker = if problems.iter().any(|problem| problem.code == ProblemCode::NoVote) {
        // A node that has lost its stored state has no vote. No tie-breaker helps then,
        // only lowering the expected votes.
        None
    } else if config.voting_witness().is_some() {
        // A witness is configured and past its trial, whether or not the members have its vote now.
        Some(TieBreaker::Witness)
    } else if config.survivor_acts {
        // One of two nodes gets quorum by fencing the other one.
        Some(TieBreaker::Fencing)
    } else {
        None
    };

    Ok(Situation {
        absent: absent.collect(),
        quorate: fencing.quorate,
        votes: members.iter().map(|node| node.votes).fold(0, u32::saturating_add),
        expected_votes: fencing.expected_votes,
        tie_breaker,
        // Without the vote of the witness, the members would be short of quorum.
        rests_on_witness: has_witness_vote && quorum.votes == quorum.needed,
    })
}

/// The names of the services that have a copy of their data on each of two nodes.
pub(super) fn replicated_services(common: &Common) -> Result<Vec<String>, Failure> {
    let text = common.connect_admin()?.configuration()?;
    let services = cman_config::parse("cluster.conf", &text)?.config.services.into_iter();
    Ok(services.filter(|service| service.has_copies()).map(|service| service.name).collect())
}
