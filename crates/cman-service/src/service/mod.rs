//! The decisions about one service on this node.
//!
//! The shell passes what happens to [`Service::handle`], and then carries out what
//! [`Service::advance`] returns. Two states change independently: the request for the lock, and the
//! work. Each step moves one of them towards what the other one permits.

mod address;
mod back_off;
mod health;
mod known_units;
mod maintenance;
mod readiness;
mod request;
mod stop;
#[cfg(test)]
mod tests;

use crate::{Action, Input, Peers, Plan, Work, units::Observation};
use address::Address;
use back_off::{BackOff, Failure};
use cman_types::{Instant, holder_state::HolderState, lock::STOP_TIME};
use core::time::Duration;
use health::{FAILURES_MAX, Health};
use known_units::KnownUnits;
use maintenance::Maintenance;
use readiness::Readiness;
use request::Claim;
use stop::Stop;

/// KP-05: the kill begins this long before the stop time ends.
const KILL_MARGIN: Duration = Duration::from_secs(1);
const KILL_INTERVAL: Duration = Duration::from_millis(300);
/// KP-17: a cause that all nodes share may reach or leave them this far apart.
const SUCCESSOR_AGE_MIN: Duration = Duration::from_secs(1);
/// KP-01: the head start of each of the first nodes over the next one.
const HEAD_START: Duration = Duration::from_millis(500);
const HEAD_STARTS_MAX: u32 = 3;
/// KP-22: after the head start of this node, ready nodes have this time to request a new service.
const LAST_RESORT_DELAY: Duration = Duration::from_secs(2);
/// KP-10: in this time the other nodes report that the unit of a new service runs there.
const STRAY_REPORT_TIME: Duration = Duration::from_secs(1);
const STRAY: &str = "its unit ran here without the lock, and is being stopped";
/// The pause after the daemon has refused a request.
const REQUEST_RETRY: Duration = Duration::from_secs(1);

/// The state of the address and the units on this node.
#[derive(Debug)]
enum Phase {
    Idle,
    Active(Health),
    Stopping(Stop),
}

/// One service, as long as its [`Work`] stays the same.
#[derive(Debug)]
pub struct Service {
    work: Work,
    /// `None` if the service has no future here: it was changed or removed, or the keeper ends.
    plan: Option<Plan>,
    is_keeper_ending: bool,
    is_connected: bool,
    request: Claim,
    request_from: Instant,
    /// The state that the log has, and the daemon if this node is the holder.
    reported: HolderState,
    phase: Phase,
    /// Whether other nodes rely on this one to end the units: they were started under a lock.
    is_responsible: bool,
    /// When the units are killed next, unless the lock is seen to be held before.
    kill_at: Instant,
    has_killed: bool,
    /// Whether it has come up since its last start.
    has_run: bool,
    address: Option<Address>,
    /// Why the address cannot be here, and for how many surveys in a row.
    network_problem: Option<(String, u64)>,
    units: KnownUnits,
    /// Since when another node is known to be a candidate.
    successor_since: Option<Instant>,
    /// Why the work is being stopped, if it has failed.
    failure: Option<Failure>,
    back_off: BackOff,
    readiness: Readiness,
    /// Whether the present grant ends, because only another node is ready.
    gives_way: bool,
    maintenance: Maintenance,
    actions: Vec<Action>,
}

impl Service {
    /// A service that is not connected, and has no plan yet.
    pub fn new(work: Work) -> Self {
        Self {
            work,
            plan: None,
            is_keeper_ending: false,
            is_connected: false,
            request: Claim::None,
            request_from: Instant::ZERO,
            reported: HolderState::Starting,
            phase: Phase::Idle,
            is_responsible: false,
            kill_at: Instant::ZERO,
            has_killed: false,
            has_run: false,
            address: None,
            network_problem: None,
            units: KnownUnits::default(),
            successor_since: None,
            failure: None,
            back_off: BackOff::default(),
            readiness: Readiness::default(),
            gives_way: false,
            maintenance: Maintenance::default(),
            actions: Vec::new(),
        }
    }

    /// KP-09: units that a former keeper has started in these control groups. They get the
    /// shortest stop time, because the lock may have been lost long before `now`.
    pub fn left_over(work: Work, control_groups: Vec<String>, now: Instant) -> Self {
        let (units, kill_at) =
            (KnownUnits::recorded(control_groups), now + (STOP_TIME - KILL_MARGIN));
        let mut service = Self { units, kill_at, is_responsible: true, ..Self::new(work) };
        service.stop(now, "a former keeper has left it".to_owned());
        service
    }

