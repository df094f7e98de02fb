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
//! Temporary threads resolve names and write the log and recordings. A panic in any thread ends the
//! process ([`log::panics`]).
//!
//! Each module uses only those below it. `cargo xtask tidy` checks this table:
//!
//! | module | contents |
//! |---|---|
//! | [`daemon`] | starts all parts and stops them |
//! | [`client_thread`] | the client thread: clients, signals, and events of the engine |
//! | [`clients`] | client connections and their protocols |
//! | [`managed_services`] | turns changes of the services into events and records |
//! | [`handlers`] | handles client requests |
//! | [`wall_clock`] | tells the node when the wall clock is set |
//! | [`start`] | command line, run directory, sockets: everything that only a start needs |
//! | [`context`] | the state that all of these share |
//! | [`announcements`] | what the daemons of the cluster make known to each other |
//! | [`outages`] | the records of outages, in memory and on disk |
//! | [`overlaps`] | the same for services that have run on two nodes at once |
//! | [`events`] | events for clients, and the vote of clients on a shutdown |
//! | [`key_map`] | the key map of this node |
//! | [`health`] | problems of the network and the state directory, and alarms |
//! | [`lock_conflicts`] | the alarm after two nodes have held one lock |
//! | [`missing_requests`] | the members whose keeper does not request a service |
//! | [`removal_mark`] | tells the keeper of services that this node was removed |
//! | [`blockade_mark`] | keeps a node out while its state directory would block the others |
//! | [`corosync_file`] | the `corosync.conf` that other tools show and change |
//! | [`corosync_users`] | the users and groups that files beside it admit |
//! | [`dirty_flag`] | whether clients of this node carry state that must not be merged |
//! | [`start_error`] | why a daemon does not start |
//! | [`configuration`] | the configuration in force, its successors, and the cluster's keys |
//! | [`disk`] | writes what the node stores |
//! | [`state_dir`] | the directory whose files survive a restart |
//! | [`file_format`] | the format version of files in that directory |
//! | [`locked_directory`] | a directory that only this daemon uses |
//! | [`client_access`] | where clients connect, what they may do, and how many there may be |
//! | [`blocking`] | runs work that may block beside the client thread |
//! | [`engine`] | the engine thread, and the queues to and from it |
//! | [`companion`] | the process that reports the end of this one |
//! | [`local_guard`] | what the guard of this machine has reported |
//! | [`client_queue`] | the bounded send queue of one client, and its socket |
//! | [`fence_forecasts`] | what the fence service of this machine is waiting for |
//! | [`log`] | the log |
#![forbid(unsafe_code)]

mod announcements;
mod blockade_mark;
mod blocking;
mod client_access;
mod client_queue;
mod client_thread;
mod clients;
mod companion;
mod configuration;
mod context;
mod corosync_file;
mod corosync_users;
mod daemon;
mod dirty_flag;
mod disk;
mod engine;
mod events;
mod fence_forecasts;
mod file_format;
mod handlers;
mod health;
mod key_map;
mod local_guard;
mod lock_conflicts;
mod locked_directory;
mod log;
mod managed_services;
mod missing_requests;
mod outages;
mod overlaps;
mod removal_mark;
mod start;
mod start_error;
mod state_dir;
mod wall_clock;

use blockade_mark::BlockadeMark;
use client_thread::systemd::Systemd;
use engine::Outcome;
use log::{Log, panics, print_error, subscriber};
use start::{args::Args, daemonize, startup_pipe::StartupPipe};
use std::process::ExitCode;

fn main() -> ExitCode {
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
    let mut pipe = StartupPipe::inherited();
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
    // `systemctl status` shows it until the next start.
    let explain = |text: &str| Systemd::new(args.foreground).status(&text.replace('\n', " "));
    match daemon::run(&args, log, pipe) {
        // Only a failure makes systemd start the daemon again (FR-20).
        Ok(Outcome::Left | Outcome::LeftWithVotes(_) | Outcome::Stopped)
            if BlockadeMark::in_run_dir(&args.run_dir).is_set() =>
        {
            tracing::error!("this node has left the cluster: it cannot write its state directory");
            ExitCode::FAILURE
        }
        // The node has logged its warning about the votes.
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
            explain(&format!("Removed from the cluster: {text}"));
            ExitCode::from(args.refused_status)
        }
        Err(error) => {
            tracing::error!("cannot start: {error}");
            explain(&format!("Cannot start: {error}"));
            pipe.failed(&error.to_string());
            if error.must_not_join() {
                ExitCode::from(args.refused_status)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}
