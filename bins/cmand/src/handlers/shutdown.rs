//! Leaves the cluster after a vote of local clients ([`crate::events::shutdown_vote`]), because a
//! client or a signal requests it.

use crate::{
    client_queue::ClientQueue,
    context::Context,
    engine::{EngineError, engine_unavailable},
    events::{
        shutdown_vote::{LeaveRequest, Objections, VoteConflict, VoteOutcome},
        shutdown_voters::{NO_CLIENT, VoteResult},
    },
};
use cman_io::clock;
use cman_ipc::{ErrorCode, ErrorReply, Reply};
use cman_node::Command;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// The pause before a busy engine thread receives the command to leave again.
const LEAVE_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long leaving may take, in addition to twice the token.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit for a shutdown that a second signal forces. It does not depend on the token, because a
/// machine that shuts down does not wait for ever.
const SIGNAL_LEAVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a vote is tried again that conflicts with another one.
const VOTE_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Handles the request of a client to leave. The reply follows after the node has left, or when the
/// vote fails.
pub(crate) async fn request(
    context: &Context,
    client: &ClientQueue,
    request: LeaveRequest,
) -> Reply {
    if !request.anyway
        && let Some(in_use) = lockspaces_in_use(context).await
    {
        tracing::info!("{} requested that this node leaves, but {in_use}", client.program());
        return stays_reply(&in_use, "unmount the file systems that use them");
    }
    let limit = vote_limit(context);
    match context.events.shutdown.start(
        clock::now(),
        (client.id(), client.program()),
        request,
        limit,
    ) {
        // All clients receive a reply when the daemon ends.
        Ok(answer) => {
            answer.await.unwrap_or_else(|_| Reply::Error(engine_unavailable(EngineError::Ended)))
        }
        Err(why) => conflict_reply(why),
    }
}

/// How long programs may take to vote on a shutdown. Programs of corosync can set this in a key.
fn vote_limit(context: &Context) -> Duration {
    let limit_ms = context.key_map.number("cfg.shutdown_timeout");
    limit_ms.map_or_else(|| context.configuration.config().shutdown_timeout, Duration::from_millis)
}

/// A clause that names the lockspaces which are in use on this node. If it left, the others would
/// have to fence it.
async fn lockspaces_in_use(context: &Context) -> Option<String> {
    // Without a reply the daemon does not know of any.
    let lockspaces = context.engine.status().await.ok()?.lockspaces;
    match lockspaces.as_slice() {
        [] => None,
        [one] => Some(format!("the lockspace {one} is in use")),
        many => Some(format!("the lockspaces {} are in use", many.join(", "))),
    }
}

/// Asks the programs on this node before the cluster removes it.
///
/// # Errors
/// A clause that names those which need the cluster.
pub(crate) async fn ask_before_removal(context: &Context) -> Result<(), String> {
    if let Some(in_use) = lockspaces_in_use(context).await {
        return Err(format!("{in_use} there"));
    }
    let request = LeaveRequest { anyway: false, remove: true, only_asks: true };
    match vote_for_daemon(context, "a new configuration", request).await {
        Some(Reply::Error(error)) => Err(error.text),
        _ => Ok(()),
    }
}

/// Holds a vote that no client has requested, after any other one. `None` if the node is leaving.
async fn vote_for_daemon(context: &Context, reason: &str, request: LeaveRequest) -> Option<Reply> {
    loop {
        let limit = vote_limit(context);
        match context.events.shutdown.start(clock::now(), (NO_CLIENT, reason), request, limit) {
            Ok(answer) => return Some(answer.await.unwrap_or(Reply::Done)),
            Err(VoteConflict::Leaving) => return None,
            Err(VoteConflict::VoteOpen) => sleep(VOTE_RETRY_INTERVAL).await,
        }
    }
}

/// Completes votes until it is aborted.
pub(crate) async fn run_votes(context: Arc<Context>) {
    loop {
        let now = clock::now();
        if let Some(result) = context.events.shutdown.take_result(now) {
            apply_result(&context, result);
            continue;
        }
        let changed = context.events.shutdown.changed();
        match context.events.shutdown.deadline() {
            // Check the vote again in either case.
            Some(deadline) => drop(timeout(deadline.since(now), changed).await),
            None => changed.await,
        }
    }
}

