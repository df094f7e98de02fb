//! Tests of the state machine that runs one service on one node, and the [`Bench`] that drives it.
//!
//! A test feeds the service with inputs, and compares the actions that it returns. The service runs
//! only while its node holds a cluster-wide lock. `Input::Granted` gives it that lock, `Revoked`
//! asks for a handover, and `Lost` means that the lock is gone. A node is a *candidate* if its
//! request can win the lock. To change a waiting request, the node releases it and makes a new one.
//!
//! This file tests the lock and the order of starting and stopping. The submodules test the rest.
//! In the expected actions, `ForgetUnits` shows that a stop is complete. A *failback* is the return
//! of a service to a more preferred node. After a failure, a node *backs off*: it is no candidate
//! for a while.

mod back_off;
mod health;
mod maintenance;
mod readiness;
mod remedy;
mod stop;
mod storage;

use super::{Action::*, *};
use crate::check_result::{CheckFailure, FailureKind};
use crate::units::{Activity, Job, ServiceUnit, UnitState};
use cman_config::{ReadyCheck, ServiceAddress, ServiceCheck};
use cman_reports::{Candidacy, ServiceReport};

const CHECK_INTERVAL_MS: u64 = 2000;

/// The result of [`Bench::times_of`] for an action that is not taken.
const NEVER: [u64; 0] = [];

/// A service with the address 10.0.0.9 and the unit `db.service`, which uses fencing.
fn address_and_unit() -> Work {
    let address = ServiceAddress { ip: [10, 0, 0, 9].into(), prefix: None, interface: None };
    Work {
        name: "db".to_owned(),
        addresses: vec![address],
        address_last: false,
        address_source: false,
        steps: Vec::new(),
        unit: Some("db.service".to_owned()),
        fencing: true,
        stop_time: STOP_TIME,
    }
}

fn address_only() -> Work {
    Work { unit: None, fencing: false, ..address_and_unit() }
}

fn fenced_unit() -> Work {
    Work { addresses: Vec::new(), ..address_and_unit() }
}

fn unfenced_unit() -> Work {
    Work { fencing: false, ..fenced_unit() }
}

/// The settings of an enabled service without checks, on its most preferred node.
fn default_plan() -> Plan {
    Plan { is_enabled: true, ..Plan::default() }
}

/// A health check that runs every 2 s, and whose failures are ignored for 10 s after a start.
fn health_check() -> ServiceCheck {
    let interval = Duration::from_millis(CHECK_INTERVAL_MS);
    let command = Some("true".to_owned());
    ServiceCheck { command, port: None, interval, timeout: interval, grace: 5 * interval }
}

fn failed(text: &str) -> CheckResult {
    Err(CheckFailure::new(FailureKind::Unexplained, text))
}

/// What happens to a service if the readiness check fails on all nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfNoneReady {
    Stay,
    Stop,
}

fn ready_check(if_none_ready: IfNoneReady) -> ReadyCheck {
    let ServiceCheck { interval, timeout, .. } = health_check();
    let is_required = if_none_ready == IfNoneReady::Stop;
    ReadyCheck { command: "true".to_owned(), interval, timeout, is_required }
}

/// Whether another node is a candidate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standby {
    Available,
    /// It is a candidate, but the service has failed to come up there.
    AlreadyTried,
    Missing,
}

/// What the other nodes report while the service has no holder.
fn peers(standby: Standby) -> Peers {
    Peers {
        has_candidate: standby != Standby::Missing,
        has_untried_candidate: standby == Standby::Available,
        ..Peers::default()
    }
}

fn standby_is(standby: Standby) -> Input {
    Input::Peers(peers(standby))
}

/// The request of the most preferred node, with this report.
fn request_with(report: ServiceReport) -> Action {
    Request(Offer { preference: 0, report })
}

/// The request of a node that can win the lock.
fn candidate() -> Action {
    request_with(ServiceReport::Candidate(Candidacy::default()))
}

/// The request of a node that ranks behind the others, because the service has failed there.
fn unproven_candidate() -> Action {
    request_with(ServiceReport::Candidate(Candidacy { is_unproven: true, ..Candidacy::default() }))
}

/// The request of a node that ranks last, because the service has not come up there.
fn tried_candidate(failed_start: Option<&str>) -> Action {
    request_with(ServiceReport::Candidate(Candidacy {
        failed_start: failed_start.map(Reason::from),
        is_unproven: true,
        has_tried: true,
        is_last_resort: false,
    }))
}

