//! The decisions of the keeper: when a service starts, stops or moves.
//!
//! Every node runs a keeper, and every service has a cluster-wide lock. The lock guarantees that
//! there is only one holder at a time. The keeper has to make sure that the service's *work*, its
//! IP addresses and systemd units, lasts no longer than the lock does.
//!
//! [`Service`] is the state machine of one service on one node, and does no I/O. Its caller, which
//! is `cman-services` or the simulator, reports events to [`Service::handle`] and then carries out
//! the actions that [`Service::advance`] returns. [`Reconciler`] decides which services exist.
//!
//! # States
//!
//! A service has two states. The first one is that of this node's request for the lock:
//!
//! ```text
//!          request           grant          a move
//!   None ──────────▶ Waiting ─────▶ Held ──────────▶ Revoked
//!    ▲                  │            │ │               │ │
//!    │   out of date    │            │ └────▶ Lost ◀───┘ │    Lost: the node has lost quorum
//!    ├──────────────────┘            │         │         │
//!    └───────────────────────────────┴─────────┴─────────┘
//!                 release, but only once the work is Idle
//! ```
//!
//! A waiting request is either a *candidate*, which can win the lock, or it only tells the cluster
//! about an *obstacle* on this node. If the connection to the daemon closes, any state becomes
//! `None`.
//!
//! The second state is the phase of the work:
//!
//! ```text
//!         Held, and no obstacle           any reason to stop
//!   Idle ───────────────────────▶ Active ────────────────────▶ Stopping
//!    ▲ │                                                        ▲   │
//!    │ └──────── a unit is running without the lock ────────────┘   │
//!    └────────── systemd and the kernel show that nothing is left ──┘
//! ```
//!
//! The reasons to stop are that the request is no longer `Held`, that the service has failed, that
//! the node is not ready, or that the operator or the configuration asks for it. A service without
//! units skips `Stopping`, because its addresses can be removed at once.
//!
//! No timeout ever leads from `Stopping` to `Idle`. If a stop takes too long, the keeper kills the
//! units, and if something is left nevertheless, the stop has *failed*. Even then the keeper does
//! not release the lock. If the service uses fencing, the daemon has its node fenced. `stop.rs`
//! has the stages, and `urgency.rs` decides what "too long" is.
//!
//! The *stop time* of a service is not a timeout for an ordinary stop. It applies when a service
//! without fencing loses its lock, and is how long the next holder waits for the units to end.
//!
//! A *successor* is another node that has been a candidate for long enough to be given a failing
//! service. After a failure, a node *backs off*: it is not a candidate for a while.
//!
//! # Modules
//!
//! | module | content |
//! |---|---|
//! | `interface`, `plan` | inputs and actions; what the configuration says about a service |
//! | `request` | requests and releases the lock, and reports the state to other nodes |
//! | `phase` | starts and stops the work |
//! | `address` | renews and announces the addresses |
//! | `health` | whether an active service has come up, and stays up |
//! | `checks` | the runs of the health check |
//! | `failed_runs`, `streak` | when failures count as lasting |
//! | `storage` | whether the disks can be read, and the file systems work |
//! | `shortage` | probes that cannot be started |
//! | `remedy` | whether a failover can help |
//! | `failure` | whether there is a successor; when the holder restarts the service |
//! | `failure_report` | tells the other nodes the details of a failure |
//! | `stop`, `urgency`, `known_units` | the stages of a stop; its time limits; what is left |
//! | `fencing_memory` | whether a failed stop has already got a node fenced |
//! | `promotion` | the start and the stop of a service whose only step is PostgreSQL |
//! | `replacement` | a service that is still running after its node was counted as fenced |
//! | `back_off`, `readiness` | two reasons why a node is not a candidate |
//! | `maintenance` | suspends the reaction to failures |
//! | `reconciler` | the decisions that concern all services of a node |
//! | `guard_watch` | a guard that has died, and a watchdog that fails to reset the machine |
//!
//! A service with replicated data has a further state machine for its copy: [`crate::copies`].
//!
//! Numbers such as KP-04 refer to the rules in `docs/spec/keeper.md`.

