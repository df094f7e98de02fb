//! The standard interface of a fence agent, as Pacemaker and `dlm_controld` call it. The programs
//! `fence_node` and `fence_cman` both implement it.
//!
//! A caller passes the options either as arguments, or as `name=value` lines on standard input. It
//! can also ask for an XML description of the agent, which is called its metadata.

use crate::Failure;
use clap::{CommandFactory, FromArgMatches, Parser, ValueEnum};
use std::{
    ffi::OsString,
    io::{self, Read},
    path::PathBuf,
};

/// The exit status of the action `status` for a node that is off.
pub const IS_OFF: u8 = 2;
/// `fence_node` sets this environment variable for the agents that it runs, if the node was absent
/// from the cluster when the decision to fence it was made.
pub const ONLY_ABSENT_ENV: &str = "CMAN_FENCE_ONLY_ABSENT";

const INPUT_BYTES_MAX: u64 = 64 << 10;
/// The names of the options in which callers pass the node, the most specific first.
const NODE_OPTIONS: [&str; 4] = ["node", "nodename", "plug", "port"];

/// What a caller wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Action {
    /// Fence the node; `reboot` is the same
    #[value(alias = "reboot")]
    Off,
    /// Give the node access again
    On,
    /// Exit with 0 if the node may run, with 2 if it is off
    Status,
    /// Check that this agent can work
    Monitor,
    /// Check the options
    ValidateAll,
    /// Print the nodes that this agent can fence
    List,
    /// Print the description of this agent
    #[value(alias = "meta-data")]
    Metadata,
}

/// A fence agent. Without arguments it reads its options from standard input, as name=value.
#[derive(Parser, PartialEq, Eq, Debug)]
#[command(version, args_override_self = true)]
pub struct Options {
    /// What to do
    #[arg(short = 'o', long, alias = "option", default_value = "off", ignore_case = true)]
    pub action: Action,
    /// Name or id of the node
    #[arg(short = 'n', long = "plug", short_alias = 'N', aliases = ["node", "nodename", "port"])]
    pub node: Option<String>,
    /// Give up after this time
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub timeout: Option<u64>,
    /// The configuration, instead of the one in force
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The directory with the daemon's sockets
    #[arg(long, alias = "run_dir", value_name = "DIR")]
    pub run_dir: Option<PathBuf>,
}

impl Options {
    /// Reads the arguments, or standard input if there are none.
    ///
    /// # Errors
    /// An argument is unknown or asks for help, or a value is wrong.
    pub fn read(program: &'static str, arguments: &[OsString]) -> Result<Self, clap::Error> {
        if !arguments.is_empty() {
            return Self::of_arguments(program, arguments.iter().cloned());
        }
        let mut input = Vec::new();
        io::stdin().lock().take(INPUT_BYTES_MAX).read_to_end(&mut input)?;
        Self::of_lines(program, &String::from_utf8_lossy(&input))
    }

    fn of_arguments(
        program: &'static str,
        arguments: impl Iterator<Item = OsString>,
    ) -> Result<Self, clap::Error> {
        let command = Self::command().name(program).no_binary_name(true);
        Self::from_arg_matches(&command.try_get_matches_from(arguments)?)
    }

    /// Parses `name=value` lines by translating them into arguments. Unknown names are skipped,
    /// because callers add lines that are not meant for this agent, such as `fail_time`.
    fn of_lines(program: &'static str, input: &str) -> Result<Self, clap::Error> {
        // As in other agents, the last value of an option counts. An empty value counts as none.
        let argument_for = |name: &&str| {
            let mut options = input.lines().rev().filter_map(|line| line.split_once('='));
            let (_, value) = options.find(|(found, _)| found.trim().eq_ignore_ascii_case(name))?;
            let value = value.trim();
            (!value.is_empty()).then(|| format!("--{name}={value}").into())
        };

        // Each group has the synonyms for one option. The first synonym that has a value is used.
        let groups =
            [&NODE_OPTIONS[..], &["action", "option"], &["timeout"], &["config"], &["run_dir"]];
        let arguments = groups.into_iter().filter_map(|names| names.iter().find_map(argument_for));
        Self::of_arguments(program, arguments)
    }

