//! The requests of `cman-witness`, and the alarms about the witness.

use super::{fencing::name, quorum_device};
use crate::{client_queue::error_replies::error_reply, context::Context, engine::EngineError};
use cman_config::Config;
use cman_ipc::{
    ErrorCode, Reply,
    corosync::device_key,
    problems::{Problem, ProblemCode},
};
use cman_node::{Command, Status};
use cman_types::{Instant, NodeId, witness::ViewName};
use cman_witness_log::{ProblemKind, Report};

/// A fault of the store concerns all members. Only the first ones are named.
const MEMBER_ALARMS_MAX: usize = 4;

/// W-02: the program reads the configuration next, so that must be the one of the question.
pub(super) async fn question(context: &Context) -> Result<Reply, EngineError> {
    let question = context.engine.status().await?.status.witness_question;
    let question = question.filter(|it| it.config.version == context.configuration.version());
    Ok(question.map_or_else(
        || error_reply(ErrorCode::Busy, "this node has not joined the cluster yet", "ask again"),
        |question| Reply::WitnessQuestion(Box::new(question.into())),
    ))
}

pub(super) async fn register(context: &Context) -> Result<Reply, EngineError> {
    quorum_device::run(context, Command::WitnessRegister).await
}

pub(super) async fn share(context: &Context) -> Result<Reply, EngineError> {
    quorum_device::run(context, Command::WitnessShare).await
}

pub(super) async fn streak(context: &Context, streak: Option<u64>) -> Result<Reply, EngineError> {
    quorum_device::run(context, Command::WitnessStreak { streak }).await
}

pub(super) async fn vote(
    context: &Context,
    ring: ViewName,
    confirmed_at_ns: u64,
    clear_at_ns: u64,
    is_sole: bool,
) -> Result<Reply, EngineError> {
    let confirmed_at = Instant::from_nanos(confirmed_at_ns);
    let clear_at = Instant::from_nanos(clear_at_ns);
    quorum_device::run(context, Command::WitnessVote { ring, confirmed_at, clear_at, is_sole })
        .await
}

/// The program has ended, so no client receives the replies.
pub(crate) async fn unregister(context: &Context) {
    // A sole vote outlasts the program (W-11), but its report must not.
    let _had_none = context.key_map.delete(&device_key::extra_info(context.startup.own_node.id));
    let _reply = quorum_device::run(context, Command::WitnessDetach).await;
}

/// An alarm for each member that could not continue by the witness.
pub(super) fn alarms(context: &Context, status: &Status, config: &Config) -> Vec<Problem> {
    let Some(witness) = &config.witness else { return Vec::new() };
    if witness.trial.is_some() {
        let text = "the witness is still being tested, and has no vote; if `cman witness add` \
                    is no longer running, run it again, or `cman witness remove`";
        return vec![Problem::new(ProblemCode::WitnessTrial, text)];
    }
    let of_member = |node: NodeId| {
        let name = name(node, config);
        let problem = match Report::decode(&context.key_map.device_extra_info(node), &witness.id) {
            Some(report) => {
                let problem = report.problem?;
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
