//! The alarms about the witness.

use crate::Observations;
use cman_ipc::problems::{Problem, ProblemCode};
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
    let of_member = |node: NodeId| {
        let name = config.node_name(node);
        let problem = match seen.witness_reports.get(&node) {
            Some(report) => {
                let problem = report.problem.as_ref()?;
                let text = format!("witness of {name}: {problem}");
                Problem::new(code(problem.kind), text).with_command("cman witness status")
            }
            None => {
                let text =
                    format!("{name} is not using the witness: start cman-witness.service there");
                Problem::new(ProblemCode::WitnessNotAsked, text)
                    .with_command("systemctl start cman-witness")
            }
        };
        Some(problem.on(node))
    };
    let own = status.me.node;
    let is_counting = status.device.as_ref().is_some_and(|it| it.alive && !it.waiting);
    // A mere risk must not hide that the vote does not count.
    let own_alarm =
        of_member(own).filter(|it| is_counting || it.code != ProblemCode::WitnessAtRisk);
    let own_alarm = own_alarm.or_else(|| {
        let text = "the vote of the witness does not count yet; do not stop another node until \
                    it does";
        (!is_counting).then(|| Problem::new(ProblemCode::WitnessVoteNew, text).on(own))
    });
    let others = status.nodes.iter().filter(|node| node.member.is_some() && node.id != own);
    let mut others: Vec<_> = others.filter_map(|node| of_member(node.id)).collect();
    // The verdict depends on these, so the limit must not drop all of them.
    others.sort_by_key(|problem| !problem.code.concerns_arbiter());
    own_alarm.into_iter().chain(others).take(MEMBER_ALARMS_MAX).collect()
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
