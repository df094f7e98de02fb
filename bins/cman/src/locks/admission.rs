//! Keeps new jobs away from a drained node.

use super::job_mark::enclosing_token;
use crate::{submit, ui::output};
use cman_client::{Connection, Error, Socket, ipc::status::StatusReply};
use cman_config::Config;
use std::{path::Path, time::Duration};

/// The most replies for which [`Admission::drained_node`] waits.
pub(super) const REPLIES_MAX: u32 = 5;

/// Follows whether this node takes jobs.
#[derive(Debug)]
pub(super) struct Admission<'a> {
    run_dir: &'a Path,
    /// The last version of the configuration under which it did.
    admitted_version: Option<u64>,
}

impl<'a> Admission<'a> {
    pub(super) const fn new(run_dir: &'a Path) -> Self {
        Self { run_dir, admitted_version: None }
    }

    pub(super) fn covers(&self, config_version: u64) -> bool {
        self.admitted_version == Some(config_version)
    }

    /// Returns the name of this node if it takes no new job. `patience` limits each reply.
    pub(super) fn drained_node(&mut self, patience: Duration) -> Result<Option<String>, Error> {
        let mut daemon = self.connect(Socket::Public, patience)?;
        let status = daemon.status()?;
        if self.covers(status.config_version) {
            return Ok(None);
        }
        let Some(config) = self.configuration(&status, patience)? else { return Ok(None) };
        let is_drained = config.node(status.node).is_some_and(|node| node.drained);
        if is_drained && !is_step_of_running_job(&mut daemon, &status)? {
            return Ok(Some(status.node_name));
        }
        self.admitted_version = Some(config.config_version);
        Ok(None)
    }

    fn connect(&self, socket: Socket, patience: Duration) -> Result<Connection, Error> {
        Connection::open_within(self.run_dir, socket, output::program(), patience)
    }

    /// `None` for a user who may read neither the configuration in force nor its file.
    fn configuration(
        &self,
        status: &StatusReply,
        patience: Duration,
    ) -> Result<Option<Config>, Error> {
        let file = &status.daemon.config_file;
        let in_force = self.connect(Socket::Admin, patience).and_then(|mut it| it.configuration());
        let bytes = match in_force {
            Ok(bytes) => Some(bytes),
            Err(error @ Error::TimedOut { .. }) => return Err(error),
            Err(_) => submit::read(Path::new(file)).ok(),
        };
        Ok(bytes.and_then(|bytes| Some(cman_config::parse(file, &bytes).ok()?.config)))
    }
}

/// A drain lets a running job finish, which may need further locks.
fn is_step_of_running_job(daemon: &mut Connection, status: &StatusReply) -> Result<bool, Error> {
    let Some(token) = enclosing_token() else { return Ok(false) };
    Ok(daemon.locks()?.iter().any(|it| it.node == status.node && it.token == Some(token)))
}
