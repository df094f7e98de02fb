//! The command line of `cman`. It translates words into calls of the commands, and asks before
//! dangerous ones.
//!
//! | module | content |
//! |---|---|
//! | [`cli`], [`help`] | the top level, and its help |
//! | [`guesses`] | hints for commands that do not exist |
//! | [`setup`] | `init`, `join`, `invite`, `start`, `stop`, `backup`, `restore` and `reset` |
//! | [`service`], [`node`], [`configuration`], [`fence`], [`lock`] | the commands below these words |
//! | [`witness`], [`maintenance`], [`alert`] | the commands below these words |

mod alert;
mod cli;
mod configuration;
mod fence;
mod guesses;
mod help;
mod lock;
mod maintenance;
mod node;
mod service;
mod service_addresses;
mod service_options;
mod service_steps;
mod setup;
mod witness;

use crate::{
    cluster::{
        commands::{
            debug, groups, key, keygen, links, log, metrics, report, status, version, voting, wait,
            why,
        },
        options::{Goal, Report, Selection, Wait},
        render::metrics::Format,
    },
    daemons::notify,
    submit::Cluster,
    ui::{Answer, output, terminal},
};
use clap::error::ErrorKind;
use cli::{Cli, Global, KeyVerb, QuorumVerb, Verb};
use cman_config::CONFIG_FILE;
use cman_tool_support::{FAILED, Failure, arguments};
use cman_types::witness::DEVICE_NAME;
use std::{ffi::OsString, path::PathBuf, process::ExitCode};

pub(crate) fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    let (json, result) = match arguments::read::<Cli>(&args) {
        Ok(Cli { global, verb }) => {
            (global.common.json, run(&global, verb).map_err(|it| setup::advise(&global, it)))
        }
        Err(error) => (arguments::requests_json(&args), usage(&error, &args)),
    };
    result.map_or_else(
        |failure| {
            output::failure(&failure, json);
            failure.status.into()
        },
        |()| ExitCode::SUCCESS,
    )
}

/// Help and version go to standard output; everything else is wrong usage.
fn usage(error: &clap::Error, args: &[OsString]) -> Result<(), Failure> {
    match arguments::usage(error) {
        Ok(help) => output::text(&help),
        Err(help) if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            output::message(&help);
            Err(Failure::silent(FAILED))
        }
        Err(text) => {
            let (sentence, advice) = text.split_once("\n\n").unwrap_or((&text, ""));
            Err(Failure::new(sentence, guesses::hint(args, error.kind()).unwrap_or(advice)))
        }
    }
}

fn run(global: &Global, verb: Verb) -> Result<(), Failure> {
    let common = &global.common;
    match verb {
        Verb::Init(args) => args.run(global),
        Verb::Join(args) => args.run(global),
        Verb::Invite(args) => args.run(global),
        Verb::Start(args) => args.run(global),
        Verb::Stop(args) => args.run(global),
        Verb::Backup(args) => args.run(global),
        Verb::Restore(args) => args.run(global),
        Verb::Reset(args) => args.run(global),
        Verb::Status { watch: true } => status::watch(common),
        Verb::Status { watch: false } => status::run(common),
        Verb::Check => status::check(common),
        Verb::Why { node } => why::run(common, node.as_deref()),
        Verb::Log { follow: true, since, node } => log::follow(common, &Selection { since, node }),
        Verb::Log { since, node, .. } => log::run(common, &Selection { since, node }),
        Verb::Alert(verb) => verb.run(global),
        Verb::Links => links::run(common),
        Verb::Groups => groups::run(common),
        Verb::Wait { quorum, fenced, timeout } => wait::run(
            common,
            &Wait { goal: Goal::of_wait(quorum, fenced), timeout, expects_daemon: true },
        ),
        Verb::Metrics { http: true } => metrics::run(common, Format::OpenMetrics, true),
        Verb::Metrics { http: false } => metrics::run(common, Format::Prometheus, false),
        Verb::Notify(args) => notify::run(common, &args),
        Verb::Service(verb) => verb.run(global),
        Verb::Run(args) => args.run(common, || global.cluster()),
        Verb::Lock(verb) => verb.run(global),
        Verb::Node(verb) => verb.run(global),
        Verb::Maintenance(verb) => verb.run(global),
        Verb::Config(verb) => verb.run(global),
        Verb::Fence(verb) => verb.run(global),
        Verb::Witness(verb) => verb.run(global),
        Verb::Quorum(QuorumVerb::Expect { votes }) => expect(global, votes),
        Verb::Quorum(QuorumVerb::Votes { node, votes }) => {
            voting::votes(common, Some(&node), votes)
        }
        Verb::Key(KeyVerb::Create { keyfile }) => keygen::run(common, &keyfile),
        Verb::Key(KeyVerb::Rotate(args)) => key::rotate(common, &args),
        Verb::Report { output } => report::run(common, &Report { output, config: global.file() }),
        Verb::Debug { parts } => {
            debug::run(common, parts.iter().fold(0, |mask, part| mask | *part as u32))
        }
        Verb::Version => version::releases(common),
        Verb::Completions { shell } => output::text(&arguments::completions::<Cli>(shell)),
    }
}

fn expect(global: &Global, votes: u32) -> Result<(), Failure> {
    let mut daemon = global.common.connect_admin()?;
    let own = daemon.status()?.node;
    let absent = wait::missing(&mut daemon, own);
    // With all nodes present, quorum stays a majority of their votes.
    if !absent.is_empty() {
        let has_witness = daemon.quorum_device()?.is_some_and(|it| it.name == DEVICE_NAME);
        let of_witness = " Until the witness has recorded this, a node that boots may get quorum \
                          by itself. `cman node confirm-off` is safer.";
        let of_witness = if has_witness { of_witness } else { "" };
        global.confirm(&format!(
            "Continue only if these nodes are powered off: {}. If one of them is still running, \
             both sides may run services and corrupt shared data.{of_witness}",
            absent.join(", ")
        ))?;
    }
    voting::expected(&global.common, votes)
}

impl Global {
    /// Asks before a dangerous step, unless the command line has the answer.
    fn confirm(&self, danger: &str) -> Result<(), Failure> {
        if self.yes { Ok(()) } else { terminal::confirm(danger) }
    }

    /// Asks before a service is stopped, but only at a terminal: scripts for earlier releases run
    /// these commands without `--yes`.
    fn confirm_outage(&self, outage: impl FnOnce() -> Option<String>) -> Result<(), Failure> {
        if self.yes || !terminal::is_interactive() {
            return Ok(());
        }
        outage().map_or(Ok(()), |outage| terminal::confirm(&outage))
    }

    /// The configuration file that the command line names, or the usual one.
    fn file(&self) -> PathBuf {
        self.config.clone().unwrap_or_else(|| CONFIG_FILE.into())
    }

    /// The cluster of this node. By default its file is the one that the daemon uses.
    fn cluster(&self) -> Cluster {
        let of_daemon = || Some(self.common.connect().ok()?.status().ok()?.daemon.config_file);
        let file = self.config.clone().or_else(|| of_daemon().map(PathBuf::from));
        let file = file.unwrap_or_else(|| self.file());
        Cluster::new(self.common.run_dir.clone(), file, output::program())
    }

    /// Prints the result of a command, which includes its exit status.
    fn print(&self, answer: Answer) -> Result<(), Failure> {
        answer.print(self.common.json)
    }
}
