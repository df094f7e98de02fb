//! The commands that set up and take down a node: `cman init`, `join`, `invite`, `start`, `stop`,
//! `backup`, `restore` and `reset`.
//!
//! Each has a struct with its arguments. Its `run` method asks for confirmation where that is
//! needed, and calls the implementation in [`crate::cluster::commands`].

use super::cli::Global;
use crate::{
    cluster::{
        commands::{
            backup, init, invite, join, leaving::Consequences, reset, restore, start, stop, unit,
        },
        options::{self, DaemonFiles, Goal, InviteOptions},
    },
    config::{options::Create, tolerance},
    service::outages,
    ui::{duration, output},
};
use clap::Args;
use cman_client::ipc::paths::REMOVED_FILE;
use cman_tool_support::Failure;
use std::{path::PathBuf, time::Duration};

/// The files of a daemon, besides its configuration.
#[derive(Args, Debug)]
struct Files {
    /// The directory for the state that survives a restart
    #[arg(long, value_name = "DIR", env = "CMAN_STATE_DIR", hide_env_values = true)]
    state_dir: Option<PathBuf>,
    /// The cluster key file
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    keyfile: Option<PathBuf>,
}

impl Files {
    /// Returns the options for starting the daemon with these files, without waiting for it.
    fn start_options(self, global: &Global) -> options::Start {
        let Self { state_dir, keyfile } = self;
        let config = global.config.clone();
        options::Start { files: DaemonFiles { config, state_dir, keyfile }, ..Default::default() }
    }
}

#[derive(Args, Debug)]
pub(super) struct Init {
    /// The name of the cluster
    cluster: String,
    /// The host names or addresses of all nodes, including this one
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    /// A node that only votes, and runs neither services nor Pacemaker; may be repeated
    #[arg(long, value_name = "NODE")]
    votes_only: Vec<String>,
    /// Let one of two nodes continue alone; see cman-two-nodes(7)
    #[arg(long)]
    two_node: bool,
    /// The longest network outage or pause that causes no failover, from 1s to 5m [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = tolerance::parse)]
    tolerate: Option<Duration>,
    /// Which node this machine is, if that is not clear from its host name or addresses
    #[arg(long, value_name = "NODE", env = "CMAN_NODENAME", hide_env_values = true)]
    name: Option<String>,
    #[command(flatten)]
    invitations: InviteOptions,
    #[command(flatten)]
    files: Files,
}

impl Init {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { cluster, nodes, votes_only, two_node, tolerate, name, invitations, files } =
            self;

        let cluster = Create {
            name: cluster,
            nodes,
            two_node,
            votes_only,
            tolerance: Some(tolerate.unwrap_or(tolerance::OF_NEW_CLUSTERS)),
            file: global.file(),
        };
        let start = options::Start { name, ..files.start_options(global) };
        init::run(&global.common, &cluster, &start, invitations)
    }
}

#[derive(Args, Debug)]
pub(super) struct Join {
    /// What `cman init` or `cman invite` printed on a member; `-` reads it from standard input
    // If the invitation was wrapped when it was copied, the shell passes it as several words.
    #[arg(required = true)]
    line: Vec<String>,
    /// Only store the configuration and the key
    #[arg(long)]
    no_start: bool,
    /// Replace the configuration of another cluster
    #[arg(long)]
    force: bool,
    /// Stop waiting for the other nodes after this time; 0 means no limit
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    files: Files,
}

impl Join {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { line, no_start, force, timeout, files } = self;
        let start = options::Start {
            goal: Some(Goal::Together),
            timeout: Some(timeout),
            ..files.start_options(global)
        };
        join::run(&global.common, &options::Join { line: line.concat(), no_start, force, start })
    }
}

#[derive(Args, Debug)]
pub(super) struct Invite {
    /// The host name or the address of the node
    node: String,
    /// The node only votes, and runs neither services nor Pacemaker
    #[arg(long)]
    votes_only: bool,
    #[command(flatten)]
    options: InviteOptions,
    /// The cluster key file
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    keyfile: Option<PathBuf>,
    /// Set by the `invite` that started this one in the background
    #[arg(long, hide = true)]
    detached: bool,
}

impl Invite {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { node, votes_only, options, keyfile, detached } = self;
        let args = options::Invite { node, votes_only, options, keyfile };
        // The command starts a copy of itself in the background, which waits for the invited
        // machine.
        if detached {
            return invite::wait_for_machine(&global.common, &args);
        }
        invite::run(&global.common, &args)
    }
}

#[derive(Args, Debug)]
pub(super) struct Start {
    /// Wait until this node is a member
    #[arg(long)]
    wait: bool,
    /// Wait until this node has quorum
    #[arg(long)]
    quorum: bool,
    /// Give up after this time; 0 means no limit
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    timeout: Option<Duration>,
    /// Which node this machine is, if that is not clear from its host name or addresses
    #[arg(long, value_name = "NODE")]
    name: Option<String>,
    /// Start even if programs still had cluster state when the previous daemon stopped
    #[arg(long)]
    force_clean: bool,
    #[command(flatten)]
    files: Files,
}

