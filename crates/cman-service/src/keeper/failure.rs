//! Whether another node could take a service over, and what the holder does after a failure (KP-17,
//! KP-27). `remedy.rs` decides whether a service that is still active is given up.
//!
//! A node gives way only to one that is better off right now. A cause that all nodes share, such as
//! a dead array, must neither move the service nor get a node fenced. Any other lasting fault must
//! end with the service on a healthy node (INV-SERVED).

use super::{
    Action, Peers, Service,
    back_off::{Failure, Severity},
    phase::Phase,
    request::RequestState,
    storage::{Condition, Disk},
    streak::Streak,
};
use crate::failures::Interruption;
use cman_config::Step;
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;

/// How long another node must have been a candidate before an impaired service is given up for it.
/// A fault that all nodes share may reach them this far apart, and a move would not help (KP-17).
const SUCCESSOR_AGE_MIN: Duration = Duration::from_secs(1);
/// The same while this node cannot read its disks. When an array comes back, a standby may notice
/// that one probe earlier than the holder. And a keeper that has just started offers itself until
/// its first read has hung for 5 s.
const SUCCESSOR_AGE_WITHOUT_STORAGE: Duration = Duration::from_secs(8);
/// The daemons read an interruption as soon as they see its effect.
const INTERRUPTION_SHOWN_FOR: Duration = Duration::from_secs(10);

/// Whether another node could take the service over.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Successor {
    /// The reports of the other nodes are not being read, or the first reading is still to come.
    Unknown,
    None,
    /// Each reading from the first time to the second has shown a candidate.
    Seen {
        first: Instant,
        last: Instant,
        /// Whether an earlier reading has shown none, so that the trouble may have been shared.
        was_missing: bool,
    },
}

impl Successor {
    const fn update(&mut self, now: Instant, has_candidate: bool) {
        *self = match *self {
            _ if !has_candidate => Self::None,
            Self::Seen { first, was_missing, .. } => Self::Seen { first, last: now, was_missing },
            Self::Unknown => Self::Seen { first: now, last: now, was_missing: false },
            Self::None => Self::Seen { first: now, last: now, was_missing: true },
        };
    }

    fn has_lasted(self, time: Duration) -> bool {
        matches!(self, Self::Seen { first, last, .. } if last >= first + time)
    }

    /// Whether it has been better off for as long as the holder is patient. The time in which no
    /// node was better off does not use that patience up (KP-27).
    pub(super) fn has_outlasted(self, patience: Duration) -> bool {
        matches!(self, Self::Seen { was_missing: false, .. }) || self.has_lasted(patience)
    }
}

/// What a holder does once its failed service has stopped.
#[derive(Debug)]
enum Recovery {
    /// It keeps the lock until it knows more.
    Undecided,
    RestartHere,
    /// It releases the lock, and is not a candidate for a while.
    BackOff,
}

impl Service {
    /// Whether another node is better off than this one right now.
    pub(super) fn has_successor(&self) -> bool {
        match self.storage.condition() {
            // The disk may come back, which is worth waiting for while the service is using it.
            Condition::Doubtful(_) if self.is_responsible() => false,
            Condition::Unreadable(_) if self.is_responsible() => {
                self.successor.has_lasted(SUCCESSOR_AGE_WITHOUT_STORAGE)
                    && self
                        .successor
                        .has_outlasted(self.storage.patience(self.limits.storage_timeout))
            }
            Condition::Doubtful(_) | Condition::Unreadable(_) => {
                self.successor.has_lasted(SUCCESSOR_AGE_WITHOUT_STORAGE)
            }
            Condition::Healthy
            | Condition::Full(_)
            | Condition::Frozen(_)
            | Condition::Damaged(_) => self.successor.has_lasted(SUCCESSOR_AGE_MIN),
        }
    }

    pub(super) fn track_successor(&mut self, now: Instant, peers: &Peers) {
        self.successor.update(now, peers.has_candidate);
        if self.storage.read_problem().is_some() && !peers.has_candidate {
            self.storage.was_outage_shared = true;
        }
    }

    /// Records a failure, so that the next step stops the service. The first failure is kept,
    /// because later ones are probably its consequences.
    pub(super) fn fail(&mut self, problem: String, severity: Severity) {
        if self.is_active() && self.holds_lock() && !self.maintenance.is_hands_off() {
            let is_unready = severity != Severity::Ended && self.readiness.problem().is_some();
            self.failure.get_or_insert(Failure {
                problem,
                severity,
                // A node that is not ready never reports the service as running, even if its start
                // has succeeded.
                had_run: self.has_run_since_start() || is_unready,
                is_visible_on_standby: self.network_problem.is_some() || is_unready,
            });
        }
    }

