//! The program `fence_node`.

use super::{
    afterwards,
    agent_options::{self, Request},
    cli::Cli,
    messages::Messages,
    pacemaker,
    perform::{answer, exit_code, serve},
    service,
};
use cman_cli::{Failure, arguments, background_log, fence_agent::Options, print};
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
        pacemaker::command(&cli).map(Request::Answered)
    } else {
        Ok(Request::Node(cli))
    };
    Ok(serve(request, None, json))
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
