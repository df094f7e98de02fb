//! Starts and stops the *work* of a service, which is its IP addresses and systemd units.
//!
//! The work may run only while this node holds the service's cluster-wide lock. If the node loses
//! the lock, the next holder waits until this node has been fenced. For a service without fencing,
//! it waits only for a fixed *stop time*, so the *keeper*, the program that runs the services of
//! this node, has to end the work within that time.

use super::{
    Action, Service,
    address::AddressTimers,
    health::Health,
    plan::Assignment,
    promotion::Demotion,
    request::RequestState,
    stop::{OnFailure, Stop},
    storage::Condition,
};
use crate::{copies::Replica, units::Observation};
use cman_reports::{PlannedStop, Reason};
use cman_types::Instant;
use core::time::Duration;

/// Processes take a moment to die, so they are killed this long before the stop time ends (KP-05).
pub(super) const KILL_MARGIN: Duration = Duration::from_secs(1);
/// How often the kill is repeated until the units have stopped.
const KILL_INTERVAL: Duration = Duration::from_millis(300);
const STRAY_REASON: &str = "its unit was started here outside of cman, and is being stopped";

/// The state of the addresses and units on this node.
#[derive(Debug)]
pub(super) enum Phase {
    /// Nothing that a keeper has started is running.
    Idle,
    /// The service is starting or running.
    Active(Health),
    /// The units are being stopped, or their stop has failed.
    Stopping(Stop),
    /// PostgreSQL is ceasing to be the primary.
    Demoting(Demotion),
}

/// Whether the other nodes rely on this keeper to end the units.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Responsibility {
    /// No unit was started under the lock. One that runs anyway, for example because an operator
    /// has started it by hand, is called a *stray* unit.
    None,
    /// The units were started under the lock, and have not stopped yet.
    Started,
    /// In addition, the lock is lost and the stop time is running out, so they are being killed.
    Overdue,
}

impl Service {
    /// Changes the phase if necessary, and then does what is due in the current phase.
    pub(super) fn advance_work(&mut self, now: Instant) {
        self.follow_database(now);
        self.change_phase(now);

        // With `address_last`, the addresses are still missing when the units have come up. They
        // are added before the first health check, which may connect to them (KP-20).
        if matches!(&self.phase, Phase::Active(health) if health.is_up()) {
            self.add_addresses(now);
        }
        self.thaw_if_due(now);

        let urgency = self.urgency(now);
        match &mut self.phase {
            Phase::Idle | Phase::Demoting(_) => {}
            Phase::Active(health) => {
                // On a frozen file system, the health check runs only until it has shown that
                // clients are affected. Each further run would just leave another request hanging
                // in the program (KP-43).
                let is_pointless = matches!(self.storage.condition(), Condition::Frozen(_))
                    && health.checks.impairment().is_some();
                let check = if is_pointless { None } else { self.assignment.health_check() };
                health.advance(now, check, &mut self.actions);
            }
            Phase::Stopping(stop) => {
                stop.advance(now, urgency, &self.units, &mut self.actions);
                if stop.take_fencing_request(now) {
                    self.fencing_memory.record(&mut self.actions);
                }
            }
        }

        self.kill_if_overdue(now);
        if let Some(addresses) = &mut self.addresses {
            addresses.advance(now, &mut self.actions);
        }
    }

    fn change_phase(&mut self, now: Instant) {
        if self.is_active()
            && let Some(reason) = self.reason_to_stop()
            && !self.lets_start_finish(&reason)
        {
            self.begin_stop(now, reason);
        }

        // `Stopping` needs no case here, because only an observation of the units can end it.
        if matches!(self.phase, Phase::Idle) {
            self.settle_failure(now);
            if let Some(stray) = self.units.last().and_then(Observation::running) {
                self.stop_stray(now, &stray.to_string());
            } else if self.may_start(now) {
                self.start(now);
            }
        }
    }

    /// Whether a stop for this reason waits until a recent start has finished. When machines shut
    /// down one after the other, a service is handed to a node that has to stop it a moment later.
    /// Some programs hang if they are told to stop while they start (LK-17).
    fn lets_start_finish(&self, reason: &Reason) -> bool {
        matches!(reason, Reason::Planned(PlannedStop::QuorumEnds | PlannedStop::KeeperEnds))
            && self.failure.is_none()
            && matches!(&self.phase, Phase::Active(health) if health.has_recent_start)
    }

    /// Why the work must not run; `None` if it may.
    pub(super) fn reason_to_stop(&self) -> Option<Reason> {
        match self.request {
            RequestState::Held { .. } => {}
            RequestState::Revoked => return Some(PlannedStop::HandedOver.into()),
            RequestState::None | RequestState::Waiting { .. } | RequestState::Lost => {
                return Some("this node does not hold its lock".into());
            }
        }

        match &self.assignment {
            Assignment::KeeperEnds => Some(PlannedStop::KeeperEnds.into()),
            Assignment::Unassigned => Some(PlannedStop::Reconfigured.into()),
            Assignment::Planned(plan) if !plan.is_enabled => Some(PlannedStop::Disabled.into()),
            Assignment::Planned(plan) => {
                let failure = self.failure.as_ref().map(|failure| &failure.problem);
                failure.or(plan.obstacle.as_ref()).or(self.readiness_obstacle()).cloned()
            }
        }
    }

    /// Whether it is too early to decide on a start, because systemd has not reported the state of
    /// the units (KP-01), or the readiness check (KP-21), a disk (KP-26) or DRBD (DR-06) has no
    /// result yet.
    pub(super) fn is_start_undecided(&self) -> bool {
        self.awaits_systemd()
            || self.readiness.is_pending()
            || self.awaits_storage()
            || self.replica.as_ref().is_some_and(Replica::is_start_undecided)
            || self.awaits_database()
    }

