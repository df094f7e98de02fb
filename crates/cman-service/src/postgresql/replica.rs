//! The state machine of one node's copy of a PostgreSQL database. It does no I/O.
//!
//! The keeper carries out one [`Task`] at a time, and ends each with a [`Reading`] of the server.
//! This file chooses the next task from the last reading, and from whether the service is *active*
//! on this node. It keeps no plan across tasks, so a keeper that restarts, or a server that changes
//! behind its back, is no special case.
//!
//! The *record* on the node's disk says how the copy stands to that of the partner. A primary goes
//! round these states:
//!
//! ```text
//! Paired: each commit waits for the standby
//!    |  "going alone": before a promotion, or when the standby fails
//! Alone: commits do not wait
//!    |  the standby has nearly caught up
//! Pairing: commits wait again
//!    |  the standby has all earlier commits too
//! Paired
//! ```
//!
//! `Alone` and `Pairing` are called the *mark*: they prove that this copy has every commit. A
//! record counts only if it has the *generation* of the configuration, a number that rises whenever
//! an operator chooses one copy over the other.

use super::{
    PostgresqlInput, Reading, RecordState, Role, Task,
    repair::Repair,
    replay::{self, GapWatch},
    synchrony::Synchrony,
};
use crate::{
    Action,
    copies::{CopyInput, CopyLocks, LockNews, ServiceStanding},
};
use cman_types::Instant;
use core::time::Duration;

const READ_INTERVAL: Duration = Duration::from_secs(1);
/// After a change here or on the partner, the server is read this often for [`HURRY_TIME`].
const HURRIED_READ_INTERVAL: Duration = Duration::from_millis(40);
const HURRY_TIME: Duration = Duration::from_secs(3);
/// The pause after a failed task doubles from the first of these to the second.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// A reading that takes longer than this, plus the tolerance, is stuck on a disk.
const READING_TIME_MAX: Duration = Duration::from_secs(20);

/// The task that the keeper is carrying out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Running {
    pub(super) task: Task,
    began_at: Instant,
    /// The token with which the partner held its copy lock before the task began.
    partner_token: Option<u64>,
    pub(super) percent: Option<u8>,
}

/// The last task that has failed, unless the same task has succeeded since.
#[derive(Debug)]
pub(super) struct FailedTask {
    pub(super) task: Task,
    pub(super) problem: String,
    pause: Duration,
    retry_at: Instant,
}

#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) locks: CopyLocks,
    pub(crate) wall_seconds: u64,
    pub(super) running: Option<Running>,
    /// `None` before the first reading.
    pub(super) reading: Option<Result<Reading, String>>,
    read_at: Instant,
    hurry_until: Instant,
    is_hurried: bool,
    pub(super) failed: Option<FailedTask>,
    /// The generation for which an operator has chosen this copy, until that is stored.
    chosen_for: Option<u64>,
    /// Whether this keeper has asked for a promotion, and has not seen the server down since.
    was_promoted: bool,
    /// The generation in which both nodes have had the mark, so that one of the marks is false.
    contested_in: Option<u64>,
    pub(super) synchrony: Synchrony,
    pub(super) repair: Repair,
    gap_watch: GapWatch,
}

impl Replica {
    pub(crate) fn new(service: &str) -> Self {
        Self {
            locks: CopyLocks::new(service),
            wall_seconds: 0,
            running: None,
            reading: None,
            read_at: Instant::ZERO,
            hurry_until: Instant::ZERO,
            is_hurried: false,
            failed: None,
            chosen_for: None,
            was_promoted: false,
            contested_in: None,
            synchrony: Synchrony::default(),
            repair: Repair::default(),
            gap_watch: GapWatch::default(),
        }
    }

    pub(super) fn last(&self) -> Option<&Reading> {
        self.reading.as_ref()?.as_ref().ok()
    }

    pub(super) fn role(&self) -> Role {
        self.last().map_or(Role::Silent, |reading| reading.role)
    }

    pub(super) fn generation(&self) -> u64 {
        self.locks.pair().map_or(0, |pair| pair.replication.generation)
    }

    /// The state of the record. `None` if the copy is *foreign*: it has no record of the present
    /// generation.
    pub(super) fn state(&self) -> Option<RecordState> {
        let record = self.last()?.record?;
        (record.generation == self.generation()).then_some(record.state)
    }

