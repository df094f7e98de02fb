//! Stops the systemd units of a service, and decides when that has succeeded or failed (KP-06).
//! This is a part of the *keeper*, the program that runs a service while its node holds the
//! service's lock.
//!
//! systemd can consider a unit stopped while its processes still run or its disk is still mounted.
//! So the keeper looks at what is left, and each observation has one of three results:
//!
//! - systemd is still stopping a unit. The keeper waits, because systemd has its own timeouts.
//! - systemd has finished, and nothing is left. The stop is **complete**. This also holds for a
//!   unit in the state `failed`: many programs exit with an error when they are stopped.
//! - systemd has finished, but something is left, such as a process or a mount. Then this
//!   **attempt has failed**, and the keeper tries again. [`KnownUnits::remainder`] has the list.
//!
//! The **stop has failed** when attempts have kept failing for 75 s, or when it has run out of the
//! time that its [`Urgency`] allows:
//!
//! ```text
//!   NotRequested
//!        │ the keeper asks systemd to stop the units
//!        ▼
//!   FirstAttempt ──────────────────────────────────────┐ the time is up
//!        │ the attempt fails                           ▼
//!        ▼                                       the units are killed
//!   Retrying        raises an alarm after 5 s          │
//!        │ an attempt fails after 60 s in this stage   │ something is left after the
//!        ▼                                             │ cleanup time, and another
//!   LastAttempts    kills the users of the mounts      │ node is waiting
//!        │ an attempt fails after 15 s in this stage   │
//!        ▼                                             │
//!   Failed ◀───────────────────────────────────────────┘
//!                   reports that, and the daemon drops out so that this node is fenced
//! ```
//!
//! A service may get only one node fenced (KP-44). If it has already done so and has not recovered
//! since, a failed stop is only reported, and the node stays in the cluster.
//!
//! The [`Urgency`] can also suspend a stop in two ways. An *excuse* is a disk problem that explains
//! the delay, and keeps the stop from failing. And while the stop is *on hold*, no attempt begins,
//! because an unmount would do harm.
//!
//! A service without fencing goes through the same stages, but only its own units are killed, and
//! its node stays in the cluster and reports it as stuck. With or without fencing, the keeper does
//! not release the lock. The attempts continue even in `Failed`, and the stop completes as soon as
//! nothing is left.
//!
//! A planned stop normally has no time limit. While a unit is still stopping or systemd hangs, the
//! keeper then raises an alarm after 60 s, but does not have its node fenced.
//!
//! Waiting is safe because no other node starts the service until this one has released the lock or
//! has been fenced. The exception is a service without fencing that has *lost* its lock: its next
//! holder waits only for a fixed time. So `kill_if_overdue` in `phase.rs` kills its processes
//! before then, whatever the stage.

use super::{Action, known_units::KnownUnits, urgency::Urgency};
use crate::units::{Activity, Job, Observation};
use cman_reports::{HolderState, Reason};
use cman_types::Instant;
use core::time::Duration;

/// The pause after the first failed attempt. It doubles with each further one, up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
/// The length of [`Stage::Retrying`].
const RETRYING_TIME: Duration = Duration::from_secs(60);
/// The length of [`Stage::LastAttempts`].
const LAST_ATTEMPTS_TIME: Duration = Duration::from_secs(15);
/// An alarm is raised when attempts have been failing for this long.
const RETRYING_ALARM_AFTER: Duration = Duration::from_secs(5);
/// An alarm is raised when the stop has taken this long for any reason.
const SLOW_ALARM_AFTER: Duration = Duration::from_secs(60);
/// How long the first attempt waits for a start that should not be interrupted.
const START_WAIT_MAX: Duration = Duration::from_secs(60);
/// The time between SIGTERM and SIGKILL for processes that outlive their unit.
const ORPHAN_GRACE_TIME: Duration = Duration::from_secs(10);
/// If a stop has a time limit, a failed attempt shortens it to at most this time. The units have
/// finished by then, and what is left is something like a shell in a mounted directory.
const KILL_AFTER_FAILED_ATTEMPT: Duration = Duration::from_secs(10);
/// The kill is repeated, because systemd goes on to the next stop command, which may hang too.
const KILL_INTERVAL: Duration = Duration::from_secs(2);