/// The request of a node that cannot win the lock, for this reason.
fn no_candidate(reason: impl Into<Reason>) -> Action {
    request_with(ServiceReport::Obstacle(reason.into()))
}

/// The request of a node that keeps all nodes from getting the lock until this stop is complete.
fn occupying(stop: HolderState) -> Action {
    request_with(ServiceReport::Occupied(stop))
}

fn inactive() -> UnitState {
    UnitState::default()
}

fn active() -> UnitState {
    UnitState { activity: Activity::Active, has_processes: true, ..inactive() }
}

fn control_groups() -> Vec<String> {
    vec!["/db.service".to_owned()]
}

fn unit() -> ServiceUnit {
    ServiceUnit {
        name: "db.service".to_owned(),
        control_groups: control_groups(),
        is_wanted: true,
        must_stay: true,
        ..ServiceUnit::default()
    }
}

fn observation(state: UnitState) -> Observation {
    Observation { units: vec![(unit(), state)], ..Observation::default() }
}

/// The input that reports the state of a unit with a special definition.
fn unit_observed(unit: &ServiceUnit, state: UnitState) -> Input {
    Input::Observed(Observation { units: vec![(unit.clone(), state)], ..Observation::default() })
}

fn stop_unit() -> Action {
    StopUnits(vec![unit().name])
}

/// A service with a simulated clock. Most methods return the actions that the service takes.
struct Bench {
    service: Service,
    now: Instant,
}

impl Bench {
    /// A node that is not connected to its daemon, and has no configuration yet.
    fn new(work: Work) -> Self {
        Self { service: Service::new(work), now: Instant::ZERO + Duration::from_secs(1000) }
    }

    /// A node that is waiting for the lock.
    fn standby(work: Work, plan: Plan) -> Self {
        let mut bench = Self::new(work);
        bench.service.handle(bench.now, Input::Planned(Some(plan)));
        bench.service.handle(bench.now, Input::Observed(observation(inactive())));
        assert_eq!(bench.send(Input::Connected), [candidate()]);
        bench
    }

    /// A node that has just got the lock, and whose unit has just become active.
    fn holder(work: Work, plan: Plan) -> Self {
        let mut bench = Self::standby(work, plan);
        bench.send(Input::Granted);
        if bench.service.work.unit.is_some() {
            bench.unit_is(active());
        }
        bench
    }

    /// Sends an input, and returns all actions.
    fn send_unfiltered(&mut self, input: Input) -> Vec<Action> {
        self.service.handle(self.now, input);
        self.service.advance(self.now)
    }

    /// Sends an input, and leaves out the actions that most tests ignore: those that log, store, or
    /// publish the state or the details of a failure, and `WithdrawPermits`, which accompanies each
    /// stop. The caller has to answer probes of disks.
    fn send_leaving_probes(&mut self, input: Input) -> Vec<Action> {
        let mut actions = self.send_unfiltered(input);
        actions.retain(|action| {
            let publishes = matches!(
                action,
                Describe(_) | ShowPause(_) | ShowLog(_) | ShowFencing(_) | ShowInterruption(_)
            );
            let stores = matches!(action, StoreFencing(_) | StoreFailedStart(_));
            !publishes && !stores && !matches!(action, Log(_) | WithdrawPermits)
        });
        actions
    }

    /// Like [`Self::send_leaving_probes`], but each probe of a disk succeeds at once.
    fn send(&mut self, input: Input) -> Vec<Action> {
        let mut actions = Vec::new();
        for action in self.send_leaving_probes(input) {
            if let ProbeDisk { disk: Disk { directory, .. }, .. } = action {
                let result = Ok(DiskState::default());
                actions.extend(self.send_leaving_probes(Input::DiskProbed { directory, result }));
            } else {
                actions.push(action);
            }
        }
        actions
    }

    /// The state that the service has last reported.
    fn state(&self) -> HolderState {
        self.service.reported.clone()
    }

    /// Lets time pass. If the node holds the lock, `Input::Holds` confirms that it still does.
    fn wait_ms(&mut self, ms: u64) -> Vec<Action> {
        self.now += Duration::from_millis(ms);
        self.send(Input::Holds)
    }

    /// systemd reports this state of the unit.
    fn unit_is(&mut self, state: UnitState) -> Vec<Action> {
        self.send(Input::Observed(observation(state)))
    }

