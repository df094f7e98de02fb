//! The command line of `cman_tool`. The doc comments are the help text.
//!
//! The original tool also accepted options before the verb. The module `syntax` rewrites such a
//! command line before it is parsed with these definitions.

use super::overrides::Overrides;
use crate::{
    cluster::{
        options::{InviteOptions, Notify, RotateKey},
        render::classic::NodeField,
    },
    ui::Common,
};
use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use cman_config::{CONFIG_ENV, CONFIG_FILE, KEY_FILE};
use std::path::PathBuf;

/// Administers the cluster of this node.
#[derive(Parser, Debug)]
#[command(name = "cman_tool", version)]
// As in the original, the last value of an option counts.
#[command(args_override_self = true)]
#[command(after_help = "Exit: 0 done; 1 refused, failed or wrong usage; 2 timed out.")]
pub(super) struct Cli {
    #[command(flatten)]
    pub(super) common: Common,
    #[command(subcommand)]
    pub(super) verb: Verb,
}

#[derive(Subcommand, Debug)]
pub(super) enum Verb {
    /// Start the cluster daemon on this node
    Join(Box<Join>),
    /// Leave the cluster and end the daemon
    Leave(Leave),
    /// Add a node, and print a line with which its machine can join
    Invite(Invite),
    /// Fetch the configuration and the key with the line of `invite`, and join
    Accept(Accept),
    /// Show the state of this node and its cluster
    Status(Status),
    /// Show the whole cluster: quorum, nodes, problems and the last events
    Overview(Top),
    /// Show the overview again after each event
    Top(Top),
    /// Print one line for monitoring. Exit: 0 good, 1 warning, 2 no quorum, 3 no daemon
    Check,
    /// Print the state in the format of Prometheus
    Metrics {
        /// Answer one HTTP request on standard input
        #[arg(long)]
        http: bool,
    },
    /// Show all configured nodes
    Nodes(Nodes),
    /// Show the links of this node, and paths that do not work
    Links,
    /// Wait until this node is a member
    Wait(Wait),
    /// Remove nodes from the cluster
    Kill {
        /// Name or id of the node; can be repeated
        #[arg(short, long, value_name = "NODE", required = true, num_args = 1..)]
        name: Vec<String>,
    },
    /// Declare absent nodes as off. If they run, data is damaged
    Expected {
        /// The number of votes
        #[arg(short, long, value_name = "VOTES")]
        expected: u32,
    },
    /// Change the votes of a node
    Votes(Votes),
    /// Show all process groups and their members
    Services,
    /// Show the versions of the protocol and the configuration, or reload the configuration
    Version {
        /// Make all members read the configuration until they have this version; by default the
        /// version in the file of this node
        #[arg(short, long, value_name = "VERSION", num_args = 0..=1, default_missing_value = "0")]
        reload: Option<u64>,
    },
    /// Enable debug messages in the daemon's log
    Debug {
        /// The sum of: 2 barriers, 4 membership, 8 clients, 16 order of messages, 32 start and
        /// configuration; all of them without a number
        #[arg(short, long, value_name = "MASK", default_value_t = 0)]
        #[arg(num_args = 0..=1, default_missing_value = "255")]
        debug: u32,
    },
    /// Create a cluster key
    Keygen {
        /// The file to create
        #[arg(short, long, value_name = "FILE", default_value = KEY_FILE)]
        #[arg(env = "CMAN_KEYFILE", hide_env_values = true)]
        keyfile: PathBuf,
    },
    /// Replace the key of the running cluster
    #[command(subcommand)]
    Key(KeyCommand),
    /// Show events as they happen
    Events,
    /// Show past events, also those before the last restart
    History(History),
    /// Explain why a node was lost the last time
    Why {
        /// Name or id of the node
        #[arg(value_name = "NODE")]
        node: String,
    },
    /// Run the programs of a directory at each event
    Notify(Notify),
    /// Collect the data for a support request in one archive, without keys
    Report(Report),
    /// Print the completion script of a shell
    Completions {
        /// The shell
        #[arg(value_enum)]
        shell: Shell,
    },
}

