//! The command line of `fence_node`, and its translation into a fencing request. The doc comments
//! are the help text.

use crate::fencing::request::{Action, Origin, Request};
use clap::Parser;
use clap_complete::Shell;
use cman_client::ipc::paths;
use cman_config::CONFIG_ENV;
use std::{path::PathBuf, time::Duration};

/// Fences a node: stops it, or cuts it off from its storage, by the methods of cluster.conf.
#[derive(Parser, Debug)]
#[command(name = "fence_node", version, args_override_self = true)]
#[command(after_help = "Exit: 0 done; 1 not done, or wrong usage. Without arguments, options are \
                        read from standard input, as fence agents do. See fence_node(8).")]
#[expect(clippy::struct_excessive_bools, reason = "switches of a command line")]
pub(super) struct Cli {
    /// Name or id of the node; with --unfence this node by default
    #[arg(value_name = "NODE")]
    pub(super) node: Option<String>,
    /// Give the node access again, with the devices of its `unfence` element
    #[arg(short = 'U', long, conflicts_with = "status")]
    pub(super) unfence: bool,
    /// Ask the fence devices for the state of the node, and change nothing
    #[arg(short = 's', long, conflicts_with = "dry_run")]
    pub(super) status: bool,
    /// Declare that the node is off, so that the cluster continues without fencing it
    #[arg(long, conflicts_with_all = ["unfence", "status", "dry_run"])]
    pub(super) ack: bool,
    /// Fence each node that the cluster loses, as cluster.conf says, until ended
    #[arg(long, conflicts_with_all = ["unfence", "status", "dry_run", "ack", "node"])]
    pub(super) automatic: bool,
    /// Print the command that makes this program the fence device of Pacemaker
    #[arg(long, conflicts_with_all = ["unfence", "status", "dry_run", "ack", "node", "automatic"])]
    pub(super) pacemaker: bool,
    /// Fence or --ack without quorum; unfence a node that has not returned
    #[arg(long)]
    pub(super) force: bool,
    /// Show what would be done, and change nothing
    #[arg(short = 'n', long)]
    pub(super) dry_run: bool,
    /// End an agent that takes longer; by default 60 seconds, or twice the times that its metadata
    /// and options allow
    #[arg(short, long, value_name = "SECONDS")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(super) timeout: Option<u64>,
    /// Also report steps that succeed
    #[arg(short, long)]
    pub(super) verbose: bool,
    /// Print one JSON object instead of text, also for errors
    #[arg(long)]
    pub(super) json: bool,
    /// The configuration, instead of the one in force
    #[arg(long, value_name = "FILE", env = CONFIG_ENV, hide_env_values = true)]
    pub(super) config: Option<PathBuf>,
    /// The directory with the daemon's sockets
    #[arg(long, value_name = "DIR", env = paths::RUN_DIR_ENV, hide_env_values = true)]
    #[arg(default_value = paths::RUN_DIR)]
    pub(super) run_dir: PathBuf,
    /// Print the completion script of a shell
    #[arg(long, value_name = "SHELL")]
    pub(super) completions: Option<Shell>,
}

impl From<Cli> for Request {
    fn from(cli: Cli) -> Self {
        let action = match cli {
            Cli { unfence: true, .. } => Action::Unfence,
            Cli { status: true, .. } => Action::Status,
            Cli { ack: true, .. } => Action::Confirm,
            _ => Action::Fence,
        };
        let origin = if cli.automatic { Origin::Automatic } else { Origin::Classic };
        let Cli { node, force, dry_run, timeout, verbose, json, config, run_dir, .. } = cli;
        let timeout = timeout.map(Duration::from_secs);
        Self { action, origin, node, force, dry_run, timeout, verbose, json, config, run_dir }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Arg, CommandFactory};

    #[test]
    fn the_command_line_is_consistent_and_in_the_manual() {
        let manual = include_str!("../../../../../docs/manual/fence_node.8.md");
        let command = Cli::command();
        command.clone().debug_assert();
        for long in command.get_arguments().filter_map(Arg::get_long) {
            assert!(manual.contains(&format!("`--{long}`")), "fence_node(8) lacks --{long}");
        }
    }
}
