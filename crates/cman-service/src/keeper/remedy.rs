//! Whether the node that runs a service hands it over when it is *impaired*, which means that it is
//! still active but works badly (KP-43, INV-NO-HARM).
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
//! A failover also needs a *successor*: another node that has been offering to take the service for
//! a while. If no node offers that, the holder is its own successor, and restarts a program that
//! has worked and now hangs. `back_off.rs` explains what limits the number of failovers. A unit
//! that has ended needs no decision: `failure.rs` stops the rest of the service at once.

use super::{
    Peers, Service, back_off::Severity, failed_runs::LastingFailure, failure::Successor,
    phase::Phase, shortage, storage::Condition,
};
use crate::check_result::FailureKind;
use cman_reports::{HolderState, Reason};
use cman_types::Instant;
use core::time::Duration;

/// A check that may have failed for a cause that all nodes shared gets this many further intervals
/// to pass.
const PATIENCE_IN_CHECK_INTERVALS: u32 = 3;

/// What is known about the cause of a symptom. If several symptoms disagree, the variant that is
/// listed last counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Cause {
    Unknown,
    /// The problem would follow the service to any other node, or may be no fault at all.
    TravelsAlong,
    Local,
    /// Clients are writing to another instance of the program. A move would leave their data
    /// behind, whatever else is wrong here.
    WrongInstance,
}

/// One thing that is wrong with a service that is still active.
#[derive(Debug)]
struct Symptom {
    kind: SymptomKind,
    /// The state that this node reports because of the symptom.
    state: HolderState,
}

