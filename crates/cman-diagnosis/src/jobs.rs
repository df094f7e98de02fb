//! Follows the runs of *jobs*, the commands of `cman run`, and raises an alarm for a run that was
//! lost (LK-21).
//!
//! cman does not repeat such a run, so the operator may have to. The alarm lasts until a later run
//! has succeeded. Some programs run for ever, so it is also left out while a later run keeps going.

use cman_config::Config;
use cman_ipc::{
    event::{JobChange, JobEvent},
    problems::{Problem, ProblemCode},
};
use cman_types::NodeId;
use core::time::Duration;
use std::collections::BTreeMap;

/// The alarm lasts at least long enough for an alert to report it. It also ends for a job that
/// never runs again.
const ALARM_TIME_MIN: Duration = Duration::from_secs(15);
const ALARM_TIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// A later run has to last this long before the alarm is left out. Otherwise a job that keeps
/// failing would end the alarm, and raise it again, with each of its runs.
const STEADY_RUN: Duration = Duration::from_secs(60);
/// Beyond this number of jobs, those whose last event is oldest are forgotten.
const JOBS_MAX: usize = 1000;
const ALARMS_MAX: usize = 16;

/// The latest run of each job, by the name of the job. Times count from 1970.
#[derive(Debug, Default)]
pub struct JobLog(BTreeMap<String, Job>);

#[derive(Debug)]
struct Job {
    last: JobEvent,
    last_at: Duration,
    loss: Option<Loss>,
}

impl Job {
    fn is_running_steadily(&self, now: Duration) -> bool {
        self.last.change == JobChange::Started && now.saturating_sub(self.last_at) >= STEADY_RUN
    }
}

#[derive(Clone, Copy, Debug)]
struct Loss {
    node: NodeId,
    token: u64,
    at: Duration,
    /// Whether a later run has succeeded.
    is_superseded: bool,
}

impl JobLog {
    /// Takes note of an event. Returns false if the run was already known to be over, as when a
    /// node that was cut off returns, and reports the loss that the others have recorded.
    pub fn record(&mut self, at: Duration, event: &JobEvent) -> bool {
        let known = self.0.get(&event.name);
        if let Some(Job { last, .. }) = known
            && event.change == JobChange::Lost
            && (event.token < last.token
                || (event.token == last.token && last.change != JobChange::Started))
        {
            return false;
        }

        let earlier_loss = known.and_then(|job| job.loss);
        let loss = match event.change {
            JobChange::Lost => {
                Some(Loss { node: event.node, token: event.token, at, is_superseded: false })
            }
            JobChange::Ended(0) => earlier_loss.map(|loss| Loss { is_superseded: true, ..loss }),
            JobChange::Started | JobChange::Ended(_) => earlier_loss,
        };
        self.0.insert(event.name.clone(), Job { last: event.clone(), last_at: at, loss });
        if self.0.len() > JOBS_MAX
            && let Some(oldest) = self.0.values().min_by_key(|job| job.last_at)
        {
            self.0.remove(&oldest.last.name.clone());
        }
        true
    }

    /// Takes note of an event that another member has recorded, perhaps while this node was away.
    /// A loss is forgotten if that run has ended after all, or if a later one has succeeded.
    pub fn learn(&mut self, at: Duration, event: &JobEvent) {
        let Some(job) = self.0.get_mut(&event.name).filter(|job| job.loss.is_some()) else {
            return;
        };

        // Several members tell of the same runs, so the events are not in order.
        let progress = |event: &JobEvent| (event.token, event.change != JobChange::Started);
        if progress(event) > progress(&job.last) {
            job.last = event.clone();
            job.last_at = at;
        }

        if let JobChange::Ended(status) = event.change {
            job.loss.take_if(|loss| {
                loss.token == event.token
                    || (loss.token < event.token && status == 0 && !loss.is_superseded)
            });
        }
    }

    /// Whether a run was lost, and this node has not seen a later one succeed.
    #[must_use]
    pub fn has_open_loss(&self) -> bool {
        self.0.values().filter_map(|job| job.loss).any(|loss| !loss.is_superseded)
    }

    /// The losses of the runs on `node` that have started, and not ended.
    #[must_use]
    pub fn unfinished_on(&self, node: NodeId) -> Vec<JobEvent> {
        let runs = self.0.values().map(|job| &job.last);
        let unfinished = runs.filter(|run| run.node == node && run.change == JobChange::Started);
        unfinished.map(|run| JobEvent { change: JobChange::Lost, ..run.clone() }).collect()
    }

    #[must_use]
    pub fn alarms(&self, now: Duration, config: &Config) -> Vec<Problem> {
        let alarm = |(name, job): (&String, &Job)| {
            let loss = job.loss?;
            let lifetime = if loss.is_superseded { ALARM_TIME_MIN } else { ALARM_TIME_MAX };
            if now.saturating_sub(loss.at) >= lifetime || job.is_running_steadily(now) {
                return None;
            }
            let text = format!(
                "a run of job {name} on {} was lost, and cman does not repeat it",
                config.node_name(loss.node)
            );
            let problem = Problem::new(ProblemCode::JobLost, text).on(loss.node).of_service(name);
            let word = shlex::try_quote(name).ok()?;
            Some(problem.advising("; see", format!("cman why {word}")))
        };
        self.0.iter().filter_map(alarm).take(ALARMS_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use JobChange::{Ended, Lost, Started};

    const START: Duration = Duration::from_secs(100);

    fn run(token: u64, change: JobChange) -> JobEvent {
        JobEvent { name: "leader".into(), node: NodeId::new(1).unwrap(), token, change }
    }

    fn log_with_lost_run() -> JobLog {
        let mut log = JobLog::default();
        log.record(Duration::ZERO, &run(1, Started));
        log.record(START, &run(1, Lost));
        log
    }

    fn has_alarm(log: &JobLog, now: Duration) -> bool {
        let file = "<cluster name='a' config_version='1'><clusternodes>\
                    <clusternode name='n1' nodeid='1'/></clusternodes></cluster>";
        let config = cman_config::parse("", file.as_bytes()).unwrap().config;
        !log.alarms(now, &config).is_empty()
    }

    #[test]
    fn a_program_that_runs_again_has_no_alarm_unless_it_fails() {
        let mut log = log_with_lost_run();
        log.record(START, &run(2, Started));
        assert!(has_alarm(&log, START + STEADY_RUN / 2));
        assert!(!has_alarm(&log, START + STEADY_RUN));

        log.record(START + STEADY_RUN, &run(2, Ended(1)));
        assert!(has_alarm(&log, START + 3 * STEADY_RUN));
    }

    #[test]
    fn a_node_that_returns_learns_whether_the_program_is_running_elsewhere() {
        let mut log = log_with_lost_run();
        log.learn(Duration::ZERO, &run(1, Started));
        assert!(has_alarm(&log, START + STEADY_RUN));

        log.learn(START, &run(2, Started));
        assert!(!has_alarm(&log, START + STEADY_RUN));

        // The second member has missed the end of that run.
        log.learn(START, &run(2, Ended(1)));
        log.learn(START, &run(2, Started));
        assert!(has_alarm(&log, START + STEADY_RUN));
    }
}
