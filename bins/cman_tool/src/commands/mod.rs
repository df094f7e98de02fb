//! One module for each verb.

mod accept;
mod completions;
mod daemon_output;
mod debug;
mod events;
mod exit_reason;
mod history;
mod invite;
mod join;
mod key;
mod keygen;
mod kill;
mod leave;
mod links;
mod metrics;
mod nodes;
mod notify;
mod overview;
mod report;
mod services;
mod status;
mod stream;
mod unit;
mod version;
mod voting;
mod wait;
mod watch;

use crate::{
    cli::{Cli, Common, Verb},
    failure::Failure,
    output,
};
use cman_client::{Connection, Error, Socket, connection::REPLY_TIMEOUT};
use serde::Serialize;
use std::time::Duration;

/// The name of this tool in the daemon's log.
const PROGRAM: &str = "cman_tool";

/// Monitoring programs give up after 10 seconds, and would not learn that the daemon hangs.
const MONITOR_TIMEOUT: Duration = Duration::from_secs(4);

/// Executes the command line.
pub(crate) fn run(cli: Cli) -> Result<(), Failure> {
    let Cli { common, verb } = cli;
    match verb {
        Verb::Accept(args) => accept::run(&common, &args),
        Verb::Completions(args) => completions::run(&args),
        Verb::Debug(args) => debug::run(&common, &args),
        Verb::Events => events::run(&common),
        Verb::Expected(args) => voting::expected(&common, &args),
        Verb::History(args) => history::run(&common, &args),
        Verb::Invite(args) => invite::run(&common, &args),
        Verb::Join(args) => join::run(&common, &args),
        Verb::Key(command) => key::run(&common, &command),
        Verb::Keygen(args) => keygen::run(&common, &args),
        Verb::Kill(args) => kill::run(&common, &args),
        Verb::Links => links::run(&common),
        Verb::Leave(args) => leave::run(&common, &args),
        Verb::Metrics(args) => metrics::run(&common, &args),
        Verb::Nodes(args) => nodes::run(&common, &args),
        Verb::Notify(args) => notify::run(&common, &args),
        Verb::Overview(_) => overview::run(&common),
        Verb::Top(args) => overview::top(&common, &args),
        Verb::Check => overview::check(&common),
        Verb::Report(args) => report::run(&common, &args),
        Verb::Services => services::run(&common),
        Verb::Status(args) => status::run(&common, &args),
        Verb::Version(args) => version::run(&common, &args),
        Verb::Votes(args) => voting::votes(&common, &args),
        Verb::Wait(args) => wait::run(&common, &args),
        Verb::Why(args) => history::why(&common, &args),
    }
}

impl Common {
    /// Opens a connection for reading.
    fn connect(&self) -> Result<Connection, Error> {
        self.open_to_read(REPLY_TIMEOUT)
    }

    /// Opens a connection for a monitoring program.
    fn connect_monitor(&self) -> Result<Connection, Error> {
        self.open_to_read(MONITOR_TIMEOUT)
    }

    /// Opens a connection for changes.
    fn connect_admin(&self) -> Result<Connection, Error> {
        self.open(Socket::Admin, REPLY_TIMEOUT)
    }

    fn open_to_read(&self, patience: Duration) -> Result<Connection, Error> {
        Connection::open_to_read(&self.run_dir, PROGRAM, patience)
    }

    fn open(&self, socket: Socket, patience: Duration) -> Result<Connection, Error> {
        Connection::open_within(&self.run_dir, socket, PROGRAM, patience)
    }

    /// Reports success: as an object with `--json`, otherwise by silence, like the original.
    fn done(&self, text: &str) -> Result<(), Failure> {
        if self.json { output::json_line(&DoneJson { done: true, text }) } else { Ok(()) }
    }
}

/// The result of verbs that change something.
#[derive(Serialize)]
struct DoneJson<'a> {
    done: bool,
    text: &'a str,
}