mod address;
mod back_off;
mod checks;
mod failed_runs;
mod failure;
mod failure_report;
mod fencing_memory;
mod guard_watch;
mod health;
mod interface;
mod known_units;
mod maintenance;
mod phase;
mod plan;
mod promotion;
mod readiness;
mod reconciler;
mod remedy;
mod replacement;
mod request;
mod shortage;
mod stop;
mod storage;
mod streak;
#[cfg(test)]
mod tests;
mod urgency;

pub use back_off::RECOVERED_AFTER;
pub use guard_watch::{GuardSigns, GuardWatch};
pub use interface::{Action, Input, Notices, Peers, ProbeKind};
pub use plan::{Plan, TimeLimits, Work};
pub use reconciler::{KeeperConfig, Reconciler, longest_keeper_pause};
pub use request::{Offer, should_fail_back};
pub use storage::{Disk, DiskState, FileSystemState};

use crate::{
    check_result::CheckResult,
    copies::{Pair, Replica, ServiceStanding},
    details::Interruption,
    times,
    units::Observation,
};
use address::AddressTimers;
use back_off::{BackOff, Failure, Severity};
use cman_ipc::services::RetryPause;
use cman_reports::{HolderState, PlannedStop, Reason};
use cman_types::{Instant, lock::STOP_TIME};
use core::time::Duration;
use failure::Successor;
use failure_report::LogSource;
use fencing_memory::FencingMemory;
use known_units::KnownUnits;
use maintenance::Maintenance;
use phase::{KILL_MARGIN, Phase, Responsibility};
use plan::Assignment;
use readiness::Readiness;
use replacement::Replacement;
use request::RequestState;
use shortage::Shortage;
use stop::StopProgress;
use storage::Storage;
use streak::Streak;

/// The pause after the daemon has refused a request.
const REQUEST_RETRY: Duration = Duration::from_secs(1);

/// Why an address of the service cannot be used on this node.
#[derive(Debug)]
struct NetworkProblem {
    text: String,
    /// The readings of the interfaces that have shown a problem.
    readings: Option<Streak>,
}

/// One service on this node. If its [`Work`] changes, it ends and a new `Service` replaces it.
#[derive(Debug)]
pub struct Service {
    work: Work,
    assignment: Assignment,
    /// The time limits of the latest plan. They are kept when the plan is withdrawn, because they
    /// also apply to the final stop.
    limits: TimeLimits,
    maintenance: Maintenance,

    // The lock.
    is_connected: bool,
    request: RequestState,
    /// The earliest time for the next request.
    request_from: Instant,
    /// The state that was last reported to the log and, if this node is the holder, to the cluster.
    reported: HolderState,
    /// The warnings that the cluster has received on the current connection.
    warnings: Vec<String>,
    /// The remaining back-off time that the cluster has received on the current connection.
    shown_pause: Option<RetryPause>,
    /// The unit whose log the cluster has received on the current connection.
    shown_log: Option<LogSource>,
    /// The published cause of the latest interruption of the service, and when it is withdrawn.
    interruption: Option<(Interruption, Instant)>,
    /// Since when checks or probes have been failing, while the service still counts as running.
    failing_since: Option<Instant>,
    /// Whether the head start of the preferred nodes ends once one of them has the lock (KP-01).
    is_giving_way: bool,

    // The work.
    phase: Phase,
    responsibility: Responsibility,
    /// When the units are killed if the service has no fencing and has lost its lock. Each
    /// confirmation of the lock postpones this.
    kill_at: Instant,
    /// The earliest time at which a frozen file system is thawed again.
    thaw_at: Instant,
    /// Whether the watchdog is about to reset this machine.
    is_reset_impending: bool,
    /// Set if the work is still running although the other nodes have counted this node as fenced,
    /// as after a pause of a virtual machine.
    replacement: Option<Replacement>,
    /// Whether the service has come up since it was last started.
    has_run: bool,
    /// Present while the addresses are on this node.
    addresses: Option<AddressTimers>,
    units: KnownUnits,

