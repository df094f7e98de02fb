//! What the holder does about a service in trouble (KP-43, INV-NO-HARM).
//!
//! A failover cuts all sessions, and restarts any recovery. And an idle standby has never shown
//! that it would do better. So the remedy depends on what is known about the cause:
//!
//! | [`Cause`] | what cman knows | [`Remedy`] |
//! |---|---|---|
//! | `Local` | The fault is this node's, or the program has ended. | It fails over. |
//! | `TravelsAlong` | The file system is full or frozen, or a check says "busy". | An alarm. |
//! | `Unknown` | A check fails or a start hangs, and nothing shows why. | One move, then an alarm. |
//!
//! A unit that has ended needs no decision: `failure.rs` stops the rest of the service at once.

use super::{Peers, Service, back_off::Severity, phase::Phase, storage::Condition};
use crate::check_result::FailureKind;
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;

/// What is known about the cause of a trouble. If several symptoms disagree, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Cause {
    Unknown,
    /// The trouble would follow the service to any other node.
    TravelsAlong,
    Local,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Remedy {
    FailOver,
    /// A failover as well, but the only one until the service has recovered (KP-44).
    TryAnotherNode,
    /// The service is neither moved nor killed.
    AlarmOnly,
}

impl Remedy {
    /// The table at the top of this file.
    const fn for_cause(cause: Cause, has_try_left: bool) -> Self {
        match cause {
            Cause::Local => Self::FailOver,
            Cause::Unknown if has_try_left => Self::TryAnotherNode,
            Cause::Unknown | Cause::TravelsAlong => Self::AlarmOnly,
        }
    }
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
    /// The health check has been failing in this way, and for this long.
    Check(FailureKind, Duration),
    /// The monitor of an OCF agent has been timing out for this long.
    HangingMonitor(Duration),
    NotReady(FailureKind),
    OverdueStart,
}

impl Service {
    /// Everything that is wrong with an active service, the most fundamental first.
    fn symptoms(&self, now: Instant) -> Vec<Symptom> {
        let Phase::Active(health) = &self.phase else { return Vec::new() };
        let mut symptoms = Vec::new();
        let mut add = |sign, state| symptoms.push(Symptom { sign, state });
        let unhealthy = |problem: &str| HolderState::Unhealthy(problem.to_owned());

        if let Condition::Unreadable(problem) | Condition::Damaged(problem) =
            self.storage.condition()
        {
            add(Sign::LostDisk, unhealthy(problem));
        }
        if let Some(problem) = &self.network_problem
            && problem.readings.is_some_and(|streak| streak.is_lasting(self.assignment.tolerance()))
        {
            add(Sign::LostInterface, unhealthy(&problem.text));
        }
        if let Some(problem) = health.crash_loop(now) {
            add(Sign::CrashLoop, HolderState::NotUp(problem));
        }
        if let Some(check) = health.checks.impairment() {
            add(Sign::Check(check.kind, check.suspicious_for), unhealthy(&check.text));
        }
        if let Some((since, problem)) = health.hanging_monitor() {
            add(Sign::HangingMonitor(now.since(since)), unhealthy(problem));
        }
        if let Some((kind, problem)) = self.readiness.failure() {
            add(Sign::NotReady(kind), unhealthy(problem));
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
            Sign::NotReady(_) => health.is_up(),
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
            Sign::Check(FailureKind::Busy, _) | Sign::NotReady(FailureKind::Busy) => {
                Cause::TravelsAlong
            }
            Sign::CrashLoop
            | Sign::Check(FailureKind::NodeFault, _)
            | Sign::NotReady(FailureKind::NodeFault) => Cause::Local,
            // The service cannot have caused what was wrong before it arrived.
            Sign::NotReady(_) if self.readiness.has_failed_since_grant() => Cause::Local,
            _ if has_lost_hardware => Cause::Local,
            _ => Cause::Unknown,
        }
    }