    pub(super) fn has_mark(&self) -> bool {
        self.state().is_some_and(RecordState::is_mark)
    }

    /// Whether the record has a later generation than the configuration, which must then come from
    /// a backup (PG-08).
    pub(super) fn is_ahead_of_configuration(&self) -> bool {
        let record = self.last().and_then(|reading| reading.record);
        record.is_some_and(|record| record.generation > self.generation())
    }

    /// Whether this copy contradicts a mark of the partner.
    pub(super) fn claims_last_write(&self) -> bool {
        self.has_mark() || self.is_ahead_of_configuration()
    }

    pub(super) fn is_contested(&self) -> bool {
        self.has_mark() && self.contested_in == Some(self.generation())
    }

    /// Whether this copy provably has every acknowledged commit (PG-04).
    pub(super) fn is_current(&self) -> bool {
        if self.has_mark() {
            return !self.is_contested();
        }
        self.state() == Some(RecordState::Paired) && self.locks.is_confirmed()
    }

    pub(crate) const fn is_unread(&self) -> bool {
        self.reading.is_none()
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.was_promoted && self.role() == Role::Primary && self.state().is_some()
    }

    pub(crate) const fn may_be_primary(&self) -> bool {
        self.was_promoted
    }

    /// Whether the keeper may sleep longer than usual.
    pub(crate) const fn is_at_rest(&self) -> bool {
        !self.is_hurried
    }

    /// An operator has asked for another attempt.
    pub(crate) fn retry(&mut self) {
        if let Some(failed) = &mut self.failed {
            failed.retry_at = Instant::ZERO;
        }
        self.repair.retry();
    }

    fn hurry(&mut self, now: Instant) {
        self.hurry_until = now + HURRY_TIME;
        self.read_at = now;
    }

    pub(crate) fn on_copy_input(&mut self, now: Instant, input: &CopyInput) {
        match self.locks.handle(now, input) {
            Some(LockNews::Partner) => self.hurry(now),
            Some(LockNews::Seized) => self.synchrony.on_seized(),
            Some(LockNews::LossAccepted) => {
                self.chosen_for = Some(self.generation());
                self.failed = None;
            }
            None => {}
        }
    }

    pub(crate) fn handle(&mut self, now: Instant, input: PostgresqlInput) {
        let Some(running) = &mut self.running else { return };
        let (outcome, mut reading) = match input {
            PostgresqlInput::Progress(percent) => return running.percent = Some(percent),
            PostgresqlInput::Done { outcome, reading } => (outcome, reading),
        };
        let Running { task, partner_token, .. } = *running;
        self.running = None;

        self.gap_watch.on_reading(now, reading.as_ref().ok());
        if self.gap_watch.has_gap
            && let Ok(reading) = &mut reading
        {
            // A running server would not ask its partner for WAL that it has received before.
            reading.needs_restart = true;
            reading.problem = Some(replay::GAP.to_owned());
            self.locks.log(replay::GAP);
        }

        let earlier_role = self.role();
        self.reading = Some(reading);
        if task != Task::Read || self.role() != earlier_role {
            self.hurry_until = now + HURRY_TIME;
        }
        let is_hurried = now < self.hurry_until;
        self.read_at = now + if is_hurried { HURRIED_READ_INTERVAL } else { READ_INTERVAL };
        self.was_promoted &= self.role() != Role::Down;

        self.repair.on_task_done(now, task, outcome.is_ok());
        self.note_outcome(now, task, outcome);
        let state = self.state();
        let reading = self.reading.as_ref().and_then(|reading| reading.as_ref().ok());
        self.repair.on_reading(now, reading);
        self.synchrony.on_reading(now, state, reading, partner_token);
    }

    fn note_outcome(&mut self, now: Instant, task: Task, outcome: Result<(), String>) {
        if task == Task::Adopt {
            // The choice is good for one attempt. The partner may return before the next one.
            self.chosen_for = None;
        }
        let earlier = self.failed.take_if(|failed| failed.task == task);
        let Err(problem) = outcome else { return };

        if earlier.as_ref().is_none_or(|earlier| earlier.problem != problem) {
            self.locks.log(problem.clone());
        }
        let pause =
            earlier.map_or(RETRY_PAUSE_MIN, |earlier| earlier.pause * 2).min(RETRY_PAUSE_MAX);
        self.failed = Some(FailedTask { task, problem, pause, retry_at: now + pause });
    }

