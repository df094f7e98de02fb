//! Finds out whether this user may create network namespaces, either directly or inside a user
//! namespace, and runs commands with that right.

use crate::command::{system_command, system_path};
use std::process::{Command, Stdio};

/// This environment variable is set for programs that run in the user namespace.
const INSIDE: &str = "CMAN_USER_NAMESPACE";

/// The script that prepares the user namespace, and then runs a command. `ip netns` writes to
/// `/run` and `/etc`, so the namespace gets a new `/run` and a copy of what this user can read of
/// `/etc`.
const PREPARE: &str = "mount -t tmpfs tmpfs /run
cp -R /etc /run/etc 2>/dev/null || true
rm -rf /run/etc/netns
mount --bind /run/etc /etc
ip link set lo up
exec \"$@\"";

/// A script that tries everything that a test network needs from the kernel. It runs in a mount
/// namespace of its own, so nothing remains of it.
const PROBE: &str = "mount -t tmpfs tmpfs /run
ip netns add probe
ip -n probe link add br0 type bridge
ip -n probe link add v0 type veth peer name v1
ip netns exec probe nft add table bridge probe";

/// How network namespaces can be created on this machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Namespaces {
    /// This process may make them.
    Direct,
    /// A process in a user namespace may make them.
    AsUser,
}

impl Namespaces {
    /// Tries both methods, and returns the first that works, or else the reason for the failure.
    /// Only trying gives the answer: root in a container may lack the right, and a security module
    /// may forbid user namespaces.
    pub fn find() -> Result<Self, String> {
        Self::Direct.probe().or_else(|_| Self::AsUser.probe())
    }

    fn probe(self) -> Result<Self, String> {
        let mut probe = system_command("unshare");
        probe.args(["--mount", "sh", "-ec", PROBE]);
        let output = self.wrap(probe).stdin(Stdio::null()).output();
        let output = output.map_err(|error| format!("cannot run unshare: {error}"))?;
        if output.status.success() {
            return Ok(self);
        }
        let printed = String::from_utf8_lossy(&output.stderr);
        Err(printed.lines().next().unwrap_or("no reason is given").to_owned())
    }

    /// The same command with the right to make network namespaces.
    pub fn wrap(self, command: Command) -> Command {
        if self == Self::Direct {
            return command;
        }
        let mut wrapped = Command::new("unshare");
        wrapped.args(["--map-root-user", "--mount", "--net", "sh", "-ec", PREPARE, "sh"]);
        wrapped.arg(command.get_program()).args(command.get_args());
        wrapped.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        wrapped.env("PATH", system_path()).env(INSIDE, "1");
        if let Some(directory) = command.get_current_dir() {
            wrapped.current_dir(directory);
        }
        wrapped
    }
}

/// Whether this process was started in the user namespace.
pub fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// The prefix with which a command in another terminal enters the namespaces of this process. It is
/// empty outside of a user namespace.
pub fn entry() -> String {
    if !is_inside() {
        return String::new();
    }
    let pid = std::process::id();
    format!("nsenter --target {pid} --user --mount --net --preserve-credentials --wd=. ")
}
