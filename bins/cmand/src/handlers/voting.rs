//! Handles the requests that change the votes of a node or the expected votes, whether they come
//! from a client or from the daemon's command line.

use crate::{
    clients::queue::error_replies::error_reply,
    context::Context,
    engine::{EngineError, Snapshot},
};
use cman_ipc::{ErrorCode, Reply};
use cman_node::{Command, VoteChangeError};
use cman_types::VoteChange;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// The pause before a request that failed during the start is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Changes votes for a client. When the reply confirms the change, it is in force on this node.
pub(super) async fn change_votes(
    context: &Context,
    change: VoteChange,
) -> Result<Reply, EngineError> {
    let before = context.engine.status().await?.status;
    if let Err(error) = context.engine.change_votes(change).await? {
        return Ok(vote_error_reply(error));
    }
    // A client may repeat its request for as long as quorum is delayed. So without quorum, the
    // request is logged only if it has changed something.
    if before.quorate || context.engine.status().await?.status.view_votes != before.view_votes {
        tracing::info!("votes changed on request of a client: {}", describe(context, change));
    }
    Ok(Reply::Done)
}

/// A node that would lose quorum without some silent members waits for them, instead of forming a
/// view (agreed list of members) without them. This ends that wait, and replies once the
/// next view is installed.
pub(super) async fn remove_silent(context: &Context) -> Result<Reply, EngineError> {
    let began = context.engine.status().await?.at;
    loop {
        let Snapshot { at, status, .. } = context.engine.status().await?;
        // Lack of quorum alone does not show that the new view is installed, because quorum ends a
        // little before the node gives up its old view. So the view must also be in normal
        // operation (`working`), and have too few votes for quorum (not `eligible`). If the node
        // has quorum, there is no wait to end.
        let is_settled = status.quorate || (status.working && !status.view_votes.eligible);
        let is_late = at.since(began) > status.timing.vote_change_timeout();
        if is_settled || is_late || status.view.is_none() {
            return Ok(Reply::Done);
        }
        // The node accepts this command in every state.
        let _cannot_fail = context.engine.run_command(Command::RemoveSilent).await?;
        sleep(status.timing.resend()).await;
    }
}

/// Requests the changes of votes from the command line, until each is done or refused for good.
/// Each round starts again at the first change that is still pending, and repeats all later ones,
/// even those that are done. Suppose that the expected votes have been set while a change of this
/// node's votes is pending. That change will alter the expected votes, so they have to be set again
/// afterwards.
pub(crate) async fn request_startup_votes(context: Arc<Context>) {
    let mut remaining_changes = context.startup.requested_votes.as_slice();
    loop {
        let mut first_pending = None;
        for (index, &change) in remaining_changes.iter().enumerate() {
            let is_finished = request_once(&context, change, first_pending.is_some()).await;
            if !is_finished {
                first_pending.get_or_insert(index);
            }
        }

        let Some(first_pending) = first_pending else { return };
        remaining_changes = remaining_changes.get(first_pending..).unwrap_or_default();
        sleep(RETRY_INTERVAL).await;
    }
}

/// Requests one change. Returns whether it is finished. While earlier changes are pending, every
/// refusal counts as temporary, because those changes may remove its cause.
async fn request_once(context: &Context, change: VoteChange, earlier_pending: bool) -> bool {
    if waits_for_quorum(context, change).await {
        return false;
    }

    let description = describe(context, change);
    match context.engine.change_votes(change).await {
        Ok(Ok(())) => {
            tracing::info!("votes changed as requested at the start of this node: {description}")
        }
        Ok(Err(error)) if earlier_pending || is_temporary(&error) => {
            tracing::debug!(
                "change of votes requested at the start of this node is pending: {description}: \
                 {error}"
            );
            return false;
        }
        Ok(Err(error)) => {
            tracing::warn!(
                "change of votes requested at the start of this node was refused: {description}: \
                 {error}"
            );
        }
        // The daemon is ending, so there is no point in trying again.
        Err(EngineError::Ended) => {}
        Err(EngineError::Busy | EngineError::Stalled) => return false,
    }
    true
}

/// Whether a change has to wait until the node has quorum. Without quorum, setting the expected
/// votes declares that the absent nodes are off. An operator who expects at least the votes
/// of all nodes does not mean to declare that.
async fn waits_for_quorum(context: &Context, change: VoteChange) -> bool {
    let config = context.configuration.config();
    let all_votes = config.nodes.iter().fold(0, |sum: u32, node| sum.saturating_add(node.votes));
    matches!(change, VoteChange::Expected { votes } if votes >= all_votes)
        && context.engine.status().await.is_ok_and(|snapshot| !snapshot.status.quorate)
}

/// Whether the refusal may disappear while the node joins.
const fn is_temporary(error: &VoteChangeError) -> bool {
    matches!(
        error,
        VoteChangeError::NoView
            | VoteChangeError::NotMember(_)
            | VoteChangeError::NotQuorate
            | VoteChangeError::NeedsDevice
            | VoteChangeError::NeedsWitness { .. }
    )
}

fn describe(context: &Context, change: VoteChange) -> String {
    match change {
        VoteChange::Votes { node, votes } => {
            let config = context.configuration.config();
            let name =
                config.node(node).map_or_else(|| node.to_string(), |known| known.name.clone());
            format!("node {name} has {votes} votes")
        }
        VoteChange::Expected { votes: 1 } => "1 vote is expected".to_owned(),
        VoteChange::Expected { votes } => format!("{votes} votes are expected"),
    }
}

fn vote_error_reply(error: VoteChangeError) -> Reply {
    let formatted_advice;
    let (code, advice) = match error {
        VoteChangeError::NotConfigured(_) => (ErrorCode::NotFound, "see `cman node list`"),
        VoteChangeError::NotMember(_) => (ErrorCode::NotMember, "see `cman node list`"),
        VoteChangeError::NoView => (ErrorCode::NotFound, "try again in a moment"),
        VoteChangeError::NotQuorate => {
            (ErrorCode::Invalid, "if the other nodes are certainly down, lower the expected votes")
        }
        VoteChangeError::NeedsDevice => (
            ErrorCode::Invalid,
            "start more nodes; if they are certainly down, stop the program of the device, and \
             then lower the expected votes",
        ),
        VoteChangeError::TooLow { present, .. } => {
            formatted_advice = format!(
                "if all absent nodes are off, `cman quorum expect {present}` expects the votes \
                 that are here"
            );
            (ErrorCode::Invalid, &*formatted_advice)
        }
        _ => (ErrorCode::Invalid, "see `cman node list` for the votes"),
    };
    error_reply(code, error, advice)
}
