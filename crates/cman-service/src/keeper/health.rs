//! Whether an active service has come up, and stays up (KP-07).
//!
//! The *keeper* is the program that runs a service while its node holds the service's lock. A
//! service is *up* when all the systemd units that start with it, its *wanted* units, are active.
//! It is *running* once its health check has passed or, if it has none, once it has been up for a
//! second. It can go wrong in two ways:
//!
//! - It has *ended* if a unit has failed, or has stopped although it should stay active. The keeper
//!   then stops the rest, and releases the lock.
//! - It is *impaired* after three failed checks or three crashes in a row. The checks also have to
//!   fail for longer than an interruption is tolerated. The service may still be of some use, so
//!   the keeper gives it up only if that can help: see `remedy.rs`.
//!
//! A *job* is systemd's term for a start, stop or reload that is queued or in progress. In the
//! state of a unit, `start` is a number that changes with each start. In its definition,
//! `must_stay` says that it has to stay active, unlike a one-shot unit.

use super::{Action, checks::Checks, streak::FAILURES_MAX};
use crate::units::{Activity, Job, Observation, ServiceUnit, UnitState};
use cman_config::ServiceCheck;
use cman_reports::HolderState;
use cman_types::Instant;
use core::time::Duration;
use std::collections::BTreeMap;

/// Units without a health check count as running when they have been up for this long.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// A start that takes longer raises an alarm.
pub(super) const START_TIME_MAX: Duration = Duration::from_secs(60);
/// When the node shuts down, a start may go on for this long before the service is stopped.
const RECENT_START_MAX: Duration = Duration::from_secs(20);
/// A unit without a timeout of its own has this long to start before another node may try.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// Health checks are suspended for at most this long while systemd reloads a unit.
const JOB_TIME_MAX: Duration = Duration::from_secs(60);
/// Units that have been up for this long are not in a crash loop at the moment.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// After this much uptime, earlier crashes are forgotten.
const STABLE_TIME: Duration = Duration::from_secs(60);

/// What has happened since the keeper started a service.
#[derive(Debug)]
pub(super) struct Health {
    started_at: Instant,
    /// The first unit that has yet to come up.
    awaited_unit: Option<AwaitedUnit>,
    /// Whether the service has been waiting for so long that the operator is told.
    is_slow: bool,
    /// Whether the first start is in progress, and began less than [`RECENT_START_MAX`] ago.
    pub(super) has_recent_start: bool,
    /// Whether a unit has been started anew, and the service has not counted as running since.
    pub(super) is_restarting: bool,
    /// When the service last came up, or began to wait for a unit.
    changed_at: Instant,
    /// How long the service must be up to count as running, if it has no health check.
    settle_time: Duration,
    /// What systemd is about to do to the service. Health checks are suspended meanwhile.
    pending_job: Option<Job>,
    pending_since: Instant,
    /// The last states of the units that start with the service.
    last_states: BTreeMap<String, UnitState>,
    /// The units that have ended, in the order in which they start. The service stays active with
    /// such units only during a maintenance.
    ended_units: Vec<String>,
    /// The units that systemd shows as active although their daemon has died, as happens with init
    /// scripts. The value is the number of the start that launched the daemon.
    dead_daemons: BTreeMap<String, u64>,
    /// How often in a row systemd has restarted a unit, and which one it restarted last.
    pub(super) crashes: u64,
    crashed_unit: String,
    /// Whether a unit has ended without being asked to, and that has not been published yet.
    pub(super) has_new_crash: bool,
    pub(super) checks: Checks,
    /// Since when the monitor action of an OCF agent has been timing out, and the text for
    /// operators.
    hanging_monitor: Option<(Instant, String)>,
}

#[derive(Debug)]
struct AwaitedUnit {
    /// The name under which operators know the unit.
    title: String,
    since: Instant,
    /// Whether systemd or an agent's timeout will end the wait, so that the keeper need not.
    has_timeout: bool,
}

impl AwaitedUnit {
    /// The wait continues the `previous` one, unless the unit or its timeout has changed.
    fn new(now: Instant, unit: &ServiceUnit, state: &UnitState, previous: Option<Self>) -> Self {
        // Only the units that cman generates for mounts, OCF agents and DRBD resources have a
        // `title`. They enforce a timeout themselves.
        let is_generated = unit.title.is_some();
        let has_timeout =
            state.activity == Activity::Activating && (state.has_start_timeout || is_generated);

        let title = unit.to_string();
        let since = match previous {
            Some(old) if old.title == title && old.has_timeout == has_timeout => old.since,
            _ => now,
        };
        Self { title, since, has_timeout }
    }
}

