//! Handles the requests of a quorum device's program.
//!
//! A quorum device is a voter that is not a node. Its program on each node registers it, and then
//! *polls* the daemon regularly to report whether the device votes for that node.
//!
//! Through corosync's interface, each poll names a *ring*, which is a list of members. The program
//! learns of a ring as soon as it is proposed, so that the device can vote for it in time.

use super::device_state;
use crate::{
    clients::queue::{ClientQueue, error_replies::error_reply},
    context::Context,
    engine::EngineError,
};
use cman_io::clock;
use cman_ipc::{
    ErrorCode, Reply,
    classic::{DEVICE_NAME_MAX, DeviceStatus},
    corosync::Ring,
};
use cman_node::{Command, CommandError, DeviceError};
use cman_types::ViewId;

const REGISTER_FIRST: &str = "register it first";

/// Registers a device, unless the cluster has a *witness*, which is cman's own tie-breaker on
/// shared storage. With two tie-breakers, each half of a split cluster could get one of them
/// (W-10).
pub(super) async fn register(
    context: &Context,
    name: &[u8],
    votes: u32,
) -> Result<Reply, EngineError> {
    if context.configuration.config().voting_witness().is_some() {
        let text = "the cluster has a witness, so it can have no other quorum device";
        return Ok(error_reply(ErrorCode::Refused, text, "remove it with `cman witness remove`"));
    }
    name_device(context, name, |name| Command::DeviceRegister { name, votes }).await
}

/// Runs a command about the device, and publishes the device's new state.
pub(super) async fn run(context: &Context, command: Command) -> Result<Reply, EngineError> {
    Ok(match context.engine.run_command(command).await? {
        Ok(()) => {
            device_state::refresh(context).await;
            Reply::Done
        }
        Err(CommandError::Device(error)) => device_error_reply(error),
        Err(CommandError::Refused(why)) => error_reply(ErrorCode::Refused, why, ""),
    })
}

fn device_error_reply(error: DeviceError) -> Reply {
    let (code, advice) = match error {
        DeviceError::Exists => (ErrorCode::Exists, "unregister that one first"),
        DeviceError::Alive => (ErrorCode::Busy, ""),
        DeviceError::Excluded => (ErrorCode::NotPermitted, "remove the option from cluster.conf"),
        DeviceError::Name => (ErrorCode::Invalid, ""),
        DeviceError::Missing => (ErrorCode::Invalid, REGISTER_FIRST),
        DeviceError::Outdated => (ErrorCode::TimedOut, "confirm the vote again"),
    };
    error_reply(code, error, advice)
}

/// Runs a command that gives the device a name, unless the name is too long or in use.
pub(super) async fn name_device(
    context: &Context,
    name: &[u8],
    command: impl FnOnce(Vec<u8>) -> Command,
) -> Result<Reply, EngineError> {
    if name.len() > DEVICE_NAME_MAX {
        return Ok(device_error_reply(DeviceError::Name));
    }
    if context.configuration.config().nodes.iter().any(|node| node.name.as_bytes() == name) {
        let text = "a node of the cluster has that name";
        return Ok(error_reply(ErrorCode::Already, text, "choose another name"));
    }
    run(context, command(name.to_vec())).await
}

pub(super) async fn status(context: &Context) -> Result<Reply, EngineError> {
    let Some(device) = context.engine.status().await?.status.device else {
        return Ok(error_reply(ErrorCode::NotFound, DeviceError::Missing, REGISTER_FIRST));
    };
    Ok(Reply::Device(DeviceStatus { name: device.name, alive: device.alive, votes: device.votes }))
}

/// The program of the device reports whether it votes for this node in this ring. The protocol
/// knows a ring by the id of the *view* (cman's term for a list of members) with which it begins.
/// `poll` makes the command for that id.
pub(super) async fn poll_for_ring(
    context: &Context,
    program: &ClientQueue,
    ring: &Ring,
    poll: impl FnOnce(ViewId) -> Command,
) -> Result<Reply, EngineError> {
    let Some(view_id) = context.events.rings.device_ballot(ring) else {
        let text = "the members have just changed";
        return Ok(error_reply(ErrorCode::Busy, text, "wait for the next ring"));
    };

    // With the algorithm `lms` (last man standing), the device's server reconsiders a vote only
    // when the program asks, and never takes one back by itself. A quorum notification makes the
    // program ask and poll again, so one is sent at regular intervals: up to four within
    // `device_poll`, the time for which a poll counts.
    if context.key_map.is_device_lms() {
        let pause = context.configuration.config().device_poll / 4;
        context.events.rings.repeat_quorum(program, clock::now(), pause);
    }
    run(context, poll(view_id)).await
}

/// Withdraws the device's votes after its program has ended.
pub(crate) async fn withdraw_votes(context: &Context) {
    let _reply = run(context, Command::DevicePoll { available: false, ring: None }).await;
}