/// A stop in progress.
#[derive(Debug)]
pub(super) struct Stop {
    /// Why the service is being stopped, for operators.
    reason: Reason,
    /// What the stop is waiting for, for operators.
    obstacle: String,
    pub(super) began_at: Instant,
    urgency: Urgency,
    /// How long the stop has been going on without an excuse. The stages are measured by this.
    elapsed: Duration,
    advanced_at: Instant,
    stage: Stage,
    force: Force,
    on_failure: OnFailure,
    /// Whether this stop is the one for which the service gets a node fenced.
    has_asked_for_fencing: bool,
    /// When the next attempt begins; `None` unless the last one has failed.
    retry_at: Option<Instant>,
    retry_pause: Duration,
    orphans: Vec<OrphanedGroup>,
    /// The units that have got a stop job while the attempts are on hold, and are not down yet.
    killed_programs: Vec<String>,
}

/// See the diagram at the top of this file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    NotRequested,
    FirstAttempt,
    /// Here and below, `since` is the value of [`Stop::elapsed`] at which the stage began.
    Retrying {
        since: Duration,
    },
    LastAttempts {
        since: Duration,
    },
    Failed,
}

/// How far the keeper has gone in enforcing a time limit. `kill_at` and `fail_at` are `None` while
/// no limit applies. When a limit applies again, it counts from the beginning.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Force {
    NotUsed { kill_at: Option<Instant> },
    Killed { repeat_at: Instant, fail_at: Option<Instant> },
}

/// What the keeper does if the units cannot be stopped. The attempts continue in both cases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OnFailure {
    /// It has this node fenced, which ends the units and lets another node take over.
    FenceNode,
    /// It keeps the node in the cluster, where its request blocks the lock. This is for units that
    /// run without the lock, and for services without fencing. If the node dropped out, another one
    /// could start the service while the units are still running here.
    StayInCluster,
}

/// Whether an observation has completed the stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StopProgress {
    Incomplete,
    Complete,
}

/// A control group whose processes have outlived their unit, and were sent SIGTERM.
#[derive(Debug)]
struct OrphanedGroup {
    path: String,
    kill_at: Instant,
}

impl Stop {
    pub(super) fn new(now: Instant, reason: Reason, on_failure: OnFailure) -> Self {
        Self {
            reason,
            // This stands until the first observation shows something more specific.
            obstacle: "systemd does not answer".to_owned(),
            began_at: now,
            urgency: Urgency::default(),
            elapsed: Duration::ZERO,
            advanced_at: now,
            stage: Stage::NotRequested,
            force: Force::NotUsed { kill_at: None },
            on_failure,
            has_asked_for_fencing: false,
            retry_at: None,
            retry_pause: RETRY_PAUSE_MIN,
            orphans: Vec::new(),
            killed_programs: Vec::new(),
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.stage == Stage::Failed
    }

    /// Makes the next call of [`Self::advance`] kill the units, whatever the time limit is.
    pub(super) fn kill_now(&mut self, now: Instant, obstacle: &str) {
        obstacle.clone_into(&mut self.obstacle);
        self.force = Force::Killed { repeat_at: now, fail_at: None };
    }

    /// Whether the stop has failed, but this node is not fenced, because the service has already
    /// got a node fenced.
    pub(super) fn spares_node(&self) -> bool {
        self.has_failed()
            && self.on_failure == OnFailure::FenceNode
            && self.urgency.spares_node
            && !self.has_asked_for_fencing
    }

    /// Returns true once, when the stop begins to ask for the fencing of the node.
    pub(super) fn take_fencing_request(&mut self, now: Instant) -> bool {
        let is_asking = self.on_failure == OnFailure::FenceNode
            && matches!(self.state(now), HolderState::Stuck(_));
        is_asking && !std::mem::replace(&mut self.has_asked_for_fencing, true)
    }

    /// The state to report. `StopDelayed` and `Stuck` raise an alarm.
    pub(super) fn state(&self, now: Instant) -> HolderState {
        // The excuse comes first, because `Stuck` asks the daemon to have this node fenced.
        if let Some(problem) = &self.urgency.excuse {
            return HolderState::StopDelayed(problem.clone());
        }
        if self.spares_node() {
            return HolderState::StopDelayed(self.obstacle.clone());
        }
        if self.has_failed() {
            return HolderState::Stuck(self.obstacle.clone());
        }

        let is_delayed = match self.stage {
            Stage::Retrying { since } if self.elapsed >= since + RETRYING_ALARM_AFTER => true,
            _ => now >= self.began_at + SLOW_ALARM_AFTER,
        };
        if is_delayed {
            HolderState::StopDelayed(self.obstacle.clone())
        } else {
            HolderState::Stopping(self.reason.clone())
        }
    }

    /// Begins an attempt if one is due, and enforces the time limit.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        urgency: Urgency,
        units: &KnownUnits,
        actions: &mut Vec<Action>,
    ) {
        let passed = now.since(self.advanced_at);
        self.advanced_at = now;
        // The time since the last call is judged by the urgency that applied during it.
        if self.urgency.excuse.is_none() {
            self.elapsed += passed;
        }
        self.urgency = urgency;

        if !self.urgency.is_on_hold {
            self.begin_due_attempt(now, units, actions);
        }
        self.kill_orphans(now, actions);
        self.enforce_limit(now, passed, units, actions);
        if self.urgency.is_on_hold && matches!(self.force, Force::Killed { .. }) {
            self.prevent_restarts(units, actions);
        }
    }

