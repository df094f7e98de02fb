//! Handles requests of the corosync interface: rings, quorum, and the key map.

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

/// Handles a request. `events` receives the client's notifications.
pub(crate) async fn handle(
    context: &Context,
    events: &Arc<ClientQueue>,
    request: CorosyncRequest,
) -> Result<Reply, EngineError> {
    let (keys, Events { subscribers, rings, shutdown, .. }) = (&context.key_map, &context.events);
    if events.quota().party() == Party::Users
        && let Err(reason) = keys.reserve_for_user(events.id(), &request)
    {
        return Ok(error_reply(ErrorCode::Failed, reason, ""));
    }

    let done = |result: Result<(), KeyError>| result.map(|()| Reply::Done);
    let result = match request {
        CorosyncRequest::IsQuorate => Ok(Reply::Is(context.lease_is_valid())),
        CorosyncRequest::RingGet => Ok(Reply::Ring(rings.current_ring())),
        CorosyncRequest::WatchRings => {
            subscribers.set(Topic::Rings, events, true);
            Ok(Reply::Ring(rings.current_ring()))
        }
        CorosyncRequest::TrackQuorum { nodes, votes, current, changes } => {
            if current {
                rings.send_current(events, nodes, votes);
            }
            subscribers.set(Topic::Nodes, events, changes && nodes && !votes);
            subscribers.set(Topic::Quorum, events, changes && !votes);
            subscribers.set(Topic::Voters, events, changes && nodes && votes);
            subscribers.set(Topic::Votes, events, changes && votes);
            Ok(Reply::Done)
        }
        CorosyncRequest::VoteOnShutdown { on } => {
            shutdown.set_voter(events, on);
            if !on {
                // A client that stops during a vote agrees.
                shutdown.record_answer(events.id(), true);
            }
            Ok(Reply::Done)
        }
        CorosyncRequest::PollDevice { ring, votes } => {
            let poll = |ring| Command::DevicePoll { available: votes, ring: Some(ring) };
            return quorum_device::poll_for_ring(context, events, &ring, poll).await;
        }
        CorosyncRequest::PollDeviceDated { ring, confirmed_at_ns } => {
            let confirmed_at = Instant::from_nanos(confirmed_at_ns);
            let poll = |ring| Command::DevicePollDated { ring, confirmed_at };
            return quorum_device::poll_for_ring(context, events, &ring, poll).await;
        }
        CorosyncRequest::WitnessAsk => return witness::question(context).await,
        CorosyncRequest::WitnessRegister => return witness::register(context).await,
        CorosyncRequest::WitnessVote { ring, confirmed_at_ns } => {
            return witness::vote(context, ring.into(), confirmed_at_ns, 0, false).await;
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
            done(keys.track(events, track, &key, changes))
        }
        CorosyncRequest::KillBecause { node, reason } => return kill(context, node, reason).await,
        CorosyncRequest::KeyUntrack { track } => done(keys.untrack(events.id(), track)),
        other => Ok(unsupported_request(Message::Request(Request::Corosync(other)).kind())),
    };
    Ok(result.unwrap_or_else(key_error_reply))
}

/// Some keys are commands.
async fn set_key(context: &Context, key: &str, value: KeyValue) -> Result<(), KeyError> {
    context.key_map.set(key, value)?;
    if key == EXPECTED_VOTES {
        change_expected_votes(context);
    } else if key == CANCEL_WAIT_FOR_ALL {
        end_wait_for_all(context);
    } else if key.starts_with(device_key::EXTRA_INFO) {
        device_state::refresh(context).await;
    }
    Ok(())
}

/// Requests the expected votes that a client has written. If the cluster refuses them, the key gets
/// those in force.
fn change_expected_votes(context: &Context) {
    let (engine, keys) = (context.engine.clone(), context.key_map.clone());
    let Some(votes) = keys.number(EXPECTED_VOTES).and_then(|votes| u32::try_from(votes).ok())
    else {
        return;
    };
    tokio::spawn(async move { request_expected_votes(&engine, &keys, votes).await });
}

/// The wait ends when an administrator sets the expected votes, here to the present number.
fn end_wait_for_all(context: &Context) {
    let (engine, keys) = (context.engine.clone(), context.key_map.clone());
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