    /// For a second, which is long enough to be believed, the lock table shows this state of the
    /// holder, and this standby. Periodic actions are left out.
    fn watch_peers(&mut self, holder: Option<HolderState>, standby: Standby) -> Vec<Action> {
        let input = Input::Peers(Peers { holder, ..peers(standby) });
        let mut actions = [self.send(input.clone()), self.wait_ms(1000), self.send(input)].concat();
        actions.retain(|action| !matches!(action, PutAddress | Announce | RunReadyCheck(_)));
        actions
    }

    /// Waits for the next run of the readiness check, and returns the reaction to its result.
    fn finish_ready_check(&mut self, result: CheckResult) -> Vec<Action> {
        self.wait_ms(CHECK_INTERVAL_MS);
        let mut actions = self.send(Input::ReadyChecked(result));
        actions.retain(|action| *action != Announce);
        actions
    }

    fn pass_ready_check(&mut self) -> Vec<Action> {
        self.finish_ready_check(Ok(()))
    }

    fn fail_ready_check(&mut self) -> Vec<Action> {
        self.finish_ready_check(failed("status 1"))
    }

    /// Lets `ms` pass, and returns after how many milliseconds this action was taken, each time.
    fn times_of(&mut self, action: &Action, ms: u64) -> Vec<u64> {
        const TICK_MS: u64 = 100;
        let mut times = Vec::new();
        for tick in 1..=ms / TICK_MS {
            if self.wait_ms(TICK_MS).contains(action) {
                times.push(tick * TICK_MS);
            }
        }
        times
    }
}

/// The unit can bind to the address, and the lock is released only when both are gone (KP-04).
#[test]
fn the_address_is_added_before_the_start_and_removed_after_the_stop() {
    let mut bench = Bench::standby(address_and_unit(), default_plan());

    assert_eq!(bench.send(Input::Granted), [PutAddress, Announce, StartUnits]);
    assert_eq!(bench.unit_is(active()), []);
    assert_eq!(bench.state(), HolderState::Starting);

    // The address is still renewed while the unit is stopping.
    assert_eq!(bench.send(Input::Revoked), [stop_unit()]);
    assert_eq!(bench.times_of(&PutAddress, 1000), [500, 1000]);
    assert_eq!(bench.unit_is(inactive()), [RemoveAddress, ForgetUnits, Release, candidate()]);
}

/// The next holder of the address does not wait for the unit to stop (KP-04).
#[test]
fn a_lost_lock_removes_the_address_at_once_and_stops_the_unit() {
    for loss in [Input::Lost, Input::Disconnected] {
        let mut bench = Bench::holder(address_and_unit(), default_plan());
        assert_eq!(bench.send(loss), [RemoveAddress, stop_unit()]);

        // Even with a connection, the node makes no new request before the unit has stopped.
        assert_eq!(bench.send(Input::Connected), []);
        // For 10 s, the unit does not stop.
        for _ in 0..100 {
            assert_eq!(bench.wait_ms(100), []);
        }
        assert_eq!(bench.unit_is(inactive()).last(), Some(&candidate()));
    }
}

/// There is no unit whose stop the release would have to wait for (KP-04).
#[test]
fn a_service_without_a_unit_releases_a_lost_lock_at_once() {
    let mut bench = Bench::holder(address_only(), default_plan());

    assert_eq!(bench.send(Input::Lost), [RemoveAddress, Release, candidate()]);
}

/// The lock no longer protects a start (KP-04).
#[test]
fn a_grant_that_is_lost_on_arrival_starts_nothing() {
    let mut bench = Bench::standby(address_and_unit(), default_plan());

    // The loss arrives before the service has acted on the grant.
    bench.service.handle(bench.now, Input::Granted);
    assert_eq!(bench.send(Input::Lost), [Release, candidate()]);
}

/// This setting reverses the usual order, in which the address comes first (KP-20).
#[test]
fn with_address_last_the_address_exists_only_while_the_unit_is_up() {
    let work = Work { address_last: true, ..address_and_unit() };
    let mut bench = Bench::standby(work, Plan { check: Some(health_check()), ..default_plan() });

    // The address is added once the unit is active, and before the first health check.
    assert_eq!(bench.send(Input::Granted), [StartUnits]);
    assert_eq!(bench.unit_is(UnitState { job: Some(Job::Other), ..inactive() }), []);
    assert_eq!(bench.unit_is(active()), [PutAddress, Announce, RunCheck(health_check())]);

    // It is removed before the unit stops.
    assert_eq!(bench.send(Input::Restart), [CancelCheck, RemoveAddress, stop_unit()]);

    // It is not added if the start fails.
    assert_eq!(bench.unit_is(inactive()), [ForgetUnits, StartUnits]);
    assert_eq!(bench.unit_is(inactive()), [stop_unit()]);
}

