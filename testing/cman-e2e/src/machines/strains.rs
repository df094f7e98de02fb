//! Puts a highly available PostgreSQL under temporary *strains*, such as a full disk.
//!
//! On a single server, the database would survive them. A cluster manager should not make things
//! worse by restarting or moving it. A session that stays open meanwhile shows whether it did.

use super::{database::Database, sql_client::SqlSession};
use anyhow::{Context, Result};
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

/// A cluster manager that reacts to a strain has begun to do so this long after its end.
const AFTERMATH: Duration = Duration::from_secs(3);
/// How many sessions a rush tries to open. This exceeds PostgreSQL's `max_connections`.
const RUSH_SESSIONS_MAX: usize = 200;

/// A script that fills the disk. PostgreSQL exits if it has no room for a checkpoint or a new WAL
/// file, so the script first makes sure that it needs neither for the next minutes.
const FILL_DISK: &str = "cd /srv/db
    setpriv --reuid postgres psql -Xqc 'SELECT pg_switch_wal()' -c CHECKPOINT
    fallocate --length 100G filler || true
    cat /dev/zero >>filler || true";

/// What happens to the database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strain {
    /// Its file system is frozen, as for a snapshot.
    Backup,
    /// Its file system is full.
    FullDisk,
    /// Sessions of its superuser take all connections.
    Rush,
}

impl Database {
    /// Opens a session from the machine of the client.
    pub fn open_session(&self) -> Result<SqlSession> {
        SqlSession::open(&self.machines.lab, self.client(), self.address()?)
    }

    /// Puts the database under a strain for `length`. Fails if it is restarted or moved meanwhile.
    pub fn sit_out(&self, strain: Strain, length: Duration) -> Result<()> {
        let holder = self.holder()?;
        let run = |script| self.machines.run(holder, script).map(drop);
        let mut session = self.open_session()?;

        match strain {
            Strain::Backup => {
                run("fsfreeze --freeze /srv/db")?;
                sleep(length);
                run("fsfreeze --unfreeze /srv/db")?;
            }
            Strain::FullDisk => {
                run(FILL_DISK)?;
                sleep(length);
                run("rm /srv/db/filler")?;
            }
            Strain::Rush => {
                // The other clients release their connections now and then, so this keeps trying.
                // The attempts can take seconds, so the rush is timed from the first refusal.
                let mut sessions = Vec::new();
                let mut first_refusal = None;
                for _ in 0..RUSH_SESSIONS_MAX {
                    match self.open_session() {
                        Ok(session) => sessions.push(session),
                        Err(_) => first_refusal = first_refusal.or_else(|| Some(Instant::now())),
                    }
                }
                let began = first_refusal.context("the database has connections left")?;
                sleep(length.saturating_sub(began.elapsed()));
            }
        }

        sleep(AFTERMATH);
        session.check().with_context(|| format!("the session is lost after {strain:?}"))
    }
}
