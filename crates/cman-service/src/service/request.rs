//! KP-01: the request of this node for the lock of a service.

use super::{Phase, Service, health::START_TIME_MAX, maintenance};
use crate::Action;
use cman_types::{Instant, holder_state::HolderState};
use core::time::Duration;

/// KP-08
const FAILBACK_AFTER: Duration = Duration::from_secs(60);
/// KP-22: this is added to the rank of a node that is not ready, and exceeds each other rank.
const LAST_RESORT_RANK: u32 = 1 << 20;

/// The request on the present connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Claim {
    None,
    /// With an obstacle it is no candidate.
    Waiting {
        rank: u32,
        obstacle: Option<String>,
        failback_at: Instant,
    },
    Held {
        since: Instant,
        is_revoked: bool,
    },
    Lost,
}

impl Service {
    /// Why this node is no candidate.
    pub(super) fn obstacle(&self, now: Instant) -> Option<String> {
        if let Phase::Stopping(stop) = &self.phase {
            return Some(stop.state(now).to_string());
        }
        if let Some(how) = self.foreign_use() {
            return Some(HolderState::NotUp(how.to_owned()).to_string());
        }
        let of_plan = self.plan.as_ref().and_then(|plan| plan.obstacle);
        let of_units = self.units.last().and_then(|it| it.obstacle.as_deref());
        let of_network = self.network_problem.as_ref().map(|(problem, _)| problem.as_str());
        let of_node = of_plan.or(of_units).or(of_network);
        of_node.or(self.readiness_obstacle()).or(self.back_off.note()).map(str::to_owned)
    }

    /// KP-37
    fn foreign_use(&self) -> Option<&str> {
        self.units.last()?.foreign_use.as_deref()
    }

    /// The rank and the obstacle of the request that this node should have.
    fn wanted_request(&self, now: Instant) -> Option<(u32, Option<String>)> {
        let plan = self.plan.as_ref().filter(|plan| plan.is_enabled)?;
        let penalty = if self.readiness.is_last_resort() { LAST_RESORT_RANK } else { 0 };
        Some((plan.rank.saturating_add(penalty), self.obstacle(now)))
    }

    /// KP-08
    pub(super) fn postpone_failback(&mut self, now: Instant) {
        if let Claim::Waiting { failback_at, .. } = &mut self.request {
            *failback_at = now + FAILBACK_AFTER;
        }
    }

    /// What the request of a candidate reports. A new holder must not seem to run before it does.
    pub fn waiting_state(&self) -> HolderState {
        self.back_off.failed_start.clone().map_or(HolderState::Starting, HolderState::StartFailed)
    }

    pub(super) fn advance_request(&mut self, now: Instant) {
        let wants_failback = self.plan.as_ref().is_some_and(|plan| plan.failback);
        let wanted = self.wanted_request(now);
        // KP-10
        let has_stray = !self.is_responsible && matches!(self.phase, Phase::Stopping(_));
        let is_over = match &self.request {
            Claim::None => false,
            Claim::Waiting { rank, obstacle, .. } => {
                wanted.as_ref().is_none_or(|wanted| (&wanted.0, &wanted.1) != (rank, obstacle))
                    || obstacle.is_none() && self.reported != self.waiting_state()
            }
            Claim::Held { .. } if self.awaits_facts() && self.reason_to_stop().is_none() => false,
            // KP-04: a holder that is idle here has stopped, or could not start.
            Claim::Held { .. } | Claim::Lost => matches!(self.phase, Phase::Idle),
        };
        let may_request = self.is_connected && !self.is_responsible;
        let is_replaced = is_over || self.request == Claim::None;
        let occupies = has_stray || self.foreign_use().is_some();
        if let (Some((rank, Some(note))), true) = (&wanted, is_replaced && may_request && occupies)
        {
            self.actions.push(Action::Occupy(note.clone()));
            let (rank, obstacle) = (*rank, Some(note.clone()));
            self.request = Claim::Waiting { rank, obstacle, failback_at: Instant::FAR };
        } else if is_over {
            self.request = Claim::None;
            self.actions.push(Action::Release);
        }
        let is_due = now >= self.request_from && !self.readiness.is_pending();
        // The release may have changed it: a holder need not be ready.
        let wanted = self.wanted_request(now);
        match (&mut self.request, wanted) {
            (Claim::None, Some((rank, obstacle))) if may_request && is_due => {
                self.reported = self.waiting_state();
                self.actions.push(Action::Request { rank, obstacle: obstacle.clone() });
                self.request = Claim::Waiting { rank, obstacle, failback_at: now + FAILBACK_AFTER };
            }
            (Claim::Waiting { obstacle: None, failback_at, .. }, _) if now >= *failback_at => {
                *failback_at = now + FAILBACK_AFTER;
                self.actions.extend(wants_failback.then_some(Action::Failback));
            }
            _ => self.report(now),
        }
    }

    fn report(&mut self, now: Instant) {
        let has_check = self.plan.as_ref().is_some_and(|plan| plan.check.is_some());
        let state = match (&self.phase, &self.request) {
            (Phase::Stopping(stop), _) => stop.state(now),
            (Phase::Active(health), _) => {
                let state = self.impairment(now).unwrap_or_else(|| health.state(now, has_check));
                if self.maintenance.is_hands_off {
                    maintenance::shown_state(health, state)
                } else {
                    state
                }
            }
            (Phase::Idle, _) if self.readiness.is_pending() => return,
            (Phase::Idle, Claim::Held { since, .. }) if now >= *since + START_TIME_MAX => {
                HolderState::NotUp("systemd does not answer".to_owned())
            }
            (Phase::Idle, _) => return,
        };
        if state == self.reported {
            return;
        }
        match &state {
            HolderState::Running => {
                (self.has_run, self.back_off.failed_start) = (true, None);
                self.log("runs");
                self.follow_maintenance(now);
            }
            HolderState::Starting | HolderState::Stopping(_) => {}
            alarm => self.log(alarm.reason()),
        }
        if matches!(self.request, Claim::Held { .. } | Claim::Lost) {
            self.actions.push(Action::Describe(state.clone()));
        }
        self.reported = state;
    }
}
