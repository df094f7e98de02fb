//! The decisions about one service on this node, without I/O (`docs/spec/keeper.md`).
//!
//! The shell passes what happens to [`Service::handle`], and then carries out what
//! [`Service::advance`] returns. Two states change independently: the request for the lock, and the
//! work. Each step moves one of them towards what the other one permits.

#[cfg(test)]
mod tests;
mod words;

pub(crate) use words::{Action, Input, Plan, UnitState, Work};

use cman_types::{Instant, lock::STOP_TIME};
use std::time::Duration;

/// KP-02: how often the lifetime of an address is renewed.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// KP-03: when a new address is announced.
const ANNOUNCEMENTS_MS: [u64; 5] = [0, 100, 200, 1000, 2500];
/// KP-05: a unit without fencing has half of the stop time, and systemd the rest to kill it.
const KILL_AFTER: Duration = STOP_TIME.checked_div(2).unwrap();
const KILL_INTERVAL: Duration = Duration::from_millis(300);
/// KP-06: the pause before the next attempt to stop a unit.
const STOP_RETRY: Duration = Duration::from_secs(5);
/// KP-07: so many failures in a row end a service.
const FAILURES_MAX: u32 = 3;
const STAND_BACK_MIN: Duration = Duration::from_secs(10);
/// A service that has run for this time begins with the shortest pause again.
const STAND_BACK_MAX: Duration = Duration::from_secs(300);
/// KP-08
const FAILBACK_AFTER: Duration = Duration::from_secs(60);
/// KP-01: the head start of each of the first nodes over the next one.
const HEAD_START: Duration = Duration::from_millis(500);
const HEAD_STARTS_MAX: u32 = 3;
/// KP-10: in this time the other nodes report that the unit of a new service runs there.
const STRAY_REPORT_TIME: Duration = Duration::from_secs(1);
/// The pause after the daemon has refused a request.
const REQUEST_RETRY: Duration = Duration::from_secs(1);

/// The request of this node on the present connection.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Claim {
    None,
    /// With an obstacle it is no candidate.
    Waiting {
        rank: u32,
        obstacle: Option<String>,
        failback_at: Instant,
    },
    Held {
        is_revoked: bool,
    },
    Lost,
}

/// The state of the address and the unit on this node.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    Idle,
    Starting,
    Running {
        since: Instant,
    },
    Stopping,
    /// The unit could not be stopped.
    Stuck {
        retry_at: Instant,
    },
}

/// One service, as long as its [`Work`] stays the same.
#[derive(Debug)]
pub(crate) struct Service {
    work: Work,
    /// `None` if the service has no future here: it was changed or removed, or the keeper ends.
    plan: Option<Plan>,
    is_keeper_ending: bool,
    is_connected: bool,
    request: Claim,
    request_from: Instant,
    /// The note of the holder, as the daemon has it.
    note: String,
    phase: Phase,
    /// The note about the last stop, if that has failed.
    stop_problem: Option<String>,
    /// When the last start or stop ended. Earlier observations of the unit are outdated.
    settled_at: Instant,
    /// Whether other nodes rely on this one to end the unit: it was started under a lock.
    is_responsible: bool,
    /// The last moment at which the lock was seen to be held.
    held_at: Instant,
    killed_at: Instant,
    address: Option<Address>,
    /// Why the address cannot be here, and for how many surveys in a row.
    network_problem: Option<(String, u32)>,
    unit: Option<UnitState>,
    health: Health,
    /// Why the work is being stopped, if it has failed.
    failure: Option<String>,
    stand_back: Option<(Instant, String)>,
    pause: Duration,
    actions: Vec<Action>,
}

/// The times of an address that this node has.
#[derive(Debug)]
struct Address {
    renew_at: Instant,
    announced_from: Instant,
    announcements: usize,
}

/// The results of the check since the start.
#[derive(Default, Debug)]
struct Health {
    is_running: bool,
    next_at: Option<Instant>,
    has_passed: bool,
    failures: u32,
}