    /// Whether the service has come up since the keeper, systemd or an operator last started it.
    pub(super) const fn has_run_since_start(&self) -> bool {
        self.has_run && !matches!(&self.phase, Phase::Active(health) if health.is_restarting)
    }

    /// Follows the disks of the service, as long as it may run here or still does.
    pub(super) fn update_disks(&mut self) {
        let is_needed = self.assignment.enabled_plan().is_some() || self.is_responsible();
        let disks =
            if is_needed { Disk::all(&self.work.steps, self.units.last()) } else { Vec::new() };
        self.storage.set_disks(disks);
    }

    /// Probes the disks, and reacts to their condition.
    pub(super) fn advance_storage(&mut self, now: Instant) {
        let former_problem = self.storage.read_problem().map(str::to_owned);
        let former_shared_problem = self.storage.shared_problem().map(str::to_owned);
        let is_in_use = self.is_responsible();
        self.storage.advance(now, self.limits.storage_timeout, is_in_use, &mut self.actions);

        match (former_problem, self.storage.read_problem().map(str::to_owned)) {
            (None, Some(problem)) => self.log(problem),
            (Some(_), None) => {
                self.log("its disks can be read again");
                // The disk explains why checks have failed meanwhile. They must not move the
                // service just when it is recovering. But a disk that keeps faltering on this node
                // alone gets no further chance until a check has passed.
                if let Phase::Active(health) = &mut self.phase
                    && (self.storage.was_outage_shared || !health.checks.is_recovering)
                {
                    health.begin_recovery(now, &mut self.actions);
                }
            }
            (None, None) | (Some(_), Some(_)) => {}
        }

        match (former_shared_problem, self.storage.shared_problem().map(str::to_owned)) {
            (None, Some(problem)) => self.log(problem),
            (Some(_), None) if is_in_use && *self.storage.condition() == Condition::Healthy => {
                self.log("its file systems accept writes again");
                // As above, the failed checks must not move the service now that it is recovering.
                if let Phase::Active(health) = &mut self.phase {
                    health.begin_recovery(now, &mut self.actions);
                    self.readiness.forget_failures(&mut self.actions);
                }
            }
            _ => {}
        }

        // Only a new mount helps, so this is an end even if no other node can take over.
        if let Condition::Damaged(problem) = self.storage.condition() {
            self.fail(problem.clone(), Severity::Ended);
        }

        let has_survived = self.is_active()
            && self.failure.is_none()
            && self.reported == HolderState::Running
            && *self.storage.condition() == Condition::Healthy;
        if has_survived {
            self.storage.was_outage_shared = false;
        }
    }

    /// Whether a holder that runs nothing keeps the lock for the sake of its disks: they are being
    /// tested, or they cannot be read but no other node is better off.
    pub(super) fn awaits_storage(&self) -> bool {
        match self.storage.read_problem() {
            Some(_) => !self.has_successor(),
            None => self.storage.is_result_awaited(),
        }
    }

    /// Deals with the failure that has caused the last stop, if that is possible yet.
    pub(super) fn settle_failure(&mut self, now: Instant) {
        let Some(failure) = self.failure.take() else { return };
        match self.recovery_from(&failure, now) {
            Recovery::Undecided => {
                self.failure = Some(failure);
                return;
            }
            Recovery::RestartHere => {
                self.log("restarting here, because no healthier node is available");
                self.back_off.record_failure(now);
            }
            Recovery::BackOff => {
                self.back_off.begin(now, failure, &mut self.actions);
                let has_failback = self.assignment.plan().is_some_and(|plan| plan.failback);
                if has_failback && self.back_off.is_repair_unproven {
                    self.log("will not fail back to this node until you run `cman service start`");
                }
            }
        }
        self.storage.was_outage_shared = false;
        self.maintenance.on_failure();
    }

