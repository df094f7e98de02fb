//! The program `fence_node`, which fences a node with the devices in `cluster.conf`.
//!
//! An operator calls it with a normal command line. Pacemaker and `dlm_controld` call it as a
//! *fence agent*, with the options that all such agents have. As an agent, it starts itself once
//! more as a helper process, which is described in [`afterwards`].

mod afterwards;
mod agent_options;
mod cli;

use crate::{
    daemons::fence_service,
    fencing::{pacemaker, perform, record::Fencing, report::Report},
    ui::{messages::Messages, output},
};
use agent_options::Call;
use cli::Cli;
use cman_client::Connection;
use cman_tool_support::{
    FAILED, Failure, arguments, background_log,
    fence_agent::{Action, IS_OFF, Options},
};
use std::{ffi::OsString, os::unix::process::parent_id, process::ExitCode};

pub(crate) fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    // If this process is the helper, this does all of its work.
    if afterwards::run(&args) {
        return ExitCode::SUCCESS;
    }

    let result = dispatch(&args).unwrap_or_else(|error| usage(&error));
    background_log::flush();
    let Err(failure) = result.map_err(Failure::into_classic) else { return ExitCode::SUCCESS };
    output::failure(&failure, arguments::requests_json(&args));
    failure.status.into()
}

/// The outer error means that the arguments could not be parsed. The inner result is that of the
/// command.
fn dispatch(args: &[OsString]) -> Result<Result<(), Failure>, clap::Error> {
    let (program, rest) = args.split_at(args.len().min(1));
    if agent_options::is_agent(rest) {
        let caller = parent_id();
        let log = Messages { print: false, log: true };
        let options =
            Options::read("fence_node", rest).inspect_err(|error| log.write(&error.to_string()))?;
        // Parsing only the program's name yields the defaults of all options.
        return Ok(run_as_agent(&options, arguments::read(program)?, caller));
    }

    Ok(match arguments::read(args)? {
        Cli { completions: Some(shell), .. } => output::text(&arguments::completions::<Cli>(shell)),
        cli @ Cli { automatic: true, .. } => fence_service::run(&cli.into()),
        cli @ Cli { pacemaker: true, .. } => {
            pacemaker::command(&cli.into()).and_then(|text| output::text(&text))
        }
        cli => perform::run(&cli.into()),
    })
}

/// `caller` is the process id of the program that has started this agent.
fn run_as_agent(options: &Options, defaults: Cli, caller: u32) -> Result<(), Failure> {
    let messages = Messages { print: true, log: true };
    let report = match agent_options::call(options, defaults) {
        Ok(Call::Answered(text)) => return output::text(&text),
        Ok(Call::Node(request)) => perform::report(&request, Some(caller), &messages),
        Err(failure) => Err(failure),
    };
    // An error is logged here, so the failures that are returned below only set the exit status.
    let report = report.map_err(|failure| messages.write(&failure.into_classic().to_string())).ok();

    // By the convention for fence agents, a special exit status says that the node is off.
    if options.action == Action::Status && report.as_ref().is_some_and(Report::is_off) {
        return Err(Failure::silent(IS_OFF));
    }

    let has_failed = report.as_ref().is_none_or(Report::has_failed);
    let Report { unrecorded, claim, .. } = report.unwrap_or_default();
    finish(unrecorded.as_ref(), claim, &messages);
    if has_failed { Err(Failure::silent(FAILED)) } else { Ok(()) }
}

/// The cluster still has to be told of an `unrecorded` fencing. That is left to the helper process,
/// because the caller is waiting for this one to exit. If the helper does not start, it is done
/// here. Until then, the connection `claim` keeps other programs from fencing the node again.
fn finish(unrecorded: Option<&Fencing>, claim: Option<Connection>, messages: &Messages) {
    let Err(error) = afterwards::start(unrecorded, claim) else { return };
    messages.write(&format!("Cannot start another process: {error}."));
    if let Some(Err(problem)) = unrecorded.map(Fencing::record) {
        messages.write(&problem);
    }
}

/// Clap reports `--help` and `--version` as errors too. Prints their text, and turns a real usage
/// error into a failure.
fn usage(error: &clap::Error) -> Result<(), Failure> {
    output::text(&arguments::usage(error).map_err(|wrong| Failure::new(wrong, ""))?)
}