    // The reasons to leave the service to another node.
    network_problem: Option<NetworkProblem>,
    storage: Storage,
    /// This node's copy of the data, if the data is replicated.
    replica: Option<Replica>,
    /// The failure that causes the current stop. A restart or a back-off follows that stop.
    failure: Option<Failure>,
    /// The unit whose log may explain why the last run has gone wrong.
    failed_unit: Option<String>,
    back_off: BackOff,
    readiness: Readiness,
    /// The latest period in which the node was short of processes or file descriptors.
    shortage: Option<Shortage>,
    successor: Successor,
    /// Whether the service stays here although it does not work, because it has failed to come up
    /// on every standby too.
    is_failover_exhausted: bool,
    fencing_memory: FencingMemory,

    /// The actions that the next call of [`Self::advance`] returns.
    actions: Vec<Action>,
}

impl Service {
    /// Creates a service that is not connected, and has no plan yet.
    pub fn new(work: Work) -> Self {
        Self {
            replica: Replica::of(&work),
            work,
            assignment: Assignment::Unassigned,
            limits: TimeLimits::default(),
            maintenance: Maintenance::default(),
            is_connected: false,
            request: RequestState::None,
            request_from: Instant::ZERO,
            reported: HolderState::Starting,
            warnings: Vec::new(),
            shown_pause: None,
            shown_log: None,
            interruption: None,
            failing_since: None,
            is_giving_way: false,
            phase: Phase::Idle,
            responsibility: Responsibility::None,
            kill_at: Instant::ZERO,
            thaw_at: Instant::ZERO,
            is_reset_impending: false,
            replacement: None,
            has_run: false,
            addresses: None,
            units: KnownUnits::default(),
            network_problem: None,
            storage: Storage::default(),
            failure: None,
            failed_unit: None,
            back_off: BackOff::default(),
            readiness: Readiness::default(),
            shortage: None,
            successor: Successor::Unknown,
            is_failover_exhausted: false,
            fencing_memory: FencingMemory::default(),
            actions: Vec::new(),
        }
    }

    /// Creates a service that stops the units which a former keeper has left in these control
    /// groups. Units outlive a keeper that crashes, but its right to run them does not (KP-09).
    pub fn left_over(work: Work, control_groups: Vec<String>, now: Instant) -> Self {
        let mut service = Self {
            units: KnownUnits::recorded(control_groups),
            responsibility: Responsibility::Started,
            // The lock may have been lost long ago, so the units get only the shortest stop time.
            kill_at: now + (STOP_TIME - KILL_MARGIN),
            ..Self::new(work)
        };
        service.begin_stop(now, "it was left running when cman-services ended".into());
        service
    }

    /// The addresses and steps of the service.
    pub const fn work(&self) -> &Work {
        &self.work
    }

    /// The two nodes that have its data, if that is replicated.
    pub fn pair(&self) -> Option<&Pair> {
        self.replica.as_ref()?.pair()
    }

    /// The last observation of its units.
    pub const fn units(&self) -> Option<&Observation> {
        self.units.last()
    }

    /// The directories on which the service mounts its disks.
    pub fn directories(&self) -> Vec<String> {
        self.storage.directories()
    }

    /// The control groups to record on disk, so that the next keeper can kill them.
    pub fn groups_to_kill(&self) -> Vec<String> {
        self.units.groups_to_kill()
    }

    /// Whether the service is no longer assigned to this node and nothing is left of it, so that
    /// the caller can drop it.
    pub const fn has_ended(&self) -> bool {
        self.assignment.plan().is_none()
            && matches!(self.phase, Phase::Idle)
            && matches!(self.request, RequestState::None)
    }

    /// Whether the stop of the service has failed.
    pub fn is_stuck(&self) -> bool {
        matches!(&self.phase, Phase::Stopping(stop) if stop.has_failed())
    }

    /// Whether its units may still be running under a lock that an earlier connection obtained.
    pub const fn is_left_over(&self) -> bool {
        self.is_responsible()
            && matches!(self.request, RequestState::None | RequestState::Waiting { .. })
    }

