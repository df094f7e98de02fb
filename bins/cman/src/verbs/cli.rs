//! The command line of `cman`.

use super::{
    alert::AlertVerb, configuration::ConfigVerb, fence::FenceVerb, help, lock::LockVerb,
    maintenance::MaintenanceVerb, node::NodeVerb, service::ServiceVerb, setup,
    witness::WitnessVerb,
};
use crate::{
    cluster::options::{Notify, RotateKey},
    locks::run::Run,
    ui::{Common, duration},
};
use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use cman_config::{CONFIG_ENV, KEY_FILE};
use std::{path::PathBuf, time::Duration};

/// Sets up, watches and changes a cluster.
#[derive(Parser, Debug)]
#[command(name = "cman", bin_name = "cman", version, help_template = help::template())]
pub(super) struct Cli {
    #[command(flatten)]
    pub(super) global: Global,
    #[command(subcommand)]
    pub(super) verb: Verb,
}

/// Options of all commands.
#[derive(Args, Debug)]
#[command(next_help_heading = "Options of every command")]
pub(super) struct Global {
    #[command(flatten)]
    pub(super) common: Common,
    /// Answer the question of a dangerous command with yes
    #[arg(short, long, global = true)]
    pub(super) yes: bool,
    /// The configuration file of this node
    #[arg(long, global = true, value_name = "FILE", env = CONFIG_ENV, hide_env_values = true)]
    pub(super) config: Option<PathBuf>,
}

