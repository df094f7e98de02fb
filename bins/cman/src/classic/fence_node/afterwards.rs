//! What is left to do when a fence agent has ended.
//!
//! `dlm_controld` looks once a second whether its agent has ended, and whenever something happens
//! on one of its sockets. Meanwhile all programs that need a lock wait. So another process, which
//! holds a connection to it, closes that when the agent has ended, and only then reports the
//! fencing to the daemon: that can take seconds while the members change.

use crate::{fencing::record::Fencing, ui::messages::Messages};
use cman_client::Connection;
use cman_types::NodeId;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};
use std::{
    ffi::OsString,
    fs::File,
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::process::{CommandExt, parent_id},
    },
    path::PathBuf,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

/// Where `dlm_controld` accepts connections.
const SOCKET: &str = "dlmc_sock";
/// This program, also after its file was replaced.
const SELF: &str = "/proc/self/exe";
/// The first argument of the other process.
const ARGUMENT: &str = "--after";
/// How long an agent may take to end when its work is done.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the other process. Call this last. It keeps `claim` open until the fencing is reported,
/// so that no other program fences the node once more.
///
/// # Errors
/// If it does not start.
pub(super) fn start(fencing: Option<&Fencing>, claim: Option<Connection>) -> io::Result<()> {
    let connection = connect_lock_manager().map_or_else(|_| Stdio::null(), Stdio::from);
    let mut command = Command::new(SELF);
    command.arg0("fence_node").arg(ARGUMENT).arg(std::process::id().to_string());
    if let Some(Fencing { node, period, at, agents, run_dir }) = fencing {
        command.args([&node.get().to_string(), &at.to_string(), agents]).arg(run_dir);
        command.args(period.map(|period| period.to_string()));
    }
    let claim = claim.map(|claim| claim.as_fd().try_clone_to_owned()).transpose()?;
    let claim = claim.map_or_else(Stdio::null, Stdio::from);
    command.stdin(connection).stdout(claim).stderr(Stdio::null()).spawn().map(drop)
}

/// Connects without waiting. If `dlm_controld` is not running, any user can listen on its name and
/// never accept a connection.
fn connect_lock_manager() -> io::Result<OwnedFd> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    connect(&socket, &SocketAddrUnix::new_abstract_name(SOCKET.as_bytes())?)?;
    Ok(socket)
}

/// What the other process does. Returns whether this is one.
pub(super) fn run(args: &[OsString]) -> bool {
    let Some((parent, fencing)) = read(args) else { return false };
    let end = Instant::now() + END_TIMEOUT;
    while parent_id() == parent && Instant::now() < end {
        sleep(Duration::from_millis(1));
    }
    // This closes the connection.
    let _closed = File::open("/dev/null").map(rustix::stdio::dup2_stdin);
    if let Some(Err(problem)) = fencing.map(|fencing| fencing.record()) {
        Messages { print: false, log: true }.write(&problem);
    }
    true
}

fn read(args: &[OsString]) -> Option<(u32, Option<Fencing>)> {
    let [_, argument, parent, fencing @ ..] = args else { return None };
    let parent = parent.to_str()?.parse().ok().filter(|_| argument == ARGUMENT)?;
    let fencing = match fencing {
        [node, at, agents, run_dir, period @ ..] => Some(Fencing {
            period: period.first().and_then(|period| period.to_str()?.parse().ok()),
            node: node.to_str()?.parse().ok().and_then(NodeId::new)?,
            at: at.to_str()?.parse().ok()?,
            agents: agents.to_str()?.to_owned(),
            run_dir: PathBuf::from(run_dir),
        }),
        _ => None,
    };
    Some((parent, fencing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_arguments_are_understood() {
        let read = |line: &str| read(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        let fencing = Fencing {
            node: NodeId::new(2).unwrap(),
            period: Some(4),
            at: 9,
            agents: "power".to_owned(),
            run_dir: PathBuf::from("/run"),
        };
        assert_eq!(read("fence_node --after 7 2 9 power /run 4"), Some((7, Some(fencing))));
        assert_eq!(read("fence_node --after 7"), Some((7, None)));
        for other in ["fence_node", "fence_node n2", "fence_node --status n2", "a --after x"] {
            assert_eq!(read(other), None, "{other}");
        }
    }
}
