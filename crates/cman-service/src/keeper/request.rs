//! This node's request for the cluster-wide lock of a service (KP-01).
//!
//! Each request carries a [`ServiceReport`], which all nodes can read. A waiting request is a
//! *candidate* if it can win the lock. A node that cannot run the service has a request too, which
//! tells the cluster the *obstacle*. Such a request can also *occupy* the lock, which keeps all
//! other nodes from winning it.
//!
//! When a waiting request is out of date, the keeper releases it and makes a new one. The holder
//! instead amends its request, to say how the service is doing.

use super::{
    Action, Service, health::START_TIME_MAX, maintenance, phase::Phase, shortage,
    storage::Condition,
};
use crate::{
    copies::Replica,
    postgresql,
    reports::{Holder, Reports},
};
use cman_config::{Config, ServiceConfig, Step};
use cman_reports::{Candidacy, HolderState, Reason, ServiceReport};
use cman_types::{
    Instant, NodeId,
    lock::{LockName, LockTerms},
};
use core::time::Duration;

/// How long a node must have been a candidate before it takes a service back, so that a node that
/// keeps coming and going does not interrupt the service each time (KP-08).
const FAILBACK_AFTER: Duration = Duration::from_secs(60);

/// Each warning becomes an alarm. More than this about one service would bury the other alarms.
const WARNINGS_MAX: usize = 2;

/// The state of the request on the current connection to the daemon.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RequestState {
    /// There is no request.
    None,
    /// The request was sent, and has not been granted.
    /// At `failback_at`, the node considers a *failback*: taking the service from a less preferred
    /// holder.
    Waiting { offer: Offer, failback_at: Instant },
    /// This node holds the lock.
    Held { since: Instant },
    /// This node still holds the lock, but has been asked to hand it over. There is no deadline.
    Revoked,
    /// The lock no longer protects the work, which has to end at once.
    Lost,
}

/// What a waiting request tells the other nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Offer {
    /// The place of this node in the order of preference, counted from 0.
    pub preference: u32,
    pub report: ServiceReport,
}

impl Offer {
    pub(super) const fn is_candidate(&self) -> bool {
        matches!(self.report, ServiceReport::Candidate(_))
    }

    const fn is_occupying(&self) -> bool {
        matches!(self.report, ServiceReport::Occupied(_) | ServiceReport::ForeignUse(_))
    }
}

/// What has to happen to the current request.
#[derive(Debug)]
enum RequestChange {
    Keep,
    Release,
    /// Replace it by a request that keeps every node from getting the lock.
    Occupy(Offer),
}

impl Service {
    /// The terms that the caller sends to the daemon for an [`Action::Request`].
    pub fn request_terms(&self, lock: LockName, offer: &Offer) -> LockTerms {
        offer.report.to_request(lock, self.work.kind(), offer.preference)
    }

    /// Releases or replaces a request that is out of date. Then it makes a new request, attempts a
    /// failback, or reports the state of the service.
    pub(super) fn advance_request(&mut self, now: Instant) {
        match self.request_change(now) {
            RequestChange::Keep => {}
            RequestChange::Release => {
                self.actions.push(Action::Release);
                self.request = RequestState::None;
            }
            RequestChange::Occupy(offer) => {
                self.actions.push(Action::Request(offer.clone()));
                self.request = RequestState::Waiting { offer, failback_at: Instant::FAR };
            }
        }

        // The offer is computed after the release, which can change it: a holder may carry on
        // without being ready, but a candidate has to be ready.
        if self.is_request_due(now)
            && let Some(offer) = self.current_offer(now)
        {
            self.send_request(now, offer);
        } else if self.is_failback_due(now) {
            self.postpone_failback(now);
            // A node that may still be broken does not take the service back, because each failed
            // attempt would be an outage.
            let is_wanted = self.assignment.plan().is_some_and(|plan| plan.failback);
            if is_wanted && !self.back_off.is_repair_unproven {
                self.actions.push(Action::Failback);
            }
        } else {
            self.report_state(now);
        }
    }

    fn request_change(&self, now: Instant) -> RequestChange {
        if let Some(report) = self.left_over_report(now) {
            return match &self.request {
                RequestState::Waiting { offer, .. } if offer.report == report => {
                    RequestChange::Keep
                }
                _ => RequestChange::Occupy(Offer { preference: 0, report }),
            };
        }

        if self.is_request_needed(now) {
            return RequestChange::Keep;
        }

        // No other node may start the service while a unit that was started by hand is still
        // stopping here (KP-10), or while something else on this node uses its disk (KP-37).
        let must_occupy = self.is_stopping_stray() || self.foreign_use().is_some();
        if must_occupy
            && self.may_request()
            && let Some(offer) = self.current_offer(now).filter(Offer::is_occupying)
        {
            return RequestChange::Occupy(offer);
        }
        match self.request {
            RequestState::None => RequestChange::Keep,
            _ => RequestChange::Release,
        }
    }