#[derive(Subcommand, Debug)]
pub(super) enum Verb {
    /// Create a cluster, start this node, and invite the others
    #[command(after_help = "Examples:\n  cman init alpha n1 n2 n3\n  \
                            cman init alpha n1 n2 n3 --votes-only n3")]
    Init(setup::Init),
    /// Join a cluster with a line of `init` or `invite`
    #[command(after_help = "A machine that has joined before needs `cman start` instead.\n\n\
                            Example:\n  ssh n1 cman invite n4 | cman join -")]
    Join(setup::Join),
    /// Add a node, and print the line for its machine
    #[command(after_help = "Examples:\n  cman invite n4\n  cman invite n4 --valid-for 24h")]
    Invite(setup::Invite),
    /// Start the daemon of this node
    #[command(after_help = "Example:\n  cman start --quorum --timeout 60")]
    Start(setup::Start),
    /// Leave the cluster, and end the daemon of this node
    #[command(visible_alias = "leave")]
    Stop(setup::Stop),
    /// Write the configuration and the key into a file
    #[command(after_help = "Example:\n  cman backup cluster.tar.gz")]
    Backup(setup::Backup),
    /// Start a node from a backup, after the loss of all machines
    #[command(after_help = "If a node is left, run `cman node replace` there instead.")]
    Restore(setup::Restore),
    /// End cman on this machine, and delete its configuration, key and state
    Reset(setup::Reset),
    /// Show the whole cluster: quorum, nodes, problems and the last events
    Status {
        /// Show it again after each event, until q is pressed
        #[arg(long)]
        watch: bool,
    },
    /// Print one line for monitoring
    #[command(after_help = "Exit: 0 healthy; 1 degraded; 2 no quorum; 3 no daemon answers.")]
    Check,
    /// Explain why a node was lost, or where a service runs
    #[command(after_help = "Examples:\n  cman why n3\n  cman why web")]
    Why {
        /// Name or id of the node, or name of the service; by default this node
        #[arg(value_name = "NAME")]
        node: Option<String>,
    },
    /// Show the events of the whole cluster
    #[command(after_help = "Examples:\n  cman log --since 2h --node n3\n  cman log --follow")]
    Log {
        /// Show the last events, and then each new one
        #[arg(short, long)]
        follow: bool,
        /// Begin at this time: yesterday, 2h, 3d, 2026-11-22 or "2026-11-22 15:04", for example
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// Show only what concerns this node
        #[arg(long)]
        node: Option<String>,
    },
    /// Show the networks of this node, and its paths to the others
    Links,
    /// Show the process groups of programs
    #[command(alias = "services")]
    Groups,
    /// Wait until this node is a member, has quorum, or may take over
    #[command(after_help = "Example:\n  cman wait --fenced --timeout 120")]
    Wait {
        /// Wait until this node has quorum
        #[arg(long)]
        quorum: bool,
        /// Wait until this node has quorum, and all lost nodes are fenced
        #[arg(long)]
        fenced: bool,
        /// Give up after this time; 0 is no limit
        #[arg(long, value_name = "TIME", value_parser = duration::parse)]
        timeout: Option<Duration>,
    },
    /// Print the state for Prometheus
    Metrics {
        /// Answer one HTTP request on standard input
        #[arg(long)]
        http: bool,
    },
    /// Run the programs of a directory at each event
    Notify(Notify),
    /// Addresses and units
    #[command(subcommand)]
    Service(ServiceVerb),
    /// Run a command on one node at a time
    #[command(after_help = "Examples:\n  cman run migration -- ./migrate\n  \
                            cman run backup --try --hold-for 5m -- /usr/local/bin/backup\n\n\
                            Exit: that of the command; 75 the lock was not obtained; 76 it was \
                            lost.")]
    Run(Run),
    /// The locks
    #[command(subcommand)]
    Lock(LockVerb),
    /// The nodes
    #[command(subcommand)]
    Node(NodeVerb),
    /// Planned work without a failover
    #[command(subcommand)]
    Maintenance(MaintenanceVerb),
    /// Messages about failures
    #[command(subcommand)]
    Alert(AlertVerb),
    /// The configuration
    #[command(subcommand)]
    Config(ConfigVerb),
    /// Fencing
    #[command(subcommand)]
    Fence(FenceVerb),
    /// The deciding vote on storage
    #[command(subcommand)]
    Witness(WitnessVerb),
    /// The votes
    #[command(subcommand)]
    Quorum(QuorumVerb),
    /// The cluster key
    #[command(subcommand)]
    Key(KeyVerb),
    /// Collect the data for a support request in one archive, without keys
    Report {
        /// The archive to create; by default in the current directory
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Make the daemon log details
    #[command(after_help = "Examples:\n  cman debug membership\n  cman debug off")]
    Debug {
        /// What to log
        #[arg(value_name = "PART", required = true)]
        parts: Vec<DebugPart>,
    },
    /// Show the releases of this program and of the daemon
    Version,
    /// Print the completion script of a shell
    Completions {
        /// The shell
        shell: Shell,
    },
}

#[derive(Subcommand, Debug)]
pub(super) enum QuorumVerb {
    /// Declare that the absent nodes are off, so that the rest has quorum
    #[command(after_help = "Example, for the last node of three:\n  cman quorum expect 1")]
    Expect {
        /// The votes that the cluster expects from now on
        votes: u32,
    },
    /// Change the votes of a member, until the next version of the configuration
    #[command(after_help = "Example:\n  cman quorum votes n1 2")]
    Votes {
        /// Name or id of the node
        node: String,
        /// Its votes
        votes: u32,
    },
}

#[derive(Subcommand, Debug)]
pub(super) enum KeyVerb {
    /// Create a key file; `init` does this for a new cluster
    Create {
        /// The file to create
        #[arg(short, long, value_name = "FILE", default_value = KEY_FILE)]
        #[arg(env = "CMAN_KEYFILE", hide_env_values = true)]
        keyfile: PathBuf,
    },
    /// Create a new key, and let all members switch to it
    #[command(after_help = "Example:\n  cman key rotate --older-than 30")]
    Rotate(RotateKey),
}

/// The values are the bits of the daemon's debug mask.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum DebugPart {
    Barriers = 2,
    Membership = 4,
    Clients = 8,
    Messages = 16,
    Start = 32,
    All = 255,
    Off = 0,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Command, CommandFactory};

    const MANUAL: &str = include_str!("../../../../docs/manual/cman.8.md");

    /// All commands without subcommands, with the words that lead to them.
    fn leaves() -> Vec<(String, Command)> {
        let mut leaves = Vec::new();
        for verb in Cli::command().get_subcommands() {
            let named = |it: &Command| (format!("{verb} {it}"), it.clone());
            leaves.extend(verb.get_subcommands().map(named));
            leaves.extend((!verb.has_subcommands()).then(|| (verb.to_string(), verb.clone())));
        }
        leaves
    }

    fn assert_options(command: &Command, title: &str) {
        let (_, text) = MANUAL.split_once(&format!("\n{title}\n")).expect(title);
        let chapter = text.split("\n##").next().unwrap();
        let shown = command.get_arguments().filter(|option| !option.is_hide_set());
        for long in shown.filter_map(clap::Arg::get_long) {
            assert!(chapter.contains(&format!("`--{long}`")), "{title}: --{long}");
        }
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_manual_has_every_command_and_every_option() {
        assert_options(&Cli::command(), "## OPTIONS OF EVERY COMMAND");
        leaves().iter().for_each(|(name, it)| assert_options(it, &format!("### {name}")));
    }

    #[test]
    fn the_examples_of_the_help_are_commands() {
        let helps =
            leaves().into_iter().filter_map(|(_, it)| Some(it.get_after_help()?.to_string()));
        for help in helps.chain([help::template()]) {
            for example in help.lines().filter(|line| line.starts_with("  cman ")) {
                let words = shlex::split(example.split(['|', '>']).next().unwrap()).expect(example);
                Cli::try_parse_from(words).expect(example);
            }
        }
    }
}
