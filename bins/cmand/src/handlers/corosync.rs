//! Handles the requests of programs that use corosync's libraries. They are about rings (corosync's
//! term for memberships), quorum, the quorum device, and the key map (corosync's `cmap`, a store of
//! named values). A quorum device is a voter that is not a node. The requests of cman's *witness*,
//! a tie-breaker on shared storage, arrive here too, because it acts as such a device.

use crate::{
    clients::queue::{
        ClientQueue,
        error_replies::{error_reply, unsupported_request},
        party::Party,
    },
    context::Context,
    corosync::key_map::SharedKeyMap,
    engine::{EngineError, EngineHandle},
    events::{Events, subscribers::Topic},
    handlers::{device_state, kill, quorum_device, witness},
};
use cman_ipc::{
    CorosyncRequest, ErrorCode, Message, Reply, Request,
    corosync::{KeyValue, device_key},
};
use cman_keymap::KeyError;
use cman_node::Command;
use cman_types::{Instant, VoteChange};
use std::sync::Arc;

/// A client changes the votes that the cluster expects by writing them to this key.
const EXPECTED_VOTES: &str = "quorum.expected_votes";
/// A client ends the wait for all nodes by writing 1 to this key.
const CANCEL_WAIT_FOR_ALL: &str = "quorum.cancel_wait_for_all";

/// Handles a request. `client` is the queue for the requester's notifications.
pub(crate) async fn handle(
    context: &Context,
    client: &Arc<ClientQueue>,
    request: CorosyncRequest,
) -> Result<Reply, EngineError> {
    let keys = &context.key_map;
    let Events { subscribers, rings, shutdown, .. } = &context.events;
    // Users other than root may only have a limited number of keys, and of trackers (subscriptions
    // to changes of keys).
    if client.quota().party() == Party::Users
        && let Err(reason) = keys.reserve_for_user(client.id(), &request)
    {
        return Ok(error_reply(ErrorCode::Failed, reason, ""));
    }

    let done = |result: Result<(), KeyError>| result.map(|()| Reply::Done);
    let result = match request {
        CorosyncRequest::IsQuorate => Ok(Reply::Is(context.lease_is_valid())),
        CorosyncRequest::RingGet => Ok(Reply::Ring(rings.current_ring())),
        CorosyncRequest::WatchRings => {
            subscribers.set(Topic::Rings, client, true);
            Ok(Reply::Ring(rings.current_ring()))
        }
        CorosyncRequest::TrackQuorum { nodes, votes, current, changes } => {
            // `current` asks for the present state, and `changes` for later notifications. `nodes`
            // adds the members to both, and `votes` selects the topics that also show the nodes
            // which only vote and run no programs.
            if current {
                rings.send_current(client, nodes, votes);
            }
            subscribers.set(Topic::Nodes, client, changes && nodes && !votes);
            subscribers.set(Topic::Quorum, client, changes && !votes);
            subscribers.set(Topic::Voters, client, changes && nodes && votes);
            subscribers.set(Topic::Votes, client, changes && votes);
            Ok(Reply::Done)
        }
        CorosyncRequest::VoteOnShutdown { on } => {
            shutdown.set_voter(client, on);
            if !on {
                // A client that unregisters during a vote counts as agreeing.
                let agrees = true;
                shutdown.record_answer(client.id(), agrees);
            }
            Ok(Reply::Done)
        }
        // The device's program reports whether the device `votes` for this node.
        CorosyncRequest::PollDevice { ring, votes } => {
            let poll = |ring| Command::DevicePoll { available: votes, ring: Some(ring) };
            return quorum_device::poll_for_ring(context, client, &ring, poll).await;
        }
        CorosyncRequest::PollDeviceDated { ring, confirmed_at_ns } => {
            let confirmed_at = Instant::from_nanos(confirmed_at_ns);
            let poll = |ring| Command::DevicePollDated { ring, confirmed_at };
            return quorum_device::poll_for_ring(context, client, &ring, poll).await;
        }
        CorosyncRequest::WitnessAsk => return witness::question(context).await,
        CorosyncRequest::WitnessRegister => return witness::register(context).await,
        CorosyncRequest::WitnessVote { ring, confirmed_at_ns } => {
            // This request has no further terms: a new vote counts after the usual wait, and only
            // while it is renewed.
            let clear_at_ns = 0;
            let is_sole = false;
            return witness::vote(context, ring.into(), confirmed_at_ns, clear_at_ns, is_sole)
                .await;
        }
        CorosyncRequest::WitnessVoteWithTerms { ring, confirmed_at_ns, clear_at_ns, is_sole } => {
            return witness::vote(context, ring.into(), confirmed_at_ns, clear_at_ns, is_sole)
                .await;
        }
        CorosyncRequest::WitnessShare => return witness::share(context).await,
        CorosyncRequest::WitnessStreak { streak } => return witness::streak(context, streak).await,
        CorosyncRequest::KeyGet { key } => keys.get(&key).map(Reply::Key),
        CorosyncRequest::KeySet { key, value } => done(set_key(context, &key, value).await),
        CorosyncRequest::KeyDelete { key } => done(keys.delete(&key)),
        CorosyncRequest::KeyAdd { key, number } => done(keys.add(&key, number)),
        CorosyncRequest::KeyNext { prefix, after } => {
            keys.next(&prefix, &after).map(Reply::KeyEntry)
        }
        CorosyncRequest::KeyTrack { track, key, changes } => {
            done(keys.track(client, track, &key, changes))
        }
        CorosyncRequest::KillBecause { node, reason } => return kill(context, node, reason).await,
        CorosyncRequest::KeyUntrack { track } => done(keys.untrack(client.id(), track)),
        other => Ok(unsupported_request(Message::Request(Request::Corosync(other)).kind())),
    };
    Ok(result.unwrap_or_else(key_error_reply))
}

