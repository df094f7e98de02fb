//! `cman-witness`, which gives this node the deciding vote while a log on shared storage names its
//! members. It is a program of its own, so that a hanging mount and the libraries for clouds stay
//! out of the daemon.
//!
//! | module | content |
//! |---|---|
//! | [`main_loop`] | follows the configuration of each daemon that runs |
//! | [`session`] | connects `cman_witness_log::Voter` with the store and the daemon |
//! | [`health`] | what is wrong, in words for the operator |
//! | [`trial`] | races for objects, before the witness gets a vote |
//! | [`daemon`] | the requests to the daemon |
//! | [`store`] | directories and buckets |
//! | [`credentials`] | the keys of a bucket |
#![forbid(unsafe_code)]

mod credentials;
mod daemon;
mod health;
mod main_loop;
mod session;
mod store;
mod trial;

use clap::{Args, Parser, Subcommand};
use cman_cli::{background_log, message, print};
use cman_client::ipc::paths;
use cman_config::{Location, WitnessConfig};
use cman_witness_log::trial::poll_for;
use daemon::Daemon;
use serde_json::json;
use std::{
    error::Error,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

/// Gives this node the deciding vote while a log on shared storage names its members.
#[derive(Parser, Debug)]
#[command(name = "cman-witness", version)]
#[command(after_help = "`cman witness` sets it up. See cman-witness(8).")]
struct Cli {
    /// The directory with the daemon's sockets
    #[arg(long, global = true, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    run_dir: PathBuf,
    #[command(subcommand)]
    job: Option<Job>,
}

/// The parts of `cman witness` that need the store.
#[derive(Subcommand, Debug)]
enum Job {
    /// Test a store from this node, begin a log there, and print the settings as JSON
    #[command(hide = true)]
    Prepare(Prepare),
    /// Write a record for the members of this node
    #[command(hide = true)]
    Take,
}

#[derive(Args, Debug)]
struct Prepare {
    url: String,
    #[arg(long)]
    endpoint: Option<String>,
    #[arg(long)]
    credentials: Option<PathBuf>,
    /// Continue the log of this witness
    #[arg(long)]
    id: Option<String>,
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    let cli = Cli::parse();
    let result = match cli.job {
        None => main_loop::run(&cli.run_dir),
        Some(Job::Prepare(args)) => prepare(&cli.run_dir, args),
        Some(Job::Take) => session::take(&cli.run_dir),
    };
    let result = result.inspect_err(|error| message(&error.to_string()));
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn prepare(run_dir: &Path, args: Prepare) -> Result<()> {
    let location = Location::parse(&args.url)?;
    let credentials = args.credentials.map(|file| credentials::from_file(location.kind, &file));
    let is_new = args.id.is_none();
    let witness = WitnessConfig {
        location,
        endpoint: args.endpoint,
        id: args.id.map_or_else(store::random_name, Ok)?,
        credentials: credentials.transpose()?,
        poll: poll_for(Duration::ZERO),
        trial: None,
    };
    let daemon = Daemon::connect(run_dir)?;
    let nodes = daemon.configuration()?.nodes.iter().map(|node| node.id).collect();
    let delay = trial::alone(&witness, is_new.then_some(nodes))?;
    let credentials = witness.credentials.map(|it| it.0);
    let delay_us = u64::try_from(delay.as_micros())?;
    Ok(print(
        json!({ "id": witness.id, "credentials": credentials, "delay_us": delay_us }).to_string(),
    )?)
}

/// Never waits: a log that is stuck must not cost the vote.
fn log(text: &str) {
    background_log::write(format!("cman-witness: {text}"));
}
