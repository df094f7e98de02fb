//! The command line of `cman`. This module parses the arguments, asks for confirmation before
//! dangerous steps, and calls the code that implements each command. A *verb* is a subcommand, such
//! as `status` in `cman status`.
//!
//! | module | content |
//! |---|---|
//! | [`cli`], [`help`] | the top level, and its help |
//! | [`guesses`] | hints for commands that do not exist |
//! | [`setup`] | `init`, `join`, `invite`, `start`, `stop`, `backup`, `restore` and `reset` |
//! | [`service`], [`node`], [`configuration`], [`fence`], [`lock`] | their subcommands |
//! | [`witness`], [`maintenance`], [`alert`] | their subcommands |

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
            let result =
                run(&global, verb).map_err(|failure| setup::improve_advice(&global, failure));
            (global.common.json, result)
        }
        Err(error) => (arguments::requests_json(&args), usage(&error, &args)),
    };

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output::failure(&failure, json);
            failure.status.into()
        }
    }
}

/// Handles a command line that clap did not turn into a command. For `--help` and `--version`, the
/// text goes to standard output. Everything else is wrong usage, and fails.
fn usage(error: &clap::Error, args: &[OsString]) -> Result<(), Failure> {
    match arguments::usage(error) {
        Ok(help) => output::text(&help),
        Err(help) if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            output::message(&help);
            Err(Failure::silent(FAILED))
        }
        Err(text) => {
            // The first paragraph of clap's message is the error, and the rest is advice.
            let (sentence, advice) = text.split_once("\n\n").unwrap_or((&text, ""));
            Err(Failure::new(sentence, guesses::hint(args, error).unwrap_or(advice)))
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
        Verb::Metrics { http } => {
            let format = if http { Format::OpenMetrics } else { Format::Prometheus };
            metrics::run(common, format, http)
        }
        Verb::Notify(args) => notify::run(common, &args),
        Verb::Service(verb) => verb.run(global),
        Verb::Run(args) => args.run(common),
        Verb::Lock(verb) => verb.run(global),
        Verb::Node(verb) => verb.run(global),
        Verb::Maintenance(verb) => verb.run(global),
        Verb::Config(verb) => verb.run(global),
        Verb::Fence(verb) => verb.run(global),
        Verb::Witness(verb) => verb.run(global),
        Verb::Quorum(QuorumVerb::Expect { votes }) => set_expected_votes(global, votes),
        Verb::Quorum(QuorumVerb::Votes { node, votes }) => {
            voting::votes(common, Some(&node), votes)
        }
        Verb::Key(KeyVerb::Create { keyfile }) => keygen::run(common, &keyfile),
        Verb::Key(KeyVerb::Rotate(args)) => key::rotate(common, &args),
        Verb::Report { output, recorder } => {
            report::run(common, &Report { output, recorder, config: global.file() })
        }
        Verb::Debug { parts } => {
            // Each part stands for some bits of the daemon's debug mask.
            debug::run(common, parts.iter().fold(0, |mask, part| mask | *part as u32))
        }
        Verb::Version => version::releases(common),
        Verb::Completions { shell } => output::text(&arguments::completions::<Cli>(shell)),
    }
}

/// Runs `cman quorum expect`. Lowering the expected votes can give this node quorum, although the
/// absent nodes may be running with a quorum of their own. So the operator must confirm that they
/// are off.
fn set_expected_votes(global: &Global, votes: u32) -> Result<(), Failure> {
    let mut daemon = global.common.connect_admin()?;
    let own_node = daemon.status()?.node;
    let absent = wait::missing(&mut daemon, own_node);

    // If all nodes are present, there is no danger: quorum still needs a majority of their votes,
    // however few are expected.
    if !absent.is_empty() {
        // The witness is a tie-breaker on shared storage, which acts as the quorum device.
        let has_witness = daemon.quorum_device()?.is_some_and(|device| device.name == DEVICE_NAME);
        let witness_warning = if has_witness {
            " Until the witness has recorded this, a node that boots may get quorum by itself. \
             `cman node confirm-off` is safer."
        } else {
            ""
        };
        global.confirm(&format!(
            "Continue only if these nodes are powered off: {}. If one of them is still running, \
             both sides may run services and corrupt shared data.{witness_warning}",
            absent.join(", ")
        ))?;
    }
    voting::expected(&global.common, votes)
}

impl Global {
    /// Asks before a dangerous step, unless `--yes` was given.
    fn confirm(&self, danger: &str) -> Result<(), Failure> {
        if self.yes { Ok(()) } else { terminal::confirm(danger) }
    }

    /// Asks before a step that interrupts a service. `outage` returns the warning, or `None` if
    /// none is needed. Unlike [`Self::confirm`], this lets the step proceed if there is no
    /// terminal, because scripts run these commands without `--yes`.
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

    /// Returns the handle for reading and changing the cluster's configuration. Its file is the one
    /// that `--config` names, or else the one that the daemon uses, or else the usual one.
    fn cluster(&self) -> Cluster {
        let file_of_daemon = || Some(self.common.connect().ok()?.status().ok()?.daemon.config_file);
        let file = self.config.clone().or_else(|| file_of_daemon().map(PathBuf::from));
        let file = file.unwrap_or_else(|| self.file());
        Cluster::new(self.common.run_dir.clone(), file, output::program())
    }

    /// Prints the result of a command, which includes its exit status.
    fn print(&self, answer: Answer) -> Result<(), Failure> {
        answer.print(self.common.json)
    }
}