    /// What it does on its node.
    pub const fn work(&self) -> &Work {
        &self.work
    }

    /// The last observation of its units.
    pub const fn units(&self) -> Option<&Observation> {
        self.units.last()
    }

    /// The control groups for its record, which the next keeper kills.
    pub fn groups_to_kill(&self) -> Vec<String> {
        self.units.groups_to_kill()
    }

    /// Whether it has no plan, and nothing of it remains.
    pub const fn has_ended(&self) -> bool {
        self.plan.is_none() && matches!((&self.phase, &self.request), (Phase::Idle, Claim::None))
    }

    /// Whether its stop has failed.
    pub fn is_stuck(&self) -> bool {
        matches!(&self.phase, Phase::Stopping(stop) if stop.has_failed())
    }

    /// Whether its units may run under a lock that the present connection does not have.
    pub const fn is_left_over(&self) -> bool {
        self.is_responsible && matches!(self.request, Claim::None)
    }

    /// Whether a decision depends on [`Input::Peers`], several times in a second.
    pub fn needs_peers(&self) -> bool {
        match &self.phase {
            _ if self.maintenance.is_hands_off => false,
            _ if self.readiness.needs_peers() => true,
            Phase::Active(health) => health.is_troubled() || self.network_problem.is_some(),
            _ => self.back_off.needs_peers(),
        }
    }

    /// The next announcement. All other times can wait for the next tick.
    pub fn wake_at(&self) -> Option<Instant> {
        self.address.as_ref()?.next_announcement()
    }

