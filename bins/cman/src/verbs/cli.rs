//! Defines the top level of the command line of `cman` for clap. The doc comments on the types are
//! the help text. A *verb* is a subcommand; most verbs with many arguments have a module of their
//! own.
//!
//! The tests check that the manual page, cman(8), agrees with these definitions.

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

/// Set up, monitor and manage a cluster.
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
    /// Do not ask for confirmation before a dangerous step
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
    /// Join a cluster with an invitation from `init` or `invite`
    #[command(after_help = "A machine that has joined before needs `cman start` instead.\n\n\
                            Example:\n  ssh n1 cman invite n4 | cman join -")]
    Join(setup::Join),
    /// Add a node, and print the command that joins it to the cluster
    #[command(after_help = "Examples:\n  cman invite n4\n  cman invite n4 --valid-for 24h")]
    Invite(setup::Invite),
    /// Start cman on this node
    #[command(after_help = "Example:\n  cman start --quorum --timeout 60")]
    Start(setup::Start),
    /// Leave the cluster, and stop cman on this node
    #[command(visible_alias = "leave")]
    Stop(setup::Stop),
    /// Save the configuration and the cluster key to a file
    #[command(after_help = "Example:\n  cman backup cluster.tar.gz")]
    Backup(setup::Backup),
    /// Start a node from a backup, after all machines have been lost
    #[command(after_help = "If any node has survived, run `cman node replace` there instead.")]
    Restore(setup::Restore),
    /// Stop cman on this machine, and delete its configuration, key and state
    Reset(setup::Reset),
    /// Show the services, the nodes, any problems and recent events
    Status {
        /// Keep the display up to date, until you press q
        #[arg(long)]
        watch: bool,
    },
    /// Print a one-line health summary for a monitoring system
    #[command(
        after_help = "Exit: 0 healthy; 1 degraded; 2 no quorum or service down; 3 no daemon."
    )]
    Check,
    /// Explain why a node was lost, where a service runs, or how a job has run
    #[command(after_help = "Examples:\n  cman why n3\n  cman why web")]
    Why {
        /// Name or id of the node, or name of the service or job; by default this node
        #[arg(value_name = "NAME")]
        node: Option<String>,
    },
    /// Show the events of the whole cluster
    #[command(after_help = "Examples:\n  cman log --since 2h --node n3\n  cman log --follow")]
    Log {
        /// Show recent events, and then new ones as they happen
        #[arg(short, long)]
        follow: bool,
        /// Begin at this time: yesterday, 2h, 3d, 2026-11-22 or "2026-11-22 15:04", for example
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// Show only the events of this node
        #[arg(long)]
        node: Option<String>,
    },
    /// Show the network links from this node to the others
    Links,
    /// Show the process groups that programs have joined
    #[command(alias = "services")]
    Groups,
    /// Wait for membership, for quorum, or until failed nodes are fenced
    #[command(after_help = "Example:\n  cman wait --fenced --timeout 120")]
    Wait {
        /// Wait until this node has quorum
        #[arg(long)]
        quorum: bool,
        /// Wait until this node has quorum, and all lost nodes are fenced
        #[arg(long)]
        fenced: bool,
        /// Give up after this time; 0 means no limit
        #[arg(long, value_name = "TIME", value_parser = duration::parse)]
        timeout: Option<Duration>,
    },
    /// Print metrics for Prometheus
    Metrics {
        /// Answer one HTTP request on standard input
        #[arg(long)]
        http: bool,
    },
    /// Run hook scripts on each event; called by cman-notify.service
    Notify(Notify),
    /// Manage services that fail over between nodes
    #[command(subcommand)]
    Service(ServiceVerb),
    /// Run a command on one node at a time
    #[command(after_help = "Examples:\n  cman run migration -- ./migrate\n  \
                            cman run backup --try --hold-for 5m -- /usr/local/bin/backup\n\n\
                            Exit: that of the command; 75 the lock was not obtained; 76 it was \
                            lost.")]
    Run(Run),
    /// Show cluster-wide locks
    #[command(subcommand)]
    Lock(LockVerb),
    /// Manage nodes
    #[command(subcommand)]
    Node(NodeVerb),
    /// Do planned work without a failover
    #[command(subcommand)]
    Maintenance(MaintenanceVerb),
    /// Get notified of failures
    #[command(subcommand)]
    Alert(AlertVerb),
    /// Show or change the configuration
    #[command(subcommand)]
    Config(ConfigVerb),
    /// Manage fencing
    #[command(subcommand)]
    Fence(FenceVerb),
    /// Manage the tie-breaker on shared storage
    #[command(subcommand)]
    Witness(WitnessVerb),
    /// Change how votes are counted
    #[command(subcommand)]
    Quorum(QuorumVerb),
    /// Manage the cluster key
    #[command(subcommand)]
    Key(KeyVerb),
    /// Collect the data for a support request in one archive, without keys
    Report {
        /// The archive to create; by default in the current directory
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Add the flight recorder, in which the messages of programs show their passwords
        #[arg(long)]
        recorder: bool,
    },
    /// Turn debug logging on or off
    #[command(after_help = "Examples:\n  cman debug membership\n  cman debug off")]
    Debug {
        /// What to log
        #[arg(value_name = "PART", required = true)]
        parts: Vec<DebugPart>,
    },
    /// Show the versions of this program and of the daemon
    Version,
    /// Print a shell completion script
    Completions {
        /// The shell
        shell: Shell,
    },
}

