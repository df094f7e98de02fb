//! What a node tells its service, its partner and the operator about its copy of a PostgreSQL
//! database (PG-10).

use super::{Reading, Record, RecordState, Replica, Role, Task};
use crate::copies::{Report, ServiceStanding};
use cman_ipc::copies::{CopyLink, CopyState, DataCopy};

const DOES_NOT_START: &str = "PostgreSQL does not start; see its log in /var/log/postgresql";

impl Replica {
    /// Why this node cannot start the service. Before the first reading there is no reason, but a
    /// start has to wait for that reading.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let reading = match self.reading.as_ref()? {
            Ok(reading) => reading,
            Err(problem) => return Some(problem.clone()),
        };
        if self.is_candidate() {
            return None;
        }
        if let Some(failed) = &self.failed {
            return Some(failed.problem.clone());
        }

        let partner = &self.locks.pair()?.partner_name;
        Some(match (self.state(), reading.role) {
            _ if self.is_being_repaired() => format!("its copy is being renewed from {partner}"),
            (None, _) if reading.record.is_none() => "it has no copy of the database".to_owned(),
            (None, _)
                if reading.record.is_some_and(|record| record.generation == Record::RESTORED) =>
            {
                "its data directory was replaced by an older one".to_owned()
            }
            (None, _) if self.is_ahead_of_configuration() => {
                "its copy is newer than the configuration, which comes from a backup".to_owned()
            }
            (None, _) => "its copy was given up".to_owned(),
            (Some(RecordState::Copying), _) => "its copy is incomplete".to_owned(),
            (_, Role::Down | Role::Starting) if self.repair.keeps_failing_to_start() => {
                DOES_NOT_START.to_owned()
            }
            (_, Role::Starting) if self.repair.is_replay_stalled() => DOES_NOT_START.to_owned(),
            (_, Role::Down) if !self.repair.is_coming_up() => {
                "PostgreSQL is not running".to_owned()
            }
            (_, Role::Down | Role::Starting | Role::Primary) => "PostgreSQL is starting".to_owned(),
            _ if self.is_contested() => format!("both it and {partner} claim to have written last"),
            _ => match &reading.problem {
                Some(problem) => problem.clone(),
                None => format!("its copy may lack commits that {partner} has acknowledged"),
            },
        })
    }

    fn is_candidate(&self) -> bool {
        self.role() == Role::Standby
            && self.is_current()
            && !self.may_be_primary()
            && !self.running.is_some_and(|running| matches!(running.task, Task::Stop { .. }))
    }

    /// Whether a holder that has stopped its server can expect to be a candidate again in a moment.
    pub(crate) fn is_coming_back(&self) -> bool {
        !self.is_candidate() && self.repair.is_restarting() && self.state().is_some()
    }

    /// Why an active service cannot go on with this server.
    pub(crate) fn failure(&self) -> Option<String> {
        let reading = self.last()?;
        if self.state().is_none() {
            return Some("its data directory or its record has been replaced".to_owned());
        }
        match reading.role {
            Role::Down => Some("PostgreSQL has ended".to_owned()),
            Role::Standby if !self.is_current() => {
                Some("PostgreSQL is a standby that may lack commits".to_owned())
            }
            _ if self.is_primary() => None,
            _ => self.failed.as_ref().map(|failed| failed.problem.clone()),
        }
    }

    /// The problems that no obstacle shows.
    pub(crate) fn warnings(&self, is_active: bool) -> Vec<String> {
        let Some(reading) = self.last() else { return Vec::new() };
        let mut warnings = Vec::new();
        if is_active && self.is_contested() {
            warnings.push(
                "both nodes claim to have written last, so a disk or the configuration was \
                 restored; see cman-postgresql-pair(7)"
                    .to_owned(),
            );
        }
        // The alarm about a copy says only that it is behind, so the cause is given here.
        if self.is_current() || is_active || reading.role == Role::Standby {
            warnings.extend(reading.problem.clone());
        }
        if let Some(failed) = &self.failed {
            warnings.push(failed.problem.clone());
        }
        warnings.extend(reading.warnings.iter().cloned());
        warnings
    }

    fn is_being_repaired(&self) -> bool {
        self.running.is_some_and(|running| matches!(running.task, Task::Rewind | Task::Copy))
    }

    fn copy_state(&self, service: ServiceStanding) -> CopyState {
        let Some(reading) = self.last() else { return CopyState::Unknown };
        let is_up = matches!(reading.role, Role::Standby | Role::Primary);
        if (service.is_active && self.may_be_primary()) || (is_up && self.is_current()) {
            return CopyState::Current;
        }
        // A repair that keeps failing must not look like progress.
        let has_progress = self.running.is_some_and(|running| running.percent.is_some());
        if self.is_being_repaired() && (self.failed.is_none() || has_progress) {
            return CopyState::Resynchronizing;
        }

        let is_incomplete =
            reading.record.is_none_or(|record| record.state == RecordState::Copying);
        if is_incomplete {
            CopyState::Incomplete
        } else if self.state().is_none() {
            CopyState::OutOfDate
        } else if self.is_catching_up(reading) {
            CopyState::Resynchronizing
        } else if is_up {
            CopyState::OutOfDate
        } else {
            CopyState::Unknown
        }
    }

    /// Whether a complete copy that is not current will become so without a repair.
    fn is_catching_up(&self, reading: &Reading) -> bool {
        // Streaming leads to a current copy only if the partner's keeper is there to confirm it. A
        // keeper that does not report shows no generation.
        let is_following =
            reading.is_streaming && self.locks.partner.generation == self.generation();
        let is_starting = match reading.role {
            Role::Starting => !self.repair.is_replay_stalled(),
            _ => self.repair.is_coming_up(),
        };
        self.failed.is_none() && reading.problem.is_none() && (is_following || is_starting)
    }

    /// What this node tells the cluster about its copy; `None` before the first reading.
    pub(super) fn report(&self, service: ServiceStanding) -> Option<Report> {
        self.reading.as_ref()?;
        let is_paired = self.state() == Some(RecordState::Paired);
        let is_streaming = self.last().is_some_and(|reading| reading.is_streaming);
        let is_connected = is_streaming || (is_paired && self.may_be_primary());
        let copy = DataCopy {
            node: self.locks.pair()?.own,
            state: self.copy_state(service),
            link: if is_connected { CopyLink::Connected } else { CopyLink::Connecting },
            synced_percent: self.running.and_then(|running| running.percent),
            interrupted_at: if self.has_mark() { self.synchrony.alone_since } else { None },
        };

        // A rewind needs the checkpoint after the promotion, and the role that is created with it.
        let is_source = service.is_active
            && self.is_primary()
            && self.state() == Some(RecordState::Alone)
            && self.last().is_some_and(|reading| reading.has_checkpointed);
        Some(Report {
            copy,
            confirms: self.synchrony.confirms,
            // A copy that is newer than the configuration keeps the partner from starting, too.
            has_mark: self.claims_last_write(),
            generation: self.generation(),
            is_source,
            has_failed: self.failed.is_some()
                || self.repair.keeps_failing_to_start()
                || self.last().is_none(),
        })
    }
}
