//! `cman_bench` measures the throughput and latency of a cluster's ordered messages.
//!
//! It joins a process group as an ordinary client of the daemon, and sends or receives messages. It
//! also prints a hash of all that it has received, so that the runs on several nodes can be
//! compared.
//!
//! | module | what |
//! |---|---|
//! | [`cli`] | the command line |
//! | [`member`] | a member of the group, and what it sees |
//! | [`send`], [`receive`] | the two verbs |
//! | [`stamp`] | when and where a message was sent, in the message |
//! | [`order_hash`] | the hash of what was received, and in which order |
//! | [`latency`] | percentiles |
//! | [`report`] | what is printed |
#![forbid(unsafe_code)]

mod cli;
mod latency;
mod member;
mod order_hash;
mod receive;
mod report;
mod send;
mod stamp;
#[cfg(test)]
mod tests;

use clap::Parser;
use cli::{Cli, Verb};
use cman_tool_support::Failure;
use report::Report;
use std::{io, process::ExitCode};

fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => return usage(&error),
    };
    let result = match &cli.verb {
        Verb::Send(options) => send::run(&cli.run_dir, options),
        Verb::Receive(options) => receive::run(&cli.run_dir, options),
    };
    match result.and_then(|report| print(&report)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            cman_tool_support::message(&format!("cman_bench: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Help and version go to standard output; everything else is wrong usage.
fn usage(error: &clap::Error) -> ExitCode {
    let _lost = error.print();
    if error.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

fn print(report: &Report) -> Result<(), Failure> {
    let text = serde_json::to_string(report).map_err(io::Error::from);
    let printed = text.and_then(|text| cman_tool_support::print(text + "\n"));
    printed.map_err(|error| Failure::of(format!("cannot print the result: {error}")))
}