    /// Only a stop job keeps systemd from restarting a killed unit that has `Restart=`. While the
    /// attempts are on hold, the killed programs therefore get one of their own.
    fn prevent_restarts(&mut self, units: &KnownUnits, actions: &mut Vec<Action>) {
        let programs = units.killed_programs();
        if !programs.is_empty() && programs != self.killed_programs {
            actions.push(Action::StopUnits(programs.clone()));
        }
        self.killed_programs = programs;
    }

    fn begin_due_attempt(&mut self, now: Instant, units: &KnownUnits, actions: &mut Vec<Action>) {
        // The names of the units come with the first observation.
        let Some(observation) = units.last() else { return };

        if self.stage == Stage::NotRequested {
            debug_assert!(self.retry_at.is_none(), "a retry precedes the first attempt");
            if !has_uninterruptible_start(observation) || now >= self.began_at + START_WAIT_MAX {
                self.stage = Stage::FirstAttempt;
                // Units that appear to be down are included, as they may have started since.
                let names = observation.units.iter().map(|(unit, _)| unit.name.clone());
                actions.push(Action::StopUnits(names.collect()));
            }
        } else if self.retry_at.is_some_and(|retry_at| now >= retry_at) {
            self.retry_at = None;
            let remaining = observation.units.iter().filter(|(_, state)| !state.is_down());
            let names = remaining.map(|(unit, _)| unit.name.clone());
            actions.push(Action::StopUnits(names.collect()));
        }
    }

    /// Kills the units when their time is up, and fails the stop if even that does not end them.
    /// This depends on no observation, so it also works while systemd hangs. `passed` is the time
    /// since the last call.
    fn enforce_limit(
        &mut self,
        now: Instant,
        passed: Duration,
        units: &KnownUnits,
        actions: &mut Vec<Action>,
    ) {
        let Urgency { kill_after, fail_after, .. } = self.urgency;
        let has_excuse = self.urgency.excuse.is_some();
        let updated_deadline = |deadline: Option<Instant>, limit: Option<Duration>| match limit {
            // A limit counts from when it begins to apply, and a shorter one replaces a longer one.
            Some(limit) => Some(deadline.map_or(now + limit, |deadline| deadline.min(now + limit))),
            // An excuse only postpones the deadline. If it cleared the deadline, a disk that fails
            // now and then would prevent the kill for ever.
            None if has_excuse => deadline.map(|deadline| deadline + passed),
            None => None,
        };

        if let Force::NotUsed { kill_at } = self.force {
            let kill_after = match self.stage {
                Stage::NotRequested | Stage::FirstAttempt => kill_after,
                _ => kill_after.map(|limit| limit.min(KILL_AFTER_FAILED_ATTEMPT)),
            };
            let kill_at = updated_deadline(kill_at, kill_after);
            self.force = Force::NotUsed { kill_at };
            if kill_at.is_some_and(|kill_at| now >= kill_at) {
                let text = format!("has not stopped in time, and is killed: {}", self.obstacle);
                actions.push(Action::Log(text));
                self.force = Force::Killed { repeat_at: now, fail_at: None };
            }
        }

        let Force::Killed { repeat_at, fail_at } = &mut self.force else { return };
        *fail_at = updated_deadline(*fail_at, fail_after);
        if now < *repeat_at {
            return;
        }
        *repeat_at = now + KILL_INTERVAL;

        let has_failed = fail_at.is_some_and(|fail_at| now >= fail_at);
        if has_failed {
            self.stage = Stage::Failed;
        }
        actions.push(Action::Kill(units.groups_to_kill()));
        // Other users of the mounts are killed only to avoid the fencing of this node.
        if self.on_failure == OnFailure::FenceNode && !has_failed {
            actions.push(Action::KillUsers);
        }
    }

