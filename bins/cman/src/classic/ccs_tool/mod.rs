//! The program `ccs_tool`, which edits `cluster.conf` with the command line of the original tool.
//! It translates that command line into the commands of [`crate::config`].

mod cli;
mod listing;
mod validate;

use crate::{
    config::{change, check, compare, convert, create, edit, explain, options::Create, query},
    submit::Cluster,
    ui::{Answer, Dialect, output},
};
use cli::{AddNode, Cli, Command};
use cman_edit::{FenceUse, NewNode};
use cman_tool_support::{FAILED, Failure, arguments};
use serde_json::Value;
use std::{ffi::OsString, path::Path, process::ExitCode};

/// The name of this tool in the daemon's log.
const PROGRAM: &str = "ccs_tool";

pub(crate) fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    let Err(failure) = run(&args).map_err(Failure::into_classic) else { return ExitCode::SUCCESS };
    // This tool's JSON has no separate advice, so the advice becomes part of the error text.
    if arguments::requests_json(&args) {
        let as_json = true;
        output::failure(&Failure::new(failure.to_string(), ""), as_json);
    } else if !failure.is_silent() {
        output::message(&format!("{PROGRAM}: {failure}"));
    }
    failure.status.into()
}

/// The argument of [`Answer::print`] for answers that have no JSON form.
const AS_TEXT: bool = false;

fn run(args: &[OsString]) -> Result<(), Failure> {
    // This program is also installed as `ccs_config_validate`, which has its own options.
    if args.first().is_some_and(|program| Path::new(program).ends_with(validate::NAME)) {
        return match arguments::read(args) {
            Ok(options) => validate::run(&options)?.print(AS_TEXT),
            Err(error) => usage(&error, validate::WRONG_USAGE),
        };
    }
    match arguments::read(args) {
        Ok(Cli { command, run_dir, json }) => {
            let cluster = Cluster::new(run_dir, cli::configuration(), PROGRAM);
            omit_changed_if_true(execute(command, &cluster, json)?).print(json)
        }
        Err(error) => usage(&error, FAILED),
    }
}

fn execute(command: Command, cluster: &Cluster, json: bool) -> Result<Answer, Failure> {
    match command {
        Command::Check { file } => check::run(&file),
        Command::Create(cli::Create { name, nodes, two_node, file }) => {
            let votes_only = Vec::new();
            create::run(&Create { name, nodes, two_node, votes_only, tolerance: None, file })
        }
        Command::Addnode(args) => add_node(cluster, args),
        Command::Delnode { force, node } => {
            change::remove_node(cluster, &node.files.into(), &node.name, force)
        }
        Command::Addnodeids(args) => change::run(cluster, &args.files.into(), |file| {
            cman_edit::add_node_ids(file, args.nodeid, args.multicast)
        }),
        Command::Lsnode(args) => listing::nodes(cluster, &args),
        Command::Addfence(args) => change::run(cluster, &args.files.into(), |file| {
            cman_edit::add_fence_device(file, &args.name, &args.agent, &args.options)
        }),
        Command::Delfence(args) => change::run(cluster, &args.files.into(), |file| {
            cman_edit::remove_fence_device(file, &args.name)
        }),
        Command::Lsfence(args) => listing::fence_devices(cluster, &args),
        // The closures would confirm a dangerous change, and try out changed services. This tool
        // does neither.
        Command::Edit { files } => edit::edit(cluster, &files.into(), |_| Ok(()), |_, _| Ok(())),
        Command::Update { file } => edit::update(cluster, &file),
        Command::Diff(args) => compare::run(cluster, &args),
        Command::Query(args) => query::run(cluster, args.input.file.as_deref(), &args.expressions),
        Command::Convert(args) => {
            convert::run(cluster, args.file.as_deref(), args.output.as_deref())
        }
        Command::Explain(args) => explain::run(cluster, &args, json, Dialect::Classic),
        Command::Completions { shell } => Ok(Answer::text(arguments::completions::<Cli>(shell))),
    }
}

fn add_node(cluster: &Cluster, args: AddNode) -> Result<Answer, Failure> {
    let fence = args.fence.as_ref().map(|device| FenceUse { device, options: &args.options });
    let node = NewNode {
        name: &args.name,
        address: None,
        id: args.nodeid,
        votes: args.votes,
        votes_only: args.votes_only,
        altname: args.altname.as_deref(),
        fence,
    };
    change::run(cluster, &args.files.into(), |file| cman_edit::add_node(file, &node))
}

/// Removes `"changed": true` from the JSON, so that the key appears only as `"changed": false`.
/// Scripts for this tool may test only for the presence of the key, and conclude that nothing was
/// changed.
fn omit_changed_if_true(mut answer: Answer) -> Answer {
    if let Some(Value::Object(fields)) = &mut answer.json {
        fields.retain(|key, value| key != "changed" || value == false);
    }
    answer
}

/// Clap reports `--help` and `--version` as errors too. Prints their text as a normal result, and
/// fails with `status` for a real usage error.
fn usage(error: &clap::Error, status: u8) -> Result<(), Failure> {
    let help = arguments::usage(error).map_err(|wrong| Failure { status, ..Failure::of(wrong) })?;
    Answer::text(help).print(AS_TEXT)
}
