//! Keeps new jobs, which are the commands of `cman run`, away from a drained node.
//!
//! An operator *drains* a node to free it of all work, for example before a reboot. That is
//! recorded in the cluster's configuration. A drained node starts no new job, but lets running jobs
//! finish.

use super::job_mark::enclosing_token;
use crate::{submit, ui::output};
use cman_client::{Connection, Error, Socket, ipc::status::StatusReply};
use cman_config::Config;
use std::{path::Path, time::Duration};

/// The greatest number of replies from the daemon for which [`Admission::drained_node`] waits. A
/// caller divides its time limit by this to get the timeout for one reply.
pub(super) const REPLIES_MAX: u32 = 5;

/// Checks whether this node admits a new job. A positive answer is cached until the configuration
/// changes.
#[derive(Debug)]
pub(super) struct Admission<'a> {
    run_dir: &'a Path,
    /// The last version of the configuration under which the job was admitted.
    admitted_version: Option<u64>,
}

impl<'a> Admission<'a> {
    pub(super) const fn new(run_dir: &'a Path) -> Self {
        Self { run_dir, admitted_version: None }
    }

    /// Whether the job has already been admitted under this version of the configuration.
    pub(super) fn is_admitted_under(&self, config_version: u64) -> bool {
        self.admitted_version == Some(config_version)
    }

    /// Returns the name of this node if it refuses the job because it is drained. `timeout` applies
    /// to each reply of the daemon.
    pub(super) fn drained_node(&mut self, timeout: Duration) -> Result<Option<String>, Error> {
        let mut daemon = self.connect(Socket::Public, timeout)?;
        let status = daemon.status()?;
        if self.is_admitted_under(status.config_version) {
            return Ok(None);
        }

        // A user who cannot read the configuration is admitted.
        let Some(config) = self.configuration(&status, timeout)? else { return Ok(None) };
        let is_drained = config.node(status.node).is_some_and(|node| node.drained);
        if is_drained && !is_nested_in_running_job(&mut daemon, &status)? {
            return Ok(Some(status.node_name));
        }

        self.admitted_version = Some(config.config_version);
        Ok(None)
    }

    fn connect(&self, socket: Socket, timeout: Duration) -> Result<Connection, Error> {
        Connection::open_within(self.run_dir, socket, output::program(), timeout)
    }

    /// Asks the daemon for the configuration in force, and falls back to its file. Returns `None`
    /// if this user may read neither.
    fn configuration(
        &self,
        status: &StatusReply,
        timeout: Duration,
    ) -> Result<Option<Config>, Error> {
        let file = &status.daemon.config_file;
        let in_force =
            self.connect(Socket::Admin, timeout).and_then(|mut daemon| daemon.configuration());
        let bytes = match in_force {
            Ok(bytes) => Some(bytes),
            Err(error @ Error::TimedOut { .. }) => return Err(error),
            Err(_) => submit::read(Path::new(file)).ok(),
        };
        Ok(bytes.and_then(|bytes| Some(cman_config::parse(file, &bytes).ok()?.config)))
    }
}

/// Whether this process was started by a job that holds a lock on this node. Such a nested `cman
/// run` is admitted, because the outer job may need it in order to finish.
fn is_nested_in_running_job(daemon: &mut Connection, status: &StatusReply) -> Result<bool, Error> {
    // A job finds the token of its lock, a number that identifies the holder, in its environment.
    let Some(token) = enclosing_token() else { return Ok(false) };
    Ok(daemon.locks()?.iter().any(|lock| lock.node == status.node && lock.token == Some(token)))
}