fn apply_result(context: &Arc<Context>, VoteResult { requester, outcome }: VoteResult) {
    match outcome {
        VoteOutcome::Stay(objections) if objections.is_empty() => {
            context.events.shutdown.reply_to_requester(&Reply::Done);
        }
        VoteOutcome::Stay(objections) => {
            tracing::info!(
                "{requester} requested that this node leaves the cluster, but it stays: \
                 {objections}"
            );
            context.events.shutdown.reply_to_requester(&objections_reply(&objections));
        }
        VoteOutcome::Leave { request, objections } => {
            let reason = if objections.is_empty() {
                format!("{requester} requested it")
            } else {
                format!("{requester} forced it, although {objections}")
            };
            tracing::info!("leaving the cluster: {reason}");
            if objections.is_empty() {
                context.dirty_flag.allow_removal();
            }
            let limit = context.configuration.config().token * 2 + LEAVE_TIMEOUT;
            tokio::spawn(leave(context.clone(), request.remove, limit));
        }
    }
}

fn objections_reply(objections: &Objections) -> Reply {
    stays_reply(&objections.to_string(), "stop the programs that need the cluster")
}

/// The node stays for this reason, until the client does something first.
fn stays_reply(why: &str, first: &str) -> Reply {
    Reply::Error(ErrorReply {
        code: ErrorCode::Busy,
        text: format!("this node stays in the cluster: {why}"),
        advice: format!("{first} first, or leave anyway with `cman_tool leave force`"),
    })
}

fn conflict_reply(conflict_reply: VoteConflict) -> Reply {
    let (text, advice) = match conflict_reply {
        VoteConflict::VoteOpen => {
            ("the programs on this node are already voting on a shutdown", "wait for the result")
        }
        VoteConflict::Leaving => {
            ("this node is already leaving the cluster", "wait until it has left")
        }
    };
    let (text, advice) = (text.to_owned(), advice.to_owned());
    Reply::Error(ErrorReply { code: ErrorCode::Already, text, advice })
}

/// Handles SIGTERM and SIGINT. The first signal starts a vote of the clients. A second one
/// (`again`) overrules them, or ends the daemon at once if it is leaving already.
pub(crate) async fn on_stop_signal(context: Arc<Context>, signal: &str, again: bool) {
    if again && context.events.shutdown.overrule() {
        tracing::warn!(
            "{signal} again: leaving the cluster without the consent of the programs on this \
             node"
        );
        return leave(context, false, SIGNAL_LEAVE_TIMEOUT).await;
    }
    if again {
        tracing::warn!("{signal} again: stopping at once");
        return context.engine.stop();
    }
    if let Some(in_use) = lockspaces_in_use(&context).await {
        return tracing::warn!(
            "{signal}: {in_use}, so this daemon continues; send it again to leave"
        );
    }
    let request = LeaveRequest { anyway: false, remove: false, only_asks: false };
    match vote_for_daemon(&context, signal, request).await {
        None => tracing::info!("{signal}: already leaving; send it again to stop at once"),
        Some(Reply::Error(ErrorReply { code: ErrorCode::Busy, .. })) => tracing::warn!(
            "this daemon continues; send {signal} again to leave without their consent"
        ),
        Some(_) => {}
    }
}

/// The command to leave. Of two nodes whose fencing decides which of them acts alone, the other one
/// would need the votes of both. So a node that leaves gives up its vote.
pub(crate) fn leave_command(context: &Context, remove: bool) -> Command {
    Command::Leave { remove: remove || context.configuration.config().survivor_acts }
}

/// Leaves the cluster. Ends the daemon without leaving if that takes too long.
async fn leave(context: Arc<Context>, remove: bool, limit: Duration) {
    let began = Instant::now();
    // A busy engine thread may accept the command later.
    while context.engine.run_command(leave_command(&context, remove)).await.is_err()
        && began.elapsed() < limit
    {
        sleep(LEAVE_RETRY_INTERVAL).await;
    }
    sleep(limit.saturating_sub(began.elapsed())).await;
    tracing::warn!(
        "leaving took too long; stopping without it, so the other nodes will detect a timeout"
    );
    context.engine.stop();
}