impl Service {
    /// A service that is not connected, and has no plan yet.
    pub(crate) fn new(work: Work) -> Self {
        Self {
            work,
            plan: None,
            is_keeper_ending: false,
            is_connected: false,
            request: Claim::None,
            request_from: Instant::ZERO,
            note: String::new(),
            phase: Phase::Idle,
            stop_problem: None,
            settled_at: Instant::ZERO,
            is_responsible: false,
            held_at: Instant::ZERO,
            killed_at: Instant::ZERO,
            address: None,
            network_problem: None,
            unit: None,
            health: Health::default(),
            failure: None,
            stand_back: None,
            pause: STAND_BACK_MIN,
            actions: Vec::new(),
        }
    }

    /// KP-09: a unit that a former keeper has started. Its lock counts as lost at `now`.
    pub(crate) fn left_over(work: Work, now: Instant) -> Self {
        let phase = Phase::Running { since: now };
        Self { phase, is_responsible: true, held_at: now, ..Self::new(work) }
    }

    pub(crate) const fn work(&self) -> &Work {
        &self.work
    }

    /// Whether it has no plan, and nothing of it remains.
    pub(crate) fn has_ended(&self) -> bool {
        self.plan.is_none() && self.phase == Phase::Idle && self.request == Claim::None
    }

    pub(crate) const fn is_stuck(&self) -> bool {
        self.stop_problem.is_some()
    }

    /// Whether its unit may run under a lock that the present connection does not have.
    pub(crate) const fn is_left_over(&self) -> bool {
        self.is_responsible && matches!(self.request, Claim::None)
    }

    /// The next announcement. All other times can wait for the next tick.
    pub(crate) fn wake_at(&self) -> Option<Instant> {
        let address = self.address.as_ref()?;
        let after = ANNOUNCEMENTS_MS.get(address.announcements)?;
        Some(address.announced_from + Duration::from_millis(*after))
    }

