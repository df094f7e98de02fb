//! The requests of `cman-witness`.

use super::quorum_device;
use crate::{clients::queue::error_replies::error_reply, context::Context, engine::EngineError};
use cman_ipc::{ErrorCode, Reply, corosync::device_key};
use cman_node::Command;
use cman_types::{Instant, witness::ViewName};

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
