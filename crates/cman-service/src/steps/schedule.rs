//! When the keeper monitors, probes or stops the mounts and agents of a service, and what the
//! results mean for the states of their units. One task runs at a time.

use super::StepList;
use crate::units::{Activity, Job, Observation, UnitState};
use cman_types::Instant;
use core::time::Duration;

/// KP-34. An obstacle is probed as often.
const MONITOR_INTERVAL: Duration = Duration::from_secs(10);
/// KP-35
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
    /// What to do.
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
    /// Anything else, as a clause.
    Problem(String),
    /// The node lacks the processes or file descriptors for the task (KP-46).
    NoResult,
}

/// What the files of a step say (KP-31).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Whether its work may run.
    pub has_trace: bool,
    /// Why its last start has failed.
    pub start_problem: Option<String>,
    /// Why the last stop of that work has failed.
    pub stop_problem: Option<String>,
}

#[derive(Debug, Default)]
struct Entry {
    index: usize,
    unit: String,
    title: String,
    state: UnitState,
    progress: Progress,
    due_at: Instant,
    is_probed: bool,
    obstacle: Option<String>,
    /// From when on an unclean probe is followed by a stop (again).
    cleanup_at: Instant,
    failures: u32,
    /// Why the monitor counts it as ended.
    end: Option<String>,
    /// Set instead if the monitor has only timed out.
    hang: Option<String>,
}

/// The mounts and agents of one service on this node.
#[derive(Debug)]
pub struct Schedule {
    entries: Vec<Entry>,
    /// The only kind of task that suits the present phase of the service.
    operation: Operation,
    /// Whether the states are known, and systemd stops no unit.
    is_calm: bool,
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
        Self { entries: entries.collect(), operation: Operation::Probe, is_calm: false, task: None }
    }

    /// The keeper starts the service. Returns the active units whose work has ended.
    pub fn start(&mut self, now: Instant) -> Vec<String> {
        let ended = self.entries.iter().filter(|entry| entry.end.is_some());
        let ended = ended.map(|entry| entry.unit.clone()).collect();
        self.begin(Operation::Monitor, now + MONITOR_INTERVAL);
        ended
    }

    /// The keeper stops the service, or tries that again.
    pub fn stop(&mut self, now: Instant) {
        if self.operation != Operation::Stop {
            self.begin(Operation::Stop, now);
        }
    }

    fn begin(&mut self, operation: Operation, due_at: Instant) {
        (self.operation, self.is_calm, self.task) = (operation, false, None);
        for entry in &mut self.entries {
            (entry.due_at, entry.failures, entry.end) = (due_at, 0, None);
            entry.hang = None;
        }
    }

    /// Lets a step be examined at once, because it may have changed.
    pub fn hasten(&mut self, index: usize) {
        let entries = self.entries.iter_mut().filter(|entry| entry.index == index);
        entries.for_each(|entry| entry.due_at = Instant::ZERO);
    }

    /// Notes the states that systemd reports. `is_held`: whether the service has a record.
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
            // A monitor must not judge a step that is restarted meanwhile.
            if self.operation == Operation::Monitor
                && (!state.is_steady() || state.start != entry.state.start)
            {
                (entry.due_at, entry.failures, entry.end) = (now + MONITOR_INTERVAL, 0, None);
                entry.hang = None;
                self.task.take_if(|task| task.index == entry.index);
            }
            (entry.state, entry.progress) = (state, progress(entry.index));
        }
        let has_work = is_held || self.entries.iter().any(|entry| entry.progress.has_trace);
        if self.operation == Operation::Stop && !has_work {
            self.begin(Operation::Probe, now + MONITOR_INTERVAL);
        }
        let stops = |state: &UnitState| {
            state.job == Some(Job::Stop) || state.activity == Activity::Deactivating
        };
        self.is_calm = !observation.units.iter().any(|(_, state)| stops(state));
    }

    /// The task that is to run now. Any other one is to be cancelled.
    pub fn advance(&mut self, now: Instant) -> Option<Task> {
        if self.task.is_none() && self.is_calm {
            self.task =
                self.due(now).map(|entry| Task { index: entry.index, operation: self.operation });
        }
        self.task
    }

    /// Later steps come first, so that work without the lock is found and stopped in that order.
    fn due(&self, now: Instant) -> Option<&Entry> {
        let mut entries = self.entries.iter().rev();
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
            Operation::Stop => {
                entries.find(|entry| entry.progress.has_trace).filter(|entry| entry.state.is_down())
            }
        };
        next.filter(|entry| now >= due_at(entry))
    }

    /// KP-35: whether the step of the present probe is to be stopped if it is unclean.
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
        let (pause, is_news) = match self.operation {
            _ if finding == Finding::NoResult => (RETRY_PAUSE, false),
            Operation::Probe => entry.probed(now, finding),
            Operation::Monitor => entry.monitored(finding),
            Operation::Stop => entry.stopped(now, &finding),
        };
        entry.due_at = now + pause;
        self.is_calm &= !is_news;
        is_news
    }

    /// KP-35: whether it is known what runs on this node.
    pub fn is_probed(&self) -> bool {
        self.entries.iter().all(|entry| entry.is_probed)
    }

    /// Why this node cannot start the steps.
    pub fn obstacle(&self) -> Option<String> {
        let text = |entry: &Entry| Some(format!("{}: {}", entry.title, entry.obstacle.as_ref()?));
        self.entries.iter().find_map(text)
    }

    /// Adds what systemd does not know to the observation of [`Self::observe`].
    pub fn complete(&self, observation: &mut Observation) {
        let hang = |entry: &Entry| Some(format!("{}: {}", entry.title, entry.hang.as_ref()?));
        observation.hanging_monitor = self.entries.iter().find_map(hang);
        for (unit, state) in &mut observation.units {
            let Some(entry) = self.entries.iter().find(|entry| entry.unit == unit.name) else {
                continue;
            };
            let Progress { has_trace, start_problem, stop_problem } = &entry.progress;
            let start_problem =
                start_problem.as_ref().filter(|_| state.activity == Activity::Failed);
            if let Some(problem) = entry.end.as_ref().or(start_problem) {
                (state.activity, state.result) = (Activity::Failed, problem.clone());
            }
            // The first stop has its own time limit, like one that systemd runs.
            let stop = Task { index: entry.index, operation: Operation::Stop };
            if self.task == Some(stop) && stop_problem.is_none() {
                state.activity = Activity::Deactivating;
            }
            // The daemons of an agent are no leftovers (KP-06) before it has tried to stop them.
            state.has_processes &= !has_trace || stop_problem.is_some();
            state.remainder = has_trace.then(|| match stop_problem {
                Some(problem) => format!("{unit} has not stopped: {problem}"),
                None => format!("{unit} has not stopped"),
            });
        }
    }
}