    pub(crate) fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Planned(plan) => self.follow(now, plan),
            Input::KeeperEnds => {
                self.is_keeper_ending = true;
                self.follow(now, None);
            }
            Input::Connected => self.is_connected = true,
            Input::Disconnected => (self.is_connected, self.request) = (false, Claim::None),
            Input::Granted => {
                (self.request, self.held_at) = (Claim::Held { is_revoked: false }, now);
            }
            Input::Refused => {
                (self.request, self.request_from) = (Claim::None, now + REQUEST_RETRY);
            }
            Input::Holds if self.holds() => self.held_at = now,
            Input::Revoked if self.holds() => self.request = Claim::Held { is_revoked: true },
            Input::Lost if self.holds() => self.request = Claim::Lost,
            Input::Holds | Input::Revoked | Input::Lost => {}
            Input::Merged => self.merged(now),
            Input::Network(problem) => self.surveyed(problem),
            Input::Unit { state, at } if at >= self.settled_at => self.observed(state),
            Input::Unit { .. } => {}
            Input::AddressFailed(problem) => self.fail(problem),
            Input::Started(result) => self.started(now, result),
            Input::Stopped(result) => self.stopped(now, result),
            Input::Checked(result) => self.checked(now, result),
        }
    }

    /// What is to be done now, in this order.
    pub(crate) fn advance(&mut self, now: Instant) -> Vec<Action> {
        if !self.holds() {
            // KP-04
            self.remove_address();
        }
        self.advance_work(now);
        self.keep_address(now);
        self.advance_request(now);
        std::mem::take(&mut self.actions)
    }

    const fn holds(&self) -> bool {
        matches!(self.request, Claim::Held { .. })
    }

    const fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Starting | Phase::Running { .. })
    }

    /// KP-01
    const fn awaits_systemd(&self) -> bool {
        self.work.unit.is_some() && self.unit.is_none()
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
            (self.stand_back, self.pause) = (None, STAND_BACK_MIN);
            self.cancel_check();
            (self.health.failures, self.health.next_at) = (0, None);
        }
        self.plan = plan;
    }

    fn merged(&mut self, now: Instant) {
        if let Some(address) = &mut self.address {
            (address.announced_from, address.announcements) = (now, 0);
        }
        if let Claim::Waiting { failback_at, .. } = &mut self.request {
            *failback_at = now + FAILBACK_AFTER;
        }
    }

    fn surveyed(&mut self, problem: Option<String>) {
        let count = self.network_problem.take().map_or(1, |(_, count)| count.saturating_add(1));
        if let Some(problem) = problem.as_ref().filter(|_| count >= FAILURES_MAX) {
            self.fail(problem.clone());
        }
        self.network_problem = problem.map(|problem| (problem, count));
    }

    fn observed(&mut self, state: UnitState) {
        if let (Phase::Running { .. }, Some(problem)) = (&self.phase, state.problem()) {
            self.fail(problem.clone());
        }
        self.unit = Some(state);
    }

    fn started(&mut self, now: Instant, result: Result<(), String>) {
        if self.phase == Phase::Starting {
            self.settled_at = now;
            match result {
                Ok(()) => self.phase = Phase::Running { since: now },
                Err(problem) => self.fail(problem),
            }
        }
    }

    fn stopped(&mut self, now: Instant, result: Result<(), String>) {
        self.settled_at = now;
        let Err(problem) = result else {
            self.unit.take_if(|state| state.runs_anything());
            self.unit.get_or_insert_with(|| UnitState::Down(String::new()));
            return self.finish(now);
        };
        let note = format!("cannot stop: {problem}");
        if self.stop_problem.replace(note.clone()).as_ref() != Some(&note) {
            self.log(note);
        }
        // KP-06
        if self.is_responsible && self.work.fencing {
            self.actions.push(Action::EndMembership);
        }
        self.phase = Phase::Stuck { retry_at: now + STOP_RETRY };
    }

    fn checked(&mut self, now: Instant, result: Result<(), String>) {
        let Some(check) = self.plan.as_ref().and_then(|plan| plan.check.as_ref()) else { return };
        let health = &mut self.health;
        (health.is_running, health.next_at) = (false, Some(now + check.interval));
        let Err(problem) = result else {
            (health.has_passed, health.failures) = (true, 0);
            return;
        };
        health.failures += 1;
        let failures = health.failures;
        self.log(format!("the check failed: {problem}"));
        if failures >= FAILURES_MAX {
            self.fail(format!("the check failed {failures} times: {problem}"));
        }
    }

    fn fail(&mut self, problem: String) {
        if self.is_active() && self.holds() {
            self.failure.get_or_insert(problem);
        }
    }

    /// Why the work must not run; `None` if it may.
    fn reason_to_stop(&self) -> Option<&str> {
        match (&self.request, &self.plan) {
            (Claim::Held { is_revoked: false }, Some(plan)) if plan.is_enabled => {
                self.failure.as_deref().or(plan.obstacle)
            }
            (Claim::Held { is_revoked: true }, _) => Some("it is handed over"),
            (Claim::Held { .. }, Some(_)) => Some("the operator has stopped it"),
            (Claim::Held { .. }, None) if self.is_keeper_ending => Some("cman-services ends"),
            (Claim::Held { .. }, None) => Some("the configuration has changed"),
            _ => Some("this node does not hold its lock"),
        }
    }

    fn advance_work(&mut self, now: Instant) {
        let reason = self.reason_to_stop().map(str::to_owned);
        let is_up = self.unit.as_ref().is_some_and(UnitState::runs_anything);
        match (&self.phase, reason) {
            (Phase::Idle, None) if self.awaits_systemd() => {}
            (Phase::Idle, None) if !is_up && self.obstacle(now).is_none() => self.start(now),
            (Phase::Idle, _) => self.stop_stray(),
            (Phase::Running { .. }, None) => self.run_check(now),
            (Phase::Starting | Phase::Running { .. }, Some(reason)) => self.stop(now, &reason),
            (Phase::Stuck { retry_at }, _) if now >= *retry_at => self.stop_unit(),
            _ => {}
        }
        // KP-05
        let must_end = self.is_responsible && !self.work.fencing && !self.holds();
        let is_due = now >= self.held_at + KILL_AFTER && now >= self.killed_at + KILL_INTERVAL;
        if must_end && is_due && matches!(self.phase, Phase::Stopping | Phase::Stuck { .. }) {
            self.killed_at = now;
            self.actions.push(Action::KillUnit);
        }
    }

    fn start(&mut self, now: Instant) {
        self.log("starts");
        self.health = Health::default();
        if self.work.address.is_some() {
            let renew_at = now + RENEWAL_INTERVAL;
            self.address = Some(Address { renew_at, announced_from: now, announcements: 0 });
            self.actions.push(Action::PutAddress);
        }
        self.phase = Phase::Running { since: now };
        if self.work.unit.is_some() {
            (self.phase, self.is_responsible) = (Phase::Starting, true);
            self.actions.push(Action::StartUnit);
        }
    }

    /// KP-10
    fn stop_stray(&mut self) {
        // Without a daemon, this node may have been removed from the cluster.
        let is_stray = self.is_connected
            && self.plan.is_some()
            && self.unit.as_ref().is_some_and(UnitState::runs_anything);
        if let Some(unit) = self.work.unit.as_ref().filter(|_| is_stray) {
            self.log(format!(
                "{unit} or a part of it runs without the lock, and is stopped; keep systemd from \
                 starting it, for example by `systemctl disable {unit}`"
            ));
            self.stop_unit();
        }
    }

    fn stop(&mut self, now: Instant, reason: &str) {
        self.log(format!("stops: {reason}"));
        self.cancel_check();
        if matches!(self.phase, Phase::Running { since } if now >= since + STAND_BACK_MAX) {
            self.pause = STAND_BACK_MIN;
        }
        if self.work.unit.is_some() { self.stop_unit() } else { self.finish(now) }
    }

    fn stop_unit(&mut self) {
        self.phase = Phase::Stopping;
        self.actions.push(Action::StopUnit);
    }

    /// The unit has stopped, or there is none.
    fn finish(&mut self, now: Instant) {
        self.remove_address();
        if std::mem::take(&mut self.is_responsible) {
            self.actions.push(Action::ForgetUnit);
        }
        (self.phase, self.stop_problem) = (Phase::Idle, None);
        // KP-07
        if let Some(failure) = self.failure.take() {
            let note = format!("{failure} (the node stands back for {} s)", self.pause.as_secs());
            self.log(note.clone());
            self.stand_back = Some((now + self.pause, note));
            self.pause = (self.pause * 2).min(STAND_BACK_MAX);
        }
    }

    fn run_check(&mut self, now: Instant) {
        let check = self.plan.as_ref().and_then(|plan| plan.check.as_ref());
        let is_due = !self.health.is_running && self.health.next_at.is_none_or(|at| now >= at);
        if let Some(check) = check.filter(|_| is_due) {
            self.health.is_running = true;
            self.actions.push(Action::RunCheck(check.clone()));
        }
    }

    fn cancel_check(&mut self) {
        if std::mem::take(&mut self.health.is_running) {
            self.actions.push(Action::CancelCheck);
        }
    }

    fn remove_address(&mut self) {
        if self.address.take().is_some() {
            self.actions.push(Action::RemoveAddress);
        }
    }

    fn keep_address(&mut self, now: Instant) {
        let is_announced = self.wake_at().is_some_and(|at| now >= at);
        let Some(address) = &mut self.address else { return };
        if now >= address.renew_at {
            address.renew_at = now + RENEWAL_INTERVAL;
            self.actions.push(Action::PutAddress);
        }
        if is_announced {
            address.announcements += 1;
            self.actions.push(Action::Announce);
        }
    }

    /// Whether a unit is being stopped that no keeper has started.
    const fn has_stray(&self) -> bool {
        !self.is_responsible && matches!(self.phase, Phase::Stopping | Phase::Stuck { .. })
    }

    /// Why this node is no candidate.
    fn obstacle(&self, now: Instant) -> Option<String> {
        let of_unit = match &self.unit {
            Some(UnitState::Unusable(problem)) => Some(problem.as_str()),
            _ => None,
        };
        let of_plan = self.plan.as_ref().and_then(|plan| plan.obstacle);
        let of_network = self.network_problem.as_ref().map(|(problem, _)| problem.as_str());
        let failure = self.stand_back.as_ref().filter(|(until, _)| now < *until);
        let failure = failure.map(|(_, note)| note.as_str());
        let of_stop = self.stop_problem.as_deref().or(self.has_stray().then_some(STRAY));
        of_stop.or(of_plan).or(of_unit).or(of_network).or(failure).map(str::to_owned)
    }

    fn advance_request(&mut self, now: Instant) {
        let plan = self.plan.as_ref().filter(|plan| plan.is_enabled);
        let wants_failback = plan.is_some_and(|plan| plan.failback);
        let wanted = plan.map(|plan| (plan.rank, self.obstacle(now)));
        let is_over = match &self.request {
            Claim::None => false,
            Claim::Waiting { rank, obstacle, .. } => {
                wanted.as_ref().is_none_or(|wanted| (&wanted.0, &wanted.1) != (rank, obstacle))
            }
            Claim::Held { .. } if self.awaits_systemd() && self.reason_to_stop().is_none() => false,
            // KP-04: a holder that is idle here has stopped, or could not start.
            Claim::Held { .. } | Claim::Lost => {
                self.phase == Phase::Idle || self.is_stuck() && !self.is_responsible
            }
        };
        if is_over {
            self.request = Claim::None;
            self.actions.push(Action::Release);
        }
        let is_ready = self.is_connected && !self.is_responsible;
        let has_stray = self.has_stray();
        match (&mut self.request, wanted) {
            (Claim::None, Some((rank, Some(note)))) if is_ready && has_stray => {
                self.actions.push(Action::Occupy(note.clone()));
                let (obstacle, failback_at) = (Some(note), Instant::FAR);
                self.request = Claim::Waiting { rank, obstacle, failback_at };
            }
            (Claim::None, Some((rank, obstacle))) if is_ready && now >= self.request_from => {
                self.note = obstacle.clone().unwrap_or_else(|| STARTING.to_owned());
                let (is_candidate, note) = (obstacle.is_none(), self.note.clone());
                self.actions.push(Action::Request { rank, is_candidate, note });
                let failback_at = now + FAILBACK_AFTER;
                self.request = Claim::Waiting { rank, obstacle, failback_at };
            }
            (Claim::Waiting { obstacle: None, failback_at, .. }, _) if now >= *failback_at => {
                *failback_at = now + FAILBACK_AFTER;
                self.actions.extend(wants_failback.then_some(Action::Failback));
            }
            (Claim::Held { .. } | Claim::Lost, _) => self.describe(),
            _ => {}
        }
    }

    fn describe(&mut self) {
        let has_check = self.plan.as_ref().is_some_and(|plan| plan.check.is_some());
        let note = match (&self.stop_problem, self.reason_to_stop(), &self.phase) {
            (Some(note), ..) => note.clone(),
            (_, Some(reason), _) => format!("stopping: {reason}"),
            (.., Phase::Running { .. }) if self.health.has_passed || !has_check => String::new(),
            _ => STARTING.to_owned(),
        };
        if note != self.note {
            if note.is_empty() {
                self.log("runs");
            }
            self.note.clone_from(&note);
            self.actions.push(Action::Describe(note));
        }
    }
}

/// The note of a candidate, so that a new holder does not seem to run before it does.
const STARTING: &str = "starting";
const STRAY: &str = "its unit ran here without the lock, and is being stopped";
