//! `cman stop`, which makes this node leave the cluster, and stops its daemon.
//!
//! The daemon first asks the local programs that use the cluster, which may object. It may also
//! delay its departure until the other nodes are prepared for it.

use crate::{
    cluster::options::Stop,
    ui::{
        Common,
        deadline::{Deadline, timed_out},
        progress::Progress,
    },
};
use cman_client::{
    Connection, Error, Socket,
    ipc::{ErrorCode, paths::WAITING_FILE},
    process,
};
use cman_tool_support::Failure;
use std::{fs, time::Duration};

/// The interval at which a request is repeated while another shutdown is in progress, and at which
/// an ending daemon is checked.
const INTERVAL: Duration = Duration::from_millis(100);

/// How many seconds a daemon may take to end after it has stopped listening.
const ENDING_LIMIT_S: u64 = 2;

/// Makes the daemon leave the cluster and end, unless a program on this node objects.
pub(crate) fn run(common: &Common, args: &Stop) -> Result<(), Failure> {
    common.done(leave(common, args)?)
}

/// Leaves the cluster. Returns the final message instead of printing it, so that the progress
/// display is gone before it appears.
pub(super) fn leave(common: &Common, args: &Stop) -> Result<&'static str, Failure> {
    let deadline = Deadline::after(args.timeout);
    let progress = Progress::new(common.json);
    let Some(daemon) = request_shutdown(common, args, deadline, &progress)? else {
        return Ok("The daemon was already leaving the cluster, and has now stopped.");
    };
    let pid = daemon.daemon().pid;
    if !args.wait {
        return Ok("The daemon has left the cluster.");
    }

    progress.set_message("Waiting for the daemon to stop");
    daemon.wait_for_end(deadline.left()).map_err(|error| match error {
        Error::TimedOut { .. } => not_ended(),
        error => error.into(),
    })?;
    // Another daemon can start only after the process has ended.
    if !deadline.wait_until(INTERVAL, || common.connect().is_err() && !process::is_daemon(pid)) {
        return Err(not_ended());
    }
    Ok("The daemon has left the cluster and stopped.")
}

/// Requests the shutdown and waits until the node has left. With `--wait` it repeats the request
/// while another program requests a shutdown. Returns `None` if the daemon has just ended.
fn request_shutdown(
    common: &Common,
    args: &Stop,
    deadline: Deadline,
    progress: &Progress,
) -> Result<Option<Connection>, Failure> {
    // The deadline's *patience* is the timeout for one reply. The reply to the shutdown request may
    // take until the deadline itself (`long_patience`).
    let opened = common.open(Socket::Admin, deadline.patience());
    let mut daemon = match opened {
        Ok(daemon) => daemon,
        Err(Error::NotListening { pid, .. }) if has_ended(pid) => return Ok(None),
        Err(error) if error.is_not_running() => {
            let advice = "This node is already stopped, unless its daemon uses another --run-dir."
                .to_owned();
            return Err(Failure { advice, ..error.into() });
        }
        Err(error) => return Err(reply_failure(error, deadline)),
    };

    loop {
        daemon.set_reply_timeout(deadline.patience());
        progress.set_message(
            "Waiting for the programs on this node to agree, and for the node to leave",
        );
        match daemon.shut_down(args.force, args.remove, deadline.long_patience()) {
            Ok(()) => return Ok(Some(daemon)),
            // Another program's request for a shutdown is still being decided.
            Err(error) if args.wait && error.code() == Some(ErrorCode::Already) => {
                if deadline.has_passed() {
                    return Err(timed_out(error.to_string(), error.advice()));
                }
                progress.set_message(error.to_string());
                deadline.sleep(INTERVAL);
            }
            Err(Error::TimedOut { .. }) if awaits_others(common, daemon.daemon().pid) => {
                return Err(still_waiting());
            }
            Err(Error::TimedOut { .. }) => return Err(not_left()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Waits briefly for the exit of a daemon that no longer listens. Returns true if it exits, which
/// means that it was already leaving.
fn has_ended(pid: u32) -> bool {
    Deadline::in_seconds(ENDING_LIMIT_S).wait_until(INTERVAL, || !process::is_daemon(pid))
}

/// Converts the error of a daemon that does not answer.
fn reply_failure(error: Error, deadline: Deadline) -> Failure {
    match error {
        Error::TimedOut { .. } if deadline.has_passed() => timed_out(
            "Timed out waiting for the daemon to answer.",
            "It may be stopped or stuck; see its log.",
        ),
        error => error.into(),
    }
}

/// Whether the daemon is delaying its departure for the sake of the other nodes (LK-17). If so, it
/// writes its process id into a file. A file with another id is left over from an earlier daemon.
fn awaits_others(common: &Common, pid: u32) -> bool {
    fs::read_to_string(common.run_dir.join(WAITING_FILE)).is_ok_and(|text| text == pid.to_string())
}

fn still_waiting() -> Failure {
    timed_out(
        "This node is still waiting for the other nodes. If they cannot keep quorum without it, \
         they first have to stop their services and protected programs.",
        "No action is needed: it leaves by itself afterwards. `cman stop --force` leaves at once.",
    )
}

/// The error for a timeout before the node has left. The request is cancelled when this command
/// closes its connection.
fn not_left() -> Failure {
    timed_out(
        "Timed out waiting for this node to leave the cluster.",
        "Programs that use the cluster may not have agreed yet. They have until shutdown_timeout \
         to answer: see cluster.conf(5). `cman status` shows whether the node is leaving.",
    )
}

fn not_ended() -> Failure {
    timed_out(
        "Timed out waiting for the daemon to stop; it is still leaving.",
        "`cman status` shows what it is doing.",
    )
}
