//! `cman-witness` breaks the tie when a cluster splits into two equal halves.
//!
//! The *witness* is a log of numbered records in a *store* that all nodes can reach: a bucket, a
//! shared directory or a shared disk. After a split, both halves try to create the next record, and
//! only one can succeed. This program runs on each node, and gives the node an extra vote while the
//! last record names exactly the nodes with which this one currently forms a cluster. It is
//! separate from the cluster daemon, so that a hanging mount and the client libraries of cloud
//! providers cannot affect the daemon.
//!
//! | module | content |
//! |---|---|
//! | [`main_loop`] | connects to the daemon, and follows its configuration |
//! | [`session`] | connects `cman_witness_log::Voter` with the store and the daemon |
//! | [`health`] | explains problems to the operator |
//! | [`probe`] | tests once a minute that the store accepts writes |
//! | [`network`] | watches the carrier and the address to ping |
//! | [`ping`] | sends one echo request |
//! | [`prepare`] | makes the settings of a witness from options and files |
//! | [`close`] | ends the log of a witness that was removed |
//! | [`trial`] | tests a new store with concurrent writes, before the witness gets a vote |
//! | [`daemon`] | the requests to the daemon |
//! | [`store`] | directories, buckets and disks |
//! | [`credentials`] | the keys of a bucket, as cloud providers hand them out |
//! | [`local_keys`] | new keys of a bucket, which one node uses before it has quorum |
#![forbid(unsafe_code)]

mod close;
pub mod credentials;
mod daemon;
mod health;
mod local_keys;
mod main_loop;
mod network;
mod ping;
mod prepare;
mod probe;
mod session;
mod store;
mod trial;

use clap::{Parser, Subcommand};
use cman_client::ipc::paths;
use cman_tool_support::{background_log, message};
use prepare::Prepare;
use std::{error::Error, path::PathBuf, process::ExitCode};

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
    // For an operator who declares that all absent nodes are off: this node and the other members
    // of its cluster take the witness's vote, even if the last record does not name them (W-08).
    /// Write a record for the members of this node
    #[command(hide = true)]
    Take,
    /// Close the log of the witness in the configuration on standard input
    #[command(hide = true)]
    Close,
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Runs the program.
#[must_use]
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    let result = match cli.job {
        None => main_loop::run(&cli.run_dir),
        Some(Job::Prepare(args)) => prepare::run(&cli.run_dir, &args),
        Some(Job::Close) => close::run(&cli.run_dir),
        Some(Job::Take) => session::take(&cli.run_dir),
    };
    let result = result.inspect_err(|error| message(&error.to_string()));
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Logs a line without blocking, so that a stuck log cannot make the vote expire.
fn log(text: &str) {
    background_log::write(format!("cman-witness: {text}"));
}
