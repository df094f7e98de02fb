//! Handles the requests of the program `cman-witness`.
//!
//! The *witness* is a tie-breaker that needs no server: a log on shared storage, whose last record
//! names the nodes that have its vote. The program asks the daemon for the *question*, which says
//! for which members a vote is wanted. It then consults the log, and reports the vote.
//!
//! A vote is *sole* if the last record names only this node. No other node may then write the next
//! record, so the vote lasts without the storage, and even without the program (W-11).

use super::quorum_device;
use crate::{clients::queue::error_replies::error_reply, context::Context, engine::EngineError};
use cman_ipc::{ErrorCode, Reply, corosync::device_key};
use cman_node::Command;
use cman_types::{Instant, witness::ViewName};

/// Returns the question (W-02). The program reads the configuration next, so the question is
/// withheld until the daemon has the configuration to which it refers.
pub(super) async fn question(context: &Context) -> Result<Reply, EngineError> {
    let question = context.engine.status().await?.status.witness_question;
    let question =
        question.filter(|question| question.config.version == context.configuration.version());
    Ok(question.map_or_else(
        || error_reply(ErrorCode::Busy, "this node has not joined the cluster yet", "ask again"),
        |question| Reply::WitnessQuestion(Box::new(question.into())),
    ))
}

/// Registers the witness as the quorum device of this node, that is, as a voter that is not a node.
pub(super) async fn register(context: &Context) -> Result<Reply, EngineError> {
    quorum_device::run(context, Command::WitnessRegister).await
}

/// Turns a sole vote into an ordinary one, before the program names another node in the log.
pub(super) async fn share(context: &Context) -> Result<Reply, EngineError> {
    quorum_device::run(context, Command::WitnessShare).await
}

/// Reports the id of the current *streak*: the series of records in which no node has gained the
/// vote. A node that finds the same streak after a reboot knows that no absent node has had the
/// vote in between (W-20). `None` means that no record is known.
pub(super) async fn streak(context: &Context, streak: Option<u64>) -> Result<Reply, EngineError> {
    quorum_device::run(context, Command::WitnessStreak { streak }).await
}

/// Reports that the witness votes as the question has asked. `members` identifies the list of
/// members in that question, which the protocol also calls a *ring*.
///
/// The vote was confirmed at `confirmed_at_ns`. A new vote does not count before `clear_at_ns`,
/// which is when the nodes that had the vote before can no longer act (W-07). Both times are in
/// nanoseconds since boot.
pub(super) async fn vote(
    context: &Context,
    members: ViewName,
    confirmed_at_ns: u64,
    clear_at_ns: u64,
    is_sole: bool,
) -> Result<Reply, EngineError> {
    let confirmed_at = Instant::from_nanos(confirmed_at_ns);
    let clear_at = Instant::from_nanos(clear_at_ns);
    quorum_device::run(
        context,
        Command::WitnessVote { ring: members, confirmed_at, clear_at, is_sole },
    )
    .await
}

/// Cleans up after the program has ended.
pub(crate) async fn unregister(context: &Context) {
    // A sole vote outlasts the program, but the status report that the program has stored in the
    // daemon must not.
    let _had_none = context.key_map.delete(&device_key::extra_info(context.startup.own_node.id));
    let _reply = quorum_device::run(context, Command::WitnessDetach).await;
}