    /// Returns the actions that are due.
    pub(crate) fn advance(&mut self, now: Instant, service: ServiceStanding) -> Vec<Action> {
        self.is_hurried = now < self.hurry_until;
        if self.running.is_some_and(|running| {
            running.task == Task::Read
                && now >= running.began_at + READING_TIME_MAX + service.tolerance
        }) {
            self.reading = Some(Err("its data directory does not answer".to_owned()));
        }

        self.follow_marks();
        self.advance_own_lock(now, service);
        self.advance_seizure(now, service);
        self.repair.advance(now, self.has_source(), self.is_current());
        if self.running.is_none()
            && let Some(task) = self.next_task(now, service)
        {
            self.begin(now, task);
        }

        let report = self.report(service);
        self.locks.finish(service, report)
    }

    /// Both nodes have the mark only if one of them was restored from a snapshot, and then neither
    /// mark can be trusted. That doubt remains if the partner stops reporting.
    fn follow_marks(&mut self) {
        let partner = self.locks.partner;
        if let Some(partner_has_mark) = partner.has_mark
            && partner.generation == self.generation()
        {
            let is_contested = partner_has_mark && self.has_mark();
            self.contested_in = is_contested.then_some(partner.generation);
        }
    }

    /// Whether the copy would take part in synchronous replication.
    fn is_intact(&self, service: ServiceStanding) -> bool {
        let has_right_role = match self.role() {
            Role::Standby => true,
            Role::Primary => service.is_active,
            Role::Down | Role::Starting | Role::Silent => false,
        };
        has_right_role
            && self.state().is_some_and(|state| state != RecordState::Copying)
            && self.last().is_some_and(|reading| reading.problem.is_none())
            && !self
                .running
                .is_some_and(|running| matches!(running.task, Task::Rewind | Task::Copy))
    }

    /// Holds the copy lock for as long as the copy is intact (PG-03).
    fn advance_own_lock(&mut self, now: Instant, service: ServiceStanding) {
        if self.is_intact(service) {
            let accepts_confirmation = true;
            self.locks.hold_own(now, service, accepts_confirmation);
        } else {
            self.locks.release_own();
        }
    }

    /// Why an active service must not rely on its partner's copy any longer (PG-05).
    fn reason_to_go_alone(&self, service: ServiceStanding) -> Option<String> {
        let reading = self.last()?;
        let partner = &self.locks.pair()?.partner_name;
        if reading.role == Role::Standby {
            // A standby goes alone before each promotion, even in a planned move. Its partner then
            // has to follow it before it can be promoted in its turn. Two independent promotions
            // would give their different histories the same number, which PostgreSQL calls the
            // timeline, and a rewind could not tell them apart.
            let is_ready = self.is_current() && !replay::is_behind(reading);
            return is_ready.then(|| format!("{partner} has to follow the promotion"));
        }

        if self.locks.partner.token.is_none() {
            Some(format!("the copy on {partner} is not available"))
        } else if self.synchrony.is_stalled(service.tolerance) {
            Some(format!("{partner} has stopped confirming commits"))
        } else if reading.role == Role::Primary {
            reading.problem.clone()
        } else {
            None
        }
    }

    /// A paired node may go alone only after it has seized the partner's copy lock, and only while
    /// it runs the service (PG-05).
    fn advance_seizure(&mut self, now: Instant, service: ServiceStanding) {
        // A primary needs no confirmation from its partner. It had every commit when this keeper
        // promoted it, and all later commits are its own. That holds even if it has stopped
        // answering.
        let has_written_last = self.was_promoted && self.role() != Role::Standby;
        let may_go_alone = service.is_active
            && self.state() == Some(RecordState::Paired)
            && (self.is_current() || has_written_last);
        if !may_go_alone {
            self.locks.stop_seizing();
            return self.synchrony.stop_leaving();
        }

        if !self.synchrony.is_leaving()
            && let Some(reason) = self.reason_to_go_alone(service)
        {
            self.locks.log(format!("is about to go on without a standby: {reason}"));
            self.synchrony.begin_leaving(self.wall_seconds);
        }
        if self.synchrony.awaits_seizure() {
            self.locks.seize(now, service);
        }
    }