    /// The report of a delayed or failed stop of left-over units; `None` if there is no
    /// such stop. Units are *left over* if they were started under an earlier connection to the
    /// daemon. The daemon keeps their lock with a report that the keeper cannot change, so a second
    /// request has to show the state (KP-09).
    fn left_over_report(&self, now: Instant) -> Option<ServiceReport> {
        let Phase::Stopping(stop) = &self.phase else { return None };
        let state = stop.state(now);
        let is_overdue = self.is_connected && self.is_left_over() && state.is_down();
        is_overdue.then_some(ServiceReport::Occupied(state))
    }

    /// Whether there is a request that must neither be released nor replaced.
    fn is_request_needed(&self, now: Instant) -> bool {
        match &self.request {
            RequestState::None => false,
            // The node must not compete for the lock while units that it has started may still be
            // running, which is what `is_responsible` means.
            RequestState::Waiting { .. } if self.is_responsible() => false,
            RequestState::Waiting { offer, .. } => self.current_offer(now).as_ref() == Some(offer),
            RequestState::Held { .. } | RequestState::Revoked | RequestState::Lost => {
                match self.phase {
                    // A release lets the next node start at once, so it has to wait until the work
                    // has stopped completely (KP-04).
                    Phase::Active(_) | Phase::Stopping(_) | Phase::Demoting(_) => true,
                    // The service may yet be restarted here.
                    Phase::Idle if self.failure.is_some() => true,
                    // The service has stopped or cannot start, so the lock is released, unless the
                    // start is only waiting for the result of a test.
                    Phase::Idle => self.is_start_undecided() && self.reason_to_stop().is_none(),
                }
            }
        }
    }

    /// A new request needs a daemon, and waits until the units of the last grant have stopped.
    const fn may_request(&self) -> bool {
        self.is_connected && !self.is_responsible()
    }

    fn is_request_due(&self, now: Instant) -> bool {
        self.request == RequestState::None
            && self.may_request()
            && now >= self.request_from
            && !self.readiness.is_pending()
    }

    fn send_request(&mut self, now: Instant, offer: Offer) {
        self.is_giving_way = false;
        self.reported = self.candidacy().first_state();
        self.actions.push(Action::Request(offer.clone()));
        self.request = RequestState::Waiting { offer, failback_at: now + FAILBACK_AFTER };
    }

    /// What a request made now would contain; `None` if this node should have no request.
    fn current_offer(&self, now: Instant) -> Option<Offer> {
        let preference = self.assignment.enabled_plan()?.rank;
        let report =
            self.refusal(now).unwrap_or_else(|| ServiceReport::Candidate(self.candidacy()));
        Some(Offer { preference, report })
    }

    fn candidacy(&self) -> Candidacy {
        let has_tried = self.back_off.has_been_tried();
        Candidacy {
            failed_start: self.back_off.failed_start.clone(),
            is_unproven: has_tried || self.back_off.is_repair_unproven,
            has_tried,
            is_last_resort: self.readiness.is_last_resort(),
        }
    }

    /// What this node reports if it is not a candidate. Of several reasons, the most fundamental
    /// one is given.
    pub(super) fn refusal(&self, now: Instant) -> Option<ServiceReport> {
        if let Phase::Stopping(stop) = &self.phase {
            return Some(ServiceReport::Occupied(stop.state(now)));
        }
        if let Some(how) = self.foreign_use() {
            return Some(ServiceReport::ForeignUse(how.to_owned()));
        }

        // A database that is restarting after a failure says less than that failure does.
        let has_just_failed = self.back_off.obstacle().is_some()
            && self.database().is_some_and(postgresql::Replica::is_coming_back);
        let replica = if has_just_failed { None } else { self.replica.as_ref() };
        let obstacles = [
            self.assignment.plan().and_then(|plan| plan.obstacle.clone()),
            self.units.last().and_then(|observation| observation.obstacle.clone()),
            replica.and_then(Replica::obstacle).map(Reason::from),
            self.storage.read_problem().map(Reason::from),
            self.network_problem.as_ref().map(|problem| problem.text.as_str().into()),
            self.has_shortage(now).then(|| shortage::PROBLEM.into()),
            self.readiness_obstacle().cloned(),
            self.back_off.obstacle().cloned(),
        ];
        obstacles.into_iter().flatten().next().map(ServiceReport::Obstacle)
    }

    /// How something outside of the service uses one of its disks on this node, if anything does.
    fn foreign_use(&self) -> Option<&str> {
        self.units.last()?.foreign_use.as_deref()
    }

    fn is_failback_due(&self, now: Instant) -> bool {
        let RequestState::Waiting { offer, failback_at } = &self.request else { return false };
        offer.is_candidate() && now >= *failback_at
    }

