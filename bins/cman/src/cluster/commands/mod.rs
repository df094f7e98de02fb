//! One module for each verb.

pub(crate) mod accept;
mod daemon_output;
pub(crate) mod debug;
mod earlier_cluster;
mod exit_reason;
mod follow;
pub(crate) mod history;
pub(crate) mod init;
pub(crate) mod invite;
pub(crate) mod join;
pub(crate) mod key;
pub(crate) mod keygen;
pub(crate) mod kill;
pub(crate) mod leave;
pub(crate) mod links;
pub(crate) mod metrics;
pub(crate) mod nodes;
pub(crate) mod notify;
pub(crate) mod overview;
mod own_node;
pub(crate) mod report;
pub(crate) mod services;
pub(crate) mod status;
mod unit;
pub(crate) mod version;
pub(crate) mod voting;
pub(crate) mod wait;

use crate::cluster::{
    cli::{Cli, Common, KeyCommand, Verb},
    output,
    render::metrics::Format,
};
use cman_cli::{Failure, arguments, spelling};
use cman_client::{Connection, Error, Socket, connection::REPLY_TIMEOUT, ipc::StatusReply};
use cman_edit::EditableFile;
use cman_submit::Cluster;
use serde_json::json;
use std::time::Duration;

/// Monitoring programs give up after 10 seconds, and would not learn that the daemon hangs.
const MONITOR_TIMEOUT: Duration = Duration::from_secs(4);

/// Executes the command line.
pub(crate) fn run(cli: Cli) -> Result<(), Failure> {
    let Cli { common, verb } = cli;
    match verb {
        Verb::Accept(args) => accept::run(&common, &args),
        Verb::Completions { shell } => {
            output::text(&String::from_utf8_lossy(&arguments::completions::<Cli>(shell)))
        }
        Verb::Debug { debug } => debug::run(&common, debug),
        Verb::Events => follow::events(&common),
        Verb::Expected { expected } => voting::expected(&common, expected),
        Verb::History(args) => history::run(&common, &args),
        Verb::Invite(args) => invite::run(&common, &args),
        Verb::Join(args) => join::run(&common, &args),
        Verb::Key(KeyCommand::Rotate(args)) => key::rotate(&common, &args),
        Verb::Keygen { keyfile } => keygen::run(&common, &keyfile),
        Verb::Kill { name } => kill::run(&common, &name),
        Verb::Links => links::run(&common),
        Verb::Leave(args) => leave::run(&common, &args),
        Verb::Metrics { http } => metrics::run(&common, Format::OpenMetrics, http),
        Verb::Nodes(args) => nodes::run(&common, &args),
        Verb::Notify(args) => notify::run(&common, &args),
        Verb::Overview(_) => overview::run(&common),
        Verb::Top(args) => overview::top(&common, &args),
        Verb::Check => overview::check(&common),
        Verb::Report(args) => report::run(&common, &args),
        Verb::Services => services::run(&common),
        Verb::Status(args) => status::run(&common, &args),
        Verb::Version { reload } => version::run(&common, reload),
        Verb::Votes(args) => voting::votes(&common, &args),
        Verb::Wait(args) => wait::run(&common, &args),
        Verb::Why { node } => history::why(&common, &node),
    }
}

impl Common {
    /// Opens a connection for reading.
    pub(crate) fn connect(&self) -> Result<Connection, Error> {
        self.open_to_read(REPLY_TIMEOUT)
    }

    /// Opens a connection for a monitoring program.
    fn connect_monitor(&self) -> Result<Connection, Error> {
        self.open_to_read(MONITOR_TIMEOUT)
    }

    /// Opens a connection for changes.
    pub(crate) fn connect_admin(&self) -> Result<Connection, Error> {
        self.open(Socket::Admin, REPLY_TIMEOUT)
    }

    fn open_to_read(&self, patience: Duration) -> Result<Connection, Error> {
        Connection::open_to_read(&self.run_dir, spelling::program(), patience)
    }

    fn open(&self, socket: Socket, patience: Duration) -> Result<Connection, Error> {
        Connection::open_within(&self.run_dir, socket, spelling::program(), patience)
    }

    /// The cluster of the daemon with this status.
    fn cluster(&self, status: &StatusReply) -> Cluster {
        Cluster::new(
            self.run_dir.clone(),
            status.daemon.config_file.clone().into(),
            spelling::program(),
        )
    }

    /// The cluster of this daemon, and the configuration that a change begins with.
    fn configuration(&self, daemon: &mut Connection) -> Result<(Cluster, EditableFile), Failure> {
        let cluster = self.cluster(&daemon.status()?);
        let present = cluster.configuration()?;
        present.notice.iter().for_each(|notice| output::message(notice));
        Ok((cluster, present.config))
    }

    /// Reports success. Without `--json`, `cman_tool` is silent, like the original.
    fn done(&self, text: &str) -> Result<(), Failure> {
        if self.json {
            return output::json_line(&json!({ "done": true, "text": text }));
        }
        if spelling::is_classic() { Ok(()) } else { output::text(&format!("{text}\n")) }
    }

    /// Reports a success that `cman_tool` prints too, as a message.
    fn announce(&self, text: &str) -> Result<(), Failure> {
        if spelling::is_classic() {
            self.tell(text);
        }
        self.done(text)
    }

    /// Prints a message for people, unless `--json` puts it into the result.
    pub(crate) fn tell(&self, text: &str) {
        if !self.json {
            output::message(text);
        }
    }
}