impl Symptom {
    fn problem(&self) -> Reason {
        match &self.state {
            HolderState::Unhealthy(problem) => problem.clone(),
            other => other.reason().into(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SymptomKind {
    LostDisk,
    LostInterface,
    CrashLoop,
    /// This check keeps failing.
    Failing(Command, LastingFailure),
    /// The monitor of an OCF agent has been timing out for this long.
    HangingMonitor(Duration),
    OverdueStart,
    /// For a long time, the node has lacked the processes or file descriptors to run its checks.
    Untested,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Command {
    HealthCheck,
    ReadinessCheck,
}

impl SymptomKind {
    /// Whether a standby tests the same thing, so that its offer to take over shows that it does
    /// not have the problem. All other symptoms appear only where the service runs.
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
        let mut add = |kind, state| symptoms.push(Symptom { kind, state });
        let unhealthy = |problem: &str| HolderState::Unhealthy(problem.into());

        if let Condition::Unreadable(problem) | Condition::Damaged(problem) =
            self.storage.condition()
        {
            add(SymptomKind::LostDisk, unhealthy(problem));
        }
        if let Some(problem) = &self.network_problem
            && problem.readings.is_some_and(|streak| streak.is_lasting(tolerance))
        {
            add(SymptomKind::LostInterface, unhealthy(&problem.text));
        }
        if let Some(problem) = health.crash_loop(now) {
            add(SymptomKind::CrashLoop, HolderState::NotUp(problem));
        }
        if let Some(check) = health.checks.impairment() {
            let state = match check.failure.kind {
                FailureKind::WrongInstance => HolderState::Unhealthy(Reason::WrongInstance),
                _ => unhealthy(&check.text),
            };
            add(SymptomKind::Failing(Command::HealthCheck, check.failure), state);
        }
        if let Some((since, problem)) = health.hanging_monitor() {
            add(SymptomKind::HangingMonitor(now.since(since)), unhealthy(problem));
        }
        if self.is_untested(now) {
            add(SymptomKind::Untested, unhealthy(shortage::PROBLEM));
        }
        if let Some(problem) = self.readiness.problem()
            && let Some(failure) = self.readiness.lasting_failure(tolerance)
        {
            let state = HolderState::Unhealthy(problem.clone());
            add(SymptomKind::Failing(Command::ReadinessCheck, failure), state);
        }
        if let Some(problem) = health.overdue_start(now) {
            add(SymptomKind::OverdueStart, HolderState::NotUp(problem));
        }
        symptoms
    }

    /// The state to report if the service is impaired.
    pub(super) fn impairment(&self, now: Instant) -> Option<HolderState> {
        let Phase::Active(health) = &self.phase else { return None };
        let is_shown = |symptom: &Symptom| match symptom.kind {
            // `Health::state` already reports a start that is slow.
            SymptomKind::OverdueStart => false,
            // Until the units are up, the state says that the service is starting.
            SymptomKind::Failing(Command::ReadinessCheck, _) => health.is_up(),
            _ => true,
        };
        self.symptoms(now).into_iter().find(is_shown).map(|symptom| symptom.state)
    }

    fn cause_of(&self, kind: SymptomKind) -> Cause {
        let has_lost_hardware =
            self.storage.read_problem().is_some() || self.network_problem.is_some();
        match kind {
            SymptomKind::Failing(_, LastingFailure { kind: FailureKind::WrongInstance, .. }) => {
                Cause::WrongInstance
            }
            SymptomKind::LostDisk | SymptomKind::LostInterface => Cause::Local,
            // A full or frozen file system can cause any of the remaining symptoms.
            _ if self.storage.write_problem().is_some() => Cause::TravelsAlong,
            // The service may well be working, or would be just as busy elsewhere.
            SymptomKind::Untested
            | SymptomKind::Failing(_, LastingFailure { kind: FailureKind::Busy, .. }) => {
                Cause::TravelsAlong
            }
            SymptomKind::CrashLoop
            | SymptomKind::Failing(_, LastingFailure { kind: FailureKind::NodeFault, .. }) => {
                Cause::Local
            }
            // A disk or an interface that has only just begun to fail is the likely explanation.
            _ if has_lost_hardware => Cause::Local,
            _ => Cause::Unknown,
        }
    }

    /// How long the holder waits for the symptom to go away, if at first no other node could take
    /// over. All nodes may have shared the cause, and the holder may be the last one to notice its
    /// end. The time counts from when another node offers to take over (KP-27).
    fn patience_with(&self, kind: SymptomKind) -> Duration {
        let tolerance = self.assignment.tolerance();
        match kind {
            SymptomKind::LostDisk => self.storage.patience(self.limits.storage_timeout),
            SymptomKind::LostInterface => tolerance,
            // A check or a monitor is timing out, and may be waiting for a disk.
            _ if self.remaining_storage_timeout(kind).is_some() => self.limits.storage_timeout,
            SymptomKind::Failing(command, _) => {
                let interval = self.interval_of(command).unwrap_or_default();
                tolerance.max(interval * PATIENCE_IN_CHECK_INTERVALS)
            }
            SymptomKind::CrashLoop
            | SymptomKind::HangingMonitor(_)
            | SymptomKind::OverdueStart
            | SymptomKind::Untested => Duration::ZERO,
        }
    }

    fn interval_of(&self, command: Command) -> Option<Duration> {
        let plan = self.assignment.plan()?;
        match command {
            Command::HealthCheck => Some(plan.check.as_ref()?.interval),
            Command::ReadinessCheck => Some(plan.ready.as_ref()?.interval),
        }
    }

    /// How much longer a check or a monitor has to keep timing out before a failover. A program
    /// that merely does not answer may be waiting for a slow array, even while the keeper's small
    /// test reads get through. So it gets the whole storage timeout. Returns `None` for other
    /// symptoms, and for a service without disks.
    fn remaining_storage_timeout(&self, kind: SymptomKind) -> Option<Duration> {
        let length = match kind {
            SymptomKind::Failing(_, failure) if failure.kind == FailureKind::TimedOut => {
                failure.suspicious_for
            }
            SymptomKind::HangingMonitor(length) => length,
            _ => return None,
        };
        self.storage.has_disks().then(|| self.limits.storage_timeout.saturating_sub(length))
    }

    /// Whether a restart on this node takes the place of a failover (KP-27). It can help only if
    /// the program has worked since its start, and nothing else is wrong here.
    fn is_own_successor(&self, now: Instant, kind: SymptomKind) -> bool {
        let is_node_sound = *self.storage.condition() == Condition::Healthy
            && self.network_problem.is_none()
            && self.readiness.problem().is_none();
        self.successor == Successor::None
            && self.is_responsible()
            && self.has_run_since_start()
            && is_node_sound
            && !kind.is_tested_on_standby()
            && self.back_off.is_pause_over(now)
    }

    /// Whether the time has come to hand the service over because of this symptom.
    fn is_move_due(&self, now: Instant, kind: SymptomKind) -> bool {
        // A failed check triggers a probe of the disks, which may yet find a full or frozen file
        // system.
        let awaits_probe =
            self.storage.is_result_awaited() && self.storage.read_problem().is_none();

        let has_successor =
            self.has_successor() && self.successor.has_outlasted(self.patience_with(kind));
        (has_successor || self.is_own_successor(now, kind))
            && self.remaining_storage_timeout(kind).is_none_or(|left| left.is_zero())
            && !awaits_probe
    }

    /// Whether a failover because of this symptom has a chance of helping.
    ///
    /// If the service has worked since its start here, then a start has helped, and another one may
    /// help again. Otherwise the cause may be a wrong setting, or a recovery that needs an hour.
    /// These are the same on all nodes, so each node tries only once, and the service stays on the
    /// last one (KP-17). The exception is a symptom that standbys test too: a node that offers to
    /// take over does not have it.
    const fn may_move_help(&self, kind: SymptomKind, peers: &Peers) -> bool {
        self.has_run_since_start() || peers.has_untried_candidate || kind.is_tested_on_standby()
    }

    /// Gives an impaired service up if that can help. Until then it keeps running, because a
    /// service that runs badly is better than none.
    pub(super) fn consider_failover(&mut self, now: Instant, peers: &Peers) {
        self.is_failover_exhausted = false;
        if self.reason_to_stop().is_some() || self.maintenance.is_hands_off() {
            return;
        }

        let mut symptoms = self.symptoms(now);
        let cause = symptoms.iter().map(|symptom| self.cause_of(symptom.kind)).max();
        let severity = match cause {
            Some(Cause::Local) => Severity::Impaired,
            Some(Cause::Unknown) => Severity::Unexplained,
            Some(Cause::TravelsAlong | Cause::WrongInstance) | None => return,
        };

        // Only a symptom of the deciding cause can trigger the move. If one is due but a move would
        // not help, the service stays, and the operator is warned.
        symptoms.retain(|symptom| {
            Some(self.cause_of(symptom.kind)) == cause && self.is_move_due(now, symptom.kind)
        });
        match symptoms.iter().find(|symptom| self.may_move_help(symptom.kind, peers)) {
            Some(symptom) => self.fail(symptom.problem(), severity),
            None => self.is_failover_exhausted = !symptoms.is_empty(),
        }
    }

    /// Tells the operator why an impaired service is not moved although it has a standby.
    pub(super) fn exhausted_failover_warning(&self) -> Option<String> {
        (self.is_failover_exhausted && self.is_active()).then(|| {
            format!(
                "it has not worked on the other nodes either, so it stays there; `cman service \
                 start {}` lets them try again",
                self.work.name
            )
        })
    }
}