    pub(super) fn postpone_failback(&mut self, now: Instant) {
        if let RequestState::Waiting { failback_at, .. } = &mut self.request {
            *failback_at = now + FAILBACK_AFTER;
        }
    }

    /// The state of the work; `None` if there is nothing to report.
    fn work_state(&self, now: Instant) -> Option<HolderState> {
        match &self.phase {
            Phase::Stopping(stop) => Some(stop.state(now)),
            Phase::Demoting(demotion) => Some(HolderState::Stopping(demotion.reason.clone())),
            Phase::Active(health) => {
                let has_check = self.assignment.health_check().is_some();
                let state = self.impairment(now).unwrap_or_else(|| health.state(now, has_check));
                if self.maintenance.is_hands_off() {
                    Some(maintenance::shown_state(health, self.storage.condition(), state))
                } else {
                    Some(state)
                }
            }
            Phase::Idle => {
                // An idle holder is waiting for its disks or for the readiness check, which have
                // timeouts of their own, or for systemd.
                let RequestState::Held { since } = self.request else { return None };
                if let Some(problem) = self.storage.read_problem() {
                    return Some(HolderState::NotUp(problem.to_owned()));
                }
                if !self.awaits_systemd() || now < since + START_TIME_MAX {
                    return None;
                }
                Some(HolderState::NotUp("systemd does not answer".to_owned()))
            }
        }
    }

    /// Reports a change in the state of the work to the log and to the other nodes.
    fn report_state(&mut self, now: Instant) {
        let Some(state) = self.work_state(now) else { return };
        self.publish_interruption(now, &state);
        if state == self.reported {
            return;
        }
        match &state {
            HolderState::Running => {
                self.has_run = true;
                if let Phase::Active(health) = &mut self.phase {
                    health.is_restarting = false;
                }
                self.back_off.on_running();
                self.log("runs");
                self.update_maintenance(now);
            }
            // These were logged when the start or the stop began.
            HolderState::Starting | HolderState::Stopping(_) => {}
            alarm => self.log(alarm.reason()),
        }
        // A node that has lost the lock stays in the lock table until it releases it.
        if self.holds_lock() || self.request == RequestState::Lost {
            self.actions.push(Action::Describe(state.clone()));
        }
        self.reported = state;
    }

    /// Tells the cluster about the problems that neither the state nor an obstacle shows (KP-29).
    pub(super) fn publish_warnings(&mut self, now: Instant) {
        let mut warnings = Vec::new();
        if self.is_connected && self.assignment.enabled_plan().is_some() {
            if let Condition::Full(problem)
            | Condition::Frozen(problem)
            | Condition::Doubtful(problem) = self.storage.condition()
                && self.is_active()
            {
                warnings.push(problem.clone());
            }

            warnings.extend(self.exhausted_failover_warning());
            warnings.extend(self.spared_node_warning());
            if self.has_shortage(now) && self.is_active() {
                warnings.push(shortage::PROBLEM.to_owned());
            }

            if let Some(replica) = &self.replica {
                warnings.extend(replica.warnings(self.is_active()));
            }
            if !self.work.fencing && self.storage.has_block_device() {
                let text =
                    "it has a disk but no fencing, so two nodes may mount it; use `--fencing on`";
                warnings.push(text.to_owned());
            }
            warnings.extend(self.storage.repair_warnings());
            if let Some(observation) = self.units.last() {
                warnings.extend(observation.warnings.iter().cloned());
            }
            if self.work.steps.iter().any(Step::rewrites_routes) {
                let problem = "the agent IPsrcaddr can leave the node without routes";
                warnings.push(format!("{problem}; replace it with `--address-source`"));
            }

            warnings.truncate(WARNINGS_MAX);
        }

        if warnings != self.warnings {
            self.warnings.clone_from(&warnings);
            self.actions.push(Action::Warn(warnings));
        }
    }
}

/// Decides on an [`Action::Failback`]: whether the node `own` should move a service to itself,
/// because it is preferred over the holder and over all other candidates (KP-08).
pub fn should_fail_back(
    config: &Config,
    service: &ServiceConfig,
    reports: &Reports<'_>,
    own: NodeId,
) -> bool {
    // While some node occupies the lock, the service would stop and then start nowhere (KP-37).
    if reports.occupier().is_some() {
        return false;
    }

    // The ranks come from the configuration, because the rank in the holder's request may be that
    // of an earlier version.
    let rank = |node| service.rank(config.node(node)?);
    let is_best = reports
        .iter()
        .filter(|report| report.is_eligible() && report.node() != own)
        .all(|report| rank(report.node()) > rank(own));

    // Only a healthy service is moved. Otherwise the move could interrupt a recovery, or repeat a
    // failover that has not helped (KP-43).
    let can_be_moved = |holder: Holder| {
        holder.is_eligible && holder.node != own && holder.state == HolderState::Running
    };
    is_best && reports.holder().is_some_and(can_be_moved)
}
