//! KP-24, KP-25: the keeper leaves a service alone, and then attends to it again.

use super::{Phase, Service, health::Health};
use crate::Action;
use cman_types::{Instant, holder_state::HolderState};

#[derive(Debug, Default)]
pub(super) struct Maintenance {
    /// The wall clock, in seconds since 1970.
    pub(super) wall_seconds: u64,
    /// Whether a maintenance covers the service.
    is_on: bool,
    /// Whether it has failed on this node in the present maintenance.
    pub(super) has_failed: bool,
    /// Whether no failure ends the present grant.
    pub(super) is_hands_off: bool,
}

impl Service {
    pub(super) fn follow_maintenance(&mut self, now: Instant) {
        let until = self.plan.as_ref().and_then(|plan| plan.maintenance_until);
        let is_on = until.is_some_and(|until| self.maintenance.wall_seconds < until);
        let was_on = std::mem::replace(&mut self.maintenance.is_on, is_on);
        if is_on {
            self.postpone_failback(now);
        }
        if is_on && !was_on {
            self.maintenance.has_failed = false;
            self.back_off.forget_pauses();
        }
        // A start that fails must not keep the service from the next node. When the service comes
        // back, it needs a repair, for which its disk has to stay.
        let is_active = matches!(self.phase, Phase::Active(_));
        let is_established = is_active && (self.has_run || !was_on || self.maintenance.has_failed);
        if is_on && self.holds() {
            if is_established && !std::mem::replace(&mut self.maintenance.is_hands_off, true) {
                self.log("is left alone for the maintenance");
            }
        } else if std::mem::take(&mut self.maintenance.is_hands_off) && is_active && self.holds() {
            self.attend_again(now);
        }
    }

    fn attend_again(&mut self, now: Instant) {
        self.readiness.forget_failures(&mut self.actions);
        self.network_problem.iter_mut().for_each(|(_, count)| *count = 0);
        if self.reason_to_stop().is_some() {
            return;
        }
        self.log("the maintenance is over");
        let Phase::Active(health) = &mut self.phase else { return };
        health.forget_failures(&mut self.actions);
        if health.has_empty_unit() {
            // systemd takes that unit for active, and would not start it.
            self.stop(now, "it restarts after the maintenance".to_owned());
        } else if health.needs_start() {
            *health = Health::new(now, self.work.unit.clone());
            self.log("starts its stopped units");
            self.actions.push(Action::StartUnits);
        }
    }
}

/// What a holder that leaves its service alone reports instead of `state`.
pub(super) fn shown_state(health: &Health, state: HolderState) -> HolderState {
    let stopped = health.ended_units();
    match state {
        _ if !stopped.is_empty() => HolderState::Paused(stopped),
        HolderState::NotUp(problem) | HolderState::Unhealthy(problem) => {
            HolderState::Unattended(problem)
        }
        state => state,
    }
}
