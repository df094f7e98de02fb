//! The options of the commands in [`super::commands`].
//!
//! The programs `cman` and `cman_tool` have different command lines, and both convert them into
//! these types. Options that are spelled the same in both are declared here with Clap.

use crate::ui::duration;
use clap::Args;
use cman_config::{CONFIG_FILE, Config, KEY_FILE};
use std::{
    ffi::OsString,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

const STATE_DIR: &str = "/var/lib/cman";

/// Where `cman notify` looks for programs by default.
pub(crate) const HOOK_DIRECTORIES: [&str; 2] =
    ["/etc/cluster/notify.d", "/etc/cluster/cman-notify.d"];

/// The condition to wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Goal {
    /// This node is a member.
    Membership,
    /// This node is a member together with another one.
    Together,
    /// This node is a member and has quorum.
    Quorum,
    /// This node has quorum, and no lost node is waiting to be fenced.
    Fenced,
}

impl Goal {
    /// The strictest goal that the switches of a command line select.
    pub(crate) fn of(membership: bool, quorum: bool) -> Option<Self> {
        if quorum {
            Some(Self::Quorum)
        } else if membership {
            Some(Self::Membership)
        } else {
            None
        }
    }

    /// The goal of the command `wait`, which waits at least for membership.
    pub(crate) const fn of_wait(quorum: bool, fenced: bool) -> Self {
        match (fenced, quorum) {
            (true, _) => Self::Fenced,
            (false, true) => Self::Quorum,
            (false, false) => Self::Membership,
        }
    }
}

/// The paths of a daemon's files. `None` stands for the default.
#[derive(Clone, Default, Debug)]
pub(crate) struct DaemonFiles {
    pub(crate) config: Option<PathBuf>,
    pub(crate) state_dir: Option<PathBuf>,
    pub(crate) keyfile: Option<PathBuf>,
}

impl DaemonFiles {
    pub(crate) fn config(&self) -> &Path {
        self.config.as_deref().unwrap_or(CONFIG_FILE.as_ref())
    }

    pub(crate) fn state_dir(&self) -> &Path {
        self.state_dir.as_deref().unwrap_or(STATE_DIR.as_ref())
    }

    /// The key file: the one from the command line, else the one from `config`, else the default.
    pub(crate) fn key<'a>(&'a self, config: Option<&'a Config>) -> &'a Path {
        self.keyfile.as_deref().or_else(|| config?.keyfile.as_deref()).unwrap_or(KEY_FILE.as_ref())
    }
}

#[derive(Clone, Default, Debug)]
pub(crate) struct Start {
    pub(crate) files: DaemonFiles,
    /// Which node this machine is. By default, the daemon finds that out itself.
    pub(crate) name: Option<String>,
    /// Whether to join although the last daemon ended while local programs held cluster state, such
    /// as locks. The operator thereby confirms that this state is gone.
    pub(crate) force_clean: bool,
    /// Options of the daemon that override the configuration.
    pub(crate) overrides: Vec<OsString>,
    pub(crate) goal: Option<Goal>,
    pub(crate) timeout: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct Join {
    /// The invitation that `cman invite` has printed; `-` stands for standard input.
    pub(crate) line: String,
    /// Whether the fetched configuration and key are only stored, without starting the daemon.
    pub(crate) no_start: bool,
    /// Whether the configuration of another cluster is replaced.
    pub(crate) force: bool,
    pub(crate) start: Start,
}

#[derive(Debug)]
pub(crate) struct Stop {
    /// Whether the other nodes stop counting this one in the total of which quorum needs a
    /// majority.
    pub(crate) remove: bool,
    /// Whether the node leaves although a local program that uses the cluster objects. The daemon
    /// asks these programs before it leaves.
    pub(crate) force: bool,
    /// Whether to wait until the daemon has exited, and to retry while another program is
    /// requesting a shutdown.
    pub(crate) wait: bool,
    pub(crate) timeout: Option<Duration>,
}

#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) goal: Goal,
    pub(crate) timeout: Option<Duration>,
    /// Whether to wait for a daemon to appear even if there is no sign that one is starting.
    pub(crate) expects_daemon: bool,
}

/// Which events the log shows.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) since: Option<String>,
    pub(crate) node: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) output: Option<PathBuf>,
    /// Whether to add the flight recorder, whose secrets cannot be removed.
    pub(crate) recorder: bool,
    /// The configuration file, if no running daemon reports its path.
    pub(crate) config: PathBuf,
}

#[derive(Debug)]
pub(crate) struct Invite {
    pub(crate) node: String,
    /// Whether a node that is added only votes, and runs no services.
    pub(crate) votes_only: bool,
    pub(crate) options: InviteOptions,
    pub(crate) keyfile: Option<PathBuf>,
}

/// Where and how long a member waits for a new machine.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct InviteOptions {
    /// How long the invitation is valid: 90s, 30m or 24h, for example
    #[arg(long, value_name = "TIME", default_value = "1h")]
    #[arg(value_parser = duration::up_to_hours::<168>)]
    pub(crate) valid_for: Duration,
    /// The local address to listen on; by default the one that the cluster uses
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) address: Option<IpAddr>,
    /// The address that the new machine connects to, if this machine is behind NAT
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) public_address: Option<IpAddr>,
}

#[derive(Args, Debug)]
pub(crate) struct Notify {
    /// The directories with the programs
    #[arg(value_name = "DIR")]
    #[arg(default_values = HOOK_DIRECTORIES)]
    pub(crate) directory: Vec<PathBuf>,
    /// Kill a program that runs longer than this
    #[arg(short, long, value_name = "SECONDS", default_value = "30")]
    #[arg(value_parser = duration::parse)]
    pub(crate) timeout: Duration,
    /// Also send the alerts of the cluster, as cman-notify.service does
    #[arg(long)]
    pub(crate) alerts: bool,
}

#[derive(Args, Debug)]
pub(crate) struct RotateKey {
    /// The key file of the daemon, if the configuration does not name it
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    pub(crate) keyfile: Option<PathBuf>,
    /// Rotate only if the current key is older than this
    #[arg(long, value_name = "DAYS", value_parser = duration::days)]
    pub(crate) older_than: Option<u32>,
}
