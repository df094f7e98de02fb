//! Handles the requests of the *classic* interface, which is that of `libcman`. Requests that go
//! straight to the protocol's state machine, such as those for ports and barriers, do not come
//! here.

use crate::{
    clients::queue::{
        ClientQueue,
        error_replies::{error_reply, unsupported_request},
    },
    context::Context,
    engine::EngineError,
    events::{shutdown_vote::LeaveRequest, subscribers::Topic},
    handlers::{corosync_conf, dirty, fencing, quorum_device, shutdown, voting},
    log::debug,
};
use cman_ipc::{ClassicRequest, ErrorCode, Message, Reply, Request};
use cman_node::Command;
use cman_types::VoteChange;
use std::sync::Arc;

/// Handles a request, which may take any amount of time. `client` is the queue for the requester's
/// notifications.
pub(crate) async fn handle(
    context: &Arc<Context>,
    client: &Arc<ClientQueue>,
    request: ClassicRequest,
) -> Result<Reply, EngineError> {
    match request {
        // The state machine handles ordinary barriers. So a registration only comes here if it asks
        // for a barrier with several steps, which is refused (BR-06).
        ClassicRequest::BarrierRegister { .. } => {
            let text = "barriers with several steps are not supported";
            Ok(error_reply(ErrorCode::Invalid, text, "register a barrier for each step"))
        }
        // The device is the quorum device: a voter that is not a node.
        ClassicRequest::DeviceRegister { name, votes } => {
            quorum_device::register(context, &name, votes).await
        }
        ClassicRequest::DeviceUpdate { name, votes } => {
            let command = |name| Command::DeviceUpdate { name, votes };
            quorum_device::name_device(context, &name, command).await
        }
        ClassicRequest::DeviceUnregister => {
            quorum_device::run(context, Command::DeviceUnregister).await
        }
        ClassicRequest::DevicePoll { available } => {
            quorum_device::run(context, Command::DevicePoll { available, ring: None }).await
        }
        ClassicRequest::DeviceGet => quorum_device::status(context).await,
        ClassicRequest::FenceGet { node } => {
            let record = context.engine.fence_record(node).await?;
            Ok(fencing::last_fencing(&context.configuration.config(), node, record))
        }
        ClassicRequest::FenceOpen => {
            let status = context.engine.status().await?.status;
            Ok(Reply::FenceOpen(fencing::open_fencings(&status, &context.configuration.config())))
        }
        ClassicRequest::GuardWaits => {
            Ok(Reply::GuardWaits(context.engine.status().await?.status.guard_waits))
        }
        ClassicRequest::FenceState => {
            Ok(Reply::FenceState(fencing::state(context, context.engine.status().await?.status)))
        }
        // The guard, which operates the watchdog, reports which *protected programs* are running.
        // Those must not outlive the node's quorum.
        ClassicRequest::GuardSees { state } => {
            super::replacement::on_guard_report(context, &state);
            context.health.guard.set(state, client);
            Ok(Reply::Done)
        }
        ClassicRequest::GuardDoubts { why } => {
            context.health.guard.set_doubt(&String::from_utf8_lossy(&why));
            Ok(Reply::Done)
        }
        // A client that wants notifications is also asked before this node shuts down.
        ClassicRequest::Notify { on } => {
            context.events.subscribers.set(Topic::State, client, on);
            context.events.shutdown.set_voter(client, on);
            Ok(Reply::Done)
        }
        ClassicRequest::NotifyViews { on } => {
            context.events.subscribers.set(Topic::Views, client, on);
            Ok(Reply::Done)
        }
        ClassicRequest::SetConfigVersion { version } => {
            Ok(corosync_conf::set_version(context, version).await)
        }
        ClassicRequest::ProposeConfig { base_version, content } => {
            Ok(super::config_changes::propose_content(context, base_version, content.to_vec())
                .await)
        }
        ClassicRequest::SetDebug { mask } => {
            debug::set_mask(context.log.debug_filter(), mask);
            Ok(Reply::Done)
        }
        ClassicRequest::SetDirty => dirty::set_dirty(context.clone()).await,
        ClassicRequest::SetExpectedVotes { votes } => {
            voting::change_votes(context, VoteChange::Expected { votes }).await
        }
        ClassicRequest::SetVotes { node, votes } => {
            // Without a node, the request is about this one.
            let node = node.unwrap_or(context.startup.own_node.id);
            voting::change_votes(context, VoteChange::Votes { node, votes }).await
        }
        ClassicRequest::Shutdown { anyway, remove } => {
            Ok(shutdown::request(context, client, LeaveRequest { anyway, remove }).await)
        }
        other => Ok(unsupported_request(Message::Request(Request::Classic(other)).kind())),
    }
}