    /// Whether a decision depends on the other nodes. The caller then supplies [`Input::Peers`]
    /// before each [`Self::advance`], even if nothing has changed, because it also matters how long
    /// their reports have lasted.
    pub fn needs_peers(&self) -> bool {
        match &self.phase {
            // The head start of the other nodes ends when one of them has the service.
            Phase::Idle if self.is_giving_way && self.request == RequestState::None => true,
            // A failed stop has got a node fenced. That is forgotten when the service has been
            // healthy on some node for a while, which only the reports show.
            _ if self.fencing_memory.has_caused_fencing() => true,
            // The time limits of a stop depend on whether another node is waiting.
            Phase::Stopping(_) if self.is_responsible() => true,
            // During a maintenance, the holder does not react to failures.
            _ if self.maintenance.is_hands_off() => false,
            // In the remaining cases, a problem of this node may lead to a handover, or the node is
            // waiting to become a candidate again.
            _ if self.readiness.needs_peers() || self.failure.is_some() => true,
            _ if self.holds_lock() && self.storage.read_problem().is_some() => true,
            Phase::Active(health) => health.shows_symptoms() || self.network_problem.is_some(),
            Phase::Idle | Phase::Stopping(_) | Phase::Demoting(_) => self.back_off.needs_peers(),
        }
    }

    /// Whether DRBD may promote this node's copy of the data although it is out of date, because
    /// the operator has accepted the loss of data for the present start (DR-08).
    pub fn may_promote_outdated_copy(&self) -> bool {
        self.is_active()
            && matches!(&self.replica, Some(Replica::Drbd(drbd)) if drbd.was_started_with_loss())
    }

    /// When the addresses are announced next. All other timers can wait for the caller's next tick.
    pub fn wake_at(&self) -> Option<Instant> {
        Some(self.addresses.as_ref()?.next_announcement())
    }

    /// Whether the service neither runs here nor is about to, so that nothing that it may be
    /// waiting for is urgent.
    pub fn is_at_rest(&self) -> bool {
        let is_waiting = match self.request {
            RequestState::Waiting { .. } => true,
            RequestState::None => self.assignment.enabled_plan().is_none(),
            _ => false,
        };
        is_waiting
            && matches!(self.phase, Phase::Idle)
            && !self.is_responsible()
            && (self.replica.is_none() || self.database().is_some_and(|copy| copy.is_at_rest()))
            && !self.readiness.is_in_doubt()
    }

    /// Records an event. The next call of [`Self::advance`] returns the resulting actions.
    pub fn handle(&mut self, now: Instant, input: Input) {
        match input {
            Input::Planned(Some(plan)) => self.assign(now, Assignment::Planned(plan)),
            Input::Planned(None) => self.assign(now, Assignment::Unassigned),
            Input::KeeperEnds => self.assign(now, Assignment::KeeperEnds),
            Input::WallClock(seconds) => {
                self.maintenance.set_wall_clock(seconds);
                if let Some(replica) = &mut self.replica {
                    replica.set_wall_clock(seconds);
                }
            }

            Input::Connected => self.is_connected = true,
            Input::Disconnected => self.on_disconnect(),
            Input::Granted => self.on_grant(now),
            Input::Refused => {
                self.request = RequestState::None;
                self.request_from = now + REQUEST_RETRY;
            }
            Input::Holds if self.holds_lock() => self.postpone_kill(now),
            Input::Revoked if self.holds_lock() => self.request = RequestState::Revoked,
            Input::Lost if self.holds_lock() => self.request = RequestState::Lost,
            // These are about a grant that has already ended.
            Input::Holds | Input::Revoked | Input::Lost => {}
            Input::Merged => {
                self.announce_again(now);
                self.postpone_failback(now);
            }
            Input::Peers(peers) => self.on_peers(now, &peers),
            Input::FencingShownElsewhere(is_shown) => {
                self.fencing_memory.set_published_elsewhere(is_shown)
            }
            Input::FencingWasStored => self.fencing_memory.restore(),
            Input::FailedStartWasStored => self.back_off.restore_failed_start(),
            Input::ResetImpending(is_impending) => self.is_reset_impending = is_impending,
            Input::Replaced { is_reset_expected } => self.on_replaced(now, is_reset_expected),

            Input::Retry => {
                self.back_off.reset();
                if let Some(Replica::Postgresql(database)) = &mut self.replica {
                    database.retry();
                }
            }
            Input::Restart => {
                // Stopping is enough: a holder that is idle starts its service again, unless a
                // reason against that has appeared in the meantime (KP-18).
                if self.is_active() {
                    self.begin_stop(now, PlannedStop::Restarted.into());
                }
            }

            Input::Network(problem) => {
                if self.network_problem.is_some() && problem.is_none() {
                    self.on_node_sound_again(now);
                }
                // The count of bad readings is dropped along with the problem if all is well.
                let mut readings = self.network_problem.take().and_then(|last| last.readings);
                Streak::extend(&mut readings, now, now);
                self.network_problem = problem.map(|text| NetworkProblem { text, readings });
            }
            Input::InterfaceChanged => self.announce_again(now),
            Input::Observed(observation) => self.on_observation(now, observation),
            Input::Failed(problem) => self.fail(problem.into(), Severity::Ended),
            Input::DiskProbed { directory, result } => {
                self.storage.on_result(now, &directory, result);
            }
            input @ (Input::Copy(_) | Input::Drbd(_) | Input::Postgresql(_)) => {
                self.on_replica_input(now, input);
            }
            Input::ReadyChecked(result) => self.on_readiness_result(now, result),
            Input::Checked(result) => self.on_check_result(now, result),
            Input::NoResult(probe) => self.on_no_result(now, &probe),
        }
    }

