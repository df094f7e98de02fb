//! `cman-guard` fences its own machine, so that a cluster needs no power switches.
//!
//! Before other nodes take over the work of a node that is cut off, they must be sure that this
//! work has stopped. So when its node loses quorum, the guard stops the *protected programs* that
//! the configuration names. If any remain, or if the guard itself hangs, the watchdog resets the
//! machine. The guard *promises* the other nodes a time within which one or the other happens.
//!
//! | module | content |
//! |---|---|
//! | [`watch`] | renews the watchdog and stops programs, as `cman_quorum::guard` decides |
//! | [`reporter`] | gets the configuration from the daemon, and sends it the promise |
//! | [`programs`] | finds and ends the protected programs |
//! | [`units`] | starts their systemd services again |
//! | [`reset_test`] | lets the watchdog fire, and reports the time |
//! | [`agent`] | `fence_cman`: waits until the guard of another node has acted |
#![forbid(unsafe_code)]

mod agent;
mod programs;
mod reporter;
mod reset_test;
mod units;
mod watch;

use clap::Parser;
use cman_client::ipc::paths;
use cman_config::{CONFIG_ENV, CONFIG_FILE, FILE_SIZE_MAX, GuardConfig};
use cman_io::regular_file;
use cman_tool_support::{background_log, print};
use std::{
    error::Error,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// Stops the protected programs if this node loses its quorum, or else resets the machine.
#[derive(Parser, Clone, Debug)]
#[command(name = "cman-guard", version)]
#[command(
    after_help = "Exit: 0 ended, or cluster.conf has no `guard`; 1 error. See cman-guard(8)."
)]
struct Cli {
    /// Run as cman-guard.service: wait for a `guard`, and stop and start whole services
    #[arg(long, group = "mode")]
    service: bool,
    /// Print the protected programs that run
    #[arg(long, group = "mode")]
    programs: bool,
    /// Let the watchdog RESET THIS MACHINE, and measure the time
    #[arg(long, group = "mode")]
    test_reset: bool,
    /// Print the result of --test-reset
    #[arg(long, group = "mode")]
    test_result: bool,
    /// The configuration until the daemon answers
    #[arg(long, value_name = "FILE", default_value = CONFIG_FILE)]
    #[arg(env = CONFIG_ENV, hide_env_values = true)]
    config: PathBuf,
    /// The directory with the daemon's sockets and lease page
    #[arg(long, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    run_dir: PathBuf,
    /// The directory for what holds until the machine starts again
    #[arg(long, value_name = "DIR", default_value = paths::GUARD_DIR)]
    state_dir: PathBuf,
}

impl Cli {
    /// The directory in which other programs register work that must not run without quorum. Each
    /// piece of work has a marker file there for as long as it runs.
    fn markers_dir(&self) -> PathBuf {
        self.state_dir.join(paths::GUARD_MARKS_DIR)
    }

    /// This file exists from the moment at which a guard starts the watchdog until it stops it
    /// again. So it stays behind if the guard dies.
    fn armed_file(&self) -> PathBuf {
        self.state_dir.join(paths::GUARD_ARMED_FILE)
    }
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let program = arguments.next().unwrap_or_default();
    if Path::new(&program).file_name() == Some(agent::NAME.as_ref()) {
        return agent::main(&arguments.collect::<Vec<_>>());
    }

    let result = run(&Cli::parse()).inspect_err(|error| log(&error.to_string()));
    background_log::flush();
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run(cli: &Cli) -> Result<()> {
    if cli.test_result {
        return reset_test::report();
    }

    let config = match reporter::config_of_daemon(&cli.run_dir) {
        Some(config) => config,
        None => config_in_file(&cli.config)?,
    };
    if cli.programs {
        if let Some(config) = config {
            for name in programs::running(&config.programs, &cli.markers_dir()) {
                print(format!("{name}\n"))?;
            }
        }
        return Ok(());
    }
    if cli.test_reset {
        return reset_test::run(cli, &config.ok_or("the configuration has no `guard`")?);
    }
    watch::run(cli, config)
}

/// Logs a line without blocking, so that a stuck log cannot make the watchdog reset the machine.
fn log(text: &str) {
    background_log::write(format!("cman-guard: {text}"));
}

/// Reads the settings of the guard from the configuration file, for when no daemon answers.
fn config_in_file(path: &Path) -> Result<Option<GuardConfig>> {
    let name = path.display().to_string();
    let limit = u64::try_from(FILE_SIZE_MAX).unwrap_or(u64::MAX);
    let bytes =
        regular_file::read(path, limit).map_err(|error| format!("cannot read {name}: {error}"))?;
    let parsed = cman_config::parse(&name, &bytes).map_err(|problems| problems.to_string())?;
    Ok(parsed.config.guard)
}
