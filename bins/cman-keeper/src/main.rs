//! `cman-services`, the keeper: it requests the lock of each service, and runs the address and the
//! unit while this node holds it. `docs/spec/keeper.md` has the rules, and
//! [`cman_service`] makes the decisions.
//!
//! | module | content |
//! |---|---|
//! | [`keeper`] | the main thread: events in, actions out. It waits for no other process |
//! | [`slot`] | one service with its request, its record and its check |
//! | [`network`] | addresses |
//! | [`units`] | the thread that starts, stops, blocks and observes units |
//! | [`systemd`] | its connection to systemd |
//! | [`steps`] | mounts and agents, and the command `step` that their units run |
//! | [`mounts`] | the mounts of the kernel |
//! | [`users`] | the processes that keep a file system busy |
//! | [`table`] | the thread that reads the requests of other nodes, and answers commands |
//! | [`check`] | health checks |
//! | [`child`] | runs a program with a time limit |
//! | [`records`] | the files that outlive a keeper |
//! | [`daemon`] | what needs a reply of the daemon: the configuration, moves, leaving |
//! | [`inbox`] | how other threads report to the main thread |
#![forbid(unsafe_code)]

mod check;
mod child;
mod daemon;
mod inbox;
mod keeper;
mod mounts;
mod network;
mod records;
mod slot;
mod steps;
mod systemd;
mod table;
mod units;
mod users;

use clap::Parser;
use cman_cli::background_log;
use cman_client::ipc::paths;
use std::{error::Error, path::PathBuf, process::ExitCode};

const PROGRAM: &str = "cman-services";

/// Runs the addresses and units of the services that this node holds.
#[derive(Parser, Debug)]
#[command(name = PROGRAM, version, disable_help_subcommand = true)]
#[command(after_help = "Exit: 0 all services were handed over; 1 error. See cman-services(8).")]
struct Cli {
    /// The directory with the daemon's sockets and lease page
    #[arg(long, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    run_dir: PathBuf,
    /// The directory in which a file tells cman-guard that a protected program runs
    #[arg(long, value_name = "DIR")]
    #[arg(default_value_os_t = PathBuf::from(paths::GUARD_DIR).join(paths::GUARD_MARKS_DIR))]
    guard_dir: PathBuf,
    /// The file from which the generator of the package learns which units to block
    #[arg(long, value_name = "FILE", env = "CMAN_BLOCK_LIST", hide_env_values = true)]
    block_list: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Internal>,
}

#[derive(clap::Subcommand, Debug)]
enum Internal {
    /// Starts or stops a mount or an agent, for its generated unit
    #[command(hide = true)]
    Step(steps::StepCommand),
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    let cli = Cli::parse();
    let result = match &cli.command {
        Some(Internal::Step(command)) => steps::run_command(command),
        None => keeper::run(&cli),
    };
    let result = result.inspect_err(|error| log(&error.to_string()));
    background_log::flush();
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Never waits: a log that is stuck must not delay the end of a service.
fn log(text: &str) {
    background_log::write(format!("{PROGRAM}: {text}"));
}
