//! Prepares a primary for its standby, after a promotion and at the beginning of a pairing (PG-04).
//! That ends with two checkpoints, which may take minutes, and so run in the background.

use super::{Result, instance::TOOL_TIMEOUT, session::Session};
use cman_service::postgresql::settings::ROLE;
use std::{
    thread::{self, JoinHandle},
    time::Duration,
};

pub(super) const STANDBY_NAMES: &str = "synchronous_standby_names";
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug, Default)]
enum Stage {
    /// This keeper has not promoted the server.
    #[default]
    NotNeeded,
    Due,
    /// The thread runs [`prepare`].
    Running(JoinHandle<Result<Option<String>>>),
    Done {
        role_digest: String,
    },
}

#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    stage: Stage,
    /// Why the last attempt has failed.
    pub(super) problem: Option<String>,
}

impl Checkpoints {
    pub(super) fn require(&mut self) {
        self.stage = Stage::Due;
    }

    pub(super) fn cancel(&mut self) {
        self.stage = Stage::NotNeeded;
    }

    /// Collects the result of a thread that has finished, and returns whether the work is done.
    pub(super) fn collect(&mut self) -> bool {
        self.stage = match std::mem::take(&mut self.stage) {
            Stage::Running(thread) if thread.is_finished() => {
                let result = thread.join().unwrap_or(Ok(None));
                self.problem = result.as_ref().err().cloned();
                match result {
                    Ok(Some(role_digest)) => Stage::Done { role_digest },
                    Ok(None) | Err(_) => Stage::Due,
                }
            }
            unchanged => unchanged,
        };
        matches!(self.stage, Stage::Done { .. })
    }

    /// The work is repeated if somebody has changed the replication role since.
    pub(super) fn are_due(&self, present_role_digest: Option<&str>) -> bool {
        match &self.stage {
            Stage::Due => true,
            Stage::Done { role_digest } => present_role_digest != Some(role_digest),
            Stage::NotNeeded | Stage::Running(_) => false,
        }
    }

    /// `names` are the synchronous standbys that the server should have.
    pub(super) fn begin(&mut self, session: Session, names: String, password: String) {
        let thread = thread::Builder::new().spawn(move || prepare(session, &names, &password));
        self.stage = thread.map_or(Stage::Due, Stage::Running);
    }
}

/// Returns the digest of the replication role, as `reading.sql` computes it. Returns `None` unless
/// the server has `names` as its synchronous standbys, which a session that has just begun shows
/// only after the server has told all its processes.
fn prepare(mut session: Session, names: &str, password: &str) -> Result<Option<String>> {
    if session.query(&format!("SHOW {STANDBY_NAMES};"), TOOL_TIMEOUT)? != names {
        return Ok(None);
    }

    // The checkpointer tells the other processes that commits have to wait. The first checkpoint
    // may have begun before it had read the settings, but the second has not.
    let sql = format!(
        "SET synchronous_commit = local;
         SET password_encryption = 'scram-sha-256';
         SELECT 'CREATE ROLE {ROLE}' WHERE to_regrole('{ROLE}') IS NULL \\gexec
         ALTER ROLE {ROLE} LOGIN REPLICATION CONNECTION LIMIT -1 VALID UNTIL 'infinity'
             PASSWORD '{password}';
         SELECT md5(pg_authid::text) FROM pg_authid WHERE rolname = '{ROLE}';
         GRANT CONNECT ON DATABASE postgres TO {ROLE};
         GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
             pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean)
             TO {ROLE};
         CHECKPOINT;
         CHECKPOINT;"
    );
    session.query(&sql, CHECKPOINT_TIMEOUT).map(Some)
}
