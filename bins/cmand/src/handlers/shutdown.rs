//! Takes this node out of the cluster, at the request of a client, a signal or the daemon itself.
//!
//! An orderly departure has these steps:
//!
//! 1. Check that nothing here still needs the cluster: no *lockspace* of the kernel's lock manager
//!    (DLM), and no *protected program*, for which the watchdog would reset a machine without
//!    quorum.
//! 2. Let the local clients vote ([`crate::events::shutdown_vote`]).
//! 3. Hand the services and locks over to other nodes.
//! 4. If the departure ends the quorum, wait until the other nodes have stopped their work.
//! 5. Leave, and end the daemon.
//!
//! A request with `anyway` forces the departure, whatever the first two steps would say.
//!
//! `survivor_acts` is true for a `two_node` cluster with automatic fencing. A node of such a pair
//! may continue alone only after it has fenced the other, or after the other has given up its vote.

use super::last_departure::wait_for_other_nodes;
use crate::{
    clients::queue::{ClientQueue, error_replies::error_reply},
    context::Context,
    events::shutdown_vote::{LeaveRequest, Objections, VoteConflict},
};
use cman_ipc::{ErrorCode, Reply, paths::GUARDED_SERVICE_PREFIX};
use cman_node::Command;
use cman_service::reports::Reports;
use cman_types::lock::LockName;
use std::{
    fmt::Display,
    future::pending,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// The pause before the command to leave is repeated, if the *engine* (the thread that runs the
/// cluster protocol) was busy.
const LEAVE_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long leaving may take, in addition to the time that the protocol allows for it.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit for a departure that a second signal forces. It does not depend on the cluster's
/// timeouts, because a machine that shuts down does not wait for ever.
const SIGNAL_LEAVE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a second signal waits for protected programs. At a shutdown, systemd may be stopping
/// them at the same time.
const PROGRAM_END_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause before a vote is tried again that conflicts with another one.
const VOTE_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for services to stop if their keeper (the program that runs them) is gone, or
/// if the departure is forced. It is a little more than systemd's default.
const SERVICE_STOP_TIMEOUT: Duration = Duration::from_secs(100);
/// How long to wait for the release of locks that belong to no service.
const HOLDER_STOP_TIMEOUT: Duration = Duration::from_secs(3);
const HAND_OVER_POLL_INTERVAL: Duration = Duration::from_millis(20);
const STAYS: &str = "this node stays in the cluster";

/// Handles the request of a client to leave. The reply follows after the node has left, or when the
/// vote fails.
pub(crate) async fn request(
    context: &Arc<Context>,
    client: &ClientQueue,
    request: LeaveRequest,
) -> Reply {
    if !request.anyway
        && let Some((in_use, remedy)) = in_use(context).await
    {
        tracing::info!("{} requested that this node leaves, but {in_use}", client.program());
        return stays_reply(&in_use, remedy);
    }

    // If the node is leaving already, a request with `anyway` makes that departure forced.
    context.events.shutdown.note_request(request);
    // This future completes only if the node stays. If it leaves, the reply comes from `last_reply`
    // when the daemon ends.
    let stays = async {
        match hold_vote(context, request).await {
            Err(conflict) => conflict_reply(conflict),
            Ok(objections)
                if leave_if_permitted(context, client.program(), request, &objections) =>
            {
                pending().await
            }
            Ok(objections) => stays_reply(&objections, "stop the programs that need the cluster"),
        }
    };
    tokio::select! {
        Some(reply) = context.events.shutdown.last_reply() => reply,
        reply = stays => reply,
    }
}

/// Lets the clients vote. Programs written for corosync may set the time limit in the key map,
/// which is cman's version of corosync's `cmap`.
async fn hold_vote(context: &Context, request: LeaveRequest) -> Result<Objections, VoteConflict> {
    let limit = context.key_map.number("cfg.shutdown_timeout").map(Duration::from_millis);
    let limit = limit.unwrap_or_else(|| context.configuration.config().shutdown_timeout);
    context.events.shutdown.hold(request, limit.min(cman_config::SHUTDOWN_TIMEOUT_MAX)).await
}

/// If something on this node still needs the cluster, returns a clause that names it, and the
/// advice on how to end it.
async fn in_use(context: &Context) -> Option<(String, &'static str)> {
    if let Some(lockspaces) = lockspaces_in_use(context).await {
        return Some((lockspaces, "unmount the file systems that use them"));
    }
    match protected_programs(context).await.as_slice() {
        [] => None,
        [one] => Some((format!("the protected program {one} runs"), "stop it")),
        many => Some((format!("the protected programs {} run", many.join(", ")), "stop them")),
    }
}

/// The protected programs that are running. Services are left out, because the node hands them over
/// before it leaves.
async fn protected_programs(context: &Context) -> Vec<String> {
    let mut programs = context.health.guard.programs().await;
    programs.retain(|program| !program.starts_with(GUARDED_SERVICE_PREFIX));
    programs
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

/// Asks the programs on this node before a new configuration removes it. The error is a clause that
/// names what still needs the cluster.
pub(crate) async fn ask_before_removal(context: &Context) -> Result<(), String> {
    if let Some((in_use, _)) = in_use(context).await {
        return Err(format!("{in_use} there"));
    }

    // A removed node is no longer fenced, so it must not be running a service.
    let held =
        context.engine.status().await.map(|snapshot| snapshot.held_locks).unwrap_or_default();
    if let Some(service) = held.iter().find_map(|name| name.service()) {
        return Err(format!("the service {service} runs there: move it with `cman node drain`"));
    }

    match vote_for_daemon(context, LeaveRequest { anyway: false, remove: true }).await {
        Some(objections) if !objections.is_empty() => {
            log_objections("a new configuration", &objections);
            Err(format!("{STAYS}: {objections}"))
        }
        _ => Ok(()),
    }
}

/// Called when a service cannot be stopped. This hands the other services over, and ends the
/// daemon. The node cannot leave cleanly while it holds the stuck service, so the other nodes will
/// fence it (KP-06).
pub(super) async fn drop_out(context: &Arc<Context>) {
    let request = LeaveRequest { anyway: true, remove: false };
    // If the node is leaving already, this ends its wait for that service.
    context.events.shutdown.note_request(request);
    if let Some(objections) = vote_for_daemon(context, request).await {
        leave_if_permitted(context, "a failed stop", request, &objections);
    }
}

/// Called when this node's broken state directory keeps other nodes from starting services. This
/// hands the locks over and leaves, unless programs on this node need the cluster (FR-20).
pub(super) async fn give_way(context: Arc<Context>) {
    if let Some((in_use, _)) = in_use(&context).await {
        return tracing::warn!("{STAYS}: {in_use}");
    }
    let request = LeaveRequest { anyway: false, remove: false };
    let Some(objections) = vote_for_daemon(&context, request).await else { return };
    if !objections.is_empty() {
        return tracing::warn!("{STAYS}: {objections}");
    }

    // This keeps a restarted daemon out of the cluster until the directory works again.
    context.blockade_mark.set();
    // Other nodes are waiting, so a service that does not stop must not delay the departure for
    // ever.
    let request = LeaveRequest { anyway: true, ..request };
    if !context.configuration.config().survivor_acts {
        leave_if_permitted(&context, "the check of the state directory", request, &objections);
        return;
    }

    // In a `survivor_acts` pair, a leaving node has to store that it gives up its vote, which this
    // node cannot do. So its partner would never get quorum after a clean departure. It does after
    // a fencing, so this node stops without leaving.
    context.events.shutdown.decide_to_leave();
    context.events.shutdown.note_request(request);
    hand_over_locks(&context).await;
    tracing::warn!(
        "stopping without leaving, so that the other node fences this one and takes over"
    );
    context.engine.stop();
}

/// Holds a vote that no client has requested. If another vote is open, this waits for its end.
/// Returns `None` if the node is already leaving.
async fn vote_for_daemon(context: &Context, request: LeaveRequest) -> Option<Objections> {
    loop {
        match hold_vote(context, request).await {
            Err(VoteConflict::VoteOpen) => sleep(VOTE_RETRY_INTERVAL).await,
            result => return result.ok(),
        }
    }
}

/// Starts the departure in the background if no client objects, or if it is forced. Returns whether
/// it has started.
fn leave_if_permitted(
    context: &Arc<Context>,
    requester: &str,
    request: LeaveRequest,
    objections: &Objections,
) -> bool {
    if objections.is_empty() {
        tracing::info!("leaving the cluster: {requester} requested it");
        // No client objects, so the file that says that clients hold cluster state may be deleted
        // after the departure.
        context.dirty_flag.allow_removal();
    } else if request.anyway {
        tracing::info!("leaving the cluster: {requester} forced it, although {objections}");
    } else {
        log_objections(requester, objections);
        return false;
    }

    context.events.shutdown.decide_to_leave();
    context.events.shutdown.note_request(request);
    let limit =
        cman_node_config::timing(&context.configuration.config()).leave_timeout() + LEAVE_TIMEOUT;
    let context = context.clone();
    tokio::spawn(async move {
        // A node that gives up its vote does not end the quorum.
        let gives_up_vote = request.remove || context.configuration.config().survivor_acts;
        // The handover may take any amount of time. So it comes before the other nodes are asked to
        // stop their work, and their services keep running meanwhile.
        hand_over_locks(&context).await;
        if !gives_up_vote {
            wait_for_other_nodes(&context).await;
        }
        leave(context, request.remove, limit).await;
    });
    true
}

fn log_objections(requester: &str, objections: &Objections) {
    tracing::info!(
        "{requester} requested that this node leaves the cluster, but it stays: {objections}"
    );
}

/// The reply that the node stays. `first` is what the operator has to do before it can leave.
fn stays_reply(why: &impl Display, first: &str) -> Reply {
    let advice = format!("{first} first, or leave anyway with `cman stop --force`");
    error_reply(ErrorCode::Busy, format!("{STAYS}: {why}"), &advice)
}

fn conflict_reply(conflict: VoteConflict) -> Reply {
    let (text, advice) = match conflict {
        VoteConflict::VoteOpen => {
            ("the programs on this node are already voting on a shutdown", "wait for the result")
        }
        VoteConflict::Leaving => {
            ("this node is already leaving the cluster", "wait until it has left")
        }
    };
    error_reply(ErrorCode::Already, text, advice)
}

/// Handles SIGTERM and SIGINT. The first signal starts a vote of the clients. A second one
/// (`again`) overrules them, or ends the daemon at once if it is leaving already.
pub(crate) async fn on_stop_signal(context: Arc<Context>, signal: &str, again: bool) {
    if again && context.events.shutdown.decide_to_leave() {
        // The other nodes do not fence one that has left, so it must not have work that needs that.
        let end = Instant::now() + PROGRAM_END_TIMEOUT;
        while let Some(program) = protected_programs(&context).await.first() {
            if Instant::now() >= end {
                tracing::warn!(
                    "{signal} again: stopping without leaving, because the protected program \
                     {program} runs; the other nodes will fence this one"
                );
                return context.engine.stop();
            }
            sleep(VOTE_RETRY_INTERVAL).await;
        }
        tracing::warn!(
            "{signal} again: leaving the cluster without the consent of the programs on this \
             node"
        );
        let remove = false;
        return leave(context, remove, SIGNAL_LEAVE_TIMEOUT).await;
    }
    if again {
        tracing::warn!("{signal} again: stopping at once");
        return context.engine.stop();
    }

    if let Some((in_use, _)) = in_use(&context).await {
        return tracing::warn!(
            "{signal}: {in_use}, so this daemon continues; send it again to leave"
        );
    }
    let request = LeaveRequest { anyway: false, remove: false };
    let Some(objections) = vote_for_daemon(&context, request).await else {
        return tracing::info!("{signal}: already leaving; send it again to stop at once");
    };
    if !leave_if_permitted(&context, signal, request, &objections) {
        tracing::warn!("this daemon continues; send {signal} again to leave without their consent");
    }
}

/// The command to leave. With `remove`, the node gives up its vote. It always does so in a
/// `survivor_acts` pair, because its partner would otherwise lose quorum.
pub(crate) fn leave_command(context: &Context, remove: bool) -> Command {
    Command::Leave { remove: remove || context.configuration.config().survivor_acts }
}

/// Waits until the programs of this node have ended their work and released their locks (LK-09).
async fn hand_over_locks(context: &Context) {
    let began = Instant::now();
    // The node accepts this command in every state. If the engine is busy, the command to leave has
    // the same effect later.
    let _ignored = context.engine.run_command(Command::HandOverLocks).await;

    let mut has_logged = false;
    let mut keeper_seen_at = began;
    while let Ok(snapshot) = context.engine.status().await {
        // Any program may hold a lock through the client library, and may ignore the request to
        // release it. So the wait has a limit. That is safe, because the next holder of the lock
        // still waits for the program.
        let has_service = snapshot.held_locks.iter().any(LockName::is_service);
        let limit = if has_service { SERVICE_STOP_TIMEOUT } else { HOLDER_STOP_TIMEOUT };
        // The keeper is still connected, and responsible for stopping a service here.
        if snapshot.has_attended_unit {
            keeper_seen_at = Instant::now();
        }
        let is_forced = context.events.shutdown.is_forced();
        // As long as a keeper is stopping a service, the time does not run, unless the departure is
        // forced.
        let since = if has_service && !is_forced { keeper_seen_at } else { began };

        // A service that cannot be stopped forces the departure, to get this node fenced. Waiting
        // for that very service would only prolong its outage (KP-28).
        let is_stuck = |lock: &LockName| {
            let reports =
                lock.service().map(|name| Reports::of(name, &snapshot.service_holders.listed));
            is_forced
                && reports.is_some_and(|reports| reports.awaits_fencing_of(snapshot.status.me.node))
        };
        // The first condition also holds when no locks are left.
        if snapshot.held_locks.iter().all(is_stuck) || since.elapsed() > limit {
            return;
        }

        if !has_logged {
            has_logged = true;
            tracing::info!("handing over the services and locks of this node");
        }
        sleep(HAND_OVER_POLL_INTERVAL).await;
    }
}

/// Leaves the cluster. Ends the daemon without leaving if that is refused or takes too long.
async fn leave(context: Arc<Context>, remove: bool, limit: Duration) {
    let began = Instant::now();
    // A busy engine thread may accept the command later.
    while began.elapsed() < limit {
        match context.engine.run_command(leave_command(&context, remove)).await {
            Ok(Ok(())) => break,
            Ok(Err(why)) => {
                tracing::warn!("{why}; stopping without leaving, so that this node counts as lost");
                return context.engine.stop();
            }
            Err(_) => sleep(LEAVE_RETRY_INTERVAL).await,
        }
    }

    // The daemon ends as soon as the node has left, so this sleep only finishes if that fails.
    sleep(limit.saturating_sub(began.elapsed())).await;
    tracing::warn!(
        "leaving took too long; stopping without it, so the other nodes will detect a timeout"
    );
    context.engine.stop();
}