    /// Judges the current attempt by the latest observation of the units.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        units: &KnownUnits,
        actions: &mut Vec<Action>,
    ) -> StopProgress {
        if self.stage == Stage::NotRequested {
            return StopProgress::Incomplete;
        }
        let Some(observation) = units.last() else { return StopProgress::Incomplete };
        self.terminate_orphans(now, observation, actions);

        if let Some(job) = unfinished_stop_job(observation) {
            // During a retry, it is more useful to show why the last attempt has failed.
            if self.stage == Stage::FirstAttempt {
                self.obstacle = job;
            }
            return StopProgress::Incomplete;
        }

        let Some(remainder) = units.remainder() else { return StopProgress::Complete };
        self.obstacle = remainder;
        // Several observations may show the same failed attempt. It counts only once.
        if self.retry_at.is_none() {
            self.on_failed_attempt(now, actions);
        }
        StopProgress::Incomplete
    }

    /// Schedules the next attempt, and escalates.
    fn on_failed_attempt(&mut self, now: Instant, actions: &mut Vec<Action>) {
        debug_assert_ne!(self.stage, Stage::NotRequested);
        self.retry_at = Some(now + self.retry_pause);
        self.retry_pause = (self.retry_pause * 2).min(RETRY_PAUSE_MAX);

        let elapsed = self.elapsed;
        self.stage = match self.stage {
            Stage::FirstAttempt => Stage::Retrying { since: elapsed },
            Stage::Retrying { since } if elapsed >= since + RETRYING_TIME => {
                Stage::LastAttempts { since: elapsed }
            }
            Stage::LastAttempts { since } if elapsed >= since + LAST_ATTEMPTS_TIME => Stage::Failed,
            unchanged => unchanged,
        };

        if self.on_failure == OnFailure::FenceNode
            && self.urgency.excuse.is_none()
            && matches!(self.stage, Stage::LastAttempts { .. })
        {
            // These processes may not belong to the service. But the alternative is fencing, which
            // would end them too, along with everything else on the machine.
            actions.push(Action::KillUsers);
        }
    }

    /// Sends SIGTERM to the processes that systemd has left running, as with `KillMode=process`.
    fn terminate_orphans(
        &mut self,
        now: Instant,
        observation: &Observation,
        actions: &mut Vec<Action>,
    ) {
        for (unit, state) in &observation.units {
            let groups = &unit.control_groups;
            let has_orphans = state.is_down() && state.has_processes;
            if !has_orphans || self.orphans.iter().any(|known| groups.contains(&known.path)) {
                continue;
            }
            let kill_at = now + ORPHAN_GRACE_TIME;
            for path in groups {
                self.orphans.push(OrphanedGroup { path: path.clone(), kill_at });
            }
            actions.push(Action::Log(format!(
                "terminating the processes that {unit} has left behind"
            )));
            actions.push(Action::Terminate(groups.clone()));
        }
    }

    fn kill_orphans(&mut self, now: Instant, actions: &mut Vec<Action>) {
        let overdue = self.orphans.extract_if(.., |group| now >= group.kill_at);
        let paths: Vec<_> = overdue.map(|group| group.path).collect();
        if !paths.is_empty() {
            actions.push(Action::Kill(paths));
        }
    }
}

/// Whether a unit is starting whose work only its stop command can undo. systemd would skip that
/// command if it had to interrupt the start.
fn has_uninterruptible_start(observation: &Observation) -> bool {
    observation.units.iter().any(|(unit, state)| {
        let is_mount = unit.directory.is_some();
        unit.has_lasting_work && !is_mount && state.activity == Activity::Activating
    })
}

/// Describes what systemd is still doing for the stop; `None` if it has finished.
fn unfinished_stop_job(observation: &Observation) -> Option<String> {
    let units = &observation.units;
    let stopping = units.iter().find(|(_, state)| state.activity == Activity::Deactivating);
    if let Some((unit, _)) = stopping {
        return Some(format!("{unit} is still stopping"));
    }
    let (unit, _) = units.iter().find(|(_, state)| state.job == Some(Job::Stop))?;
    Some(format!("{unit} is waiting for other units; see `systemctl list-jobs`"))
}
