//! The cman daemon: one node of a cluster.
//!
//! The node itself (`cman-node`) makes all decisions and does no I/O. This program connects it to
//! the system. It has three main threads:
//!
//! - the *engine* thread runs the node, its sockets and its timer, and waits for nothing else
//!   ([`engine`]);
//! - the *client* thread serves clients, signals and systemd ([`client_thread`]);
//! - the *disk* thread writes the state file (`cman_io::disk_thread`, [`state_dir`]).
//!
//! Further threads resolve names and write the log and recordings. A panic in any thread ends the
//! process ([`log::panics`]).
//!
//! Each module uses only those below it. `cargo xtask tidy` checks this table:
//!
//! | module | contents |
//! |---|---|
//! | [`daemon`] | starts all parts, and stops them |
//! | [`client_thread`] | the main loop of the client thread, and its periodic checks |
//! | [`connections`] | the protocols on the sockets of clients |
//! | [`handlers`] | the requests of clients |
//! | [`start`] | the command line, the run directory, and all else that only a start needs |
//! | [`context`] | the state that the modules above share |
//! | [`announcements`] | what the daemons of a cluster tell each other about themselves |
//! | [`corosync`] | the files and the key map for programs written for corosync |
//! | [`health`] | the problems and alarms that `cman status` shows |
//! | [`events`] | events for clients, and the stored history of events, outages and overlaps |
//! | [`flag_files`] | files that record one fact about this node |
//! | [`start_error`] | the reasons why a daemon cannot start |
//! | [`configuration`] | the configuration in force, its successors, and the cluster's keys |
//! | [`engine`] | the engine thread, and the queues to and from it |
//! | [`state_dir`] | the directory whose files survive a restart |
//! | [`clients`] | the permissions, limits and send queues of clients |
//! | [`ticks`] | the pace of periodic tasks |
//! | [`blocking`] | runs work that may block in another thread |
//! | [`log`] | the log |
#![forbid(unsafe_code)]

mod announcements;
mod blocking;
mod client_thread;
mod clients;
mod configuration;
mod connections;
mod context;
mod corosync;
mod daemon;
mod engine;
mod events;
mod flag_files;
mod handlers;
mod health;
mod log;
mod start;
mod start_error;
mod state_dir;
mod ticks;

use engine::{Outcome, companion};
use flag_files::blockade_mark::BlockadeMark;
use log::{Log, panics, print_error, subscriber};
use start::{args::Args, daemonize, startup_pipe::StartupPipe};
use std::process::ExitCode;

fn main() -> ExitCode {
    // A daemon runs this program a second time as its companion, which lets the other nodes notice
    // a crash of the daemon at once.
    if let Some(code) = companion::run_if_requested() {
        return code;
    }
    let args = match Args::read() {
        Ok(args) => args,
        Err(error) => {
            // Help and version are printed to stdout, which may be closed.
            let _closed = error.print();
            return if error.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS };
        }
    };

    // The program that has started this one may have passed a pipe, on which it waits for the
    // result.
    let mut pipe = StartupPipe::inherited();
    // To run in the background, this process starts a copy of itself with `--detached`.
    if !args.foreground && !args.detached {
        return daemonize::run_in_background(args.tied, &mut pipe);
    }

    panics::install_hook();
    let log = match Log::start() {
        Ok(log) => log,
        Err(error) => {
            print_error(&format!("cannot start: cannot create a thread: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let code = run(args, &log, &mut pipe);
    log.flush();
    code
}

fn run(args: Args, log: &Log, pipe: &mut StartupPipe) -> ExitCode {
    if let Err(error) = subscriber::install(log.clone(), args.log_level.into()) {
        print_error(&format!("cannot start: {error}"));
        return ExitCode::FAILURE;
    }
    log.debug_filter().set(args.debug);
    let args = match args.with_absolute_paths() {
        Ok(args) => args,
        Err(error) => {
            tracing::error!("cannot start: invalid path on the command line: {error}");
            return ExitCode::FAILURE;
        }
    };

    // `systemctl status` shows this text until the next start.
    let set_status =
        |text: &str| daemon::connect_systemd(args.foreground).status(&text.replace('\n', " "));
    match daemon::run(&args, log, pipe) {
        // The mark means that this node has left because it cannot write its state directory. It
        // should return after the repair. systemd restarts the daemon only after a failure, so this
        // reports one (FR-20).
        Ok(Outcome::Left | Outcome::LeftWithVotes(_) | Outcome::Stopped)
            if BlockadeMark::in_run_dir(&args.run_dir).is_set() =>
        {
            tracing::error!("this node has left the cluster: it cannot write its state directory");
            ExitCode::FAILURE
        }
        // `LeftWithVotes` means that the node could not give up its votes as requested. That needs
        // no message of its own, because the node has logged a warning.
        Ok(Outcome::Left | Outcome::LeftWithVotes(_)) => {
            tracing::info!("this node has left the cluster");
            ExitCode::SUCCESS
        }
        Ok(Outcome::Stopped) => {
            tracing::warn!("stopped without leaving the cluster");
            ExitCode::SUCCESS
        }
        Ok(Outcome::Fatal(text)) => {
            tracing::error!("this node was removed from the cluster: {text}");
            set_status(&format!("Removed from the cluster: {text}"));
            ExitCode::from(args.refused_status)
        }
        Err(error) => {
            tracing::error!("cannot start: {error}");
            set_status(&format!("Cannot start: {error}"));
            pipe.failed(&error.to_string());
            if error.must_not_join() {
                ExitCode::from(args.refused_status)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}