    /// Returns the actions that are due. The caller carries them out in this order.
    pub fn advance(&mut self, now: Instant) -> Vec<Action> {
        // After a loss of the lock, the next holder of an address waits for only 0.1 s. So the
        // addresses go first, without waiting for the units to stop (KP-04).
        if !self.holds_lock() {
            self.remove_addresses();
        }

        self.update_maintenance(now);
        self.advance_storage(now);
        if !self.needs_peers() {
            // The caller stops telling, so what is known about other nodes would go out of date.
            self.successor = Successor::Unknown;
            self.is_failover_exhausted = false;
        }
        self.back_off.advance(now, self.is_active() && self.reported == HolderState::Running);
        self.readiness.advance(now, self.holds_lock(), &mut self.actions);

        // The work comes before the request, so that an idle holder has had its chance to start by
        // the time that the release is considered.
        self.advance_work(now);
        self.advance_request(now);
        self.advance_replica(now);
        self.publish_warnings(now);
        self.publish_failure(now);
        if self.is_connected {
            self.fencing_memory.publish(&mut self.actions);
        }

        self.assert_invariants();
        std::mem::take(&mut self.actions)
    }

    fn on_replica_input(&mut self, now: Instant, input: Input) {
        let standing = self.standing();
        match (&mut self.replica, input) {
            (Some(replica), Input::Copy(input)) => replica.handle(now, &input, standing),
            (Some(Replica::Drbd(drbd)), Input::Drbd(input)) => drbd.handle(now, input, standing),
            (Some(Replica::Postgresql(database)), Input::Postgresql(input)) => {
                database.handle(now, input);
            }
            _ => {}
        }
    }

    fn advance_replica(&mut self, now: Instant) {
        let standing = self.standing();
        if let Some(replica) = &mut self.replica {
            self.actions.extend(replica.advance(now, standing));
        }
    }

    /// What the state machine of the copy needs to know about the service.
    fn standing(&self) -> ServiceStanding {
        ServiceStanding {
            is_connected: self.is_connected,
            is_assigned: self.assignment.plan().is_some(),
            holds_lock: self.holds_lock(),
            has_started: self.is_responsible(),
            is_active: self.is_active(),
            is_stop_urgent: matches!(self.phase, Phase::Demoting(_))
                && (self.failure.is_some() || !self.holds_lock()),
            is_in_maintenance: self.maintenance.covers_service(),
            tolerance: self.limits.tolerance,
        }
    }

    /// Probes the disks again, because what is known about them may be too old for a start.
    fn probe_before_start(&mut self) {
        self.storage.probe_now();
        if let Some(replica) = &mut self.replica {
            replica.read_before_start();
        }
    }

