//! KP-06: the stop of the units of a service, until the kernel shows that nothing remains.

use super::known_units::KnownUnits;
use crate::{
    Action,
    units::{Activity, Job, Observation},
};
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;

/// The pause between two attempts doubles from the first to the second.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// Attempts that fail for this time are an alarm.
const ALARM_AFTER: Duration = Duration::from_secs(5);
/// The time between SIGTERM and SIGKILL for processes that outlive their unit.
const LEFTOVER_TIME: Duration = Duration::from_secs(10);
/// How long attempts may fail before the last ones begin. A longer job is an alarm.
const PATIENCE: Duration = Duration::from_secs(60);
const LAST_ATTEMPTS_TIME: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Stop {
    reason: String,
    began: Instant,
    /// Whether a failure ends with the fencing of this node.
    may_fence: bool,
    has_asked: bool,
    retry_at: Option<Instant>,
    pause: Duration,
    /// What is in the way.
    obstacle: String,
    /// The control groups that have got SIGTERM, and when they get SIGKILL.
    leftovers: Vec<(String, Instant)>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    FirstAttempt,
    Failing { since: Instant },
    LastAttempts { since: Instant },
    Failed,
    Done,
}

impl Stop {
    pub(super) fn new(now: Instant, reason: String, may_fence: bool) -> Self {
        Self {
            reason,
            began: now,
            may_fence,
            has_asked: false,
            retry_at: None,
            pause: RETRY_MIN,
            obstacle: "systemd does not answer".to_owned(),
            leftovers: Vec::new(),
            stage: Stage::FirstAttempt,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    pub(super) fn has_failed(&self) -> bool {
        self.stage == Stage::Failed
    }

    pub(super) fn state(&self, now: Instant) -> HolderState {
        let is_delayed = match self.stage {
            Stage::Failed => return HolderState::Stuck(self.obstacle.clone()),
            Stage::Failing { since } => now >= since + ALARM_AFTER,
            _ => false,
        };
        if is_delayed || now >= self.began + PATIENCE {
            HolderState::StopDelayed(self.obstacle.clone())
        } else {
            HolderState::Stopping(self.reason.clone())
        }
    }

    pub(super) fn advance(&mut self, now: Instant, units: &KnownUnits, actions: &mut Vec<Action>) {
        let Some(Observation { units: members, .. }) = units.last() else { return };
        // systemd runs no stop command after a start that it has interrupted.
        let is_starting = members.iter().any(|(member, state)| {
            member.has_lasting_work
                && member.directory.is_none()
                && state.activity == Activity::Activating
        });
        let is_first = !self.has_asked && (!is_starting || now >= self.began + PATIENCE);
        if is_first || self.retry_at.take_if(|at| now >= *at).is_some() {
            self.has_asked = true;
            let up = members.iter().filter(|(_, state)| is_first || !state.is_down());
            actions.push(Action::StopUnits(up.map(|(member, _)| member.name.clone()).collect()));
        }
        let is_due = |(_, at): &mut (String, Instant)| now >= *at;
        let overdue: Vec<_> = self.leftovers.extract_if(.., is_due).map(|it| it.0).collect();
        if !overdue.is_empty() {
            actions.push(Action::Kill(overdue));
        }
    }

    /// Only an observation makes an attempt fail, so a systemd that hangs fences no node.
    pub(super) fn observe(&mut self, now: Instant, units: &KnownUnits, actions: &mut Vec<Action>) {
        let Some(observation) = units.last().filter(|_| self.has_asked) else { return };
        self.end_leftovers(now, observation, actions);
        if let Some(work) = work_of_systemd(observation) {
            if self.stage == Stage::FirstAttempt {
                self.obstacle = work;
            }
            return;
        }
        let Some(remainder) = units.remainder() else {
            self.stage = Stage::Done;
            return;
        };
        self.obstacle = remainder;
        if self.retry_at.is_none() {
            self.retry_at = Some(now + self.pause);
            self.pause = (self.pause * 2).min(RETRY_MAX);
            self.escalate(now, actions);
        }
    }

    fn end_leftovers(
        &mut self,
        now: Instant,
        observation: &Observation,
        actions: &mut Vec<Action>,
    ) {
        let outlived = observation.units.iter().filter(|(_, it)| it.is_down() && it.has_processes);
        for (member, _) in outlived {
            let groups = &member.control_groups;
            if !self.leftovers.iter().any(|(group, _)| groups.contains(group)) {
                self.leftovers.extend(groups.iter().map(|it| (it.clone(), now + LEFTOVER_TIME)));
                actions.push(Action::Log(format!("ends the processes that {member} has left")));
                actions.push(Action::Terminate(groups.clone()));
            }
        }
    }

    fn escalate(&mut self, now: Instant, actions: &mut Vec<Action>) {
        self.stage = match self.stage {
            Stage::FirstAttempt | Stage::Done => Stage::Failing { since: now },
            Stage::Failing { since } if now >= since + PATIENCE => {
                Stage::LastAttempts { since: now }
            }
            Stage::LastAttempts { since } if now >= since + LAST_ATTEMPTS_TIME => Stage::Failed,
            stage => stage,
        };
        match self.stage {
            // The fencing would end these processes too, and all others.
            Stage::LastAttempts { .. } if self.may_fence => actions.push(Action::KillUsers),
            Stage::Failed if self.may_fence => actions.push(Action::EndMembership),
            _ => {}
        }
    }
}

/// What systemd is still doing for the stop, within its own time limits.
fn work_of_systemd(observation: &Observation) -> Option<String> {
    let units = || observation.units.iter();
    let stopping = units().find(|(_, state)| state.activity == Activity::Deactivating);
    let waiting = units().find(|(_, state)| state.job == Some(Job::Stop));
    let waits = |name| format!("{name} waits for other units; see `systemctl list-jobs`");
    (stopping.map(|(member, _)| format!("{member} is still stopping")))
        .or_else(|| waiting.map(|(member, _)| waits(member)))
}