    /// For how long another node must have been better off, if it was not from the beginning. When
    /// a cause that all nodes share goes away, the holder may be the last one to notice (KP-27).
    fn patience_with(&self, sign: Sign) -> Duration {
        let plan = self.assignment.plan();
        let tolerance = self.assignment.tolerance();
        match sign {
            Sign::LostDisk => self.storage.patience(self.limits.storage_timeout),
            Sign::LostInterface => tolerance,
            _ if self.storage_time_needed(sign).is_some() => self.limits.storage_timeout,
            Sign::Check(..) => {
                let check = self.assignment.health_check();
                tolerance.max(check.map_or(Duration::ZERO, |check| check.interval * 3))
            }
            Sign::NotReady(_) => {
                let check = plan.and_then(|plan| plan.ready.as_ref());
                check.map_or(Duration::ZERO, |check| check.interval * 2)
            }
            Sign::CrashLoop | Sign::HangingMonitor(_) | Sign::OverdueStart => Duration::ZERO,
        }
    }

    /// A program that merely does not answer may be waiting for a slow array, even while the small
    /// reads of the probes get through. Returns how much is left of the storage timeout for it.
    fn storage_time_needed(&self, sign: Sign) -> Option<Duration> {
        match sign {
            Sign::Check(FailureKind::TimedOut, length) | Sign::HangingMonitor(length)
                if self.storage.has_disks() =>
            {
                Some(self.limits.storage_timeout.saturating_sub(length))
            }
            _ => None,
        }
    }

    /// Whether the time has come to hand the service over because of this sign.
    fn is_move_due(&self, sign: Sign, peers: &Peers) -> bool {
        // A wrong setting, or a recovery that needs an hour, is the same on all nodes. The service
        // must then come to rest on the last node that tries to start it.
        let has_never_run = match sign {
            Sign::OverdueStart => true,
            Sign::Check(FailureKind::NodeFault, _) => !self.has_run,
            _ => false,
        };
        // The probe that a failed check has asked for may still find a full or frozen file system.
        let awaits_probe =
            self.storage.is_result_awaited() && self.storage.read_problem().is_none();

        self.has_successor()
            && self.successor.has_outlasted(self.patience_with(sign))
            && self.storage_time_needed(sign).is_none_or(|left| left.is_zero())
            && (!has_never_run || peers.has_untried_candidate)
            && !awaits_probe
    }

    /// Gives an impaired service up if that can help. Until then it keeps running, because a
    /// service that runs badly is better than none.
    pub(super) fn consider_giving_way(&mut self, now: Instant, peers: &Peers) {
        if self.reason_to_stop().is_some() || self.maintenance.is_hands_off() {
            return;
        }
        let mut symptoms = self.symptoms(now);
        let Some(cause) = symptoms.iter().map(|symptom| self.cause_of(symptom.sign)).max() else {
            return;
        };
        symptoms.retain(|symptom| {
            self.cause_of(symptom.sign) == cause && self.is_move_due(symptom.sign, peers)
        });
        let Some(symptom) = symptoms.first() else { return };

        match Remedy::for_cause(cause, self.memory.may_move(now)) {
            Remedy::AlarmOnly => return,
            Remedy::TryAnotherNode => self.memory.record_move(),
            Remedy::FailOver => {}
        }
        if self.readiness.problem().is_some() {
            // This needs no back-off: the node is not a candidate until it is ready again (KP-21).
            self.yields_to_ready_node = true;
        } else {
            self.fail(symptom.state.reason(), Severity::Impaired);
        }
    }

    /// Tells the operator why an impaired service is not moved, if its one try is used up.
    pub(super) fn used_try_warning(&self, now: Instant) -> Option<String> {
        if !self.memory.tried().has_moved || self.maintenance.is_hands_off() {
            return None;
        }
        let cause = self.symptoms(now).iter().map(|symptom| self.cause_of(symptom.sign)).max()?;
        (cause == Cause::Unknown).then(|| {
            format!(
                "a failover has not helped, so it stays there; `cman service start {}` allows \
                 another one",
                self.work.name
            )
        })
    }
}