    /// Checks that the state of the request fits the phase of the work. An input can make them
    /// disagree, and it is the job of [`Self::advance`] to reconcile them.
    fn assert_invariants(&self) {
        match self.phase {
            Phase::Idle => {
                debug_assert!(self.addresses.is_none(), "an idle service has addresses");
                debug_assert!(!self.is_responsible(), "an idle service may have running units");
                let is_settled = self.failure.is_none() || self.holds_lock();
                debug_assert!(is_settled, "a failure has not led to a back-off");
            }
            Phase::Active(_) => {
                let is_held = matches!(self.request, RequestState::Held { .. });
                debug_assert!(is_held, "the service is active without its lock");
                debug_assert_eq!(self.is_responsible(), self.work.unit.is_some());
            }
            Phase::Stopping(_) | Phase::Demoting(_) => {}
        }
        if self.addresses.is_some() {
            debug_assert!(self.holds_lock(), "the addresses have outlasted the lock");
        }
        if let RequestState::Waiting { offer, .. } = &self.request {
            debug_assert!(self.is_connected, "a request has outlasted its connection");
            let is_too_early = self.is_responsible() && offer.is_candidate();
            debug_assert!(!is_too_early, "the node is a candidate before its units have stopped");
        }
    }

    const fn holds_lock(&self) -> bool {
        matches!(self.request, RequestState::Held { .. } | RequestState::Revoked)
    }