#[derive(Args, Debug)]
pub(super) struct Join {
    #[command(flatten)]
    pub(super) options: JoinOptions,
    /// The name of this node in the configuration
    #[arg(short, long, value_name = "NODENAME", action = clap::ArgAction::Append)]
    pub(super) name: Vec<String>,
    /// Join although the last daemon ended while programs had state: confirms that this state is
    /// gone
    #[arg(long)]
    pub(super) force_clean: bool,
    #[command(flatten)]
    pub(super) overrides: Overrides,
}

/// How this node joins, also after an invitation.
#[derive(Args, Clone, Debug)]
pub(super) struct JoinOptions {
    /// Wait until this node is a member
    #[arg(short, long)]
    pub(super) wait: bool,
    /// Wait until this node has quorum
    #[arg(short, long)]
    pub(super) quorum: bool,
    /// Give up after this time; 0 is no limit
    #[arg(short, long, value_name = "SECONDS")]
    pub(super) timeout: Option<u64>,
    /// The configuration file
    #[arg(long, value_name = "FILE", env = CONFIG_ENV, hide_env_values = true)]
    pub(super) config: Option<PathBuf>,
    /// The directory for the state that survives a restart
    #[arg(long, value_name = "DIR", env = "CMAN_STATE_DIR", hide_env_values = true)]
    pub(super) state_dir: Option<PathBuf>,
    /// The cluster key file
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    pub(super) keyfile: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(super) struct Leave {
    /// `remove`: the other nodes lower their expected votes; `force`: leave even if programs object
    #[arg(value_name = "remove|force")]
    pub(super) how: Vec<LeaveHow>,
    /// Wait while another program requests a shutdown, and until the daemon has ended
    #[arg(short, long)]
    pub(super) wait: bool,
    /// Give up after this time; 0 is no limit
    #[arg(short, long, value_name = "SECONDS")]
    pub(super) timeout: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum LeaveHow {
    Remove,
    Force,
}

#[derive(Args, Debug)]
pub(super) struct Invite {
    /// The name of the new node
    #[arg(value_name = "NODENAME")]
    pub(super) node: String,
    #[command(flatten)]
    pub(super) options: InviteOptions,
    /// The cluster key file
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    pub(super) keyfile: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(super) struct Accept {
    /// The line that `cman_tool invite` printed on a member; `-` reads it from standard input
    #[arg(value_name = "LINE")]
    pub(super) line: String,
    /// Only store the configuration and the key
    #[arg(long)]
    pub(super) no_join: bool,
    /// Replace the configuration of another cluster
    #[arg(long)]
    pub(super) force: bool,
    #[command(flatten)]
    pub(super) join: JoinOptions,
}

#[derive(Args, Debug)]
pub(super) struct Status {
    /// Also show information that the classic text does not contain
    #[arg(short, long)]
    pub(super) long: bool,
    /// Show it again after each event, until interrupted
    #[arg(long)]
    pub(super) watch: bool,
}

#[derive(Args, Debug)]
pub(super) struct Top {
    /// Show it once
    #[arg(long)]
    pub(super) once: bool,
}

#[derive(Args, Debug)]
pub(super) struct History {
    /// Begin at this time: yesterday, 2h, 3d, 2026-11-22 or "2026-11-22 15:04", for example
    #[arg(long, value_name = "TIME")]
    pub(super) since: Option<String>,
    /// Show only what concerns this node
    #[arg(short, long, value_name = "NODE")]
    pub(super) node: Option<String>,
}

#[derive(Args, Debug)]
pub(super) struct Nodes {
    /// Show the addresses of each node
    #[arg(short, long)]
    pub(super) addresses: bool,
    /// Show the last fencing of each node
    #[arg(short, long)]
    pub(super) fence: bool,
    /// Show only this node; can be repeated
    #[arg(short, long, value_name = "NODE")]
    pub(super) name: Vec<String>,
    /// Show only these fields: id, name, type, addr, votes, exp (expected votes), state
    #[arg(short = 'F', long, value_name = "FIELDS", value_delimiter = ',')]
    pub(super) format: Vec<NodeField>,
    /// Show them again after each event, until interrupted
    #[arg(long)]
    pub(super) watch: bool,
}

#[derive(Args, Debug)]
pub(super) struct Wait {
    /// Wait until this node has quorum, and all lost nodes are fenced
    #[arg(long)]
    pub(super) fenced: bool,
    /// Wait until this node has quorum
    #[arg(short, long)]
    pub(super) quorum: bool,
    /// Give up after this time; 0 is no limit
    #[arg(short, long, value_name = "SECONDS")]
    pub(super) timeout: Option<u64>,
    /// Accepted for compatibility: this verb always waits
    #[arg(short, long, hide = true)]
    pub(super) wait: bool,
}

#[derive(Args, Debug)]
pub(super) struct Votes {
    /// The number of votes
    #[arg(short, long, value_name = "VOTES")]
    pub(super) votes: u32,
    /// Name or id of the node; this node by default
    #[arg(short, long, value_name = "NODE")]
    pub(super) name: Vec<String>,
}

#[derive(Subcommand, Debug)]
pub(super) enum KeyCommand {
    /// Create a new key, and let all members switch to it
    Rotate(RotateKey),
}

#[derive(Args, Debug)]
pub(super) struct Report {
    /// The archive to create; by default in the current directory, named after the node and the
    /// time
    #[arg(short, long, value_name = "FILE")]
    pub(super) output: Option<PathBuf>,
    /// Add the flight recorder, in which the messages of programs show their passwords
    #[arg(long)]
    pub(super) recorder: bool,
    /// The configuration file, if no running daemon knows its path
    #[arg(long, value_name = "FILE", env = CONFIG_ENV, hide_env_values = true)]
    #[arg(default_value = CONFIG_FILE)]
    pub(super) config: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    const MANUAL: &str = include_str!("../../../../../docs/manual/cman_tool.8.md");

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_manual_has_every_verb_and_every_option() {
        let command = Cli::command();
        assert_options("every verb", &command, chapter("## DESCRIPTION"));

        for verb in command.get_subcommands() {
            let name = verb.get_name();
            // The manual has a Markdown table with the verbs in its first column, and their options
            // in the same row. Only `join` has a chapter for further options.
            let is_row_of_verb = |row: &&str| {
                row.split('|').nth(1).is_some_and(|cell| cell.contains(&format!("`{name}`")))
            };
            let row = chapter("## VERBS").lines().find(is_row_of_verb).expect(name);
            let more = if name == "join" { chapter("## OPTIONS OF JOIN") } else { "" };
            assert_options(name, verb, &format!("{row}{more}"));
        }
    }

    #[test]
    fn the_completion_script_of_every_shell_has_every_verb() {
        for shell in Shell::value_variants() {
            let script =
                String::from_utf8(cman_tool_support::arguments::completions::<Cli>(*shell))
                    .unwrap();
            for verb in Cli::command().get_subcommands() {
                assert!(script.contains(verb.get_name()), "{shell}: {}", verb.get_name());
            }
        }
    }

    /// The text between a title and the next one.
    fn chapter(title: &str) -> &'static str {
        let (_, text) = MANUAL.split_once(&format!("\n{title}\n")).expect(title);
        text.split("\n##").next().unwrap_or(text)
    }

    fn assert_options(name: &str, command: &clap::Command, chapter: &str) {
        for option in command.get_arguments().filter(|option| !option.is_hide_set()) {
            if let Some(long) = option.get_long() {
                assert!(chapter.contains(&format!("`--{long}`")), "{name}: --{long}");
            }
        }
    }
}
