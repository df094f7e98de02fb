//! A helper process that finishes the work of `fence_node` after it has exited.
//!
//! `dlm_controld`, the daemon of the kernel's distributed lock manager, runs `fence_node` as its
//! fence agent, and blocks all locking until the agent has exited. Two things would prolong that
//! wait, so `fence_node` leaves them to a helper:
//!
//! - `dlm_controld` checks for the exit only once a second, or when something happens on one of its
//!   sockets. So the helper holds a connection to it, and closes the connection as soon as
//!   `fence_node` has exited.
//! - The fencing must be reported to the cluster daemon, which can take seconds during a membership
//!   change. The helper does that last.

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
/// The path of this executable. It remains valid after an upgrade has replaced the file.
const SELF: &str = "/proc/self/exe";
/// The first argument, which makes this executable act as the helper.
const ARGUMENT: &str = "--after";
/// How long the helper waits for `fence_node` to exit.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the helper. Call this just before exiting.
///
/// `fencing` is what remains to be reported, if anything. `claim` is the connection to the cluster
/// daemon that holds the exclusive right to fence the node. The helper keeps it open until the
/// fencing is reported, so that no other program fences the node again.
pub(super) fn start(fencing: Option<&Fencing>, claim: Option<Connection>) -> io::Result<()> {
    let connection = connect_lock_manager().map_or_else(|_| Stdio::null(), Stdio::from);
    let mut command = Command::new(SELF);
    command.arg0("fence_node").arg(ARGUMENT).arg(std::process::id().to_string());
    if let Some(Fencing { node, period, at, agents, run_dir }) = fencing {
        command.args([&node.get().to_string(), &at.to_string(), agents]).arg(run_dir);
        command.args(period.map(|period| period.to_string()));
    }

    // The helper inherits the two connections as its standard input and output.
    let claim = claim.map(|claim| claim.as_fd().try_clone_to_owned()).transpose()?;
    let claim = claim.map_or_else(Stdio::null, Stdio::from);
    command.stdin(connection).stdout(claim).stderr(Stdio::null()).spawn().map(drop)
}

/// Connects to `dlm_controld` without blocking. If it is not running, any user could listen on its
/// abstract socket name, and never accept the connection.
fn connect_lock_manager() -> io::Result<OwnedFd> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    connect(&socket, &SocketAddrUnix::new_abstract_name(SOCKET.as_bytes())?)?;
    Ok(socket)
}

/// Does the helper's work if `args` are those of the helper, and returns whether they are.
pub(super) fn run(args: &[OsString]) -> bool {
    let Some((parent, fencing)) = parse_arguments(args) else { return false };
    let end = Instant::now() + END_TIMEOUT;
    // When `fence_node` exits, this process gets another parent.
    while parent_id() == parent && Instant::now() < end {
        sleep(Duration::from_millis(1));
    }

    // Standard input is the connection to `dlm_controld`. Replacing it closes the connection.
    let _closed = File::open("/dev/null").map(rustix::stdio::dup2_stdin);

    if let Some(Err(problem)) = fencing.map(|fencing| fencing.record()) {
        Messages { print: false, log: true }.write(&problem);
    }
    true
}

/// Parses the arguments that [`start`] passes: the process id of `fence_node`, and the fencing to
/// report, if any.
fn parse_arguments(args: &[OsString]) -> Option<(u32, Option<Fencing>)> {
    let [_, argument, parent, fencing @ ..] = args else { return None };
    if argument != ARGUMENT {
        return None;
    }
    let parent = parent.to_str()?.parse().ok()?;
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
    fn only_the_arguments_of_the_helper_are_parsed() {
        let parse =
            |line: &str| parse_arguments(&line.split(' ').map(OsString::from).collect::<Vec<_>>());
        let fencing = Fencing {
            node: NodeId::new(2).unwrap(),
            period: Some(4),
            at: 9,
            agents: "power".to_owned(),
            run_dir: PathBuf::from("/run"),
        };

        // The arguments are the process id, the node, the time, the agents, the run directory, and
        // the membership period, which identifies the loss that the fencing belongs to.
        assert_eq!(parse("fence_node --after 7 2 9 power /run 4"), Some((7, Some(fencing))));
        assert_eq!(parse("fence_node --after 7"), Some((7, None)));
        for other in ["fence_node", "fence_node n2", "fence_node --status n2", "a --after x"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