    const fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Active(_))
    }

    /// Whether units that were started under the lock may still be running.
    pub const fn is_responsible(&self) -> bool {
        !matches!(self.responsibility, Responsibility::None)
    }

    fn log(&mut self, text: impl Into<String>) {
        self.actions.push(Action::Log(text.into()));
    }

    fn assign(&mut self, now: Instant, assignment: Assignment) {
        let old = self.assignment.enabled_plan();
        let new = assignment.enabled_plan();

        // All nodes learn at once that a service was added or enabled, and a free lock goes to the
        // first request. So each node gives the preferred ones a head start (KP-01).
        if let Some(plan) = new
            && old.is_none()
            && self.is_connected
        {
            self.request_from = now + times::head_start_over(plan.rank);
            // The holder of a service that is new here may still be running its former definition.
            self.is_giving_way = self.assignment.plan().is_some();
            // The unit may already be running on some node, which needs time to report that.
            if self.work.unit.is_some() {
                self.request_from += times::STRAY_REPORT_TIME;
            }
        }

        // An operator who changes the check, or stops and starts the service, may have repaired
        // the cause of the earlier failures.
        if old.map(|plan| &plan.check) != new.map(|plan| &plan.check) {
            self.back_off.reset();
            if let Phase::Active(health) = &mut self.phase {
                // A service that was failing must not count as running before a check has passed.
                health.checks.has_passed &= !health.checks.has_failed();
                health.checks.restart(&mut self.actions);
            }
        }

        // If the service is removed or redefined, a fencing that it has caused no longer matters.
        if self.assignment.plan().is_some() && matches!(assignment, Assignment::Unassigned) {
            self.fencing_memory.forget(&mut self.actions);
        }

        self.readiness.set_check(new.and_then(|plan| plan.ready.as_ref()), &mut self.actions);
        if let Some(plan) = assignment.plan() {
            self.limits = plan.limits;
            self.set_pair(plan);
        }
        self.assignment = assignment;
        self.update_disks();
    }

    fn set_pair(&mut self, plan: &Plan) {
        if let Some((replica, pair)) = self.replica.as_mut().zip(plan.pair.as_ref()) {
            replica.locks().set_pair(pair);
        }
    }

    /// The daemon forgets the request, and all that was published, when the connection ends.
    fn on_disconnect(&mut self) {
        self.is_connected = false;
        self.request = RequestState::None;
        self.warnings.clear();
        self.shown_pause = None;
        self.shown_log = None;
        self.interruption = None;
        self.successor = Successor::Unknown;
        self.fencing_memory.disconnect();
        if let Some(replica) = &mut self.replica {
            replica.locks().disconnect();
        }
    }

    fn on_grant(&mut self, now: Instant) {
        self.request = RequestState::Held { since: now };
        self.postpone_kill(now);
        // This node may have won as a *last resort*: its readiness check fails, but so does that of
        // every other node. The others need a moment to withdraw, and must not be mistaken for
        // successors until then (KP-22).
        self.successor = Successor::Unknown;
        self.storage.was_outage_shared = false;
        self.probe_before_start();
        self.maintenance.on_grant();
        self.readiness.on_grant(&mut self.actions);
    }

    fn on_peers(&mut self, now: Instant, peers: &Peers) {
        self.back_off.on_peers(now, peers);

        if self.is_giving_way && peers.holder.as_ref().is_some_and(|state| !state.is_ending()) {
            self.request_from = self.request_from.min(now);
        }

        // A node that is not ready may become a candidate as a last resort, but only after the
        // ready nodes have had time to make their requests.
        let is_holder = self.holds_lock() || peers.is_held_here;
        if !is_holder && now >= self.request_from + times::LAST_RESORT_DELAY {
            self.readiness.on_peers(peers);
        }

        let is_healthy = peers.holder == Some(HolderState::Running);
        self.fencing_memory.observe(now, is_healthy, &mut self.actions);
        self.track_successor(now, peers);
        self.consider_failover(now, peers);
    }

    fn on_check_result(&mut self, now: Instant, result: CheckResult) {
        let Phase::Active(health) = &mut self.phase else { return };
        let Some(check) = self.assignment.health_check() else { return };
        let had_failed = health.checks.has_failed();
        let tolerance = self.assignment.tolerance();
        let uptime = health.uptime(now);
        health.checks.on_result(now, result, check, tolerance, uptime, &mut self.actions);

        // A full or frozen file system may explain a new failure.
        if health.checks.has_failed() && !had_failed {
            self.storage.probe_now();
        }
    }

    fn on_readiness_result(&mut self, now: Instant, result: CheckResult) {
        let had_problem = self.readiness.problem().is_some();
        self.readiness.on_result(now, result, &mut self.actions);
        let has_problem = self.readiness.problem().is_some();

        // A full or frozen file system may explain a new failure.
        if !had_problem && has_problem && self.is_active() {
            self.storage.probe_now();
        }
        if had_problem && !has_problem {
            self.on_node_sound_again(now);
            if !self.holds_lock() {
                self.back_off.on_ready_again();
            }
        }
    }

    fn on_observation(&mut self, now: Instant, observation: Observation) {
        if let Phase::Active(health) = &mut self.phase
            && let Err(problem) = health.observe(now, &observation, &mut self.actions)
        {
            self.fail(problem.into(), Severity::Ended);
        }

        if let Phase::Active(health) = &self.phase {
            self.failed_unit = health.failed_unit(&observation);
        }

        let is_stopping = matches!(self.phase, Phase::Stopping(_));
        self.units.observe(observation, is_stopping);
        self.update_disks();

        if let Phase::Stopping(stop) = &mut self.phase
            && stop.observe(now, &self.units, &mut self.actions) == StopProgress::Complete
        {
            self.finish_stop();
        }
    }

    /// The problem that the readiness check has found, if it keeps the service from this node.
    fn readiness_obstacle(&self) -> Option<&Reason> {
        let is_obstacle = if !self.holds_lock() {
            // A standby that is not ready is a candidate only if no node is ready.
            !self.readiness.is_last_resort()
        } else if self.maintenance.is_hands_off() || !self.readiness.is_required() {
            // The holder carries on during a maintenance. Unless the service requires readiness, it
            // also does so until a node that is ready can take over (KP-22).
            false
        } else if self.is_active() {
            // Readiness is required, so the service stops even without a successor (KP-23). The
            // exception is a check that only says that the program is busy (KP-43).
            let failure = self.readiness.lasting_failure(self.assignment.tolerance());
            failure.is_some_and(|failure| !failure.kind.forbids_failover())
        } else {
            // Readiness is required, so a holder that is not ready must not start the service.
            true
        };
        if is_obstacle { self.readiness.problem() } else { None }
    }
}