    /// Whether the partner runs the service with the mark, so that this copy has no commit that it
    /// lacks (PG-07).
    pub(super) fn has_source(&self) -> bool {
        let partner = self.locks.partner;
        partner.is_source && partner.generation == self.generation() && !self.claims_last_write()
    }

    fn next_task(&mut self, now: Instant, service: ServiceStanding) -> Option<Task> {
        let wanted = if self.chosen_for == Some(self.generation()) {
            Some(Task::Adopt)
        } else if service.is_active {
            self.task_while_active(now, service)
        } else {
            self.task_while_idle(now, service)
        };

        // A task that is no longer wanted does not count as failed. An adoption is never repeated,
        // so its failure stays until the copy gets a record in another way.
        let is_foreign = self.state().is_none();
        self.failed.take_if(|failed| {
            Some(failed.task) != wanted && !(failed.task == Task::Adopt && is_foreign)
        });
        let is_delayed = |task: &Task| {
            self.failed.as_ref().is_some_and(|failed| failed.task == *task && now < failed.retry_at)
        };
        let is_needed = service.is_assigned || self.was_promoted;
        let reading = (is_needed && now >= self.read_at).then_some(Task::Read);
        wanted.filter(|task| !is_delayed(task)).or(reading)
    }

    fn task_while_active(&self, now: Instant, service: ServiceStanding) -> Option<Task> {
        let reading = self.last()?;
        match self.state()? {
            RecordState::Paired if self.synchrony.has_seized() => Some(Task::GoAlone),
            RecordState::Paired => {
                (replay::is_behind(reading) && now >= self.read_at).then_some(Task::EndQueries)
            }
            RecordState::Pairing if self.reason_to_go_alone(service).is_some() => {
                Some(Task::GoAlone)
            }
            RecordState::Pairing => self.synchrony.has_caught_up().then_some(Task::FinishPairing),
            RecordState::Alone if reading.role == Role::Standby => {
                self.is_current().then_some(Task::Promote)
            }
            RecordState::Alone => {
                let may_pair =
                    self.synchrony.has_caught_up() && self.reason_to_go_alone(service).is_none();
                may_pair.then_some(Task::BeginPairing)
            }
            RecordState::Copying => None,
        }
    }

    fn task_while_idle(&self, now: Instant, service: ServiceStanding) -> Option<Task> {
        let stop = Task::Stop { is_orderly: !service.is_stop_urgent };
        if self.was_promoted {
            return Some(stop);
        }
        let reading = self.last()?;
        if !service.is_assigned {
            return None;
        }

        let is_running = reading.role != Role::Down;
        match self.state() {
            // A database without any record is not cman's. It keeps running until it is replaced.
            None if reading.record.is_none() => self.has_source().then_some(Task::Copy),
            None | Some(RecordState::Copying) if is_running => Some(stop),
            None | Some(RecordState::Copying) => self.has_source().then_some(Task::Copy),
            Some(_) if reading.role == Role::Primary || reading.needs_restart => Some(stop),
            // The service has stopped during a pairing. As a standby in this state, the server
            // would stream from the partner, whose WAL must not get into the only complete copy.
            // The state `Alone` turns the streaming off.
            Some(RecordState::Pairing) => Some(Task::GoAlone),
            Some(_) => self.repair.task(now, reading, service),
        }
    }

    fn begin(&mut self, now: Instant, task: Task) {
        match task {
            Task::Promote => self.was_promoted = true,
            Task::Rewind | Task::Copy => self.locks.release_own(),
            _ => {}
        }
        let partner = self.locks.pair().map_or("", |pair| &pair.partner_name);
        let news = match task {
            Task::FinishPairing => Some(format!("{partner} has every commit, and is its standby")),
            Task::Stop { .. } if self.role() == Role::Primary && !self.was_promoted => Some(
                "PostgreSQL restarts as a standby, because cman has not promoted it".to_owned(),
            ),
            Task::Rewind => Some(format!("its copy cannot follow {partner}, and is being rewound")),
            Task::Copy => Some(format!("copying the database from {partner}")),
            _ => None,
        };
        let is_first_attempt = self.failed.is_none();
        if is_first_attempt && let Some(news) = news {
            self.locks.log(news);
        }

        let partner_token = self.locks.partner.token;
        self.running = Some(Running { task, began_at: now, partner_token, percent: None });
        self.locks.actions.push(Action::Postgresql(task));
    }
}
