//! Decides when the mounts and OCF agents of a service are monitored, probed or stopped, and what
//! the results mean.
//!
//! Each of these *steps* has a generated systemd unit, which starts and stops it. But systemd
//! cannot tell whether the step is really running. So the *keeper*, the program that runs the
//! services of a node, examines the steps itself, one task at a time:
//!
//! - While it runs the service, it *monitors* each step (KP-34).
//! - On a standby, it *probes* each step, to find one that is running without the lock, or that
//!   could not start (KP-35).
//! - It *stops* a step that systemd has failed to stop. A step gets a file called its *trace*
//!   before it starts, and only a verified stop removes that file (KP-31).
//!
//! The keeper calls [`Schedule::observe`] with the states of the units, runs the task that
//! [`Schedule::advance`] returns, and passes the result to [`Schedule::finish`].

use super::StepList;
use crate::units::{Activity, Job, Observation, UnitState};
use cman_types::Instant;
use core::time::Duration;

/// The time between two monitors of a step, and between two probes while they fail.
const MONITOR_INTERVAL: Duration = Duration::from_secs(10);
/// The time between two probes that pass.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a failed monitor or stop.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// So many failed monitors in a row end a step.
const FAILURES_MAX: u32 = 3;

/// What the keeper does with a step, beside systemd.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// Finds out whether a standby could start it, or runs it already.
    Probe,
    /// Finds out whether it still runs on the holder.
    Monitor,
    /// Stops work that its unit has not stopped.
    Stop,
}

/// An operation on one step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Task {
    /// The index of the step.
    pub index: usize,
    pub operation: Operation,
}

/// The result of a task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Finding {
    /// The step runs.
    Running,
    /// Nothing of it runs.
    Stopped,
    /// The probe of an agent has failed, so a part of it may run, or may have been left behind.
    Unclean(String),
    /// The monitor of an agent has not answered in time. The step may only be slow.
    TimedOut(String),
    /// The task has failed in any other way, which the text describes.
    Problem(String),
    /// The node lacks the processes or file descriptors for the task (KP-46).
    NoResult,
}

/// What the keeper has stored on disk about a step.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Whether its trace exists, so that the step may be running.
    pub has_trace: bool,
    /// Why its last start has failed.
    pub start_problem: Option<String>,
    /// Why its last stop has failed.
    pub stop_problem: Option<String>,
}

/// What the schedule knows about one step.
#[derive(Debug, Default)]
struct Entry {
    index: usize,
    unit: String,
    title: String,
    state: UnitState,
    progress: Progress,
    /// When its next task is due.
    due_at: Instant,

    /// Whether a probe has given a result that counts. One that leads to a cleanup does not.
    is_probed: bool,
    /// Why the last probe has failed.
    obstacle: Option<String>,
    /// From this time on, a [`Finding::Unclean`] probe is followed by a stop.
    cleanup_at: Instant,

    /// How many monitors in a row have failed.
    failures: u32,
    /// Why the monitors have concluded that the step has ended.
    end: Option<String>,
    /// Set in place of `end` if the last of those monitors has only timed out.
    hang: Option<String>,
}

/// What follows from the result of a task.
struct Outcome {
    /// The time until the next task of the step.
    pause: Duration,
    /// Whether the keeper has to observe the service again.
    has_changed: bool,
}

/// The mounts and agents of one service on this node.
#[derive(Debug)]
pub struct Schedule {
    entries: Vec<Entry>,
    /// The only kind of task that suits the present phase of the service.
    operation: Operation,
    /// False while the observed states are out of date, or systemd is stopping a unit.
    may_begin_task: bool,
    task: Option<Task>,
}

impl Schedule {
    /// The schedule of a service that this keeper has not started.
    pub fn new(list: &StepList) -> Self {
        let entries = list.generated().map(|(index, _)| Entry {
            index,
            unit: list.unit(index),
            title: list.title(index),
            ..Entry::default()
        });
        Self {
            entries: entries.collect(),
            operation: Operation::Probe,
            may_begin_task: false,
            task: None,
        }
    }

    /// Notes that the keeper starts the service. Returns the units that systemd still regards as
    /// active although a monitor has found that their steps have ended. A mere start would have no
    /// effect on those.
    pub fn start(&mut self, now: Instant) -> Vec<String> {
        let ended = self.entries.iter().filter(|entry| entry.end.is_some());
        let ended = ended.map(|entry| entry.unit.clone()).collect();
        self.begin(Operation::Monitor, now + MONITOR_INTERVAL);
        ended
    }

    /// Notes that the keeper stops the service, or retries the stop.
    pub fn stop(&mut self, now: Instant) {
        if self.operation != Operation::Stop {
            self.begin(Operation::Stop, now);
        }
    }

