//! The command line. The original syntax is accepted: options may precede the verb, and options
//! that are now part of the configuration are known and explained.

use crate::cluster::legacy_options::LegacyOptions;
use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use cman_client::ipc::paths;
use cman_config::{CONFIG_ENV, CONFIG_FILE, KEY_FILE};
use jiff::SignedDuration;
use std::{net::IpAddr, path::PathBuf, time::Duration};

/// Administers the cluster of this node.
#[derive(Parser, Debug)]
#[command(name = "cman_tool", version)]
// As in the original, the last value of an option counts.
#[command(args_override_self = true)]
#[command(after_help = "Exit: 0 done; 1 refused, failed or wrong usage; 2 timed out.")]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) common: Common,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// Options of all verbs.
#[derive(Args, Clone, Debug)]
pub(crate) struct Common {
    /// The directory with the daemon's sockets
    #[arg(long, global = true, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    pub(crate) run_dir: PathBuf,
    /// Print one JSON object instead of text, also for errors
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Verb {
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
pub(crate) struct Join {
    #[command(flatten)]
    pub(crate) options: JoinOptions,
    /// The name of this node in the configuration
    #[arg(short, long, value_name = "NODENAME", action = clap::ArgAction::Append)]
    pub(crate) name: Vec<String>,
    /// Join although the last daemon ended while programs had state: confirms that this state is
    /// gone
    #[arg(long)]
    pub(crate) force_clean: bool,
    #[command(flatten)]
    pub(crate) legacy: LegacyOptions,
}

/// How this node joins, also after an invitation.
#[derive(Args, Clone, Debug)]
pub(crate) struct JoinOptions {
    /// Wait until this node is a member
    #[arg(short, long)]
    pub(crate) wait: bool,
    /// Wait until this node has quorum
    #[arg(short, long)]
    pub(crate) quorum: bool,
    /// Give up after this time; 0 is no limit
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
    /// The configuration file
    #[arg(long, value_name = "FILE", env = CONFIG_ENV, hide_env_values = true)]
    pub(crate) config: Option<PathBuf>,
    /// The directory for the state that survives a restart
    #[arg(long, value_name = "DIR", env = "CMAN_STATE_DIR", hide_env_values = true)]
    pub(crate) state_dir: Option<PathBuf>,
    /// The cluster key file
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    pub(crate) keyfile: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(crate) struct Leave {
    /// `remove`: the other nodes lower their expected votes; `force`: leave even if programs object
    #[arg(value_name = "remove|force")]
    pub(crate) how: Vec<LeaveHow>,
    /// Wait while another program requests a shutdown, and until the daemon has ended
    #[arg(short, long)]
    pub(crate) wait: bool,
    /// Give up after this time; 0 is no limit
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum LeaveHow {
    Remove,
    Force,
}

#[derive(Args, Debug)]
pub(crate) struct Invite {
    /// The name of the new node
    #[arg(value_name = "NODENAME")]
    pub(crate) node: String,
    /// Whether a node that is added only votes
    #[arg(skip)]
    pub(crate) votes_only: bool,
    #[command(flatten)]
    pub(crate) options: InviteOptions,
    /// The cluster key file
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    pub(crate) keyfile: Option<PathBuf>,
    /// Set by the `invite` that started this one in the background
    #[arg(long, hide = true)]
    pub(crate) detached: bool,
}

/// Where and how long a member waits for a new machine.
#[derive(Args, Clone, Copy, Debug)]
pub(crate) struct InviteOptions {
    /// How long the line is valid: 90s, 30m or 24h, for example
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_valid_for)]
    pub(crate) valid_for: Duration,
    /// The address of this machine that listens; that of the cluster by default
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) address: Option<IpAddr>,
    /// The address that the new machine connects to, if this machine is behind NAT
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) public_address: Option<IpAddr>,
}

/// The longest time for which an invitation is valid.
const VALID_FOR_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

fn parse_valid_for(text: &str) -> Result<Duration, String> {
    let time = text.parse::<SignedDuration>().ok().and_then(|time| Duration::try_from(time).ok());
    time.filter(|time| (Duration::from_secs(1)..=VALID_FOR_MAX).contains(time))
        .ok_or_else(|| "expected a time from 1s to 168h, such as 30m".to_owned())
}

#[derive(Args, Debug)]
pub(crate) struct Accept {
    /// The line that `cman_tool invite` printed on a member; `-` reads it from standard input
    #[arg(value_name = "LINE")]
    pub(crate) line: String,
    /// Only store the configuration and the key
    #[arg(long)]
    pub(crate) no_join: bool,
    /// Replace the configuration of another cluster
    #[arg(long)]
    pub(crate) force: bool,
    /// Whether to wait until this node is together with another one
    #[arg(skip)]
    pub(crate) waits_for_others: bool,
    #[command(flatten)]
    pub(crate) join: JoinOptions,
}