    pub(super) const fn awaits_systemd(&self) -> bool {
        self.work.unit.is_some() && self.units.last().is_none()
    }

    fn may_start(&self, now: Instant) -> bool {
        self.reason_to_stop().is_none() && !self.is_start_undecided() && self.refusal(now).is_none()
    }

    fn start(&mut self, now: Instant) {
        debug_assert!(self.holds_lock(), "the service starts without its lock");
        debug_assert!(!self.is_responsible(), "the service starts before it has stopped");

        self.log("starts");
        if let Some(replica) = &mut self.replica {
            replica.on_start();
        }
        let database = self.work.postgresql().map(|_| "PostgreSQL".to_owned());
        let is_address_first = !self.work.address_last && database.is_none();
        self.phase = Phase::Active(Health::new(now, self.work.unit.clone().or(database)));
        self.update_maintenance(now);

        // The addresses normally come first, so that the units can bind to them (KP-04). But
        // clients should not reach a database before it accepts writes.
        if is_address_first {
            self.add_addresses(now);
        }
        if self.work.unit.is_some() {
            self.responsibility = Responsibility::Started;
            self.actions.push(Action::StartUnits);
        }
    }

    /// Stops a unit that runs without the lock, because it could run on two nodes at once (KP-10).
    fn stop_stray(&mut self, now: Instant, unit: &str) {
        // The unit is left alone if the service is not assigned to this node, because it then
        // belongs to the operator. It is also left alone while there is no connection to the
        // daemon, because this node may have been removed from the cluster.
        if self.is_connected && self.assignment.plan().is_some() {
            self.log(format!("{unit} was started outside of cman, and is being stopped"));
            let stop = Stop::new(now, STRAY_REASON.into(), OnFailure::StayInCluster);
            self.phase = Phase::Stopping(stop);
        }
    }

    pub(super) const fn is_stopping_stray(&self) -> bool {
        !self.is_responsible() && matches!(self.phase, Phase::Stopping(_))
    }

    /// Begins to stop work that was started under the lock.
    pub(super) fn begin_stop(&mut self, now: Instant, reason: Reason) {
        debug_assert!(!matches!(self.phase, Phase::Stopping(_)), "a stop would lose its progress");
        self.log(format!("stops: {reason}"));
        if let Phase::Active(health) = &mut self.phase {
            health.checks.cancel(&mut self.actions);
        }
        if self.database().is_some_and(|database| database.may_be_primary()) {
            self.phase = Phase::Demoting(Demotion { reason, began_at: now });
            return;
        }
        if self.work.unit.is_none() {
            self.finish_stop();
            return;
        }
        // Addresses that were added last are removed first.
        if self.work.address_last {
            self.remove_addresses();
        }

        // From here on, no timer, socket or operator must be able to start the units (KP-15).
        self.actions.push(Action::WithdrawPermits);

        // A backup may have frozen a file system since the disks were last tested. It must not be
        // unmounted then, so they are tested again now (KP-45).
        self.storage.probe_now();
        let is_in_use = true;
        self.storage.start_due_probes(now, is_in_use, &mut self.actions);
        let on_failure =
            if self.work.fencing { OnFailure::FenceNode } else { OnFailure::StayInCluster };
        self.phase = Phase::Stopping(Stop::new(now, reason, on_failure));
    }

    /// Returns to `Idle`, once nothing is left of the units.
    pub(super) fn finish_stop(&mut self) {
        self.remove_addresses();
        if self.is_responsible() {
            self.actions.push(Action::ForgetUnits);
        }
        self.end_replacement();

        self.phase = Phase::Idle;
        self.responsibility = Responsibility::None;
        self.has_run = false;
        self.update_disks();
        self.probe_before_start();
    }

    /// Restarts the stop time, which counts from the last moment at which the lock was seen held.
    pub(super) fn postpone_kill(&mut self, held_at: Instant) {
        self.kill_at = held_at + self.work.stop_time.saturating_sub(KILL_MARGIN);
    }

    /// Kills the units of a service without fencing that has lost its lock. The next holder waits
    /// only for the stop time, so they must be gone by then, even if systemd hangs (KP-05).
    ///
    /// External units, such as mounts and containers, are not killed, because only their stop
    /// commands can end their work. If such a command is slow, the work outlasts the stop time.
    fn kill_if_overdue(&mut self, now: Instant) {
        let has_deadline = self.is_responsible() && !self.work.fencing && !self.holds_lock();
        if !has_deadline || now < self.kill_at {
            return;
        }

        self.kill_at = now + KILL_INTERVAL;
        let groups = self.units.groups_to_kill();
        let consequence = if groups.is_empty() {
            "only its stop command can end it; it needs fencing, or a longer stop time"
        } else {
            self.actions.push(Action::Kill(groups));
            "is killed"
        };

        // Only the first kill is logged.
        if self.responsibility == Responsibility::Started {
            self.responsibility = Responsibility::Overdue;
            self.log(format!("has not stopped in time, and {consequence}"));
        }
    }

    fn add_addresses(&mut self, now: Instant) {
        if self.addresses.is_none() && !self.work.addresses.is_empty() {
            let mut timers = AddressTimers::new(now);
            timers.advance(now, &mut self.actions);
            self.addresses = Some(timers);
        }
    }

    pub(super) fn remove_addresses(&mut self) {
        if self.addresses.take().is_some() {
            self.actions.push(Action::RemoveAddress);
        }
    }

    /// Repeats the announcements. The neighbours may have learnt of another holder while the
    /// network was split, or may have cached a hardware address that has changed (KP-03).
    pub(super) fn announce_again(&mut self, now: Instant) {
        if self.addresses.is_some() {
            self.addresses = Some(AddressTimers::new(now));
        }
    }
}