#[derive(Subcommand, Debug)]
pub(super) enum QuorumVerb {
    /// Set the expected votes; to regain quorum, prefer `cman node confirm-off`
    #[command(after_help = "Example, for the last node of three:\n  cman quorum expect 1")]
    Expect {
        /// The votes that the cluster expects from now on
        votes: u32,
    },
    /// Change the votes of a member, until the configuration next changes
    #[command(after_help = "Example:\n  cman quorum votes n1 2")]
    Votes {
        /// Name or id of the node
        node: String,
        /// Its number of votes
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
    /// Create a new key, and switch all members to it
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
    use clap::{Arg, Command, CommandFactory};
    use cman_config::service_settings::{self, Kind, Value};

    const MANUAL: &str = include_str!("../../../../docs/manual/cman.8.md");

    /// Returns all commands that have no subcommands, with their full names, such as `node add`.
    fn leaf_commands() -> Vec<(String, Command)> {
        let mut leaves = Vec::new();
        for verb in Cli::command().get_subcommands() {
            for subcommand in verb.get_subcommands() {
                leaves.push((format!("{verb} {subcommand}"), subcommand.clone()));
            }
            if !verb.has_subcommands() {
                leaves.push((verb.to_string(), verb.clone()));
            }
        }
        leaves
    }

    /// Returns the text of the manual between the heading `title` and the next heading.
    fn chapter(title: &str) -> &'static str {
        let (_, text) = MANUAL.split_once(&format!("\n{title}\n")).expect(title);
        text.split("\n##").next().unwrap()
    }

    /// Returns the first paragraph that the chapter `title` has on the option `--{long}`, as one
    /// line. If the paragraph only refers to another command, returns the description given there.
    fn description(title: &str, long: &str) -> Option<String> {
        // An entry is a line with the options, and then a paragraph that begins with a colon.
        let mut entries = chapter(title).split("\n\n").filter_map(|entry| entry.split_once("\n: "));
        let (_, text) = entries.find(|(options, _)| options.contains(&format!("`--{long}`")))?;
        match text.strip_prefix("See `").and_then(|rest| rest.split_once('`')) {
            Some((command, _)) => description(&format!("### {command}"), long),
            None => Some(text.split_whitespace().collect::<Vec<_>>().join(" ")),
        }
    }

