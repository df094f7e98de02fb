//! The program `ccs_tool`.

use super::answer::Answer;
use super::cli::{Cli, Command};
use super::{
    change, check, cli, compare, convert, create, edit, explain, listing, query, validate,
};
use cman_cli::{FAILED, Failure, arguments};
use cman_submit::Cluster;
use serde_json::json;
use std::{ffi::OsString, path::Path, process::ExitCode};

/// The name of this tool in the daemon's log.
const PROGRAM: &str = "ccs_tool";

pub(crate) fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    ExitCode::from(run(&args).unwrap_or_else(|failure| {
        if !failure.is_silent() {
            report(&failure, arguments::requests_json(&args));
        }
        failure.status
    }))
}

/// Does what the command line asks for, and returns the exit status.
fn run(args: &[OsString]) -> Result<u8, Failure> {
    // This program is installed under two names.
    if args.first().is_some_and(|program| Path::new(program).ends_with(validate::NAME)) {
        return match arguments::read(args) {
            Ok(options) => validate::run(&options)?.print(false),
            Err(error) => usage(&error, validate::WRONG_USAGE),
        };
    }
    match arguments::read(args) {
        Ok(Cli { command, run_dir, json }) => {
            let cluster = Cluster::new(run_dir, cli::configuration(), PROGRAM);
            execute(&command, &cluster, json)?.print(json)
        }
        Err(error) => usage(&error, FAILED),
    }
}

fn execute(command: &Command, cluster: &Cluster, json: bool) -> Result<Answer, Failure> {
    match command {
        Command::Check { file } => check::run(file),
        Command::Create(args) => create::run(args),
        Command::Addnode(args) => change::add_node(cluster, args),
        Command::Delnode { force, node } => change::remove_node(cluster, node, *force),
        Command::Addnodeids(args) => change::run(cluster, &args.files, |file| {
            cman_edit::add_node_ids(file, args.nodeid, args.multicast)
        }),
        Command::Lsnode(args) => listing::nodes(cluster, args),
        Command::Addfence(args) => change::run(cluster, &args.files, |file| {
            cman_edit::add_fence_device(file, &args.name, &args.agent, &args.options)
        }),
        Command::Delfence(args) => change::run(cluster, &args.files, |file| {
            cman_edit::remove_fence_device(file, &args.name)
        }),
        Command::Lsfence(args) => listing::fence_devices(cluster, args),
        Command::Edit { files } => edit::edit(cluster, files),
        Command::Update { file } => edit::update(cluster, file),
        Command::Diff(args) => compare::run(cluster, args),
        Command::Query(args) => query::run(cluster, args),
        Command::Convert(args) => convert::run(cluster, args),
        Command::Explain(args) => explain::run(cluster, args, json),
        Command::Completions { shell } => Ok(Answer::text(arguments::completions::<Cli>(*shell))),
    }
}

/// Help and version are results; everything else is wrong usage.
fn usage(error: &clap::Error, status: u8) -> Result<u8, Failure> {
    let help = arguments::usage(error).map_err(|wrong| Failure { status, ..Failure::of(wrong) })?;
    Answer::text(help).print(false)
}

/// Reports a failure: as JSON on standard output, else on standard error.
fn report(failure: &Failure, json: bool) {
    if json {
        // If even this cannot be written, the exit status has to do.
        let _lost = cman_cli::print(format!("{}\n", json!({ "error": failure.to_string() })));
    } else {
        cman_cli::message(&format!("ccs_tool: {failure}"));
    }
}