/// The OCF agent `IPsrcaddr` can destroy the node's routes, so the warning names the option that
/// replaces it (KP-40).
#[test]
fn a_service_with_ipsrcaddr_runs_with_a_warning() {
    let agent = cman_config::Step::Agent(cman_config::Agent::new("IPsrcaddr", Vec::new()));
    let mut bench = Bench::new(Work { steps: vec![agent], ..fenced_unit() });
    bench.send(Input::Planned(Some(default_plan())));
    bench.unit_is(inactive());

    let names_option = |action: &Action| match action {
        Warn(warnings) => warnings.concat().contains("--address-source"),
        _ => false,
    };
    assert!(bench.send(Input::Connected).iter().any(names_option));
    assert!(bench.send(Input::Granted).contains(&StartUnits));
}

/// The neighbours may have learnt of another holder while the network was split (KP-02, KP-03).
#[test]
fn an_address_is_renewed_and_announced_again_after_a_merge() {
    let mut bench = Bench::holder(address_only(), default_plan());
    // A new address is announced in a burst, and is renewed every 0.5 s.
    assert_eq!(bench.times_of(&Announce, 5000), [100, 200, 1000, 2500]);
    assert_eq!(bench.times_of(&PutAddress, 1500), [500, 1000, 1500]);

    assert_eq!(bench.send(Input::Merged), [PutAddress, Announce]);
    assert_eq!(bench.times_of(&Announce, 5000), [100, 200, 1000, 2500]);
}

/// No other node is a candidate, so a back-off would only prolong the outage (KP-27).
#[test]
fn the_last_node_restarts_at_once_and_backs_off_only_after_a_second_crash() {
    let mut bench = Bench::standby(fenced_unit(), default_plan());
    bench.send(Input::Granted);
    let mut crash_after = |run_ms| {
        bench.unit_is(active());
        bench.wait_ms(run_ms);
        assert_eq!(bench.unit_is(inactive()), [stop_unit()]);
        [bench.unit_is(inactive()), bench.send(standby_is(Standby::Missing))].concat()
    };

    assert_eq!(crash_after(1000), [ForgetUnits, StartUnits]);

    // After five minutes, the first crash is forgotten.
    assert_eq!(crash_after(300_000), [ForgetUnits, StartUnits]);

    // A further crash soon afterwards shows that a restart does not help.
    let note = "db.service is not active";
    assert_eq!(crash_after(1000), [ForgetUnits, Release, no_candidate(note)]);
}

/// Each attempt would be an outage, so the node waits until an operator asks for a retry (KP-08).
#[test]
fn a_service_does_not_fail_back_to_a_node_on_which_it_did_not_start() {
    let mut bench = Bench::standby(fenced_unit(), Plan { failback: true, ..default_plan() });
    bench.send(Input::Granted);
    // The start fails, and the unit is then stopped.
    bench.unit_is(UnitState { activity: Activity::Failed, ..inactive() });
    bench.unit_is(inactive());

    assert_eq!(bench.times_of(&Failback, 600_000), NEVER);

    bench.send(Input::Retry);
    // A failback is attempted once a minute.
    assert_eq!(bench.times_of(&Failback, 61_000).len(), 1);
}

#[test]
fn a_stop_cancels_the_check_and_ignores_a_late_failure_of_the_start() {
    let mut bench =
        Bench::holder(fenced_unit(), Plan { check: Some(health_check()), ..default_plan() });
    assert_eq!(bench.send(Input::Revoked), [CancelCheck, stop_unit()]);
    bench.unit_is(inactive());

    // The next start is interrupted. That it then fails causes no back-off.
    bench.send(Input::Granted);
    assert_eq!(bench.send(Input::Lost), [stop_unit()]);
    assert_eq!(bench.send(Input::Failed("refused".to_owned())), []);
    assert_eq!(bench.unit_is(inactive()), [ForgetUnits, Release, candidate()]);
}

