//! `cman-services`, the keeper. It requests the cluster-wide lock of each service from the local
//! daemon, and runs the service's IP addresses and systemd units while this node holds that lock.
//!
//! The decisions are made in [`cman_service::keeper`], which does no I/O and is the place to start
//! reading. This program reports events to it, and carries out the actions that it returns.
//!
//! # Threads
//!
//! When a lock is lost, another node takes the service over after a fixed time. The main thread
//! must be able to remove the addresses and kill the units before then, even if systemd, the daemon
//! or a disk hangs. So it never waits for another process, and leaves that to other threads:
//!
//! | thread | what it waits for | what it sends to the main thread |
//! |---|---|---|
//! | units | systemd, and changes of the mount table | `Units` |
//! | table | changes of the daemon's table of locks | `Table`, `Requested`, `VersionAwaited` |
//! | one for each answer to a command | the lines of the answer | |
//! | renewal | a process that renews the generation of a disk | |
//! | book | the local disk, on which it stores the generations | |
//! | daemon events | changes of configuration, quorum and membership | `Configured`, `Merged` |
//! | connection | a daemon that accepts a lock session | `Configured`, `Connected`, `Removed` |
//! | signals | SIGHUP, SIGINT and SIGTERM | `Signalled` |
//! | one for each running check | the command of a health or readiness check | `Checked` |
//! | one for each running probe | a read from a disk | `DiskProbed` |
//! | one for each reading of DRBD | `drbdsetup` and `drbdadm` | `Copy` |
//! | one for each instance of PostgreSQL | its server, and its tools | `Copy` |
//! | DRBD calls | the fence-peer handler, once a service uses DRBD | `DrbdCall` |
//! | withdrawal | the daemon and the disk, after the watchdog has failed | `PromiseWithdrawn` |
//!
//! Each of them puts an [`inbox::Message`] into one shared queue, and wakes the main thread. Only
//! grants and other lock events bypass the queue: the main thread reads them from its lock session.
//!
//! In the other direction, the main thread sends a [`units::Command`] to the units thread through
//! a channel. The table thread uses the same channel to pass on questions from the `cman` tool,
//! each with a channel for the reply.
//!
//! The units thread in turn starts workers for mounts and OCF agents, which can take minutes. They
//! report back to it, not to the main thread.
//!
//! # Modules
//!
//! | module | content |
//! |---|---|
//! | [`keeper`] | the main thread: events in, actions out. It waits for no other process |
//! | [`slot`] | carries out the actions of one service |
//! | [`network`] | addresses |
//! | [`units`] | the thread that starts, stops, blocks and observes units |
//! | [`systemd`] | its connection to systemd |
//! | [`steps`] | mounts and agents, and the command `step` that their units run |
//! | [`mounts`] | the mounts of the kernel |
//! | [`users`] | the processes that keep a file system busy |
//! | [`table`] | the thread that reads the requests of other nodes, and answers commands |
//! | [`bulletin`] | a message to the other nodes that is kept up to date |
//! | [`generations`] | whether a disk has the data that its service last wrote |
//! | [`check`] | health checks |
//! | [`unit_log`] | reads the journal of a failed unit |
//! | [`guard`] | a guard that has died, and a watchdog that fails to reset the machine |
//! | [`disk_probe`] | tests whether a disk can be read, and its file system works |
//! | [`freeze`] | notices a frozen file system, and thaws one |
//! | [`shortage`] | whether the node lacks processes or file descriptors |
//! | [`copy_requests`] | the locks and the report of a copy of replicated data |
//! | [`postgresql`] | an instance of PostgreSQL that is one of a pair |
//! | [`drbd`] | DRBD resources, and the command `fence-peer` that DRBD runs |
//! | [`child`] | runs a program with a time limit |
//! | [`files`] | writes files, with errors that name them |
//! | [`records`] | the files that outlive a keeper |
//! | [`stored_marks`] | the files that outlive a reset of the machine |
//! | [`daemon`] | what needs a reply of the daemon: the configuration, a lock session, failback |
//! | [`inbox`] | how other threads report to the main thread |
//!
//! Numbers such as KP-04 refer to the rules in `docs/spec/keeper.md` and `docs/spec/steps.md`.
#![forbid(unsafe_code)]

mod bulletin;
mod check;
mod child;
mod copy_requests;
mod daemon;
mod disk_probe;
mod drbd;
mod files;
mod freeze;
mod generations;
mod guard;
mod inbox;
mod keeper;
mod mounts;
mod network;
mod postgresql;
mod records;
mod shortage;
mod slot;
mod steps;
mod stored_marks;
mod systemd;
mod table;
mod unit_log;
mod units;
mod users;

use clap::Parser;
use cman_client::ipc::paths;
use cman_tool_support::background_log;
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
    /// Asks the keeper whether DRBD may go on without its peer
    #[command(hide = true)]
    FencePeer {
        /// DRBD passes this in the environment
        #[arg(env = "DRBD_RESOURCE")]
        resource: String,
    },
    /// Tests whether the file systems on the directories of the input are frozen
    #[command(hide = true)]
    AwaitThaw,
    /// Fails unless the mounts that a unit needs have the latest data of its service
    #[command(hide = true)]
    CheckData { unit: String },
    /// Renews the generation of a mount
    #[command(hide = true)]
    RenewGeneration { service: String, directory: String },
    /// Makes an instance of PostgreSQL that has been one of a pair an ordinary database
    #[command(hide = true)]
    MakeOrdinary { instance: String },
    /// Unmounts a directory without following a link
    #[command(hide = true)]
    Unmount { directory: PathBuf },
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    let cli = Cli::parse();
    let result = match &cli.command {
        Some(Internal::Step(command)) => steps::run_command(command),
        Some(Internal::FencePeer { resource }) => return drbd::fence_peer(&cli.run_dir, resource),
        Some(Internal::AwaitThaw) => freeze::serve_tests().map_err(Into::into),
        Some(Internal::Unmount { directory }) => steps::run_unmount_command(directory),
        Some(Internal::CheckData { unit }) => generations::check_unit(&cli.run_dir, unit),
        Some(Internal::RenewGeneration { service, directory }) => {
            generations::renew(&cli.run_dir, service, directory)
        }
        Some(Internal::MakeOrdinary { instance }) => {
            postgresql::make_ordinary(instance).map_err(Into::into)
        }
        None => keeper::run(&cli),
    };
    let result = result.inspect_err(|error| log(&error.to_string()));
    background_log::flush();
    match (result, cli.command) {
        (Ok(()), _) => ExitCode::SUCCESS,
        // With any lower status, an `ExecCondition=` would only skip its unit.
        (Err(_), Some(Internal::CheckData { .. })) => ExitCode::from(u8::MAX),
        (Err(_), _) => ExitCode::FAILURE,
    }
}

/// Logs a line without blocking, because a stuck log must not delay the stop of a service.
fn log(text: &str) {
    background_log::write(format!("{PROGRAM}: {text}"));
}
