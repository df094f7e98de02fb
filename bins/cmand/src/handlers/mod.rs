//! Handles the requests of clients. This file has the requests of cman's own interface. Those of
//! `libcman` are in [`classic`], and those of corosync's libraries are in [`corosync`].

pub(crate) mod classic;
pub(crate) mod config_changes;
pub(crate) mod corosync;
mod corosync_conf;
pub(crate) mod departure;
pub(crate) mod device_state;
pub(crate) mod diagnosis;
mod dirty;
pub(crate) mod fencing;
mod last_departure;
pub(crate) mod member_events;
pub(crate) mod quorum_device;
pub(crate) mod replacement;
pub(crate) mod shutdown;
mod status;
pub(crate) mod voting;
pub(crate) mod witness;

use crate::{
    blocking::in_thread,
    clients::queue::{
        chunks,
        error_replies::{error_reply, unsupported_request},
    },
    context::Context,
    engine::{EngineCommand, EngineError, Snapshot},
};
use bytes::Bytes;
use cman_ipc::{
    ErrorCode, Reply, Request,
    reply::{CHUNK_MAX, FileChunk, LogsChunk},
};
use cman_node::{Command, NodeStatus, PathStatus, Timing};
use cman_types::{NodeId, text::one_line};
use std::time::{Duration, Instant};

/// The first pause between two looks at the probes of the paths. Each further one is twice as long.
const FIRST_PROBE_PAUSE: Duration = Duration::from_millis(1);
/// The longest wait for the answers to probes. It is fixed, because a client is waiting.
const PROBE_WAIT_MAX: Duration = Duration::from_secs(3);

/// Returns a snapshot that has the latency of the network path to each member. If the cluster uses
/// several networks, there are several paths to each member, and they are probed all the time. With
/// one network they are probed now. A new path has `round_trips` times the longest tolerable round
/// trip to answer.
async fn measured_paths(context: &Context, round_trips: u32) -> Result<Snapshot, EngineError> {
    // The node accepts this command in every state.
    let _cannot_fail = context.engine.run_command(Command::MeasurePaths).await?;

    let round_trip_max = Timing::new(context.configuration.config().token).round_trip_max();
    let wait_max = (round_trip_max * round_trips).min(PROBE_WAIT_MAX);
    let end = Instant::now() + wait_max;
    let mut pause = FIRST_PROBE_PAUSE;
    loop {
        let snapshot = context.engine.status().await?;
        let Snapshot { at, status, .. } = &snapshot;
        let is_awaited = |node: &NodeStatus| {
            let should_answer = node.member.is_some()
                && node.id != status.me.node
                && !status.patience.late.contains(node.id);
            let is_new =
                |path: &PathStatus| path.latency.is_none() && at.since(path.since) < wait_max;
            should_answer && (node.paths.is_empty() || node.paths.iter().any(is_new))
        };
        if !status.working || !status.nodes.iter().any(is_awaited) || Instant::now() >= end {
            return Ok(snapshot);
        }
        tokio::time::sleep(pause.min(end - Instant::now())).await;
        pause *= 2;
    }
}

/// The encoded events and the replies with which [`Request::ClusterState`] is answered.
pub(crate) async fn cluster_state(
    context: &Context,
    measures_paths: bool,
) -> Result<(Vec<Bytes>, Vec<Reply>), EngineError> {
    let key_file = context.keys.path();
    let key_stored_at = in_thread(|| std::fs::metadata(key_file?).ok()?.modified().ok()).await;
    let snapshot = if measures_paths {
        measured_paths(context, 1).await?
    } else {
        context.engine.status().await?
    };
    // Nothing is awaited from here on, so no other task of this thread can change anything.
    let state = status::cluster_state(context, &snapshot, key_stored_at).encode();
    Ok((context.events.history.latest(), file_chunks([state.as_slice()], Reply::ClusterState)))
}

/// Returns all replies to a request, in order. `Subscribe` does not come here, because the
/// connection itself handles it.
pub(crate) async fn handle_request(context: &Context, request: Request) -> Vec<Reply> {
    replies(context, request).await.unwrap_or_else(|error| vec![error.into()])
}

