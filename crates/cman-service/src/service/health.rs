//! KP-07: whether a service has started, and stays up.

use crate::{
    Action,
    units::{Activity, Job, Member, Observation, UnitState},
};
use cman_config::ServiceCheck;
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;
use std::collections::BTreeMap;

/// So many failed checks, crashes or bad readings of the interface in a row count.
pub(super) const FAILURES_MAX: u64 = 3;
/// Units without a check run when they have been up for this time.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// A longer start is an alarm.
pub(super) const START_TIME_MAX: Duration = Duration::from_secs(60);
/// Units that are up for this time are in no crash loop at present.
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// Crashes with this much uptime between them are not in a row.
const STABLE_TIME: Duration = Duration::from_secs(60);

/// What has happened since the keeper has started a service.
#[derive(Debug)]
pub(super) struct Health {
    pub(super) began: Instant,
    /// The unit that has yet to come up.
    awaited: Option<String>,
    /// Since when the service is up, or is not.
    since: Instant,
    settle_time: Duration,
    has_job: bool,
    /// The last states of the wanted units. One that is added later counts when it has started.
    seen: BTreeMap<String, UnitState>,
    /// The units that have ended, in the order in which they start. Only a maintenance lets the
    /// service outlast that.
    ended: Vec<String>,
    /// The active units that have lost their processes, each with that start.
    emptied: BTreeMap<String, u64>,
    /// Whether a unit that must stay is being stopped.
    has_stop_job: bool,
    crashes: u64,
    crashed_unit: String,
    checks: Checks,
}

#[derive(Default, Debug)]
struct Checks {
    is_running: bool,
    next_at: Instant,
    has_passed: bool,
    failures: u64,
    problem: String,
}

impl Health {
    pub(super) fn new(now: Instant, unit: Option<String>) -> Self {
        Self {
            began: now,
            since: now,
            settle_time: if unit.is_some() { SETTLE_TIME } else { Duration::ZERO },
            awaited: unit,
            has_job: false,
            seen: BTreeMap::new(),
            ended: Vec::new(),
            emptied: BTreeMap::new(),
            has_stop_job: false,
            crashes: 0,
            crashed_unit: String::new(),
            checks: Checks::default(),
        }
    }

    /// Returns why the service has ended, if it has.
    pub(super) fn observe(
        &mut self,
        now: Instant,
        observation: &Observation,
        actions: &mut Vec<Action>,
    ) -> Option<String> {
        let wanted = || observation.units.iter().filter(|(member, _)| member.is_wanted);
        let (is_first, mut has_restarted) = (self.seen.is_empty(), false);
        for (member, state) in wanted().filter(|(_, state)| is_first || !state.is_down()) {
            let Some(last) = self.seen.insert(member.name.clone(), state.clone()) else { continue };
            has_restarted |= member.must_stay && state.start != last.start;
            // A script may also leave a process for a moment only.
            if member.is_daemon
                && has_lost_its_processes(&last, state)
                && self.uptime(now) >= RECOVERY_TIME
            {
                self.emptied.insert(member.name.clone(), state.start);
            }
            if state.restarts > last.restarts {
                self.crashes += state.restarts - last.restarts;
                self.crashed_unit.clone_from(&member.name);
            }
        }
        self.emptied.retain(|name, start| {
            let is_same = |it: &UnitState| it.start == *start && it.activity == Activity::Active;
            wanted().any(|(member, state)| member.name == *name && is_same(state))
        });
        self.has_stop_job =
            wanted().any(|(it, state)| it.must_stay && state.job == Some(Job::Stop));
        // After the start, a unit that may end can run again without meaning anything.
        let is_up = self.awaited.is_none();
        let mut decisive = wanted().filter(|(member, _)| member.must_stay || !is_up);
        self.has_job = decisive.clone().any(|(_, state)| state.job.is_some());
        let awaited = decisive.rfind(|(_, it)| !it.is_down() && it.activity != Activity::Active);
        self.awaited = awaited.map(|(member, _)| member.to_string());
        if is_up != self.awaited.is_none() || is_up && has_restarted {
            self.since = now;
            self.forget_checks(actions);
            self.checks.has_passed = false;
        } else if self.has_job {
            self.cancel_check(actions);
        }
        let ended = observation.units.iter().filter(|(it, state)| self.end(it, state).is_some());
        self.ended = ended.rev().map(|(member, _)| member.to_string()).collect();
        // The unit that starts first is the likely cause for the others.
        let ends = observation.units.iter().filter_map(|(member, state)| self.end(member, state));
        ends.max_by_key(|(has_failed, _)| *has_failed).map(|(_, problem)| problem)
    }

