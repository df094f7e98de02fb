//! The options that every command has, and what they control: how the command connects to the
//! daemon of this node, and in which form it reports success.
//!
//! The same commands are reached through `cman` and through the *classic* tools, such as
//! `cman_tool`, which imitate the programs of the original cman. [`Dialect`] tells the two apart.

use super::output;
use crate::submit::Cluster;
use clap::Args;
use cman_client::{
    Connection, Error, Socket,
    connection::REPLY_TIMEOUT,
    ipc::{StatusReply, paths},
    locks::{LockScope, LockWatch},
};
use cman_edit::EditableFile;
use cman_tool_support::Failure;
use serde::Serialize;
use std::{path::PathBuf, time::Duration};

/// How long to wait for the daemon on behalf of a monitoring program. Such programs give up after
/// 10 seconds. With this shorter timeout, the command can still tell them that the daemon hangs.
const MONITOR_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a command waits for information that it can do without.
const OPTIONAL_REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Which program the operator has called. The classic tools keep the wording of the originals,
/// because existing scripts depend on it.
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

    /// Adapts the advice in `failure` to the program that the operator has called.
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

/// The result for `--json` of a command that has only its success to report.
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

    /// Subscribes to changes of the table of locks. Do this before the first reading of the table.
    pub(crate) fn watch_locks(&self, scope: LockScope) -> Result<LockWatch, Error> {
        LockWatch::open(&self.run_dir, Socket::Admin, output::program(), scope)
    }

    /// Opens a connection for optional information, so that a daemon that hangs does not hold up
    /// the command.
    pub(crate) fn connect_if_responsive(&self) -> Option<Connection> {
        self.open(Socket::Admin, OPTIONAL_REPLY_TIMEOUT).ok()
    }

    pub(crate) fn open_to_read(&self, timeout: Duration) -> Result<Connection, Error> {
        Connection::open_to_read(&self.run_dir, output::program(), timeout)
    }

    pub(crate) fn open(&self, socket: Socket, timeout: Duration) -> Result<Connection, Error> {
        Connection::open_within(&self.run_dir, socket, output::program(), timeout)
    }

    /// Returns the handle for reading and changing the cluster's configuration. It uses the
    /// configuration file that the daemon names in `status`.
    pub(crate) fn cluster(&self, status: &StatusReply) -> Cluster {
        Cluster::new(
            self.run_dir.clone(),
            status.daemon.config_file.clone().into(),
            output::program(),
        )
    }

    /// Prepares a change of the configuration. Returns the handle of [`Self::cluster`], and the
    /// current configuration to edit.
    pub(crate) fn configuration(
        &self,
        daemon: &mut Connection,
    ) -> Result<(Cluster, EditableFile), Failure> {
        let cluster = self.cluster(&daemon.status()?);
        let current = cluster.configuration()?;
        if let Some(notice) = &current.notice {
            output::message(notice);
        }
        Ok((cluster, current.config))
    }

    /// Reports success. Without `--json`, `cman_tool` is silent, like the original.
    pub(crate) fn done(&self, text: &str) -> Result<(), Failure> {
        if self.json {
            return output::json_line(&Done { done: true, text });
        }
        if self.dialect.is_classic() { Ok(()) } else { output::text(&format!("{text}\n")) }
    }

    /// Reports success like [`Self::done`], except that `cman_tool` is not silent: it prints the
    /// text on standard error.
    pub(crate) fn announce(&self, text: &str) -> Result<(), Failure> {
        if self.dialect.is_classic() {
            self.tell(text);
        }
        self.done(text)
    }

    /// Prints a message on standard error, except with `--json`.
    pub(crate) fn tell(&self, text: &str) {
        if !self.json {
            output::message(text);
        }
    }
}