impl Start {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { wait, quorum, timeout, name, force_clean, files } = self;
        // Without a configuration, systemd would skip the daemon's unit, and report success.
        require_configuration(global)?;
        if force_clean {
            global.confirm(
                "Continue only if no program on this node still has locks or other state from the \
                 previous daemon. Such a program could corrupt shared data.",
            )?;
        }

        let goal = Goal::of(wait, quorum);
        let start =
            options::Start { name, force_clean, goal, timeout, ..files.start_options(global) };
        start::run(&global.common, &start)
    }
}

#[derive(Args, Debug)]
pub(super) struct Stop {
    /// Leave the votes of this node out of the quorum calculation until it returns
    #[arg(long)]
    remove: bool,
    /// Leave even if programs are still using the cluster
    #[arg(long)]
    force: bool,
    /// Give up after this time; 0 means no limit
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    timeout: Option<Duration>,
}

impl Stop {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        if self.force {
            global.confirm(
                "This node will leave even if programs here are still using the cluster. The \
                 others do not fence a node that has left.",
            )?;
        }

        // Ask the daemon what would happen if this node left. If it does not answer, continue:
        // `stop::run` reports that, within the timeout of the command.
        let daemon = global.common.connect_if_responsive();
        let consequences =
            daemon.and_then(|daemon| Consequences::read(daemon).ok()).unwrap_or_default();
        if !self.force
            && let Some(own) =
                global.common.connect_if_responsive().and_then(|mut daemon| daemon.status().ok())
        {
            outages::refuse_drain(&global.common, &own.node_name)?;
        }
        // `too_early` means that the other nodes would lose quorum now, but might keep it if this
        // node left later.
        if let Some(danger) = &consequences.too_early {
            global.confirm(danger)?;
        }
        // Scripts stop whole clusters with this command, so the effects on services are only
        // printed, without a question.
        if !global.common.json {
            for sentence in &consequences.services {
                output::message(sentence);
            }
        }

        let Self { remove, force, timeout } = self;
        stop::run(&global.common, &options::Stop { remove, force, wait: true, timeout })
    }
}

#[derive(Args, Debug)]
pub(super) struct Backup {
    /// The file to write; `-` is standard output
    file: PathBuf,
    /// The cluster key file
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    keyfile: Option<PathBuf>,
}

impl Backup {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        global.print(backup::run(&global.cluster(), self.keyfile.as_deref(), &self.file)?)
    }
}

#[derive(Args, Debug)]
pub(super) struct Restore {
    /// A file written by `cman backup`; `-` is standard input
    file: PathBuf,
    /// Which node this machine is, if that is not clear from its host name or addresses
    #[arg(long, value_name = "NODE", env = "CMAN_NODENAME", hide_env_values = true)]
    name: Option<String>,
    #[command(flatten)]
    files: Files,
}

impl Restore {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let start = options::Start { name: self.name, ..self.files.start_options(global) };
        let confirm = |danger: &str| global.confirm(danger);
        global.print(restore::run(&global.common, &self.file, &start, confirm)?)
    }
}

#[derive(Args, Debug)]
pub(super) struct Reset {
    #[command(flatten)]
    files: Files,
}

impl Reset {
    pub(super) fn run(self, global: &Global) -> Result<(), Failure> {
        let start = self.files.start_options(global);
        global.print(reset::run(&global.common, &start, |danger| global.confirm(danger))?)
    }
}

/// Fails if this machine has no configuration file, and thus belongs to no cluster.
fn require_configuration(global: &Global) -> Result<(), Failure> {
    // If the check itself fails, for example for lack of permission, the file may well exist.
    if global.file().try_exists().unwrap_or(true) {
        return Ok(());
    }
    Err(Failure::new(
        format!("This machine is not part of a cluster: there is no {}.", global.file().display()),
        "`cman init` creates a cluster, and `cman join` joins one.",
    ))
}

/// A command that finds no daemon advises the operator to start it. This replaces that advice where
/// a start would not help: the machine belongs to no cluster, the node was removed, or systemd is
/// already trying to start the daemon or has given up.
pub(super) fn improve_advice(global: &Global, failure: Failure) -> Failure {
    if !failure.lacks_daemon {
        return failure;
    }

    if let Err(unconfigured) = require_configuration(global) {
        failure.with_advice(unconfigured.to_string())
    } else if global.common.run_dir.join(REMOVED_FILE).exists() {
        failure.with_advice(
            "This node was removed from its cluster. `cman reset` deletes what is left of it here.",
        )
    } else if let Some(start) = unit::pending_start(&global.common) {
        failure.with_advice(start.explanation())
    } else {
        failure
    }
}
