//! Translates each verb of `cman_tool` into a call of the command that implements it. The program
//! `cman` uses the same commands, often under other names.

use super::{
    cli::{self, Cli, JoinOptions, KeyCommand, LeaveHow, Verb},
    nodes,
};
use crate::{
    cluster::{
        commands::{
            debug, follow, groups, invite, join, key, keygen, kill, links, log, metrics, node_show,
            report, start, status, stop, version, voting, wait, why,
        },
        options::{DaemonFiles, Goal, Invite, Join, Report, Selection, Start, Stop, Wait},
        render::metrics::Format,
    },
    daemons::notify,
    ui::{Common, output},
};
use cman_tool_support::{Failure, arguments};
use std::time::Duration;

pub(super) fn run(common: &Common, verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Accept(cli::Accept { line, no_join, force, join }) => {
            join::run(common, &Join { line, no_start: no_join, force, start: join.into() })
        }
        Verb::Check => status::check(common),
        Verb::Completions { shell } => output::text(&arguments::completions::<Cli>(shell)),
        Verb::Debug { debug } => debug::run(common, debug),
        Verb::Events => follow::events(common),
        Verb::Expected { expected } => voting::expected(common, expected),
        Verb::History(cli::History { since, node }) => log::run(common, &Selection { since, node }),
        Verb::Invite(cli::Invite { node, options, keyfile }) => {
            invite::run(common, &Invite { node, votes_only: false, options, keyfile })
        }
        Verb::Join(args) => start::run(common, &start_options(*args)?),
        Verb::Key(KeyCommand::Rotate(args)) => key::rotate(common, &args),
        Verb::Keygen { keyfile } => keygen::run(common, &keyfile),
        Verb::Kill { name } => kill::run(common, &name),
        Verb::Leave(cli::Leave { how, wait, timeout }) => {
            let remove = how.contains(&LeaveHow::Remove);
            let force = how.contains(&LeaveHow::Force);
            stop::run(common, &Stop { remove, force, wait, timeout: seconds(timeout) })
        }
        Verb::Links => links::run(common),
        Verb::Metrics { http } => metrics::run(common, Format::OpenMetrics, http),
        Verb::Nodes(args) => follow::watch(common, args.watch, || nodes::show(common, &args)),
        Verb::Notify(args) => notify::run(common, &args),
        // The overview is what `cman status` shows. The verb `status` is `cman node show`.
        Verb::Overview(_) | Verb::Top(cli::Top { once: true }) => status::run(common),
        Verb::Report(cli::Report { output, recorder, config }) => {
            report::run(common, &Report { output, recorder, config })
        }
        // The original tool called the process groups services.
        Verb::Services => groups::run(common),
        Verb::Status(args) => {
            follow::watch(common, args.watch, || node_show::run(common, args.long))
        }
        Verb::Top(_) => status::watch(common),
        Verb::Version { reload } => version::run(common, reload),
        Verb::Votes(args) if args.name.len() > 1 => Err(Failure::new(
            "Votes are given to one node at a time.",
            "Run `cman_tool votes` once for each node.",
        )),
        Verb::Votes(args) => {
            voting::votes(common, args.name.first().map(String::as_str), args.votes)
        }
        Verb::Wait(args) => {
            let goal = Goal::of_wait(args.quorum, args.fenced);
            let timeout = seconds(args.timeout);
            wait::run(common, &Wait { goal, timeout, expects_daemon: false })
        }
        Verb::Why { node } => why::run(common, Some(&node)),
    }
}

fn seconds(timeout: Option<u64>) -> Option<Duration> {
    timeout.map(Duration::from_secs)
}

impl From<JoinOptions> for Start {
    fn from(options: JoinOptions) -> Self {
        let JoinOptions { wait, quorum, timeout, config, state_dir, keyfile } = options;
        let files = DaemonFiles { config, state_dir, keyfile };
        Self { files, goal: Goal::of(wait, quorum), timeout: seconds(timeout), ..Self::default() }
    }
}

/// `cman_tool join` starts the daemon, so it corresponds to `cman start`.
fn start_options(args: cli::Join) -> Result<Start, Failure> {
    let cli::Join { options, mut name, force_clean, overrides } = args;
    overrides.check()?;
    refuse_second_name(&name)?;
    let overrides = overrides.daemon_options();
    Ok(Start { name: name.pop(), force_clean, overrides, ..options.into() })
}

/// The original tool took each further `-n` as the node's name on another network. That is not
/// supported, so the command fails instead of ignoring the name.
fn refuse_second_name(names: &[String]) -> Result<(), Failure> {
    if names.len() <= 1 {
        return Ok(());
    }
    Err(Failure::new(
        "A node has one name, and uses one network.",
        "Give -n once, with the name that cluster.conf has for this node.",
    ))
}