impl Entry {
    /// Returns the pause until the next probe, and whether something has changed.
    fn probed(&mut self, now: Instant, finding: Finding) -> (Duration, bool) {
        match finding {
            Finding::Unclean(_) if now >= self.cleanup_at => {
                // The step gets a trace, and so a stop. Only the probe after that counts. If that
                // one fails too, further stops would not help.
                self.cleanup_at = Instant::FAR;
                self.is_probed = false;
                return (Duration::ZERO, true);
            }
            Finding::Running | Finding::Stopped => self.cleanup_at = Instant::ZERO,
            _ => {}
        }
        let is_news = !std::mem::replace(&mut self.is_probed, true) || finding == Finding::Running;
        let obstacle = match finding {
            Finding::Unclean(problem) | Finding::TimedOut(problem) | Finding::Problem(problem) => {
                Some(problem)
            }
            Finding::Running | Finding::Stopped | Finding::NoResult => None,
        };
        let before = std::mem::replace(&mut self.obstacle, obstacle);
        let pause = if self.obstacle.is_some() { MONITOR_INTERVAL } else { PROBE_INTERVAL };
        (pause, is_news || before != self.obstacle)
    }

    /// The same for a stop. One that has failed after an unclean probe gets another chance later.
    fn stopped(&mut self, now: Instant, finding: &Finding) -> (Duration, bool) {
        if *finding != Finding::Stopped {
            self.cleanup_at = self.cleanup_at.min(now + PROBE_INTERVAL);
        }
        (RETRY_PAUSE, true)
    }

    /// The same for a monitor.
    fn monitored(&mut self, finding: Finding) -> (Duration, bool) {
        let before = (self.end.take(), self.hang.take());
        let is_last_failure = self.failures + 1 >= FAILURES_MAX;
        self.failures = if finding == Finding::Running { 0 } else { self.failures + 1 };
        match finding {
            Finding::Stopped => self.end = Some("it no longer runs".to_owned()),
            Finding::Unclean(problem) => self.end = Some(problem),
            Finding::Problem(problem) if is_last_failure => self.end = Some(problem),
            Finding::TimedOut(problem) if is_last_failure => self.hang = Some(problem),
            _ => {}
        }
        if self.end.is_some() {
            self.failures = FAILURES_MAX;
        }
        let is_in_doubt = self.failures > 0 && self.end.is_none();
        let is_news = before != (self.end.clone(), self.hang.clone());
        (if is_in_doubt { RETRY_PAUSE } else { MONITOR_INTERVAL }, is_news)
    }
}