    fn begin(&mut self, operation: Operation, due_at: Instant) {
        self.operation = operation;
        self.may_begin_task = false;
        self.task = None;
        for entry in &mut self.entries {
            entry.reset(due_at);
        }
    }

    /// Lets a step be examined at once, because it may have changed.
    pub fn hasten(&mut self, index: usize) {
        for entry in self.entries.iter_mut().filter(|entry| entry.index == index) {
            entry.due_at = Instant::ZERO;
        }
    }

    /// Notes the states that systemd reports. `is_held` tells whether the keeper has started the
    /// service here and has not completed its stop. Given the index of a step, `progress` reads
    /// what is stored about it.
    pub fn observe(
        &mut self,
        now: Instant,
        observation: &Observation,
        is_held: bool,
        progress: impl Fn(usize) -> Progress,
    ) {
        for entry in &mut self.entries {
            let found = observation.units.iter().find(|(unit, _)| unit.name == entry.unit);
            let state = found.map(|(_, state)| state.clone()).unwrap_or_default();
            // The result of a monitor means nothing if the unit is restarted meanwhile.
            if self.operation == Operation::Monitor
                && (!state.is_steady() || state.start != entry.state.start)
            {
                entry.reset(now + MONITOR_INTERVAL);
                self.task.take_if(|task| task.index == entry.index);
            }
            entry.state = state;
            entry.progress = progress(entry.index);
        }

        // When the stop is complete, this node is a standby again.
        let has_work = is_held || self.entries.iter().any(|entry| entry.progress.has_trace);
        if self.operation == Operation::Stop && !has_work {
            self.begin(Operation::Probe, now + MONITOR_INTERVAL);
        }

        let stops = |state: &UnitState| {
            state.job == Some(Job::Stop) || state.activity == Activity::Deactivating
        };
        self.may_begin_task = !observation.units.iter().any(|(_, state)| stops(state));
    }

    /// The task that is to run now. Any other one is to be cancelled.
    pub fn advance(&mut self, now: Instant) -> Option<Task> {
        if self.task.is_none() && self.may_begin_task {
            self.task =
                self.due(now).map(|entry| Task { index: entry.index, operation: self.operation });
        }
        self.task
    }

    /// The step whose task is due. Later steps come first, because steps have to stop in reverse
    /// order, and a probe that finds a step running leads to its stop.
    fn due(&self, now: Instant) -> Option<&Entry> {
        let mut entries = self.entries.iter().rev();
        // A step without a result is probed at once, because the node cannot start the service
        // before that.
        let due_at = |entry: &&Entry| match self.operation {
            Operation::Probe if !entry.is_probed => Instant::ZERO,
            _ => entry.due_at,
        };
        let next = match self.operation {
            Operation::Probe => entries
                .filter(|entry| entry.state.is_down() && !entry.progress.has_trace)
                .min_by_key(due_at),
            Operation::Monitor => {
                entries.filter(|entry| entry.state.is_steady()).min_by_key(due_at)
            }
            // Only the last step with a trace may stop, and only when systemd has finished with its
            // unit.
            Operation::Stop => {
                entries.find(|entry| entry.progress.has_trace).filter(|entry| entry.state.is_down())
            }
        };
        next.filter(|entry| now >= due_at(entry))
    }

    /// Whether a [`Finding::Unclean`] result of the present probe would be followed by a stop.
    pub fn is_cleanup_due(&self, now: Instant) -> bool {
        let index = self.task.map(|task| task.index);
        self.entries.iter().any(|entry| Some(entry.index) == index && now >= entry.cleanup_at)
    }

    /// Notes the result of the present task. Returns whether the service has to be observed.
    pub fn finish(&mut self, now: Instant, finding: Finding) -> bool {
        let index = self.task.take().map(|task| task.index);
        let Some(entry) = self.entries.iter_mut().find(|entry| Some(entry.index) == index) else {
            return false;
        };

        let Outcome { pause, has_changed } = match self.operation {
            _ if finding == Finding::NoResult => Outcome { pause: RETRY_PAUSE, has_changed: false },
            Operation::Probe => entry.probed(now, finding),
            Operation::Monitor => entry.monitored(finding),
            Operation::Stop => entry.stopped(now, &finding),
        };
        entry.due_at = now + pause;
        if has_changed {
            self.may_begin_task = false;
        }
        has_changed
    }

    /// Whether all steps have been probed. Before that, this node must not start any of them.
    pub fn is_probed(&self) -> bool {
        self.entries.iter().all(|entry| entry.is_probed)
    }

    /// Why this node cannot start the steps.
    pub fn obstacle(&self) -> Option<String> {
        let text = |entry: &Entry| Some(format!("{}: {}", entry.title, entry.obstacle.as_ref()?));
        self.entries.iter().find_map(text)
    }

