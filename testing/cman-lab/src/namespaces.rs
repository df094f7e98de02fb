//! Whether this user may make network namespaces, and how.

use crate::command::{system_command, system_path};
use std::process::{Command, Stdio};

/// Set for programs that run in the user namespace.
const INSIDE: &str = "CMAN_USER_NAMESPACE";

/// `ip netns` writes to `/run` and `/etc`, so the user namespace gets its own. The files that this
/// user cannot read are missing in the copy.
const PREPARE: &str = "mount -t tmpfs tmpfs /run
cp -R /etc /run/etc 2>/dev/null || true
rm -rf /run/etc/netns
mount --bind /run/etc /etc
ip link set lo up
exec \"$@\"";

/// Everything that a lab needs from the kernel. It ends with its mount namespace.
const PROBE: &str = "mount -t tmpfs tmpfs /run
ip netns add probe
ip -n probe link add br0 type bridge
ip -n probe link add v0 type veth peer name v1
ip netns exec probe nft add table bridge probe";

/// The way to network namespaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Namespaces {
    /// This process may make them.
    Direct,
    /// A process in a user namespace may make them.
    AsUser,
}

impl Namespaces {
    /// Tries both ways, because neither the user id nor a setting of the kernel tells: root in a
    /// container may have no right, and a security module may forbid user namespaces. The error
    /// is the reason.
    pub fn find() -> Result<Self, String> {
        Self::Direct.probe().or_else(|_| Self::AsUser.probe())
    }

    fn probe(self) -> Result<Self, String> {
        let mut probe = system_command("unshare");
        probe.args(["--mount", "sh", "-ec", PROBE]);
        let output = self.wrap(probe).stdin(Stdio::null()).output();
        let output = output.map_err(|error| format!("cannot run unshare: {error}"))?;
        let printed = String::from_utf8_lossy(&output.stderr);
        let reason = || printed.lines().next().unwrap_or("no reason is given").to_owned();
        output.status.success().then_some(self).ok_or_else(reason)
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

/// What a command in another terminal needs in front to see the namespaces of this process.
pub fn entry() -> String {
    if !is_inside() {
        return String::new();
    }
    let pid = std::process::id();
    format!("nsenter --target {pid} --user --mount --net --preserve-credentials --wd=. ")
}