/// How a unit has ended, with the text for operators.
#[derive(Debug)]
enum UnitEnd {
    Failed(String),
    Inactive(String),
}

impl Health {
    /// `unit` is the unit that the keeper has just started; `None` if the service has only
    /// addresses.
    pub(super) fn new(now: Instant, unit: Option<String>) -> Self {
        Self {
            started_at: now,
            changed_at: now,
            settle_time: if unit.is_some() { SETTLE_TIME } else { Duration::ZERO },
            has_recent_start: unit.is_some(),
            is_restarting: false,
            awaited_unit: unit.map(|title| AwaitedUnit { title, since: now, has_timeout: false }),
            is_slow: false,
            pending_job: None,
            pending_since: now,
            last_states: BTreeMap::new(),
            ended_units: Vec::new(),
            dead_daemons: BTreeMap::new(),
            crashes: 0,
            crashed_unit: String::new(),
            has_new_crash: false,
            checks: Checks::default(),
            hanging_monitor: None,
        }
    }

    /// Records the states of the units. The error is the reason why the service has ended.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        observation: &Observation,
        actions: &mut Vec<Action>,
    ) -> Result<(), String> {
        let was_up = self.awaited_unit.is_none();
        let has_restarted = self.shows_restart(observation);
        self.track_crashes(now, observation);
        self.track_jobs(now, observation);
        let is_up = self.awaited_unit.is_none();

        let is_starting = |(unit, state): &(ServiceUnit, UnitState)| {
            unit.must_stay && state.activity == Activity::Activating
        };
        // A changed start number shows a restart only once the service is up again, because the
        // number also changes while a unit is merely stopping, as after a crash.
        self.is_restarting |= (has_restarted && is_up) || observation.wanted().any(is_starting);

        // The service has come up, has gone down, or was restarted between two observations.
        if was_up != is_up || (was_up && has_restarted) {
            // The earlier checks were about other processes. The new ones get their own grace time.
            self.changed_at = now;
            self.checks.restart(actions);
            self.checks.has_passed = false;
        } else if self.has_recent_job(now) {
            // A check that fails during a reload does not mean that the service is unhealthy.
            self.checks.cancel(actions);
        }

        let since = self.hanging_monitor.take().map_or(now, |(since, _)| since);
        self.hanging_monitor = observation.hanging_monitor.clone().map(|problem| (since, problem));
        self.track_ended_units(observation)
    }

    /// A service without units is up once its database is the primary.
    pub(super) fn on_promoted(&mut self, now: Instant) {
        if self.awaited_unit.take().is_some() {
            self.changed_at = now;
        }
    }

    /// Whether a unit that has to stay active was restarted since the last observation.
    fn shows_restart(&self, observation: &Observation) -> bool {
        observation.wanted().any(|(unit, state)| {
            let last = self.last_states.get(&unit.name);
            unit.must_stay && !state.is_down() && last.is_some_and(|last| last.start != state.start)
        })
    }

    /// Compares each unit with its last state, to find automatic restarts and dead daemons.
    fn track_crashes(&mut self, now: Instant, observation: &Observation) {
        let is_first_observation = self.last_states.is_empty();
        for (unit, state) in observation.wanted() {
            // A unit that is added to a running service counts only once it has started.
            if state.is_down() && !is_first_observation {
                continue;
            }
            let Some(last) = self.last_states.insert(unit.name.clone(), state.clone()) else {
                continue;
            };

            // systemd does not notice when the daemon of an init script dies. But a process that
            // exits soon after the start may have been just a part of the script.
            if unit.is_daemon
                && has_lost_its_processes(&last, state)
                && self.uptime(now) >= RECOVERY_TIME
            {
                self.dead_daemons.insert(unit.name.clone(), state.start);
            }

            // `restarts` counts only automatic restarts. A stop or restart that somebody has asked
            // for has a job, so a unit that is not active and has no job has ended by itself.
            let was_restarted = state.restarts > last.restarts;
            let has_ended_by_itself = state.activity != Activity::Active && state.job.is_none();
            if unit.must_stay && (was_restarted || has_ended_by_itself) {
                self.has_new_crash = true;
            }
            if was_restarted {
                self.crashes += state.restarts - last.restarts;
                self.crashed_unit.clone_from(&unit.name);
            }
        }

        // A dead daemon is forgotten when its unit is stopped or restarted.
        self.dead_daemons.retain(|name, start| {
            observation.wanted().any(|(unit, state)| {
                unit.name == *name && state.start == *start && state.activity == Activity::Active
            })
        });
    }

    /// Finds out what systemd is still doing, and which unit the service is waiting for.
    fn track_jobs(&mut self, now: Instant, observation: &Observation) {
        let was_up = self.awaited_unit.is_none();
        let mut awaited = None;
        if self.pending_job.take().is_none() {
            self.pending_since = now;
        }

        // Each observation rebuilds `pending_job`. A stop takes precedence over other jobs.
        for (unit, state) in observation.wanted() {
            // Once the service is up, it does not matter if a one-shot unit runs again.
            if was_up && !unit.must_stay {
                continue;
            }
            if unit.must_stay && state.job == Some(Job::Stop) {
                self.pending_job = Some(Job::Stop);
            } else if state.job.is_some() && self.pending_job.is_none() {
                self.pending_job = Some(Job::Other);
            }
            // The units are listed in the order in which they stop, so the last match starts first.
            if !state.is_down() && state.activity != Activity::Active {
                awaited = Some((unit, state));
            }
        }

        let previous = self.awaited_unit.take();
        self.awaited_unit =
            awaited.map(|(unit, state)| AwaitedUnit::new(now, unit, state, previous));
    }

    /// Whether systemd has a job for a unit, and has had one for less than [`JOB_TIME_MAX`].
    fn has_recent_job(&self, now: Instant) -> bool {
        self.pending_job.is_some() && now < self.pending_since + JOB_TIME_MAX
    }

    /// Lists the units that have ended. The error describes the one that has most likely brought
    /// the others down: a failed unit rather than an inactive one, and then the first to start.
    fn track_ended_units(&mut self, observation: &Observation) -> Result<(), String> {
        let mut first_failed = None;
        let mut first_inactive = None;
        self.ended_units.clear();
        for (unit, state) in observation.units.iter().rev() {
            match self.end_of(unit, state) {
                Some(UnitEnd::Failed(text)) => first_failed.get_or_insert(text),
                Some(UnitEnd::Inactive(text)) => first_inactive.get_or_insert(text),
                None => continue,
            };
            self.ended_units.push(unit.to_string());
        }
        first_failed.or(first_inactive).map_or(Ok(()), Err)
    }

    /// `None` if the unit is still running, or if the service can do without it.
    fn end_of(&self, unit: &ServiceUnit, state: &UnitState) -> Option<UnitEnd> {
        let name = &unit.name;
        if self.dead_daemons.contains_key(name) {
            return Some(UnitEnd::Failed(format!("the processes of {name} have ended")));
        }
        // A unit that starts on demand, for example through a socket, need not be running.
        if !state.is_down() || unit.is_on_demand {
            return None;
        }
        if state.activity == Activity::Failed {
            return Some(UnitEnd::Failed(format!("{unit} has failed: {}", state.result)));
        }
        // A one-shot unit is meant to end. A unit without a last state was added to the running
        // service, and has not started yet.
        if !unit.must_stay || !self.last_states.contains_key(name) {
            return None;
        }
        if !state.was_skipped {
            return Some(UnitEnd::Inactive(format!("{unit} is not active")));
        }
        // A systemd condition may switch off a part of the service, but not a unit that the keeper
        // itself starts.
        unit.is_started.then(|| UnitEnd::Inactive(format!("a condition of {unit} is not met")))
    }

    /// The unit whose log may explain a failure: the first one that has failed, or else the one
    /// that keeps crashing. The generated units of mounts and agents are left out, because their
    /// errors are already part of the reported reason.
    pub(super) fn failed_unit(&self, observation: &Observation) -> Option<String> {
        let mut units = observation.units.iter().rev();
        match units.find(|(_, state)| state.activity == Activity::Failed) {
            Some((unit, _)) => unit.title.is_none().then(|| unit.name.clone()),
            None => (self.crashes >= FAILURES_MAX).then(|| self.crashed_unit.clone()),
        }
    }

    /// Whether all units have started, and none has ended.
    pub(super) const fn is_up(&self) -> bool {
        self.awaited_unit.is_none() && self.ended_units.is_empty()
    }

    pub(super) fn ended_units(&self) -> &[String] {
        &self.ended_units
    }

    pub(super) fn has_dead_daemon(&self) -> bool {
        !self.dead_daemons.is_empty()
    }

    /// Whether a unit has ended or is about to, or the start has never reached systemd.
    pub(super) fn needs_start(&self) -> bool {
        let was_never_started = self.awaited_unit.is_some() && self.last_states.is_empty();
        !self.ended_units.is_empty() || self.pending_job == Some(Job::Stop) || was_never_started
    }

    pub(super) fn uptime(&self, now: Instant) -> Duration {
        if self.awaited_unit.is_some() { Duration::ZERO } else { now.since(self.changed_at) }
    }

    /// Runs the health check if it is due.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        check: Option<&ServiceCheck>,
        actions: &mut Vec<Action>,
    ) {
        if self.uptime(now) >= STABLE_TIME {
            self.crashes = 0;
        }
        self.has_recent_start &=
            self.awaited_unit.is_some() && now < self.started_at + RECENT_START_MAX;
        self.is_slow = self.awaited_unit.is_some() && now >= self.changed_at + START_TIME_MAX;
        if let Some(check) = check
            && self.is_up()
            && !self.has_recent_job(now)
        {
            self.checks.run_if_due(now, check, actions);
        }
    }

    /// Forgets both the failed checks and the crashes.
    pub(super) fn forget_failures(&mut self, actions: &mut Vec<Action>) {
        self.checks.restart(actions);
        self.crashes = 0;
    }

    /// Discards the failures and restarts the timeouts, as after a start. This is for when a
    /// problem that explains the failures has gone away.
    pub(super) fn begin_recovery(&mut self, now: Instant, actions: &mut Vec<Action>) {
        if let Some(awaited) = &mut self.awaited_unit {
            awaited.since = now;
        }
        if let Some((since, _)) = &mut self.hanging_monitor {
            *since = now;
        }
        if self.crashes > 0 || self.checks.has_failed() {
            self.forget_failures(actions);
            self.changed_at = now;
            self.checks.has_passed = false;
            self.checks.is_recovering = true;
        }
    }

    /// Whether the service is impaired, or may be soon.
    pub(super) const fn shows_symptoms(&self) -> bool {
        self.crashes > 0
            || self.checks.has_failed()
            || self.hanging_monitor.is_some()
            || self.is_slow
    }

    /// Describes a unit that has not come up in time, if nothing else will end the wait for it.
    pub(super) fn overdue_start(&self, now: Instant) -> Option<String> {
        let AwaitedUnit { title, since, has_timeout } = self.awaited_unit.as_ref()?;
        let is_overdue = !has_timeout && now >= *since + START_TIMEOUT;
        is_overdue.then(|| format!("{title} has not started within {} s", START_TIMEOUT.as_secs()))
    }

    /// Describes the unit that systemd keeps restarting, if there is one.
    pub(super) fn crash_loop(&self, now: Instant) -> Option<String> {
        let is_looping = self.crashes >= FAILURES_MAX && self.uptime(now) < RECOVERY_TIME;
        is_looping.then(|| format!("{} keeps crashing", self.crashed_unit))
    }

    /// Since when the monitor of an agent has been timing out, and the text for operators.
    pub(super) fn hanging_monitor(&self) -> Option<(Instant, &str)> {
        self.hanging_monitor.as_ref().map(|(since, problem)| (*since, problem.as_str()))
    }

    /// The state to report if the service is not impaired.
    pub(super) fn state(&self, now: Instant, has_check: bool) -> HolderState {
        let is_slow = now.since(self.changed_at) >= START_TIME_MAX;
        let too_slow =
            |what| HolderState::NotUp(format!("{what} within {} s", START_TIME_MAX.as_secs()));
        match &self.awaited_unit {
            Some(unit) if is_slow => too_slow(format!("{} has not started", unit.title)),
            None if has_check && self.checks.has_passed => HolderState::Running,
            None if has_check && is_slow => too_slow("the check has not passed".to_owned()),
            None if !has_check && self.uptime(now) >= self.settle_time => HolderState::Running,
            _ => HolderState::Starting,
        }
    }
}

/// Whether the last process of a unit has exited without systemd reacting to it.
fn has_lost_its_processes(last: &UnitState, state: &UnitState) -> bool {
    last.is_steady()
        && state.is_steady()
        && last.start == state.start
        && last.has_processes
        && !state.has_processes
}