    /// Adds what only the schedule knows about the steps to the `observation` that was passed to
    /// [`Self::observe`].
    pub fn complete(&self, observation: &mut Observation) {
        let hang = |entry: &Entry| Some(format!("{}: {}", entry.title, entry.hang.as_ref()?));
        observation.hanging_monitor = self.entries.iter().find_map(hang);

        for (unit, state) in &mut observation.units {
            let Some(entry) = self.entries.iter().find(|entry| entry.unit == unit.name) else {
                continue;
            };
            let Progress { has_trace, start_problem, stop_problem } = &entry.progress;

            // A step may have ended although its unit is active. And if the start of a unit has
            // failed, the step's own explanation is better than that of systemd.
            let has_unit_failed = state.activity == Activity::Failed;
            let start_problem = if has_unit_failed { start_problem.as_ref() } else { None };
            if let Some(problem) = entry.end.as_ref().or(start_problem) {
                state.activity = Activity::Failed;
                state.result = problem.clone();
            }

            // Until a stop has failed, a stop by the keeper is shown like one by systemd, so that
            // it gets its time to finish.
            let stop = Task { index: entry.index, operation: Operation::Stop };
            if self.task == Some(stop) && stop_problem.is_none() {
                state.activity = Activity::Deactivating;
            }

            // The keeper kills processes that remain in a stopped unit (KP-06). An agent first
            // gets the chance to stop its daemons itself, so they are hidden until then.
            if *has_trace && stop_problem.is_none() {
                state.has_processes = false;
            }
            state.remainder = has_trace.then(|| match stop_problem {
                Some(problem) => format!("{unit} has not stopped: {problem}"),
                None => format!("{unit} has not stopped"),
            });
        }
    }
}

impl Entry {
    /// Forgets the results of earlier monitors, and schedules the next task.
    fn reset(&mut self, due_at: Instant) {
        self.due_at = due_at;
        self.failures = 0;
        self.end = None;
        self.hang = None;
    }

    fn probed(&mut self, now: Instant, finding: Finding) -> Outcome {
        match finding {
            Finding::Unclean(_) if now >= self.cleanup_at => {
                // Agents rely on a stop to clean up after a crash. So the keeper gives the step a
                // trace, which leads to a stop, and only the next probe counts. If that probe is
                // unclean too, further stops would not help.
                self.cleanup_at = Instant::FAR;
                self.is_probed = false;
                return Outcome { pause: Duration::ZERO, has_changed: true };
            }
            Finding::Running | Finding::Stopped => self.cleanup_at = Instant::ZERO,
            _ => {}
        }

        // A running step is no obstacle. The keeper has to observe the service again, and then
        // stops it.
        let is_running = finding == Finding::Running;
        let obstacle = match finding {
            Finding::Unclean(problem) | Finding::TimedOut(problem) | Finding::Problem(problem) => {
                Some(problem)
            }
            Finding::Running | Finding::Stopped | Finding::NoResult => None,
        };
        let has_changed = !self.is_probed || is_running || obstacle != self.obstacle;
        self.is_probed = true;
        self.obstacle = obstacle;

        let pause = if self.obstacle.is_some() { MONITOR_INTERVAL } else { PROBE_INTERVAL };
        Outcome { pause, has_changed }
    }

    fn stopped(&mut self, now: Instant, finding: &Finding) -> Outcome {
        // If the stop that was to clean up after a probe has failed, it is tried again later.
        if *finding != Finding::Stopped {
            self.cleanup_at = self.cleanup_at.min(now + PROBE_INTERVAL);
        }
        Outcome { pause: RETRY_PAUSE, has_changed: true }
    }

    fn monitored(&mut self, finding: Finding) -> Outcome {
        let previous_end = self.end.take();
        let previous_hang = self.hang.take();
        let is_last_failure = self.failures + 1 >= FAILURES_MAX;
        self.failures = if finding == Finding::Running { 0 } else { self.failures + 1 };

        match finding {
            Finding::Stopped => self.end = Some("it no longer runs".to_owned()),
            Finding::Unclean(problem) => self.end = Some(problem),
            Finding::Problem(problem) if is_last_failure => self.end = Some(problem),
            Finding::TimedOut(problem) if is_last_failure => self.hang = Some(problem),
            _ => {}
        }
        // Each monitor decides anew whether the step has ended. With the count at its limit, a mere
        // error in the next one keeps it ended, instead of counting as a first failure.
        if self.end.is_some() {
            self.failures = FAILURES_MAX;
        }

        let is_in_doubt = self.failures > 0 && self.end.is_none();
        Outcome {
            pause: if is_in_doubt { RETRY_PAUSE } else { MONITOR_INTERVAL },
            has_changed: self.end != previous_end || self.hang != previous_hang,
        }
    }
}