#[derive(Args, Debug)]
pub(crate) struct Status {
    /// Also show information that the classic text does not contain
    #[arg(short, long)]
    pub(crate) long: bool,
    /// Show it again after each event, until interrupted
    #[arg(long)]
    pub(crate) watch: bool,
}

#[derive(Args, Debug)]
pub(crate) struct Top {
    /// Show it once
    #[arg(long)]
    pub(crate) once: bool,
}

#[derive(Args, Debug)]
pub(crate) struct History {
    /// Begin at this time: yesterday, 2h, 3d, 2026-11-22 or "2026-11-22 15:04", for example
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Show only what concerns this node
    #[arg(short, long, value_name = "NODE")]
    pub(crate) node: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct Notify {
    /// The directories with the programs
    #[arg(value_name = "DIR")]
    #[arg(default_values = ["/etc/cluster/notify.d", "/etc/cluster/cman-notify.d"])]
    pub(crate) directory: Vec<PathBuf>,
    /// End a program that takes longer
    #[arg(short, long, value_name = "SECONDS", default_value_t = 30)]
    pub(crate) timeout: u64,
}

#[derive(Args, Debug)]
pub(crate) struct Nodes {
    /// Show the addresses of each node
    #[arg(short, long)]
    pub(crate) addresses: bool,
    /// Show the last fencing of each node
    #[arg(short, long)]
    pub(crate) fence: bool,
    /// Show only this node; can be repeated
    #[arg(short, long, value_name = "NODE")]
    pub(crate) name: Vec<String>,
    /// Show only these fields: id, name, type, addr, votes, exp (expected votes), state
    #[arg(short = 'F', long, value_name = "FIELDS", value_delimiter = ',')]
    pub(crate) format: Vec<NodeField>,
    /// Show them again after each event, until interrupted
    #[arg(long)]
    pub(crate) watch: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum NodeField {
    Id,
    Name,
    Type,
    Addr,
    Votes,
    Exp,
    State,
}

#[derive(Args, Debug)]
pub(crate) struct Wait {
    /// Wait until this node has quorum, and all lost nodes are fenced
    #[arg(long)]
    pub(crate) fenced: bool,
    /// Wait until this node has quorum
    #[arg(short, long)]
    pub(crate) quorum: bool,
    /// Give up after this time; 0 is no limit
    #[arg(short, long, value_name = "SECONDS")]
    pub(crate) timeout: Option<u64>,
    /// Whether to wait for a daemon although nothing shows that one is starting
    #[arg(skip)]
    pub(crate) expects_daemon: bool,
    /// Accepted for compatibility: this verb always waits
    #[arg(short, long, hide = true)]
    pub(crate) wait: bool,
}

#[derive(Args, Debug)]
pub(crate) struct Votes {
    /// The number of votes
    #[arg(short, long, value_name = "VOTES")]
    pub(crate) votes: u32,
    /// Name or id of the node; this node by default
    #[arg(short, long, value_name = "NODE")]
    pub(crate) name: Vec<String>,
}

#[derive(Subcommand, Debug)]
pub(crate) enum KeyCommand {
    /// Create a new key, and let all members switch to it
    Rotate(RotateKey),
}

#[derive(Args, Debug)]
pub(crate) struct RotateKey {
    /// The key file of the daemon, if the configuration does not name it
    #[arg(short, long, value_name = "FILE", env = "CMAN_KEYFILE", hide_env_values = true)]
    pub(crate) keyfile: Option<PathBuf>,
    /// Only if the present key is older
    #[arg(long, value_name = "DAYS")]
    pub(crate) older_than: Option<u32>,
}

#[derive(Args, Debug)]
pub(crate) struct Report {
    /// The archive to create; by default in the current directory, named after the node and the
    /// time
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// The configuration file, if no running daemon knows its path
    #[arg(long, value_name = "FILE", env = CONFIG_ENV, hide_env_values = true)]
    #[arg(default_value = CONFIG_FILE)]
    pub(crate) config: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    const MANUAL: &str = include_str!("../../../../docs/manual/cman_tool.8.md");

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
            let names_verb = |row: &&str| {
                row.split('|').nth(1).is_some_and(|cell| cell.contains(&format!("`{name}`")))
            };
            let row = chapter("## VERBS").lines().find(names_verb).expect(name);
            let more = if name == "join" { chapter("## OPTIONS OF JOIN") } else { "" };
            assert_options(name, verb, &format!("{row}{more}"));
        }
    }

    #[test]
    fn every_shell_learns_every_verb() {
        for shell in Shell::value_variants() {
            let script =
                String::from_utf8(cman_cli::arguments::completions::<Cli>(*shell)).unwrap();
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