/// Sets a key. Writing some keys also acts as a command.
async fn set_key(context: &Context, key: &str, value: KeyValue) -> Result<(), KeyError> {
    context.key_map.set(key, value)?;
    if key == EXPECTED_VOTES {
        change_expected_votes(context);
    } else if key == CANCEL_WAIT_FOR_ALL {
        end_wait_for_all(context);
    } else if key.starts_with(device_key::EXTRA_INFO) {
        // The device's program has stored data that is announced to the other nodes.
        device_state::refresh(context).await;
    }
    Ok(())
}

/// Requests the expected votes that a client has written. This goes on in the background. If the
/// cluster refuses them, the key is reset to the value in force.
fn change_expected_votes(context: &Context) {
    let engine = context.engine.clone();
    let keys = context.key_map.clone();
    let Some(votes) = keys.number(EXPECTED_VOTES).and_then(|votes| u32::try_from(votes).ok())
    else {
        return;
    };
    tokio::spawn(async move { request_expected_votes(&engine, &keys, votes).await });
}

/// With `wait_for_all`, a cluster first gets quorum when all nodes are present. That wait ends when
/// an administrator sets the expected votes, so this sets them to their present value.
fn end_wait_for_all(context: &Context) {
    let engine = context.engine.clone();
    let keys = context.key_map.clone();
    if keys.number(CANCEL_WAIT_FOR_ALL).is_none_or(|number| number == 0) {
        return;
    }
    tokio::spawn(async move {
        keys.set_by_daemon(CANCEL_WAIT_FOR_ALL, 0_u8.into());
        if let Ok(snapshot) = engine.status().await {
            request_expected_votes(&engine, &keys, snapshot.status.expected_votes).await;
        }
    });
}

async fn request_expected_votes(engine: &EngineHandle, keys: &SharedKeyMap, votes: u32) {
    match engine.change_votes(VoteChange::Expected { votes }).await {
        Ok(Ok(())) => tracing::info!("{votes} votes are expected, as a client requested"),
        Ok(Err(why)) => {
            tracing::warn!("{votes} votes cannot be expected, as a client requested: {why}");
            if let Ok(snapshot) = engine.status().await {
                keys.set_by_daemon(EXPECTED_VOTES, snapshot.status.expected_votes.into());
            }
        }
        // The daemon ends.
        Err(_) => {}
    }
}

fn key_error_reply(error: KeyError) -> Reply {
    let code = match error {
        KeyError::BadName => ErrorCode::BadName,
        KeyError::BadValue => ErrorCode::Invalid,
        KeyError::NotFound => ErrorCode::NotFound,
        KeyError::ReadOnly => ErrorCode::NotPermitted,
        KeyError::Unsupported => ErrorCode::Unsupported,
    };
    error_reply(code, error, "")
}