    fn end(&self, member: &Member, state: &UnitState) -> Option<(bool, String)> {
        let name = &member.name;
        let is_missed = member.must_stay && self.seen.contains_key(name);
        if self.emptied.contains_key(name) {
            Some((true, format!("the processes of {name} have ended")))
        } else if !state.is_down() || member.is_on_demand {
            None
        } else if state.activity == Activity::Failed {
            Some((true, format!("{member} has failed: {}", state.result)))
        } else if is_missed && state.was_skipped {
            member.is_started.then(|| (false, format!("a condition of {member} is not met")))
        } else {
            is_missed.then(|| (false, format!("{member} is not active")))
        }
    }

    /// Whether all units have started, and none has ended.
    pub(super) const fn is_up(&self) -> bool {
        self.awaited.is_none() && self.ended.is_empty()
    }

    pub(super) fn ended_units(&self) -> Vec<String> {
        self.ended.clone()
    }

    pub(super) fn has_empty_unit(&self) -> bool {
        !self.emptied.is_empty()
    }

    /// Whether a unit has ended or is about to, or systemd has never got the start.
    pub(super) fn needs_start(&self) -> bool {
        let is_unstarted = self.awaited.is_some() && self.seen.is_empty();
        !self.ended.is_empty() || self.has_stop_job || is_unstarted
    }

    fn uptime(&self, now: Instant) -> Duration {
        if self.awaited.is_some() { Duration::ZERO } else { now.since(self.since) }
    }

    pub(super) fn advance(
        &mut self,
        now: Instant,
        check: Option<&ServiceCheck>,
        actions: &mut Vec<Action>,
    ) {
        if self.uptime(now) >= STABLE_TIME {
            self.crashes = 0;
        }
        let rests = !self.is_up() || self.has_job || self.checks.is_running;
        if let Some(check) = check.filter(|_| !rests && now >= self.checks.next_at) {
            self.checks.is_running = true;
            actions.push(Action::RunCheck(check.clone()));
        }
    }

    pub(super) fn checked(
        &mut self,
        now: Instant,
        check: &ServiceCheck,
        result: Result<(), String>,
        actions: &mut Vec<Action>,
    ) {
        let counts = self.checks.has_passed || self.uptime(now) >= check.grace;
        let checks = &mut self.checks;
        if !std::mem::take(&mut checks.is_running) {
            return;
        }
        checks.next_at = now + check.interval;
        match result {
            Ok(()) => (checks.has_passed, checks.failures) = (true, 0),
            Err(problem) if counts && checks.failures < FAILURES_MAX => {
                actions.push(Action::Log(format!("the check failed: {problem}")));
                (checks.failures, checks.problem) = (checks.failures + 1, problem);
            }
            Err(_) => {}
        }
    }

    pub(super) fn cancel_check(&mut self, actions: &mut Vec<Action>) {
        if std::mem::take(&mut self.checks.is_running) {
            actions.push(Action::CancelCheck);
        }
    }

    pub(super) fn forget_checks(&mut self, actions: &mut Vec<Action>) {
        self.cancel_check(actions);
        (self.checks.failures, self.checks.next_at) = (0, Instant::ZERO);
    }

    /// KP-25
    pub(super) fn forget_failures(&mut self, actions: &mut Vec<Action>) {
        self.forget_checks(actions);
        self.crashes = 0;
    }

    /// Whether something has gone wrong that may soon count.
    pub(super) const fn is_troubled(&self) -> bool {
        self.crashes > 0 || self.checks.failures > 0
    }

    /// The state of a service that another node might run better.
    pub(super) fn impairment(&self, now: Instant) -> Option<HolderState> {
        if self.crashes >= FAILURES_MAX && self.uptime(now) < RECOVERY_TIME {
            return Some(HolderState::NotUp(format!("{} keeps crashing", self.crashed_unit)));
        }
        let Checks { failures, problem, .. } = &self.checks;
        (*failures >= FAILURES_MAX).then(|| {
            HolderState::Unhealthy(format!("the check failed {failures} times: {problem}"))
        })
    }

    /// The state of a service without an impairment.
    pub(super) fn state(&self, now: Instant, has_check: bool) -> HolderState {
        let is_slow = now.since(self.since) >= START_TIME_MAX;
        let slow =
            |what| HolderState::NotUp(format!("{what} within {} s", START_TIME_MAX.as_secs()));
        match &self.awaited {
            Some(unit) if is_slow => slow(format!("{unit} has not started")),
            None if has_check && self.checks.has_passed => HolderState::Running,
            None if has_check && is_slow => slow("the check has not passed".to_owned()),
            None if !has_check && self.uptime(now) >= self.settle_time => HolderState::Running,
            _ => HolderState::Starting,
        }
    }
}

fn has_lost_its_processes(last: &UnitState, state: &UnitState) -> bool {
    let is_steady = |it: &UnitState| it.activity == Activity::Active && it.job.is_none();
    is_steady(last)
        && is_steady(state)
        && last.start == state.start
        && last.has_processes
        && !state.has_processes
}