    /// The node to act on. Fails if the caller has named none.
    pub fn node(&self) -> Result<&str, Failure> {
        let sentence =
            "No node is named: not as an argument, and not by `node=` on standard input.";
        self.node.as_deref().ok_or_else(|| Failure::new(sentence, "`--help` shows all options."))
    }
}

/// What the metadata of an agent says.
#[derive(Clone, Copy, Debug)]
pub struct Metadata {
    /// The program.
    pub name: &'static str,
    /// What it does, in a line.
    pub purpose: &'static str,
    /// The default of `timeout`.
    pub timeout_seconds: u64,
    /// Whether Pacemaker has to run the action `on` on each node before it uses the node.
    pub unfences: bool,
}

impl Metadata {
    /// The answer to the action `metadata`.
    #[must_use]
    pub fn to_xml(self) -> String {
        let Self { name, purpose, timeout_seconds, unfences } = self;
        let parameter = |name, getopt, default: &str, text| {
            format!(
                "<parameter name=\"{name}\" required=\"0\"><getopt mixed=\"{getopt}\"/>\
                 <content type=\"string\"{default}/><shortdesc lang=\"en\">{text}</shortdesc>\
                 </parameter>\n"
            )
        };

        let timeout = format!(" default=\"{timeout_seconds}\"");
        let parameters = [
            parameter("action", "-o, --action=[action]", " default=\"off\"", "Fencing action"),
            parameter("port", "-n, --plug=[node]", "", "Name or id of the node"),
            parameter("nodename", "-N, --nodename=[node]", "", "The same"),
            parameter("timeout", "--timeout=[seconds]", &timeout, "Time for each device"),
        ];

        let actions = ["off", "reboot", "status", "monitor", "list", "metadata", "validate-all"];
        format!(
            "<?xml version=\"1.0\"?>\n<resource-agent name=\"{name}\" shortdesc=\"{purpose}\">\n\
             <longdesc>{purpose}</longdesc>\n<parameters>\n{}</parameters>\n<actions>\n\
             <action name=\"on\" on_target=\"1\" automatic=\"{}\"/>\n{}</actions>\n\
             </resource-agent>\n",
            parameters.concat(),
            u8::from(unfences),
            actions.map(|action| format!("<action name=\"{action}\"/>\n")).concat(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(line: &str) -> Option<(Action, String)> {
        let options = Options::of_arguments("agent", line.split(' ').map(OsString::from)).ok()?;
        Some((options.action, options.node?))
    }

    #[test]
    fn arguments_are_understood_or_refused() {
        for line in ["-o status -n n3", "--action status -N n3", "--action=Status --plug=n3"] {
            assert_eq!(arguments(line), Some((Action::Status, "n3".to_owned())), "{line}");
        }
        for line in ["-n n2 --help", "-n n2 status", "-n n2 --acton=status", "-n n2 -o"] {
            assert_eq!(arguments(line), None, "{line}");
        }
    }

    #[test]
    fn the_lines_of_dlm_controld_and_pacemaker_are_understood() {
        let read = |input| Options::of_lines("agent", input);
        let options = read("timeout=90\nnode=3\nfail_time=1766286000\n").unwrap();
        assert_eq!((options.node(), options.timeout), (Ok("3"), Some(90)));

        let options = read("action=on\nport=n2\r\nnodename = n3\naction=Reboot").unwrap();
        assert_eq!((options.node(), options.action), (Ok("n3"), Action::Off));

        for input in ["node=3\naction=diag", "node=3\noption=enable", "node=3\ntimeout=x"] {
            assert!(read(input).is_err(), "{input}");
        }

        for input in ["", "\n", "node=\n", "#node=3\n", "fail_time=1\n"] {
            assert!(read(input).unwrap().node().is_err(), "{input}");
        }
    }
}