    /// The state "starting" does not tell a crash from a restart by hand. And clients notice a
    /// failure with the first failed test, but the keeper waits for several. So it tells the other
    /// nodes what has happened, and how far back to date it. `state` is about to be reported.
    pub(super) fn publish_interruption(&mut self, now: Instant, state: &HolderState) {
        let ailing_since = self.ailing_since.take();
        let mut has_crashed = false;
        let mut is_unit_restarting = false;
        if let Phase::Active(health) = &mut self.phase {
            has_crashed = std::mem::take(&mut health.has_new_crash);
            is_unit_restarting = health.is_restarting || !health.is_up();
            if *state == HolderState::Running {
                let of_network = self.network_problem.as_ref().and_then(|problem| problem.readings);
                let signs = [
                    health.checks.failing_since(),
                    of_network.map(Streak::began_at),
                    self.storage.failing_since(),
                    self.shortage_since(now),
                ];
                self.ailing_since = signs.into_iter().flatten().min();
                self.withdraw_interruption();
                return;
            }
        }
        let is_restart = self.reported == HolderState::Running && *state == HolderState::Starting;
        let interruption = match ailing_since {
            // A check can fail on a program that is being restarted before systemd reports the job.
            _ if is_restart && is_unit_restarting && !has_crashed => Interruption::Requested,
            Some(since) => Interruption::Failure { unnoticed: now.since(since) },
            // An earlier failure may be shown with its time, which a crash must not replace.
            None if has_crashed && !self.shows_failure() => {
                Interruption::Failure { unnoticed: Duration::ZERO }
            }
            None if is_restart => Interruption::Requested,
            None => return,
        };
        if self.is_connected {
            self.interruption = Some((interruption, now + INTERRUPTION_SHOWN_FOR));
            self.actions.push(Action::ShowInterruption(Some(interruption)));
        }
    }

    const fn shows_failure(&self) -> bool {
        matches!(self.interruption, Some((Interruption::Failure { .. }, _)))
    }

    fn withdraw_interruption(&mut self) {
        if self.interruption.take().is_some() {
            self.actions.push(Action::ShowInterruption(None));
        }
    }

    /// The unit whose log may explain why the service is not working. The number changes when the
    /// log is worth reading again.
    fn unit_in_trouble(&self) -> Option<(String, u64)> {
        match &self.phase {
            Phase::Active(health) => {
                let is_crashing = self.reported == HolderState::Starting && health.crashes > 0;
                let last_unit = || self.work.steps.iter().rev().find_map(Step::unit);
                let unit = self.failed_unit.as_deref().or_else(last_unit)?;
                (self.reported.is_down() || is_crashing).then(|| (unit.to_owned(), health.crashes))
            }
            Phase::Idle | Phase::Stopping(_) => {
                let is_reported =
                    self.back_off.obstacle().is_some() || self.back_off.failed_start.is_some();
                Some((self.failed_unit.clone().filter(|_| is_reported)?, 0))
            }
        }
    }

    /// Shows the details of a failure for as long as the status reports that failure.
    pub(super) fn publish_failure(&mut self, now: Instant) {
        let is_listed = self.is_connected && self.assignment.enabled_plan().is_some();
        if self.interruption.is_some_and(|(_, until)| now >= until || !is_listed) {
            self.withdraw_interruption();
        }
        self.back_off.store(&mut self.actions);

        // With any other obstacle, the end of the pause would change nothing.
        let pause = self.back_off.countdown(now);
        let pause = pause
            .filter(|_| is_listed && self.obstacle(now).as_deref() == self.back_off.obstacle());
        if pause != self.shown_pause {
            self.shown_pause = pause;
            self.actions.push(Action::ShowPause(pause));
        }

        let log = self.unit_in_trouble().filter(|_| is_listed);
        if log != self.shown_log {
            self.actions.push(Action::ShowLog(log.as_ref().map(|(unit, _)| unit.clone())));
            self.shown_log = log;
        }
    }

    fn recovery_from(&self, failure: &Failure, now: Instant) -> Recovery {
        let is_wanted_here = matches!(self.request, RequestState::Held { .. })
            && self.assignment.enabled_plan().is_some_and(|plan| plan.obstacle.is_none());
        // An impaired service was stopped for the very purpose of handing it over.
        if !is_wanted_here || failure.severity != Severity::Ended {
            return Recovery::BackOff;
        }

        // A program often crashes before a probe notices that its disk is gone.
        if self.awaits_storage() {
            return Recovery::Undecided;
        }
        if self.storage.read_problem().is_some() {
            return Recovery::BackOff;
        }
        if self.storage.was_outage_shared {
            return Recovery::RestartHere;
        }

        if !failure.had_run || self.back_off.has_failed_recently(now) {
            return Recovery::BackOff;
        }
        match self.successor {
            Successor::Unknown => Recovery::Undecided,
            Successor::None => Recovery::RestartHere,
            Successor::Seen { .. } => Recovery::BackOff,
        }
    }
}
