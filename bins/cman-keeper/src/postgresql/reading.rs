//! Reads the state of a running server, and judges its settings (PG-01, PG-03).

use super::{Result, session::Session, wal};
use cman_service::postgresql::{
    Follower, Reading, RecordState, Role,
    settings::{self, REQUIRED, ROLE, Values},
};
use serde::Deserialize;
use std::{path::Path, time::Duration};

const QUERY: &str = include_str!("reading.sql");
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of [`QUERY`].
#[derive(Debug, Deserialize)]
pub(super) struct ServerState {
    pub(super) is_standby: bool,
    position: Option<u64>,
    replayed: Option<u64>,
    awaits_wal: bool,
    wal_layout: wal::Layout,
    pub(super) is_paused: bool,
    /// The end of the WAL that the partner is sending to this server.
    stream_end: Option<u64>,
    /// How far the partner has flushed, and how far it has replayed.
    follower: Option<(u64, u64)>,
    /// Another role that has connected under the name of the standby.
    impostor: Option<String>,
    pub(super) in_force: Values,
    /// The values that a reload would bring into force.
    pub(super) in_files: Values,
    /// A hash of the password and the rights of the replication role.
    pub(super) role_digest: Option<String>,
    /// A mistake because of which the server reads none of its files again.
    pub(super) file_error: Option<String>,
    /// A replication slot that keeps WAL, and that nobody is using.
    idle_slot: Option<String>,
    /// Whether this standby has WAL from its time as the primary that it will never archive.
    has_unarchived_wal: bool,
    /// A role or a database whose commits do not wait for the standby.
    lax_owner: Option<String>,
    has_tablespace: bool,
}

impl ServerState {
    /// `own` are the settings that cman makes.
    pub(super) fn read(session: &mut Session, generation: u64, own: &Values) -> Result<Self> {
        let mut names: Vec<&str> = own.keys().map(String::as_str).collect();
        names.extend(REQUIRED.map(|(name, _)| name));
        let names = names.join(",");
        let standby = settings::standby_name(generation);

        let sql =
            format!("\\set standby {standby}\n\\set role {ROLE}\n\\set names {{{names}}}\n{QUERY}");
        let answer = session.query(&sql, QUERY_TIMEOUT)?;
        serde_json::from_str(&answer)
            .map_err(|error| format!("PostgreSQL's answer is odd: {error}"))
    }

    /// Why a commit could be acknowledged without the partner, or this copy could not take over.
    pub(super) fn problem(&self, own: &Values, state: RecordState) -> Option<String> {
        if let Some(role) = &self.impostor {
            return Some(format!("the role {role} replicates under the name of cman's standby"));
        }
        // After a promotion, its commits would keep waiting for the partner.
        if self.is_standby && self.file_error.is_some() {
            return self.reload_problem();
        }
        if self.is_paused {
            return Some("its replay is paused; run `SELECT pg_wal_replay_resume()`".to_owned());
        }

        // In the other states, the server may be a moment behind the files, and nothing relies on
        // what it has in force.
        let expected = settings::expected(own, state);
        let in_force = if state == RecordState::Paired { &self.in_force } else { &self.in_files };
        [&self.in_files, in_force]
            .into_iter()
            .find_map(|values| settings::overridden_setting(values, &expected))
            .or_else(|| settings::unsafe_setting(&self.in_files))
            .or_else(|| settings::unsafe_setting(&self.in_force))
    }

    /// See [`Reading::ends_in_partial_record`]. `data` is the data directory.
    pub(super) fn ends_in_partial_record(&self, data: &Path) -> bool {
        let (Some(end), Some(replayed)) = (self.position, self.replayed) else { return false };
        self.is_standby
            && replayed < end
            && self.wal_layout.is_partial_record(&data.join("pg_wal"), replayed, end)
    }

    /// A copy that has diverged keeps fetching the WAL up to the point at which it did, which lies
    /// behind its own replay. That gets it no further, so it does not count (PG-07).
    fn is_streaming(&self) -> bool {
        self.stream_end.is_some() && self.stream_end >= self.replayed
    }

    fn reload_problem(&self) -> Option<String> {
        Some(format!("PostgreSQL cannot read its settings: {}", self.file_error.as_ref()?))
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        if self.is_standby { self.warnings_of_standby() } else { self.warnings_of_primary() }
    }

    /// These are about what a former primary has left behind.
    fn warnings_of_standby(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(slot) = &self.idle_slot {
            warnings.push(format!(
                "the unused replication slot {slot} fills its disk; run \
                 `SELECT pg_drop_replication_slot('{slot}')` there"
            ));
        }
        if self.has_unarchived_wal {
            warnings.push(
                "it has WAL that is missing from the archive; set `archive_mode = always`, as \
                 cman-postgresql-pair(7) explains"
                    .to_owned(),
            );
        }
        warnings
    }

    fn warnings_of_primary(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.reload_problem());
        if let Some(owner) = &self.lax_owner {
            warnings.push(format!(
                "{owner} has a lower `synchronous_commit`, so a failover can lose its last commits"
            ));
        }
        if self.has_tablespace {
            warnings.push("it has a tablespace, so its standby cannot be copied anew".to_owned());
        }
        warnings
    }

    /// The parts of a reading that come from the server alone.
    pub(super) fn reading(&self) -> Reading {
        Reading {
            role: if self.is_standby { Role::Standby } else { Role::Primary },
            position: self.position,
            replayed: self.replayed,
            awaits_wal: self.awaits_wal,
            is_streaming: self.is_streaming(),
            follower: self.follower.map(|(flushed, replayed)| Follower { flushed, replayed }),
            warnings: self.warnings(),
            ..Reading::default()
        }
    }
}
