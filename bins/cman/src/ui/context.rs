//! What every command has: the way to the daemon, and the form of its output.

use super::output;
use crate::submit::Cluster;
use clap::Args;
use cman_client::{
    Connection, Error, Socket,
    connection::REPLY_TIMEOUT,
    ipc::{StatusReply, paths},
};
use cman_edit::EditableFile;
use cman_tool_support::Failure;
use serde::Serialize;
use std::{path::PathBuf, time::Duration};

/// Monitoring programs give up after 10 seconds, and would not learn that the daemon hangs.
const MONITOR_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a command waits for information that it can do without.
const OPTIONAL_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The command line that the operator uses. Scripts compare the texts of the classic tools.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Dialect {
    #[default]
    Cman,
    Classic,
}

impl Dialect {
    pub(crate) fn is_classic(self) -> bool {
        self == Self::Classic
    }

    /// A failure with the advice of this dialect.
    pub(crate) fn failure(self, failure: Failure) -> Failure {
        if self.is_classic() { failure.into_classic() } else { failure }
    }

    /// The command that invites a machine.
    pub(crate) const fn invite_command(self) -> &'static str {
        match self {
            Self::Cman => "cman invite",
            Self::Classic => "cman_tool invite",
        }
    }
}

/// Options of all commands.
#[derive(Args, Clone, Debug)]
pub(crate) struct Common {
    /// The directory with the daemon's sockets
    #[arg(long, global = true, value_name = "DIR", default_value = paths::RUN_DIR)]
    #[arg(env = paths::RUN_DIR_ENV, hide_env_values = true)]
    pub(crate) run_dir: PathBuf,
    /// Print one JSON object instead of text, also for errors
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[arg(skip)]
    pub(crate) dialect: Dialect,
}

#[derive(Serialize)]
struct Done<'a> {
    done: bool,
    text: &'a str,
}

impl Common {
    /// Opens a connection for reading.
    pub(crate) fn connect(&self) -> Result<Connection, Error> {
        self.open_to_read(REPLY_TIMEOUT)
    }

    /// Opens a connection for a monitoring program.
    pub(crate) fn connect_monitor(&self) -> Result<Connection, Error> {
        self.open_to_read(MONITOR_TIMEOUT)
    }

    /// Opens a connection for changes.
    pub(crate) fn connect_admin(&self) -> Result<Connection, Error> {
        self.open(Socket::Admin, REPLY_TIMEOUT)
    }

    /// Opens a connection for optional information, so that a daemon that hangs does not hold up
    /// the command.
    pub(crate) fn connect_if_responsive(&self) -> Option<Connection> {
        self.open(Socket::Admin, OPTIONAL_REPLY_TIMEOUT).ok()
    }

    pub(crate) fn open_to_read(&self, patience: Duration) -> Result<Connection, Error> {
        Connection::open_to_read(&self.run_dir, output::program(), patience)
    }

    pub(crate) fn open(&self, socket: Socket, patience: Duration) -> Result<Connection, Error> {
        Connection::open_within(&self.run_dir, socket, output::program(), patience)
    }

    /// The cluster of the daemon with this status.
    pub(crate) fn cluster(&self, status: &StatusReply) -> Cluster {
        Cluster::new(
            self.run_dir.clone(),
            status.daemon.config_file.clone().into(),
            output::program(),
        )
    }

    /// The cluster of this daemon, and the configuration that a change begins with.
    pub(crate) fn configuration(
        &self,
        daemon: &mut Connection,
    ) -> Result<(Cluster, EditableFile), Failure> {
        let cluster = self.cluster(&daemon.status()?);
        let present = cluster.configuration()?;
        present.notice.iter().for_each(|notice| output::message(notice));
        Ok((cluster, present.config))
    }

    /// Reports success. Without `--json`, `cman_tool` is silent, like the original.
    pub(crate) fn done(&self, text: &str) -> Result<(), Failure> {
        if self.json {
            return output::json_line(&Done { done: true, text });
        }
        if self.dialect.is_classic() { Ok(()) } else { output::text(&format!("{text}\n")) }
    }

    /// Reports a success that `cman_tool` prints too, as a message.
    pub(crate) fn announce(&self, text: &str) -> Result<(), Failure> {
        if self.dialect.is_classic() {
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
