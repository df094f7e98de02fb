//! During a maintenance, the operator may stop and restart the units of a service without causing a
//! failover.
//!
//! The node that holds the service's lock keeps the lock and the addresses, and reports what it
//! sees, but does not react to failures (KP-24). It still stops the service if it loses the lock.
//! When the maintenance is over, it starts the units that were left stopped (KP-25).

use super::{Action, Service, health::Health, phase::Phase, storage::Condition};
use crate::times::WallDeadline;
use cman_reports::{HolderState, PlannedStop};
use cman_types::Instant;

#[derive(Debug, Default)]
pub(super) struct Maintenance {
    mode: Mode,
    /// The wall clock, in seconds since 1970.
    wall_seconds: u64,
    /// When the maintenance ends if no new configuration ends it before.
    deadline: Option<WallDeadline>,
    /// Whether the service has failed on this node since the maintenance began.
    has_failed_here: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Mode {
    /// No maintenance covers the service.
    #[default]
    Off,
    /// A maintenance covers the service, but this node does not hold it, or it has not come up here
    /// yet. So a start that fails after a failover still passes the service on to the next node.
    Monitored,
    /// This node holds the service, and keeps it despite any failure.
    HandsOff,
}

impl Maintenance {
    pub(super) fn is_hands_off(&self) -> bool {
        self.mode == Mode::HandsOff
    }

    pub(super) const fn covers_service(&self) -> bool {
        !matches!(self.mode, Mode::Off)
    }

    pub(super) const fn set_wall_clock(&mut self, seconds: u64) {
        self.wall_seconds = seconds;
    }

    /// Whether a maintenance that lasts until this time is still in force.
    fn is_in_force(&mut self, now: Instant, until: Option<u64>) -> bool {
        // The deadline is fixed when it becomes known. If the wall clock jumped forward later, the
        // holder would otherwise start the units in the middle of the operator's work (KP-25).
        if self.deadline.map(WallDeadline::until) != until {
            self.deadline = until.map(|until| WallDeadline::new(until, now, self.wall_seconds));
        }
        self.deadline.is_some_and(|deadline| !deadline.has_passed(now, self.wall_seconds))
    }

    /// After a new grant of the lock, the service is monitored until it has come up.
    pub(super) fn on_grant(&mut self) {
        if self.is_hands_off() {
            self.mode = Mode::Monitored;
        }
    }

    pub(super) const fn on_failure(&mut self) {
        self.has_failed_here = true;
    }
}

impl Service {
    /// Chooses the [`Mode`], and handles the beginning and the end of a maintenance.
    pub(super) fn update_maintenance(&mut self, now: Instant) {
        let previous = self.maintenance.mode;
        let until = self.assignment.plan().and_then(|plan| plan.maintenance_until);
        if !self.maintenance.is_in_force(now, until) {
            self.maintenance.mode = Mode::Off;
            if previous == Mode::HandsOff && self.is_active() && self.holds_lock() {
                self.resume_monitoring(now);
            }
            return;
        }

        // A failback, the move to a more preferred node, would take the service away in the middle
        // of the operator's work.
        self.postpone_failback(now);
        // The maintenance has just begun. Failures from before it do not count, and no longer keep
        // this node from taking the service.
        if previous == Mode::Off {
            self.maintenance.has_failed_here = false;
            self.back_off.forget_pauses();
        }

        let may_leave_alone = match previous {
            // The service was started before the maintenance began.
            Mode::Off => self.is_active(),
            // The service was started during the maintenance, and has to come up first. But suppose
            // that it has already failed here, and has come back. It then evidently starts nowhere.
            // It stays here, because the operator needs its disk to be mounted for the repair.
            Mode::Monitored => {
                self.is_active() && (self.has_run || self.maintenance.has_failed_here)
            }
            Mode::HandsOff => true,
        };
        if may_leave_alone && self.holds_lock() {
            self.maintenance.mode = Mode::HandsOff;
            if previous != Mode::HandsOff {
                self.log("is not monitored during the maintenance");
            }
        } else {
            self.maintenance.mode = Mode::Monitored;
        }
    }

    fn resume_monitoring(&mut self, now: Instant) {
        // Failures during the maintenance were expected, and must not cause a failover now (KP-25).
        self.readiness.forget_failures(&mut self.actions);
        if let Some(problem) = &mut self.network_problem {
            problem.readings = None;
        }
        // A service that is about to be stopped needs no start.
        if self.reason_to_stop().is_some() {
            return;
        }

        self.log("the maintenance is over");
        let Phase::Active(health) = &mut self.phase else { return };
        health.forget_failures(&mut self.actions);

        if health.has_dead_daemon() {
            // systemd considers that unit active and would ignore a start, so it takes a restart.
            self.begin_stop(now, PlannedStop::MaintenanceOver.into());
        } else if health.needs_start() && self.work.unit.is_some() {
            *health = Health::new(now, self.work.unit.clone());
            self.log("starting its stopped units");
            self.actions.push(Action::StartUnits);
        }
    }
}

/// What a holder reports instead of `state` while it leaves its service alone.
pub(super) fn shown_state(health: &Health, storage: &Condition, state: HolderState) -> HolderState {
    if !health.ended_units().is_empty() {
        return HolderState::Paused(health.ended_units().to_vec());
    }
    // The operator's work can explain a failing check, but a service without its disk is down.
    if let Condition::Damaged(problem) | Condition::Unreadable(problem) = storage {
        return HolderState::NotUp(format!("{problem}; there is no failover during a maintenance"));
    }
    match state {
        // `Unattended` reports the problem as one that may be due to the maintenance.
        HolderState::NotUp(_) | HolderState::Unhealthy(_) => {
            HolderState::Unattended(state.reason())
        }
        state => state,
    }
}
