//! The alarms about the witness.

use crate::Observations;
use cman_config::Config;
use cman_ipc::problems::{Problem, ProblemCode};
use cman_node::Status;
use cman_types::NodeId;
use cman_witness_log::ProblemKind;

/// A fault of the store concerns all members. Only the first ones are named.
const MEMBER_ALARMS_MAX: usize = 4;

/// An alarm for each member that could not continue by the witness.
pub(super) fn alarms(seen: &Observations<'_>) -> Vec<Problem> {
    let Observations { config, status, .. } = *seen;
    let Some(witness) = &config.witness else { return Vec::new() };
    if witness.trial.is_some() {
        let text = "the witness is still being tested, and has no vote; if `cman witness add` \
                    is no longer running, run it again, or `cman witness remove`";
        return vec![Problem::new(ProblemCode::WitnessTrial, text)];
    }

    let own = status.me.node;
    let mut others: Vec<_> = status
        .nodes
        .iter()
        .filter(|node| node.member.is_some() && node.id != own)
        .filter_map(|node| member_alarm(seen, node.id))
        .collect();
    // The verdict depends on the alarms that concern the arbiter. They come first, so that the
    // limit does not drop all of them.
    others.sort_by_key(|problem| !problem.code.concerns_arbiter());
    member_alarm(seen, own).into_iter().chain(others).take(MEMBER_ALARMS_MAX).collect()
}

/// What a node announces for as long as the vote of the witness does not count for it, whatever the
/// reason. Only the node itself can tell when a new vote begins to count. Because it announces this
/// before the vote arrives, the others never take that vote for granted too early.
#[must_use]
pub fn missing_vote(status: &Status, config: &Config) -> Option<Problem> {
    config.voting_witness()?;
    let counts = status.device.as_ref().is_some_and(|device| device.alive && !device.waiting);
    let text = "the vote of the witness does not count yet; do not stop another node until it does";
    (!counts).then(|| Problem::new(ProblemCode::WitnessVoteNew, text))
}

/// Why a member could not continue by the witness, or is at risk of that.
fn member_alarm(seen: &Observations<'_>, node: NodeId) -> Option<Problem> {
    match reported_problem(seen, node) {
        alarm if !lacks_vote(seen, node) => alarm,
        // A mere risk must not hide that the vote does not count.
        Some(alarm) if alarm.code != ProblemCode::WitnessAtRisk => Some(alarm),
        _ => {
            let text = format!(
                "the vote of the witness does not count yet for {}; do not stop another node \
                 until it does",
                seen.config.node_name(node)
            );
            Some(Problem::new(ProblemCode::WitnessVoteNew, text).on(node))
        }
    }
}

/// A node goes by its own announcement too. So when `cman start` has returned there, the partner
/// does not refuse to stop because of news that is out of date.
fn lacks_vote(seen: &Observations<'_>, node: NodeId) -> bool {
    let mut announced = seen.announced.get(&node).into_iter().flat_map(|said| &said.problems);
    announced.any(|problem| problem.code == ProblemCode::WitnessVoteNew)
        || node == seen.status.me.node && missing_vote(seen.status, seen.config).is_some()
}

/// The problem that `cman-witness` reports on a member, or that it does not run there.
fn reported_problem(seen: &Observations<'_>, node: NodeId) -> Option<Problem> {
    let name = seen.config.node_name(node);
    let alarm = match seen.witness_reports.get(&node) {
        Some(report) => {
            let problem = report.problem.as_ref()?;
            let text = format!("witness of {name}: {problem}");
            Problem::new(code(problem.kind), text).with_command("cman witness status")
        }
        None => {
            let text = format!("{name} is not using the witness: start cman-witness.service there");
            Problem::new(ProblemCode::WitnessNotAsked, text)
                .with_command("systemctl start cman-witness")
        }
    };
    Some(alarm.on(node))
}

const fn code(kind: ProblemKind) -> ProblemCode {
    match kind {
        ProblemKind::Unreachable => ProblemCode::WitnessUnreachable,
        ProblemKind::Denied => ProblemCode::WitnessDenied,
        ProblemKind::Behind => ProblemCode::WitnessBehind,
        _ if kind.prevents_takeover() => ProblemCode::WitnessFailing,
        _ => ProblemCode::WitnessAtRisk,
    }
}
