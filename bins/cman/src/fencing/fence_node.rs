//! The program `fence_node`.

use super::agent_options::Request;
use super::agent_runs::Work;
use super::cli::Cli;
use super::messages::Messages;
use super::record::Fencing;
use super::report::Report;
use super::signals::Signals;
use super::target::{Prefer, Target};
use super::{afterwards, agent_options, pacemaker, service, signals};
use cman_cli::{
    Failure, arguments, background_log,
    fence_agent::{Action, IS_OFF, Options},
    print,
};
use cman_client::Connection;
use std::{ffi::OsString, os::unix::process::parent_id, process::ExitCode};

pub(crate) fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    if afterwards::run(&args) {
        return ExitCode::SUCCESS;
    }
    let code =
        dispatch(&args).unwrap_or_else(|error| usage(&error, arguments::requests_json(&args)));
    background_log::flush();
    code
}

fn dispatch(args: &[OsString]) -> Result<ExitCode, clap::Error> {
    let (program, rest) = args.split_at(args.len().min(1));
    if agent_options::is_agent(rest) {
        let (caller, log) = (parent_id(), Messages { print: false, log: true });
        let options =
            Options::read("fence_node", rest).inspect_err(|it| log.write(&it.to_string()))?;
        let request = agent_options::request(&options, arguments::read(program)?);
        return Ok(serve(request, Some((caller, options.action)), false));
    }
    let cli: Cli = arguments::read(args)?;
    if let Some(shell) = cli.completions {
        return Ok(answer(arguments::completions::<Cli>(shell)));
    }
    let json = cli.json;
    let request = if cli.automatic {
        let ended = service::run(&cli, &Messages { print: !json, log: false });
        ended.map(|()| Request::Answered(String::new()))
    } else if cli.pacemaker {
        let signals = Signals::catch().map_err(signals::unhandled);
        signals.and_then(|signals| pacemaker::command(&cli, &signals)).map(Request::Answered)
    } else {
        Ok(Request::Node(cli))
    };
    Ok(serve(request, None, json))
}

/// Carries out a request and reports its result. An agent has a calling process and an action.
fn serve(request: Result<Request, Failure>, agent: Option<(u32, Action)>, json: bool) -> ExitCode {
    let (caller, action) = agent.unzip();
    let messages = Messages { print: !json, log: caller.is_some() };
    let (report, result) = match request {
        Ok(Request::Node(cli)) => run(&cli, caller, &messages),
        Ok(Request::Answered(text)) => return answer(text),
        Err(failure) => (None, Err(failure)),
    };
    if let Err(failure) = &result {
        messages.write(&failure.to_string());
    }
    background_log::flush();
    let printed = match (&report, &result) {
        (Some(report), _) if json => print(format!("{}\n", serde_json::json!(report))),
        (None, Err(failure)) if json => print(format!("{}\n", failure.json())),
        (Some(report), _) => print(&report.text),
        (None, _) => Ok(()),
    };
    if let Err(error) = printed {
        // What was done counts, not whether it can be printed.
        messages.write(&format!("Cannot write to standard output: {error}."));
    }
    if action == Some(Action::Status) && report.as_ref().is_some_and(Report::is_off) {
        return IS_OFF.into();
    }
    if caller.is_some() {
        let Report { unrecorded, claim, .. } = report.unwrap_or_default();
        finish(unrecorded.as_ref(), claim, &messages);
    }
    exit_code(&result)
}

const fn exit_code<E>(result: &Result<(), E>) -> ExitCode {
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints a text that is all that was requested.
fn answer(text: impl AsRef<[u8]>) -> ExitCode {
    exit_code(&print(text))
}

/// Leaves the rest to another process, because programs wait for the end of this one.
fn finish(unrecorded: Option<&Fencing>, claim: Option<Connection>, messages: &Messages) {
    let Err(error) = afterwards::start(unrecorded, claim) else { return };
    messages.write(&format!("Cannot start another process: {error}."));
    if let Some(Err(problem)) = unrecorded.map(Fencing::record) {
        messages.write(&problem);
    }
}

/// Does what is requested. There is no report if the node is not known.
fn run(
    cli: &Cli,
    caller: Option<u32>,
    messages: &Messages,
) -> (Option<Report>, Result<(), Failure>) {
    let (target, signals) = match prepare(cli, caller.is_some()) {
        Ok(found) => found,
        Err(failure) => return (None, Err(failure)),
    };
    let report = Report::new(&target.node, cli.dry_run);
    let mut work = Work { cli, target: &target, signals: &signals, messages, caller, report };
    let (request, result) = match cli {
        Cli { unfence: true, .. } => ("unfence", work.unfence_on_request()),
        Cli { status: true, .. } => ("status", work.status()),
        Cli { dry_run: true, .. } => ("fence", work.plan_fence()),
        Cli { ack: true, .. } => ("fence", work.acknowledge()),
        _ => ("fence", work.fence_on_request()),
    };
    let mut report = work.report;
    report.request = request;
    match &result {
        Ok(()) => report.done = !cli.dry_run,
        Err(failure) => report.fail(failure),
    }
    (Some(report), result)
}

fn prepare(cli: &Cli, is_agent: bool) -> Result<(Target, Signals), Failure> {
    // dlm_controld knows nodes by their ids.
    let target = Target::find(cli, if is_agent { Prefer::Id } else { Prefer::Name })?;
    Ok((target, Signals::catch().map_err(signals::unhandled)?))
}

/// Help and version are results; everything else is wrong usage.
fn usage(error: &clap::Error, json: bool) -> ExitCode {
    let usage = arguments::usage(error);
    // If it cannot be written, the exit status must be enough.
    match &usage {
        Ok(help) => drop(print(help)),
        Err(wrong) if json => drop(print(format!("{}\n", Failure::new(wrong, "").json()))),
        Err(wrong) => Messages { print: true, log: false }.write(wrong),
    }
    exit_code(&usage.map(drop))
}
