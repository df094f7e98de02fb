//! `fence_node`, which fences a node by the methods of cluster.conf.
//!
//! | module | content |
//! |---|---|
//! | [`cli`] | the command line |
//! | [`agent_options`] | options on standard input: this program as a fence agent |
//! | [`target`] | the configuration, and the node to fence |
//! | [`sequence`], [`plan`] | decide what to do next, without I/O |
//! | [`work`] | runs an agent for a device, and reports it |
//! | [`fence`], [`unfence`], [`status`], [`dry_run`] | one module for each request |
//! | [`agent`], [`signals`], [`time_limit`] | run an agent, and end it |
//! | [`description`], [`printed`] | the metadata and the output of an agent |
//! | [`record`] | reports a fencing to the daemon |
//! | [`claim`] | no two programs fence a node at the same time |
//! | [`watch`] | fences lost nodes without a request |
//! | [`afterwards`] | what is left to do when this program has ended as an agent |
//! | [`report`], [`messages`], [`failure`] | results, messages and errors |
#![forbid(unsafe_code)]

mod afterwards;
mod agent;
mod agent_options;
mod claim;
mod cli;
mod description;
mod dry_run;
mod failure;
mod fence;
mod messages;
mod plan;
mod printed;
mod record;
mod report;
mod sequence;
mod signals;
mod status;
mod target;
#[cfg(test)]
mod test_support;
mod time_limit;
mod unfence;
mod watch;
mod work;

use agent_options::Request;
use clap::{CommandFactory, error::ErrorKind};
use cli::Cli;
use cman_client::Connection;
use failure::Failure;
use messages::Messages;
use record::Fencing;
use report::Report;
use serde::Serialize;
use signals::Signals;
use std::{
    ffi::OsString,
    io::{self, IsTerminal, Read, Write},
    process::ExitCode,
};
use target::{Prefer, Target};
use work::Work;

fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    if afterwards::run(&args) {
        return ExitCode::SUCCESS;
    }
    // A terminal is not asked for options.
    let is_agent = args.len() <= 1 && !io::stdin().is_terminal();
    let cli = match Cli::read(&args) {
        Ok(cli) => cli,
        Err(error) => return usage(&error, args.iter().any(|arg| arg == "--json")),
    };
    if let Some(shell) = cli.completions {
        clap_complete::generate(shell, &mut Cli::command(), "fence_node", &mut io::stdout());
        return ExitCode::SUCCESS;
    }
    let messages = Messages { print: !cli.json, log: is_agent };
    let json = cli.json;
    if cli.automatic {
        return finish_watch(&watch::run(&cli, &messages), &messages);
    }
    let request = if is_agent { request_of_caller(cli) } else { Ok(Request::Node(cli)) };
    let (mut report, result) = match request {
        Ok(Request::Node(cli)) => run(&cli, is_agent, &messages),
        Ok(Request::Answered(text)) => return ExitCode::from(u8::from(print(&text).is_err())),
        Err(failure) => (None, Err(failure)),
    };
    if let Err(failure) = &result {
        messages.write(&failure.to_string());
    }
    let unrecorded = report.as_mut().and_then(|report| report.unrecorded.take());
    let claim = report.as_mut().and_then(|report| report.claim.take());
    let printed = match (report, &result) {
        (Some(report), _) if json => print_json(&report),
        (None, Err(failure)) if json => print_json(&ErrorJson::new(failure)),
        (Some(report), _) => print(&report.text),
        (None, _) => Ok(()),
    };
    if let Err(error) = printed {
        // What was done counts, not whether it can be printed.
        messages.write(&format!("Cannot write to standard output: {error}."));
    }
    if is_agent {
        finish(unrecorded.as_ref(), claim, &messages);
    }
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Leaves the rest to another process, because programs wait for the end of this one.
fn finish(unrecorded: Option<&Fencing>, claim: Option<Connection>, messages: &Messages) {
    let Err(error) = afterwards::start(unrecorded, claim) else { return };
    messages.write(&format!("Cannot start another process: {error}."));
    if let Some(Err(problem)) = unrecorded.map(Fencing::record) {
        messages.write(&problem);
    }
}

fn finish_watch(result: &Result<(), Failure>, messages: &Messages) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            messages.write(&failure.to_string());
            ExitCode::FAILURE
        }
    }
}

/// Does what is requested. There is no report if the node is not known.
fn run(cli: &Cli, is_agent: bool, messages: &Messages) -> (Option<Report>, Result<(), Failure>) {
    let (target, signals) = match prepare(cli, is_agent) {
        Ok(found) => found,
        Err(failure) => return (None, Err(failure)),
    };
    let request = match (cli.unfence, cli.status) {
        (true, _) => "unfence",
        (_, true) => "status",
        _ => "fence",
    };
    let mut report = Report::new(&target.node.name, target.node.id, request);
    report.dry_run = cli.dry_run;
    let mut work =
        Work { cli, target: &target, signals: &signals, messages, is_agent, report: &mut report };
    let result = match (request, cli.dry_run) {
        ("unfence", true) => work.plan_unfence(),
        ("unfence", false) => work.unfence(),
        ("status", _) => work.status(),
        (_, true) => work.plan_fence(),
        (_, false) if cli.ack => work.acknowledge(),
        (_, false) => work.fence_alone(),
    };
    match &result {
        Ok(()) => report.done = !cli.dry_run,
        Err(failure) => report.fail(failure),
    }
    (Some(report), result)
}

fn request_of_caller(defaults: Cli) -> Result<Request, Failure> {
    let mut input = String::new();
    let stdin = io::stdin().lock().take(agent_options::INPUT_BYTES_MAX);
    read_text(stdin, &mut input).map_err(|error| {
        Failure::new(format!("Cannot read options from standard input: {error}."), "")
    })?;
    agent_options::read(&input, defaults)
}

fn prepare(cli: &Cli, is_agent: bool) -> Result<(Target, Signals), Failure> {
    // dlm_controld knows nodes by their ids.
    let target = Target::find(cli, if is_agent { Prefer::Id } else { Prefer::Name })?;
    let signals = Signals::catch()
        .map_err(|error| Failure::new(format!("Cannot handle signals: {error}."), ""))?;
    Ok((target, signals))
}

fn read_text(mut source: impl Read, text: &mut String) -> io::Result<()> {
    let mut bytes = Vec::new();
    source.read_to_end(&mut bytes)?;
    text.push_str(&String::from_utf8_lossy(&bytes));
    Ok(())
}

/// Help and version are results; everything else is wrong usage.
fn usage(error: &clap::Error, json: bool) -> ExitCode {
    let text = error.render().to_string();
    let is_result = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    // If it cannot be written, the exit status must be enough.
    let _lost = if is_result {
        print(text)
    } else if json {
        print_json(&ErrorJson { error: text.trim_end(), advice: "" })
    } else {
        Messages { print: true, log: false }.write(text.trim_end());
        Ok(())
    };
    if is_result { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// An error before any work.
#[derive(Serialize)]
struct ErrorJson<'a> {
    error: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    advice: &'a str,
}

impl<'a> ErrorJson<'a> {
    fn new(failure: &'a Failure) -> Self {
        Self { error: &failure.sentence, advice: &failure.advice }
    }
}

fn print_json(object: &impl Serialize) -> io::Result<()> {
    print(&(serde_json::to_string(object)? + "\n"))
}

fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}
