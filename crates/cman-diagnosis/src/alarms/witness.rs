//! The alarms about the witness.
//!
//! The *witness* is a log on shared storage that acts as a tie-breaker: its vote lets a node keep
//! quorum when its partner dies. Each member runs `cman-witness`, which accesses the log and
//! reports problems. A new vote of the witness counts only after a wait. During this wait the node
//! *announces* to the other members that it lacks the vote.

use crate::Observations;
use cman_config::Config;
use cman_ipc::problems::{Problem, ProblemCode};
use cman_node::Status;
use cman_types::NodeId;
use cman_witness_log::ProblemKind;

/// A fault of the witness's storage concerns all members. Only the first ones are named.
const MEMBER_ALARMS_MAX: usize = 4;

/// Returns an alarm for each member that could not rely on the vote of the witness.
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
    // `concerns_arbiter` marks the alarms from which clients conclude that the witness is unusable.
    // They come first, so that `MEMBER_ALARMS_MAX` does not drop all of them.
    others.sort_by_key(|problem| !problem.code.concerns_arbiter());
    member_alarm(seen, own).into_iter().chain(others).take(MEMBER_ALARMS_MAX).collect()
}

/// The problem that this node announces while the vote of the witness does not count for it,
/// whatever the reason. Only the node itself can tell when a new vote begins to count. It announces
/// the problem even before the vote arrives, so the others never rely on the vote too early.
#[must_use]
pub fn missing_vote(status: &Status, config: &Config) -> Option<Problem> {
    config.voting_witness()?;
    let counts = status.device.as_ref().is_some_and(|device| device.alive && !device.waiting);
    let text = "the vote of the witness does not count yet; do not stop another node until it does";
    (!counts).then(|| Problem::new(ProblemCode::WitnessVoteNew, text))
}

/// Why a member cannot rely on the vote of the witness, or is at risk of losing it.
fn member_alarm(seen: &Observations<'_>, node: NodeId) -> Option<Problem> {
    let reported = reported_problem(seen, node);
    // A reported fault explains why the vote is missing. A mere risk does not, and must not hide
    // that the vote is missing.
    let is_fault = reported.as_ref().is_some_and(|alarm| alarm.code != ProblemCode::WitnessAtRisk);
    if is_fault || !lacks_vote(seen, node) {
        return reported;
    }

    let text = format!(
        "the vote of the witness does not count yet for {}; do not stop another node until it does",
        seen.config.node_name(node)
    );
    Some(Problem::new(ProblemCode::WitnessVoteNew, text).on(node))
}

/// Whether the vote of the witness does not count for this member.
///
/// For the local node, this stays true until its vote counts and it has also announced that.
/// Suppose that an operator runs `cman start` on n1, which waits for the alarm to end there, and
/// then stops n2. If n2 still had the old announcement of n1, it would refuse to stop.
fn lacks_vote(seen: &Observations<'_>, node: NodeId) -> bool {
    let is_announced = seen.announced.get(&node).is_some_and(|announced| {
        announced.problems.iter().any(|problem| problem.code == ProblemCode::WitnessVoteNew)
    });
    let is_own_node = node == seen.status.me.node;
    is_announced || (is_own_node && missing_vote(seen.status, seen.config).is_some())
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
