//! Carries out the tasks for one instance of PostgreSQL, and reads its state after each.
//!
//! The driver also keeps cman's files for the instance up to date, which it calls an *examination*.

use super::{
    Result,
    checkpoints::{Checkpoints, STANDBY_NAMES},
    instance::{Instance, Places, TOOL_TIMEOUT},
    reading::ServerState,
    record::{self, Stored},
    renewal::{self, Renewal},
    server::{self, Postmaster},
    session::Session,
    setup,
};
use cman_io::{clock, waker::Waker};
use cman_service::postgresql::{
    PostgresqlInput, Reading, Record, RecordState, Replication, Role, Task, settings,
};
use cman_types::Instant;
use std::{thread, time::Duration};

const EXAMINATION_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Driver {
    name: String,
    cancel: Waker,
    instance: Option<Instance>,
    /// The places that the last successful examination has found.
    places: Option<Places>,
    /// The settings with which the instance was last examined, and when that is due again.
    examined: Option<(Replication, Instant)>,
    warnings: Vec<String>,
    /// Whether the record is known to be on the disk as it is seen.
    is_record_synced: bool,
    session: Option<Session>,
    /// Whether the last reading has found a mistake in the server's files.
    has_file_error: bool,
    checkpoints: Checkpoints,
}

impl Driver {
    pub(super) fn new(name: &str, cancel: Waker) -> Self {
        Self {
            name: name.to_owned(),
            cancel,
            instance: None,
            places: None,
            examined: None,
            warnings: Vec::new(),
            is_record_synced: false,
            session: None,
            has_file_error: false,
            checkpoints: Checkpoints::default(),
        }
    }

    /// Returns the input that reports the end of the task. `send` gets those about its progress.
    pub(super) fn perform(
        &mut self,
        task: Task,
        replication: &Replication,
        send: &dyn Fn(PostgresqlInput),
    ) -> PostgresqlInput {
        let mut work = || {
            let instance = self.instance.take().map_or_else(|| Instance::named(&self.name), Ok)?;
            self.instance = Some(instance.clone());
            let _lock = instance.lock()?;

            let places = self.examine_if_due(&instance, task, replication)?;
            let outcome = self.run(&instance, &places, task, replication, send);
            // A store that has failed may be visible without being on the disk.
            self.is_record_synced &= outcome.is_ok();
            Ok((outcome, self.read(&instance, &places, replication)))
        };
        let (outcome, reading) = work().unwrap_or_else(|problem: String| {
            let outcome = if task == Task::Read { Ok(()) } else { Err(problem.clone()) };
            (outcome, Err(problem))
        });
        PostgresqlInput::Done { outcome, reading }
    }

    /// A mistake in the configuration fails the tasks that need it. A running server is still read,
    /// and can still go alone or be stopped.
    fn examine_if_due(
        &mut self,
        instance: &Instance,
        task: Task,
        replication: &Replication,
    ) -> Result<Places> {
        let needs_files = matches!(task, Task::Adopt | Task::Start | Task::Rewind | Task::Copy);
        let is_recent = self.examined.as_ref().is_some_and(|(examined_with, due_at)| {
            examined_with == replication && (clock::now() < *due_at || task != Task::Read)
        });
        if needs_files || !is_recent || self.places.is_none() {
            self.examined = Some((replication.clone(), clock::now() + EXAMINATION_INTERVAL));
            self.warnings = match self.examine(instance, replication) {
                Ok(warnings) => warnings,
                Err(problem) if needs_files || self.places.is_none() => return Err(problem),
                Err(problem) => vec![problem],
            };
        }
        self.places.clone().ok_or_else(|| "it has not been examined".to_owned())
    }

    fn examine(&mut self, instance: &Instance, replication: &Replication) -> Result<Vec<String>> {
        let places = self.places.insert(instance.places()?);
        let record = record::of_database(instance, places)?;
        let is_usable = |record: Record| {
            record.generation == replication.generation && record.state != RecordState::Copying
        };
        if !record.is_some_and(is_usable) {
            return Ok(Vec::new());
        }

        // The files that are there suffice for a start, which a full disk or a name that cannot be
        // resolved must not prevent.
        let mut warnings = Vec::from_iter(setup::install(instance, places, replication).err());
        warnings
            .extend(setup::set_floors(instance, places).unwrap_or_else(|problem| vec![problem]));
        Ok(warnings)
    }

    fn run(
        &mut self,
        instance: &Instance,
        places: &Places,
        task: Task,
        replication: &Replication,
        send: &dyn Fn(PostgresqlInput),
    ) -> Result<()> {
        let renewal = Renewal { instance, places, replication, cancel: &self.cancel };
        let set_state = |state| {
            record::set_state(instance, state)?;
            if let Some(server) = Postmaster::find(instance, places) {
                server.reload();
            }
            Ok(())
        };
        let find_server = || Postmaster::find(instance, places).ok_or("PostgreSQL has stopped");

        match task {
            Task::Read => Ok(()),
            Task::Adopt => adopt(instance, places, replication),
            Task::Start => {
                server::ensure_unblocked(instance).and_then(|()| server::start(instance))
            }
            Task::Stop { is_orderly } => {
                self.checkpoints.cancel();
                // The drop-in of the unit creates this file too, so a failure is no reason to keep
                // the server running.
                let _is_created_later = server::require_standby(instance, &places.data);
                server::stop(instance, places, is_orderly)
            }
            Task::GoAlone => set_state(RecordState::Alone),
            Task::EndQueries => self.with_session(instance, &find_server()?, server::end_queries),
            Task::Promote => {
                self.checkpoints.require();
                self.with_session(instance, &find_server()?, server::promote).map(drop)
            }
            Task::BeginPairing => {
                self.checkpoints.require();
                set_state(RecordState::Pairing)
            }
            Task::FinishPairing => record::set_state(instance, RecordState::Paired),
            Task::Rewind => renewal.rewind(),
            Task::Copy => renewal.copy(&|percent| send(PostgresqlInput::Progress(percent))),
            Task::DeleteReplaced => {
                // That may take minutes, in which this node must be able to take over.
                let replaced = renewal::replaced_directory(places, replication.generation);
                let instance = instance.clone();
                let delete =
                    move || renewal::delete(&instance, &replaced).map_err(|why| crate::log(&why));
                thread::Builder::new().spawn(delete).map(drop).map_err(|error| error.to_string())
            }
        }
    }