async fn replies(context: &Context, request: Request) -> Result<Vec<Reply>, EngineError> {
    let engine = &context.engine;
    let reply = match request {
        Request::Configuration => {
            return Ok(file_chunks(
                [context.configuration.state().content()],
                Reply::Configuration,
            ));
        }
        Request::RedactedConfiguration => {
            let content = context.configuration.redacted().await;
            return Ok(file_chunks([content.as_slice()], Reply::Configuration));
        }
        Request::Logs => return Ok(log_chunks(context.log.recent())),
        Request::Recorder => {
            let chunks = engine.request(EngineCommand::ReadRecorder).await?;
            // The flight recorder has this node's recent inputs. Messages to the programs that run
            // services may contain secret parameters, so they are removed (KP-39).
            let marker = cman_types::lock::INTERNAL_PREFIX.as_bytes();
            // This takes long, so it yields to other tasks now and then. It is not moved to the
            // pool of threads for blocking work, because each of those would keep megabytes of
            // locked memory afterwards.
            let chunks =
                cman_record::censor::without_marked(chunks, marker, tokio::task::yield_now).await;
            return Ok(file_chunks(chunks.iter().map(AsRef::as_ref), Reply::Recorder));
        }
        Request::Kill { node } => kill(context, node, String::new()).await?,
        Request::Leave { remove, force } => leave(context, remove, force).await?,
        Request::Nodes => Reply::Nodes(status::nodes(context, &engine.status().await?)),
        Request::NetworkPaths => {
            // Even a member that is too far away has to be measured, so that it can be reported.
            Reply::NetworkPaths(status::network_paths(&measured_paths(context, 3).await?))
        }
        Request::RemoveSilent => voting::remove_silent(context).await?,
        Request::OutageReported { service, number } => {
            context.outages.mark_reported(&service, number);
            // Wake the task that watches the services. It tells the other nodes at once, so that
            // they do not report the outage again if this node fails.
            context.engine.control.services_changed.notify_one();
            Reply::Done
        }
        // An *overlap* is a time in which a service ran on two nodes. Its alarm lasts until it is
        // cleared.
        Request::ClearOverlap { name } if context.overlaps.clear(&name) => Reply::Done,
        Request::ClearOverlap { name } => error_reply(
            ErrorCode::NotFound,
            format!("there is no alarm about an overlap of {}", one_line(&name)),
            "`cman status` lists the alarms",
        ),
        Request::FenceForecasts { forecasts } => {
            context.health.fence_forecasts.set(forecasts);
            Reply::Done
        }
        Request::Status => {
            Reply::Status(Box::new(status::status(context, &engine.status().await?)))
        }
        Request::Version => Reply::Version(status::version(context, &engine.status().await?)),
        other => unsupported_request(cman_ipc::Message::Request(other).kind()),
    };
    Ok(vec![reply])
}

async fn kill(context: &Context, node: NodeId, because: String) -> Result<Reply, EngineError> {
    let result = context.engine.run_command(Command::Kill { node, because }).await?;
    // The text of the refusal contains the advice.
    Ok(result.map_or_else(|why| error_reply(ErrorCode::Refused, why, ""), |()| Reply::Done))
}

/// With `remove`, the node gives up its votes. With `force`, the daemon ends even if it cannot
/// leave cleanly.
async fn leave(context: &Context, remove: bool, force: bool) -> Result<Reply, EngineError> {
    match context.engine.run_command(shutdown::leave_command(context, remove)).await {
        Ok(Ok(())) => tracing::info!("leaving the cluster: a client requested it"),
        Ok(Err(why)) if !force => return Ok(error_reply(ErrorCode::Refused, why, "stop it first")),
        Err(error) if !force => return Err(error),
        Ok(Err(_)) | Err(_) => {
            tracing::warn!("stopping without leaving the cluster: a client forced it");
            context.engine.stop();
        }
    }
    Ok(Reply::Done)
}

/// Splits the parts of a file into chunks that fit into a reply.
fn file_chunks<'a>(
    parts: impl IntoIterator<Item = &'a [u8]>,
    reply: fn(FileChunk) -> Reply,
) -> Vec<Reply> {
    let chunks = parts.into_iter().flat_map(|part| part.chunks(CHUNK_MAX));
    let chunks = chunks.map(|bytes| FileChunk { bytes: bytes.to_vec(), last: false });
    let end = FileChunk { bytes: Vec::new(), last: true };
    chunks.chain([end]).map(reply).collect()
}

/// Splits log lines into chunks that fit into a reply. Very long lines are truncated.
fn log_chunks(mut lines: Vec<String>) -> Vec<Reply> {
    for line in &mut lines {
        let limit = line.len().min(CHUNK_MAX / 2);
        let boundary = (0..=limit).rev().find(|at| line.is_char_boundary(*at));
        line.truncate(boundary.unwrap_or(0));
    }
    let chunks = chunks::split(lines, String::len, CHUNK_MAX).into_iter();
    chunks.map(|(lines, last)| Reply::Logs(LogsChunk { lines, last })).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each chunk: its number of lines, its number of bytes, and whether it is the last one.
    fn chunks(lines: Vec<String>) -> Vec<(usize, usize, bool)> {
        let measure = |reply: &Reply| match reply {
            Reply::Logs(LogsChunk { lines, last }) => {
                (lines.len(), lines.iter().map(String::len).sum(), *last)
            }
            other => panic!("{other:?}"),
        };
        log_chunks(lines).iter().map(measure).collect()
    }

    #[test]
    fn log_is_split_into_bounded_chunks() {
        assert_eq!(chunks(Vec::new()), [(0, 0, true)]);

        let got = chunks(vec!["x".repeat(1000); 100]);
        assert_eq!(got.iter().map(|(lines, _, _)| lines).sum::<usize>(), 100);
        assert!(got.iter().all(|(_, bytes, _)| *bytes <= CHUNK_MAX), "{got:?}");
        assert_eq!(got.iter().filter(|(_, _, is_last)| *is_last).count(), 1);
        assert!(got.last().unwrap().2);

        // A very long line is cut to half a chunk.
        assert_eq!(chunks(vec!["ä".repeat(CHUNK_MAX)]), [(1, CHUNK_MAX / 2, true)]);
    }
}
