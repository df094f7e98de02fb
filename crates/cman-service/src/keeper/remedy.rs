//! What the holder does about a service in trouble (KP-43, INV-NO-HARM).
//!
//! A failover cuts all sessions, and restarts any recovery. And an idle standby has never shown
//! that it would do better. So the remedy depends on what is known about the cause:
//!
//! | [`Cause`] | what cman knows | remedy |
//! |---|---|---|
//! | `Local` | The fault is this node's, or the program has ended. | a failover |
//! | `TravelsAlong` | The file system is full or frozen, or a check says "busy". | an alarm |
//! | `Unknown` | A check fails or a start hangs, and nothing shows why. | a failover |
//!
//! `back_off.rs` explains what limits the number of failovers. A unit that has ended needs no
//! decision: `failure.rs` stops the rest of the service at once.

use super::{
    Peers, Service, back_off::Severity, failed_runs::LastingFailure, phase::Phase, shortage,
    storage::Condition,
};
use crate::check_result::FailureKind;
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;

/// What is known about the cause of a trouble. If several symptoms disagree, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Cause {
    Unknown,
    /// The trouble would follow the service to any other node, or may be no trouble at all.
    TravelsAlong,
    Local,
}

/// One sign of trouble in a service that is still active.
#[derive(Debug)]
struct Symptom {
    sign: Sign,
    /// What the holder reports about it.
    state: HolderState,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sign {
    LostDisk,
    LostInterface,
    CrashLoop,
    /// This command keeps failing.
    Failing(Command, LastingFailure),
    /// The monitor of an OCF agent has been timing out for this long.
    HangingMonitor(Duration),
    OverdueStart,
    /// The node has been too short of processes to test the service.
    Untested,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Command {
    HealthCheck,
    ReadinessCheck,
}

impl Sign {
    /// Whether a standby tests the same thing, so that being a candidate shows that it is better
    /// off. All other signs appear only where the service runs.
    const fn is_tested_on_standby(self) -> bool {
        matches!(
            self,
            Self::LostDisk | Self::LostInterface | Self::Failing(Command::ReadinessCheck, _)
        )
    }
}

impl Service {
    /// Everything that is wrong with an active service, the most fundamental first.
    fn symptoms(&self, now: Instant) -> Vec<Symptom> {
        let Phase::Active(health) = &self.phase else { return Vec::new() };
        let tolerance = self.assignment.tolerance();
        let mut symptoms = Vec::new();
        let mut add = |sign, state| symptoms.push(Symptom { sign, state });
        let unhealthy = |problem: &str| HolderState::Unhealthy(problem.to_owned());

        if let Condition::Unreadable(problem) | Condition::Damaged(problem) =
            self.storage.condition()
        {
            add(Sign::LostDisk, unhealthy(problem));
        }
        if let Some(problem) = &self.network_problem
            && problem.readings.is_some_and(|streak| streak.is_lasting(tolerance))
        {
            add(Sign::LostInterface, unhealthy(&problem.text));
        }
        if let Some(problem) = health.crash_loop(now) {
            add(Sign::CrashLoop, HolderState::NotUp(problem));
        }
        if let Some(check) = health.checks.impairment() {
            add(Sign::Failing(Command::HealthCheck, check.failure), unhealthy(&check.text));
        }
        if let Some((since, problem)) = health.hanging_monitor() {
            add(Sign::HangingMonitor(now.since(since)), unhealthy(problem));
        }
        if self.is_untested(now) {
            add(Sign::Untested, unhealthy(shortage::PROBLEM));
        }
        if let Some(problem) = self.readiness.problem()
            && let Some(failure) = self.readiness.lasting_failure(tolerance)
        {
            add(Sign::Failing(Command::ReadinessCheck, failure), unhealthy(problem));
        }
        if let Some(problem) = health.overdue_start(now) {
            add(Sign::OverdueStart, HolderState::NotUp(problem));
        }
        symptoms
    }

    /// The state to report if the service is *impaired*: it is still active, but in trouble.
    pub(super) fn impairment(&self, now: Instant) -> Option<HolderState> {
        let Phase::Active(health) = &self.phase else { return None };
        let is_shown = |symptom: &Symptom| match symptom.sign {
            // The state of the start says more.
            Sign::OverdueStart => false,
            Sign::Failing(Command::ReadinessCheck, _) => health.is_up(),
            _ => true,
        };
        self.symptoms(now).into_iter().find(is_shown).map(|symptom| symptom.state)
    }

    fn cause_of(&self, sign: Sign) -> Cause {
        let has_lost_hardware =
            self.storage.read_problem().is_some() || self.network_problem.is_some();
        match sign {
            Sign::LostDisk | Sign::LostInterface => Cause::Local,
            _ if self.storage.shared_problem().is_some() => Cause::TravelsAlong,
            Sign::Untested | Sign::Failing(_, LastingFailure { kind: FailureKind::Busy, .. }) => {
                Cause::TravelsAlong
            }
            Sign::CrashLoop
            | Sign::Failing(_, LastingFailure { kind: FailureKind::NodeFault, .. }) => Cause::Local,
            _ if has_lost_hardware => Cause::Local,
            _ => Cause::Unknown,
        }
    }

    /// For how long another node must have been better off, if it was not from the beginning. When
    /// a cause that all nodes share goes away, the holder may be the last one to notice (KP-27).
    fn patience_with(&self, sign: Sign) -> Duration {
        let tolerance = self.assignment.tolerance();
        match sign {
            Sign::LostDisk => self.storage.patience(self.limits.storage_timeout),
            Sign::LostInterface => tolerance,
            _ if self.storage_time_needed(sign).is_some() => self.limits.storage_timeout,
            Sign::Failing(command, _) => {
                let interval = self.interval_of(command).unwrap_or_default();
                tolerance.max(interval * 3)
            }
            Sign::CrashLoop | Sign::HangingMonitor(_) | Sign::OverdueStart | Sign::Untested => {
                Duration::ZERO
            }
        }
    }

    fn interval_of(&self, command: Command) -> Option<Duration> {
        let plan = self.assignment.plan()?;
        match command {
            Command::HealthCheck => Some(plan.check.as_ref()?.interval),
            Command::ReadinessCheck => Some(plan.ready.as_ref()?.interval),
        }
    }

    /// A program that merely does not answer may be waiting for a slow array, even while the small
    /// reads of the probes get through. Returns how much is left of the storage timeout for it.
    fn storage_time_needed(&self, sign: Sign) -> Option<Duration> {
        let length = match sign {
            Sign::Failing(_, failure) if failure.kind == FailureKind::TimedOut => {
                failure.suspicious_for
            }
            Sign::HangingMonitor(length) => length,
            _ => return None,
        };
        self.storage.has_disks().then(|| self.limits.storage_timeout.saturating_sub(length))
    }

    /// Whether the time has come to hand the service over because of this sign.
    fn is_move_due(&self, sign: Sign) -> bool {
        // The probe that a failed check has asked for may still find a full or frozen file system.
        let awaits_probe =
            self.storage.is_result_awaited() && self.storage.read_problem().is_none();

        self.has_successor()
            && self.successor.has_outlasted(self.patience_with(sign))
            && self.storage_time_needed(sign).is_none_or(|left| left.is_zero())
            && !awaits_probe
    }

    /// Whether a move because of this sign could bring something that has not been tried in vain.
    ///
    /// If the service has worked since its start here, then a start has helped, and another one may
    /// help again. Otherwise the cause may be a wrong setting, or a recovery that needs an hour.
    /// These are the same on all nodes, so the service must come to rest on the last one (KP-17).
    const fn may_move_help(&self, sign: Sign, peers: &Peers) -> bool {
        self.has_run_since_start() || peers.has_untried_candidate || sign.is_tested_on_standby()
    }

    /// Gives an impaired service up if that can help. Until then it keeps running, because a
    /// service that runs badly is better than none.
    pub(super) fn consider_giving_way(&mut self, now: Instant, peers: &Peers) {
        self.has_come_to_rest = false;
        if self.reason_to_stop().is_some() || self.maintenance.is_hands_off() {
            return;
        }

        let mut symptoms = self.symptoms(now);
        let cause = symptoms.iter().map(|symptom| self.cause_of(symptom.sign)).max();
        let severity = match cause {
            Some(Cause::Local) => Severity::Impaired,
            Some(Cause::Unknown) => Severity::Unexplained,
            Some(Cause::TravelsAlong) | None => return,
        };

        symptoms.retain(|symptom| {
            Some(self.cause_of(symptom.sign)) == cause && self.is_move_due(symptom.sign)
        });
        match symptoms.iter().find(|symptom| self.may_move_help(symptom.sign, peers)) {
            Some(symptom) => self.fail(symptom.state.reason(), severity),
            None => self.has_come_to_rest = !symptoms.is_empty(),
        }
    }

    /// Tells the operator why an impaired service is not moved although it has a standby.
    pub(super) fn rest_warning(&self) -> Option<String> {
        (self.has_come_to_rest && self.is_active()).then(|| {
            format!(
                "it has not worked on the other nodes either, so it stays there; `cman service \
                 start {}` lets them try again",
                self.work.name
            )
        })
    }
}