    /// Notes what has happened.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Planned(plan) => self.follow(now, plan),
            Input::WallClock(seconds) => self.maintenance.wall_seconds = seconds,
            Input::KeeperEnds => {
                self.is_keeper_ending = true;
                self.follow(now, None);
            }
            Input::Connected => self.is_connected = true,
            Input::Disconnected => (self.is_connected, self.request) = (false, Claim::None),
            Input::Granted => {
                self.request = Claim::Held { since: now, is_revoked: false };
                (self.gives_way, self.maintenance.is_hands_off) = (false, false);
                // KP-22: the other last resorts need a moment to withdraw.
                self.successor_since = None;
                self.readiness.on_grant(&mut self.actions);
                self.handle(now, Input::Holds);
            }
            Input::Refused => {
                (self.request, self.request_from) = (Claim::None, now + REQUEST_RETRY);
            }
            Input::Holds if self.holds() => {
                self.kill_at = now + self.work.stop_time.saturating_sub(KILL_MARGIN);
            }
            Input::Lost if self.holds() => self.request = Claim::Lost,
            Input::Holds | Input::Lost => {}
            Input::Revoked => {
                if let Claim::Held { is_revoked, .. } = &mut self.request {
                    *is_revoked = true;
                }
            }
            Input::Merged => self.merged(now),
            Input::Peers(peers) => self.on_peers(now, &peers),
            Input::Retry => self.back_off = BackOff::default(),
            // KP-18: the next step starts it again, unless a reason against that has appeared.
            Input::Restart if matches!(self.phase, Phase::Active(_)) => {
                self.stop(now, "the operator restarts it".to_owned());
            }
            Input::Restart => {}
            Input::Network(problem) => {
                let count = self.network_problem.take().map_or(1, |(_, count)| count + 1);
                self.network_problem = problem.map(|problem| (problem, count));
            }
            Input::InterfaceChanged => self.announce_again(now),
            Input::Observed(observation) => self.observed(now, observation),
            Input::Failed(problem) => self.fail(problem, false),
            Input::ReadyChecked(result) => {
                if self.readiness.checked(now, result, &mut self.actions) {
                    self.back_off.end_pause();
                }
            }
            Input::Checked(result) => {
                let check = self.plan.as_ref().and_then(|plan| plan.check.as_ref());
                if let (Phase::Active(health), Some(check)) = (&mut self.phase, check) {
                    health.checked(now, check, result, &mut self.actions);
                }
            }
        }
    }

    /// What is to be done now, in this order.
    pub fn advance(&mut self, now: Instant) -> Vec<Action> {
        if !self.holds() {
            // KP-04
            self.remove_address();
        }
        self.follow_maintenance(now);
        if !self.needs_peers() {
            (self.successor_since, self.gives_way) = (None, false);
        }
        self.back_off.advance(now);
        self.readiness.advance(now, self.holds(), &mut self.actions);
        self.change_phase(now);
        if matches!(&self.phase, Phase::Active(health) if health.is_up()) {
            // KP-20: before the first check, which may use them.
            self.add_address(now);
        }
        let check = self.plan.as_ref().and_then(|plan| plan.check.as_ref());
        match &mut self.phase {
            Phase::Idle => {}
            Phase::Active(health) => health.advance(now, check, &mut self.actions),
            Phase::Stopping(stop) => stop.advance(now, &self.units, &mut self.actions),
        }
        self.kill_in_time(now);
        if let Some(address) = &mut self.address {
            address.advance(now, &mut self.actions);
        }
        self.advance_request(now);
        std::mem::take(&mut self.actions)
    }

    const fn holds(&self) -> bool {
        matches!(self.request, Claim::Held { .. })
    }

    /// KP-01, KP-21: whether a start waits for systemd, or for the readiness check.
    fn awaits_facts(&self) -> bool {
        self.work.unit.is_some() && self.units.last().is_none() || self.readiness.is_pending()
    }

    fn log(&mut self, text: impl Into<String>) {
        self.actions.push(Action::Log(text.into()));
    }

    fn follow(&mut self, now: Instant, plan: Option<Plan>) {
        let is_enabled = |plan: &&Plan| plan.is_enabled;
        let (old, new) = (self.plan.as_ref().filter(is_enabled), plan.as_ref().filter(is_enabled));
        if let (None, Some(new), true) = (old, new, self.is_connected) {
            let for_strays =
                if self.work.unit.is_some() { STRAY_REPORT_TIME } else { Duration::ZERO };
            self.request_from = now + for_strays + HEAD_START * new.rank.min(HEAD_STARTS_MAX);
        }
        if old.map(|it| &it.check) != new.map(|it| &it.check) {
            // The operator may have repaired the cause.
            self.back_off = BackOff::default();
            if let Phase::Active(health) = &mut self.phase {
                health.forget_checks(&mut self.actions);
            }
        }
        self.readiness.follow(new.and_then(|it| it.ready.as_ref()), &mut self.actions);
        self.plan = plan;
    }

    /// KP-03
    fn announce_again(&mut self, now: Instant) {
        if let Some(address) = &mut self.address {
            *address = Address::new(now);
        }
    }

    fn merged(&mut self, now: Instant) {
        self.announce_again(now);
        self.postpone_failback(now);
    }

    /// KP-17: an impaired service stops only for a successor.
    fn on_peers(&mut self, now: Instant, peers: &Peers) {
        self.back_off.on_peers(peers);
        if !self.holds() && !peers.is_held_here && now >= self.request_from + LAST_RESORT_DELAY {
            self.readiness.on_peers(peers);
        }
        self.successor_since = peers.has_candidate.then(|| self.successor_since.unwrap_or(now));
        if self.successor_since.is_none_or(|since| now < since + SUCCESSOR_AGE_MIN) {
            return;
        }
        if self.readiness.problem().is_some() {
            // KP-21: it needs no back-off, because it is no candidate until it is ready.
            self.gives_way = true;
        } else if let Some(state) = self.impairment(now) {
            self.fail(state.reason(), true);
        }
    }

    /// The state of a service that another node might run better.
    fn impairment(&self, now: Instant) -> Option<HolderState> {
        let Phase::Active(health) = &self.phase else { return None };
        let lasting = self.network_problem.as_ref().filter(|(_, count)| *count >= FAILURES_MAX);
        let unhealthy = |problem: &str| HolderState::Unhealthy(problem.to_owned());
        (lasting.map(|(problem, _)| unhealthy(problem)))
            .or_else(|| health.impairment(now))
            .or_else(|| self.readiness.problem().filter(|_| health.is_up()).map(unhealthy))
    }

    fn observed(&mut self, now: Instant, observation: Observation) {
        if let Phase::Active(health) = &mut self.phase
            && let Some(problem) = health.observe(now, &observation, &mut self.actions)
        {
            self.fail(problem, false);
        }
        self.units.observe(observation, matches!(self.phase, Phase::Stopping(_)));
        if let Phase::Stopping(stop) = &mut self.phase {
            stop.observe(now, &self.units, &mut self.actions);
            if stop.is_done() {
                self.finish(now);
            }
        }
    }

    fn fail(&mut self, problem: String, is_voluntary: bool) {
        if matches!(self.phase, Phase::Active(_)) && self.holds() && !self.maintenance.is_hands_off
        {
            self.failure.get_or_insert(Failure { problem, is_voluntary });
        }
    }

    /// KP-22, KP-23: why the readiness check keeps the service from this node.
    fn readiness_obstacle(&self) -> Option<&str> {
        let counts = if self.holds() {
            (self.readiness.is_required() || self.gives_way) && !self.maintenance.is_hands_off
        } else {
            !self.readiness.is_last_resort()
        };
        self.readiness.problem().filter(|_| counts)
    }

    /// Why the work must not run; `None` if it may.
    fn reason_to_stop(&self) -> Option<&str> {
        match (&self.request, &self.plan) {
            (Claim::Held { is_revoked: false, .. }, Some(plan)) if plan.is_enabled => {
                let failure = self.failure.as_ref().map(|it| it.problem.as_str());
                failure.or(plan.obstacle).or(self.readiness_obstacle())
            }
            (Claim::Held { is_revoked: true, .. }, _) => Some("it is handed over"),
            (Claim::Held { .. }, Some(_)) => Some("the operator has stopped it"),
            (Claim::Held { .. }, None) if self.is_keeper_ending => Some("cman-services ends"),
            (Claim::Held { .. }, None) => Some("the configuration has changed"),
            _ => Some("this node does not hold its lock"),
        }
    }

    fn change_phase(&mut self, now: Instant) {
        let stray = self.units.last().and_then(Observation::running);
        match (&self.phase, self.reason_to_stop(), stray) {
            (Phase::Active(_), Some(reason), _) => self.stop(now, reason.to_owned()),
            // KP-10. Without a daemon, this node may have been removed from the cluster.
            (Phase::Idle, _, Some(stray)) if self.is_connected && self.plan.is_some() => {
                self.log(format!("{stray} runs without the lock, and is stopped"));
                self.phase = Phase::Stopping(Stop::new(now, STRAY.to_owned(), false));
            }
            (Phase::Idle, None, None) if !self.awaits_facts() && self.obstacle(now).is_none() => {
                self.start(now);
            }
            _ => {}
        }
    }

    fn start(&mut self, now: Instant) {
        self.log("starts");
        self.phase = Phase::Active(Health::new(now, self.work.unit.clone()));
        self.follow_maintenance(now);
        if !self.work.address_last {
            self.add_address(now);
        }
        if self.work.unit.is_some() {
            (self.is_responsible, self.has_killed) = (true, false);
            self.actions.push(Action::StartUnits);
        }
    }

    fn stop(&mut self, now: Instant, reason: String) {
        self.log(format!("stops: {reason}"));
        if let Phase::Active(health) = &mut self.phase {
            health.cancel_check(&mut self.actions);
            self.back_off.has_run_for(now.since(health.began));
        }
        if self.work.unit.is_none() {
            return self.finish(now);
        }
        if self.work.address_last {
            self.remove_address();
        }
        // KP-15
        self.actions.push(Action::WithdrawPermits);
        self.phase = Phase::Stopping(Stop::new(now, reason, self.work.fencing));
    }

    /// KP-05
    fn kill_in_time(&mut self, now: Instant) {
        if !self.is_responsible || self.work.fencing || self.holds() || now < self.kill_at {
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
        if !std::mem::replace(&mut self.has_killed, true) {
            self.log(format!("has not stopped in time, and {consequence}"));
        }
    }

    /// The units have stopped, or there are none.
    fn finish(&mut self, now: Instant) {
        self.remove_address();
        if std::mem::take(&mut self.is_responsible) {
            self.actions.push(Action::ForgetUnits);
        }
        self.phase = Phase::Idle;
        let has_run = std::mem::take(&mut self.has_run);
        if let Some(failure) = self.failure.take() {
            self.back_off.failed_start = (!has_run).then(|| failure.problem.clone());
            self.maintenance.has_failed = true;
            self.back_off.begin(now, failure);
            self.actions.extend(self.back_off.note().map(|note| Action::Log(note.to_owned())));
        }
    }

    fn add_address(&mut self, now: Instant) {
        if self.address.is_none() && !self.work.addresses.is_empty() {
            self.address.insert(Address::new(now)).advance(now, &mut self.actions);
        }
    }

    fn remove_address(&mut self) {
        if self.address.take().is_some() {
            self.actions.push(Action::RemoveAddress);
        }
    }
}