    /// Uses the session that is open. If that fails at once, it has only been closed, and a new one
    /// is tried.
    fn with_session<T>(
        &mut self,
        instance: &Instance,
        server: &Postmaster,
        work: impl Fn(&mut Session) -> Result<T>,
    ) -> Result<T> {
        if let Some(session) = &mut self.session {
            let began = clock::now();
            let result = work(session);
            if result.is_ok() {
                return result;
            }
            self.session = None;
            if clock::now() >= began + Duration::from_secs(1) {
                return result;
            }
        }
        let mut session = Session::open(instance, server)?;
        let result = work(&mut session)?;
        self.session = Some(session);
        Ok(result)
    }

    fn read(
        &mut self,
        instance: &Instance,
        places: &Places,
        replication: &Replication,
    ) -> Result<Reading> {
        if !self.is_record_synced {
            record::sync(instance)?;
            self.is_record_synced = true;
        }
        let record = record::of_database(instance, places)?;
        let state = record.filter(|record| record.generation == replication.generation);
        if state.is_some_and(|record| record.state.is_mark()) {
            let _fails_on_a_full_disk = record::note_checkpoint(instance, places);
        }

        let mut reading = match Postmaster::find(instance, places) {
            None => {
                self.session = None;
                Reading::default()
            }
            Some(server) if !server.is_ready => Reading {
                role: Role::Starting,
                replayed: server.replayed_segment(),
                ..Reading::default()
            },
            Some(server) => {
                let state = state.map(|record| record.state);
                self.read_server(instance, places, &server, state, replication).unwrap_or_else(
                    |problem| Reading {
                        role: Role::Silent,
                        problem: Some(problem),
                        ..Reading::default()
                    },
                )
            }
        };
        reading.record = record;
        reading.warnings.extend(self.warnings.iter().chain(&self.checkpoints.problem).cloned());
        Ok(reading)
    }

    fn read_server(
        &mut self,
        instance: &Instance,
        places: &Places,
        server: &Postmaster,
        state: Option<RecordState>,
        replication: &Replication,
    ) -> Result<Reading> {
        // This has to be known before the position is read (PG-04).
        let has_checkpointed = self.checkpoints.collect();

        let own = setup::own_settings(instance, places, replication);
        let read = |session: &mut Session| ServerState::read(session, replication.generation, &own);
        let found = self.with_session(instance, server, read)?;
        let Some(state) = state else {
            return Ok(Reading { warnings: Vec::new(), ..found.reading() });
        };

        // A keeper may have ended between storing the record and the reload. And each process of
        // the server reads the files by itself, so some may have seen a mistake that is gone now.
        let had_file_error =
            std::mem::replace(&mut self.has_file_error, found.file_error.is_some());
        if (had_file_error && !self.has_file_error)
            || found.in_force.get(STANDBY_NAMES) != found.in_files.get(STANDBY_NAMES)
        {
            server.reload();
        }
        if !found.is_standby && self.checkpoints.are_due(found.role_digest.as_deref()) {
            let names = settings::expected(&own, state).remove(STANDBY_NAMES).unwrap_or_default();
            let session = Session::open(instance, server)?;
            self.checkpoints.begin(session, names, replication.password.clone());
        }

        let needs_restart = found.is_paused && self.has_lower_limit(instance, places, server)?;
        Ok(Reading {
            has_checkpointed,
            needs_restart,
            ends_in_partial_record: found.ends_in_partial_record(&places.data),
            problem: found.problem(&own, state),
            ..found.reading()
        })
    }

    /// Whether the server runs with a lower limit than the WAL needs.
    fn has_lower_limit(
        &mut self,
        instance: &Instance,
        places: &Places,
        server: &Postmaster,
    ) -> Result<bool> {
        let is_lower = |(name, needed)| format!("current_setting('{name}')::int < {needed}");
        let conditions: Vec<_> =
            setup::limits_of_wal(instance, places)?.into_iter().map(is_lower).collect();
        let sql = format!("SELECT {};", conditions.join(" OR "));
        Ok(self.with_session(instance, server, |session| session.query(&sql, TOOL_TIMEOUT))? == "t")
    }
}

/// Makes this copy the one that has every commit of the present generation (PG-08).
fn adopt(instance: &Instance, places: &Places, replication: &Replication) -> Result<()> {
    let system_id = places.system_id()?.ok_or("it has no database")?;
    let old = record::of_database(instance, places)?;
    if old.is_some_and(|old| old.state == RecordState::Copying) {
        return Err("its copy is incomplete".to_owned());
    }

    // The record comes first, because it keeps the commits of a running server from waiting.
    let was_ordinary = !instance.drop_in().exists();
    let record = Record { generation: replication.generation, state: RecordState::Alone };
    record::store(instance, Stored { record, system_id })?;
    let result = setup::install(instance, places, replication);
    if result.is_err() && was_ordinary {
        let removal = setup::uninstall(instance, places);
        // Without its record, the server is left running as it is.
        removal.or_else(|_| record::remove(instance))?;
    }
    result
}