/// A unit that is missing on this node must leave the service to another one (KP-01).
#[test]
fn a_holder_starts_nothing_before_it_knows_that_its_unit_exists() {
    let mut bench = Bench::new(fenced_unit());
    bench.send(Input::Planned(Some(default_plan())));
    assert_eq!(bench.send(Input::Connected), [candidate()]);

    // systemd has not reported the state of the unit yet.
    assert_eq!(bench.send(Input::Granted), []);
    assert_eq!(bench.wait_ms(60_000), []);

    // The unit does not exist, so the node gives the lock up until it does.
    let missing = Observation { obstacle: Some("missing".into()), ..observation(inactive()) };
    assert_eq!(bench.send(Input::Observed(missing)), [Release, no_candidate("missing")]);
    assert_eq!(bench.unit_is(inactive()), [Release, candidate()]);
}

/// A free lock goes to the first request. So the node waits 0.5 s for each of the two nodes that
/// rank before it, and 1 s more because the service has a unit (KP-01).
#[test]
fn a_newly_enabled_service_gives_better_nodes_a_head_start() {
    let mut bench = Bench::standby(fenced_unit(), default_plan());
    assert_eq!(
        bench.send(Input::Planned(Some(Plan { is_enabled: false, ..default_plan() }))),
        [Release]
    );

    assert_eq!(bench.send(Input::Planned(Some(Plan { rank: 2, ..default_plan() }))), []);
    let request =
        Request(Offer { preference: 2, report: ServiceReport::Candidate(Candidacy::default()) });
    assert_eq!(bench.times_of(&request, 3000), [2000]);
}

/// The minute begins anew when a node joins (KP-08).
#[test]
fn failback_needs_a_minute_as_a_candidate_in_the_cluster() {
    let mut bench = Bench::standby(address_only(), Plan { failback: true, ..default_plan() });
    bench.wait_ms(50_000);

    bench.send(Input::Merged);
    assert_eq!(bench.times_of(&Failback, 130_000), [60_000, 120_000]);
}

/// Each move is a short outage, so the operator has to ask for it (KP-08).
#[test]
fn there_is_no_failback_by_default() {
    let mut bench = Bench::standby(address_only(), default_plan());

    assert_eq!(bench.times_of(&Failback, 130_000), NEVER);
}

/// The unit was started without the lock, for example by hand (KP-10).
#[test]
fn a_holder_that_finds_its_unit_running_stops_it_before_the_start() {
    let mut bench = Bench::new(fenced_unit());
    bench.send(Input::Planned(Some(default_plan())));
    bench.send(Input::Connected);
    bench.send(Input::Granted);

    assert_eq!(bench.unit_is(active()), [stop_unit()]);
    assert_eq!(bench.unit_is(inactive()), [StartUnits]);
}

/// A change of the rank or of the failback setting does not interrupt the service (KP-11).
#[test]
fn a_new_plan_stops_a_holder_only_if_it_excludes_the_node() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());

    assert_eq!(
        bench.send(Input::Planned(Some(Plan { rank: 3, failback: true, ..default_plan() }))),
        []
    );

    let drained = Plan { obstacle: Some("drained".into()), ..default_plan() };
    assert_eq!(bench.send(Input::Planned(Some(drained))), [stop_unit()]);
    assert_eq!(bench.unit_is(inactive()), [ForgetUnits, Release, no_candidate("drained")]);
}

/// The caller drops a service that has ended, so nothing may be left of it by then (KP-11).
#[test]
fn a_removed_service_has_ended_only_when_its_unit_has_stopped() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());

    assert_eq!(bench.send(Input::Planned(None)), [stop_unit()]);
    assert!(!bench.service.has_ended());
    assert_eq!(bench.unit_is(inactive()), [ForgetUnits, Release]);
    assert!(bench.service.has_ended());
}

/// An operator's restart must not move the service (KP-18).
#[test]
fn a_restart_keeps_the_lock_and_starts_nothing_without_it() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());

    assert_eq!(bench.send(Input::Restart), [stop_unit()]);
    assert_eq!(bench.unit_is(inactive()), [ForgetUnits, StartUnits]);

    // The lock is lost during the second restart.
    bench.unit_is(active());
    bench.send(Input::Restart);
    bench.send(Input::Lost);
    assert_eq!(bench.unit_is(inactive()), [ForgetUnits, Release, candidate()]);
    assert_eq!(bench.send(Input::Restart), []);
}
