//! Carries out a request for one node, and reports its result.

use super::{
    afterwards,
    agent_options::Request,
    agent_runs::Work,
    cli::Cli,
    messages::Messages,
    record::Fencing,
    report::Report,
    signals::{self, Signals},
    target::{Prefer, Target},
};
use cman_cli::{
    Failure, background_log,
    fence_agent::{Action, IS_OFF},
    print,
};
use cman_client::Connection;
use std::process::ExitCode;

/// The name of the node that a request of an administrator means.
pub(crate) fn node_name(cli: &Cli) -> Result<String, Failure> {
    Ok(Target::find(cli, Prefer::Name)?.node.name)
}

/// Carries out a request of an administrator.
pub(crate) fn request(cli: Cli) -> ExitCode {
    let json = cli.json;
    let code = serve(Ok(Request::Node(cli)), None, json);
    background_log::flush();
    code
}

/// Carries out a request and reports its result. An agent has a calling process and an action.
pub(super) fn serve(
    request: Result<Request, Failure>,
    agent: Option<(u32, Action)>,
    json: bool,
) -> ExitCode {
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

pub(super) const fn exit_code<E>(result: &Result<(), E>) -> ExitCode {
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints a text that is all that was requested.
pub(super) fn answer(text: impl AsRef<[u8]>) -> ExitCode {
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