    /// Returns the defaults that the help shows. A default is either known to clap, or written into
    /// the help text as `[default: ...]` and applied by the command itself.
    fn defaults(argument: &Arg) -> Vec<String> {
        let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
        if let Some((_, rest)) = help.split_once("[default: ") {
            return vec![rest.trim_end_matches(']').to_owned()];
        }
        argument.get_default_values().iter().map(|value| value.display().to_string()).collect()
    }

    /// Whether a description gives this default. It may spell out the unit of a time such as `2m`.
    fn states_default(description: &str, value: &str) -> bool {
        let Some((_, stated)) = description.split_once("Default: ") else { return false };
        let units = [('s', "second"), ('m', "minute"), ('h', "hour"), ('d', "day")];
        let spelt_out = units
            .iter()
            .find_map(|(letter, unit)| Some(format!("{} {unit}", value.strip_suffix(*letter)?)));
        let first_word = stated.split(' ').next().unwrap().trim_matches(['`', '.', ',', ';']);
        first_word == value || spelt_out.is_some_and(|time| stated.starts_with(&time))
    }

    fn assert_options_are_documented(command: &Command, title: &str) {
        let chapter = chapter(title);
        let shown = command.get_arguments().filter(|option| !option.is_hide_set());
        for long in shown.filter_map(Arg::get_long) {
            assert!(chapter.contains(&format!("`--{long}`")), "{title}: --{long}");
        }
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_manual_has_every_command_and_every_option() {
        assert_options_are_documented(&Cli::command(), "## OPTIONS OF EVERY COMMAND");
        for (name, command) in leaf_commands() {
            assert_options_are_documented(&command, &format!("### {name}"));
        }
    }

    #[test]
    fn the_manual_has_the_default_of_every_option() {
        let mut commands = vec![("## OPTIONS OF EVERY COMMAND".to_owned(), Cli::command())];
        for (name, command) in leaf_commands() {
            // The manual describes the options of `service set` under `service add`.
            let name = name.replace("service set", "service add");
            commands.push((format!("### {name}"), command));
        }

        let mut missing = Vec::new();
        for (title, command) in &commands {
            for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
                for value in defaults(argument) {
                    let is_stated = match argument.get_long() {
                        Some(long) => description(title, long)
                            .is_some_and(|text| states_default(&text, &value)),
                        // A positional argument has no entry, so search the whole chapter.
                        None => chapter(title).contains(&format!("`{value}`")),
                    };
                    if !is_stated {
                        missing.push(format!("{title}: {} is {value}", argument.get_id()));
                    }
                }
            }
        }
        assert!(missing.is_empty(), "cman(8) does not give these defaults: {missing:#?}");
    }

    #[test]
    fn the_manual_has_the_default_of_every_setting() {
        for setting in service_settings::ALL {
            let Some(option) = setting.option else { continue };
            let name = option.name;
            let text = description("### service add", name).expect(name);

            let default = match (setting.default, setting.kind) {
                (Some(Value::Time(time)), _) => Some(format!("{}s", time.as_secs())),
                (Some(Value::Text(word)), _) => Some(word.to_owned()),
                (Some(Value::Port(port)), _) => Some(port.to_string()),
                (Some(Value::Switch(true)), _) => Some("on".to_owned()),
                (Some(Value::Switch(false)), Kind::OnOff) => Some("off".to_owned()),
                // It goes without saying that a flag is off unless it is given.
                (Some(Value::Switch(false)) | None, _) => None,
            };
            if let Some(default) = default {
                assert!(states_default(&text, &default), "--{name} is {default}: {text}");
            }
        }
    }

    #[test]
    fn every_example_in_the_help_is_a_valid_command_line() {
        let helps = leaf_commands()
            .into_iter()
            .filter_map(|(_, command)| Some(command.get_after_help()?.to_string()));
        for help in helps.chain([help::template()]) {
            for example in help.lines().filter(|line| line.starts_with("  cman ")) {
                let before_pipe_or_redirection = example.split(['|', '>']).next().unwrap();
                let words = shlex::split(before_pipe_or_redirection).expect(example);
                Cli::try_parse_from(words).expect(example);
            }
        }
    }
}
