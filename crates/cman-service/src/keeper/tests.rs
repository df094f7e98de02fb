mod back_off;
mod health;
mod maintenance;
mod readiness;
mod remedy;
mod stop;
mod storage;

use super::{Action::*, *};
use crate::check_result::CheckFailure;
use crate::units::{Activity, Job, ServiceUnit, UnitState};
use cman_config::{ReadyCheck, ServiceAddress, ServiceCheck};

const CHECK_INTERVAL_MS: u64 = 2000;

struct Bench {
    service: Service,
    now: Instant,
}

fn work(has_address: bool, has_unit: bool, fencing: bool) -> Work {
    let address = ServiceAddress { ip: [10, 0, 0, 9].into(), prefix: None, interface: None };
    let (name, addresses) = ("db".to_owned(), Vec::from_iter(has_address.then_some(address)));
    let unit = has_unit.then(|| "db.service".to_owned());
    Work {
        name,
        addresses,
        address_last: false,
        address_source: false,
        steps: Vec::new(),
        unit,
        fencing,
        stop_time: STOP_TIME,
    }
}

fn plan() -> Plan {
    Plan { is_enabled: true, ..Plan::default() }
}

fn check() -> ServiceCheck {
    let interval = Duration::from_millis(CHECK_INTERVAL_MS);
    let command = Some("true".to_owned());
    ServiceCheck { command, port: None, interval, timeout: interval, grace: 5 * interval }
}

fn failed(text: &str) -> CheckResult {
    Err(CheckFailure::new(FailureKind::Unexplained, text))
}

fn ready(is_required: bool) -> ReadyCheck {
    let ServiceCheck { interval, timeout, .. } = check();
    ReadyCheck { command: "true".to_owned(), interval, timeout, is_required }
}

/// The actions when the table has shown this for a second.
fn peers(bench: &mut Bench, holder: Option<HolderState>, has_candidate: bool) -> Vec<Action> {
    let peers = Input::Peers(Peers {
        holder,
        has_candidate,
        has_untried_candidate: has_candidate,
        is_held_here: false,
    });
    let mut actions = [bench.on(peers.clone()), bench.after(1000), bench.on(peers)].concat();
    actions.retain(|action| !matches!(action, PutAddress | Announce | RunReadyCheck(_)));
    actions
}

/// All actions after an input, including those that only inform.
fn unfiltered(bench: &mut Bench, input: Input) -> Vec<Action> {
    bench.service.handle(bench.now, input);
    bench.service.advance(bench.now)
}

/// The table shows a candidate on another node, or none.
fn candidates(has_candidate: bool) -> Input {
    Input::Peers(Peers { has_candidate, has_untried_candidate: has_candidate, ..Peers::default() })
}

fn candidate() -> Action {
    Request { rank: 0, obstacle: None }
}

/// The request of a node that ranks behind the others, because the service has failed there.
fn unproven_candidate() -> Action {
    Request { rank: crate::reports::UNPROVEN_RANK, obstacle: None }
}

/// The request of a node that ranks last, because the service has not come up there.
fn tried_candidate() -> Action {
    Request { rank: crate::reports::UNPROVEN_RANK + crate::reports::TRIED_RANK, obstacle: None }
}

fn no_candidate(note: &str) -> Action {
    Request { rank: 0, obstacle: Some(note.to_owned()) }
}

fn down() -> UnitState {
    UnitState::default()
}

fn up() -> UnitState {
    UnitState { activity: Activity::Active, has_processes: true, ..down() }
}

fn groups() -> Vec<String> {
    vec!["/db.service".to_owned()]
}

fn unit() -> ServiceUnit {
    let (name, control_groups) = ("db.service".to_owned(), groups());
    ServiceUnit { name, control_groups, is_wanted: true, must_stay: true, ..ServiceUnit::default() }
}

fn observation(state: UnitState) -> Observation {
    Observation { units: vec![(unit(), state)], ..Observation::default() }
}

fn stop() -> Action {
    StopUnits(vec![unit().name])
}

impl Bench {
    fn new(work: Work) -> Self {
        Self { service: Service::new(work), now: Instant::ZERO + Duration::from_secs(1000) }
    }

    fn waiting(work: Work, plan: Plan) -> Self {
        let mut bench = Self::new(work);
        bench.service.handle(bench.now, Input::Planned(Some(plan)));
        bench.service.handle(bench.now, Input::Observed(observation(down())));
        assert_eq!(bench.on(Input::Connected), [candidate()]);
        bench
    }

    fn running(work: Work, plan: Plan) -> Self {
        let mut bench = Self::waiting(work, plan);
        bench.on(Input::Granted);
        if bench.service.work.unit.is_some() {
            bench.sees(up());
        }
        bench
    }

    /// The actions after an input, on a node whose disks answer each probe at once.
    fn on(&mut self, input: Input) -> Vec<Action> {
        let mut actions = Vec::new();
        for action in self.step(input) {
            if let ProbeDisk { disk: Disk { directory, .. }, .. } = action {
                let result = Ok(DiskState::default());
                actions.extend(self.step(Input::DiskProbed { directory, result }));
            } else {
                actions.push(action);
            }
        }
        actions
    }

    /// The actions after an input, without those that only inform or accompany each stop.
    fn step(&mut self, input: Input) -> Vec<Action> {
        self.service.handle(self.now, input);
        let mut actions = self.service.advance(self.now);
        actions.retain(|action| {
            let informs = matches!(
                action,
                Log(_) | ShowPause(_) | ShowLog(_) | ShowFencing(_) | ShowInterruption(_)
            );
            !informs
                && !matches!(
                    action,
                    Describe(_) | WithdrawPermits | StoreFencing(_) | StoreFailedStart(_)
                )
        });
        actions
    }

    fn state(&self) -> HolderState {
        self.service.reported.clone()
    }

    fn after(&mut self, ms: u64) -> Vec<Action> {
        self.now += Duration::from_millis(ms);
        self.on(Input::Holds)
    }

    fn sees(&mut self, state: UnitState) -> Vec<Action> {
        self.on(Input::Observed(observation(state)))
    }

    /// The actions when the next run of the readiness check has ended.
    fn is_found_ready(&mut self, is_ready: bool) -> Vec<Action> {
        self.after(CHECK_INTERVAL_MS);
        let result = if is_ready { Ok(()) } else { failed("status 1") };
        let mut actions = self.on(Input::ReadyChecked(result));
        actions.retain(|action| *action != Announce);
        actions
    }

    /// The milliseconds within the next `ms` at which this action is taken.
    fn times_of(&mut self, action: &Action, ms: u64) -> Vec<u64> {
        (1..=ms / 100).filter(|_| self.after(100).contains(action)).map(|n| n * 100).collect()
    }
}

/// KP-04
#[test]
fn the_address_comes_first_and_goes_last_and_the_release_follows() {
    let mut bench = Bench::waiting(work(true, true, true), plan());
    assert_eq!(bench.on(Input::Granted), [PutAddress, Announce, StartUnits]);
    assert_eq!((bench.sees(up()), bench.state()), (vec![], HolderState::Starting));
    assert_eq!(bench.on(Input::Revoked), [stop()]);
    assert_eq!(bench.times_of(&PutAddress, 1000), [500, 1000]);
    assert_eq!(bench.sees(down()), [RemoveAddress, ForgetUnits, Release, candidate()]);
}

/// KP-04
#[test]
fn a_loss_removes_the_address_at_once_and_is_final() {
    for loss in [Input::Lost, Input::Disconnected] {
        let mut bench = Bench::running(work(true, true, true), plan());
        assert_eq!(bench.on(loss), [RemoveAddress, stop()]);
        assert_eq!(bench.on(Input::Connected), []);
        assert!((0..100).all(|_| bench.after(100).is_empty()));
        assert_eq!(bench.sees(down()).last(), Some(&candidate()));
    }
    let mut bench = Bench::running(work(true, false, false), plan());
    assert_eq!(bench.on(Input::Lost), [RemoveAddress, Release, candidate()]);
}

/// KP-04
#[test]
fn a_grant_that_is_lost_on_arrival_starts_nothing() {
    let mut bench = Bench::waiting(work(true, true, true), plan());
    bench.service.handle(bench.now, Input::Granted);
    assert_eq!(bench.on(Input::Lost), [Release, candidate()]);
}

/// KP-20
#[test]
fn a_late_address_comes_before_the_check_and_never_after_a_failed_start() {
    let work = Work { address_last: true, ..work(true, true, true) };
    let mut bench = Bench::waiting(work, Plan { check: Some(check()), ..plan() });
    assert_eq!(bench.on(Input::Granted), [StartUnits]);
    assert_eq!(bench.sees(UnitState { job: Some(Job::Other), ..down() }), []);
    assert_eq!(bench.sees(up()), [PutAddress, Announce, RunCheck(check())]);
    assert_eq!(bench.on(Input::Restart), [CancelCheck, RemoveAddress, stop()]);
    assert_eq!(bench.sees(down()), [ForgetUnits, StartUnits]);
    assert_eq!(bench.sees(down()), [stop()]);
}

/// KP-40
#[test]
fn a_service_with_ipsrcaddr_runs_with_a_warning() {
    let agent = cman_config::Step::Agent(cman_config::Agent::new("IPsrcaddr", Vec::new()));
    let mut bench = Bench::new(Work { steps: vec![agent], ..work(false, true, true) });
    bench.on(Input::Planned(Some(plan())));
    bench.sees(down());
    let names_option = |action: &Action| match action {
        Warn(warnings) => warnings.concat().contains("--address-source"),
        _ => false,
    };
    assert!(bench.on(Input::Connected).iter().any(names_option));
    assert!(bench.on(Input::Granted).contains(&StartUnits));
}

/// KP-02, KP-03
#[test]
fn an_address_is_renewed_and_announced_again_after_a_merge() {
    let mut bench = Bench::running(work(true, false, false), plan());
    assert_eq!(bench.times_of(&Announce, 5000), [100, 200, 1000, 2500]);
    assert_eq!(bench.times_of(&PutAddress, 1500), [500, 1000, 1500]);
    assert_eq!(bench.on(Input::Merged), [PutAddress, Announce]);
    assert_eq!(bench.times_of(&Announce, 5000), [100, 200, 1000, 2500]);
}

/// KP-27
#[test]
fn the_last_node_restarts_at_once_and_backs_off_only_after_a_second_crash() {
    let mut bench = Bench::waiting(work(false, true, true), plan());
    bench.on(Input::Granted);
    let mut crash_after = |run_ms| {
        bench.sees(up());
        bench.after(run_ms);
        assert_eq!(bench.sees(down()), [stop()]);
        [bench.sees(down()), bench.on(candidates(false))].concat()
    };
    assert_eq!(crash_after(1000), [ForgetUnits, StartUnits]);
    assert_eq!(crash_after(300_000), [ForgetUnits, StartUnits]);
    let note = "db.service is not active";
    assert_eq!(crash_after(1000), [ForgetUnits, Release, no_candidate(note)]);
}

/// KP-08
#[test]
fn a_service_does_not_fail_back_to_a_node_on_which_it_did_not_start() {
    let mut bench = Bench::waiting(work(false, true, true), Plan { failback: true, ..plan() });
    bench.on(Input::Granted);
    bench.sees(UnitState { activity: Activity::Failed, ..down() });
    bench.sees(down());
    assert_eq!(bench.times_of(&Failback, 600_000), [0; 0]);
    bench.on(Input::Retry);
    assert_eq!(bench.times_of(&Failback, 61_000).len(), 1);
}

#[test]
fn a_stop_cancels_the_check_and_the_start() {
    let mut bench =
        Bench::running(work(false, true, true), Plan { check: Some(check()), ..plan() });
    assert_eq!(bench.on(Input::Revoked), [CancelCheck, stop()]);
    bench.sees(down());
    bench.on(Input::Granted);
    assert_eq!(bench.on(Input::Lost), [stop()]);
    assert_eq!(bench.on(Input::Failed("refused".to_owned())), []);
    assert_eq!(bench.sees(down()), [ForgetUnits, Release, candidate()]);
}

/// KP-01
#[test]
fn a_node_starts_when_it_knows_its_unit_and_gives_better_nodes_a_head_start() {
    let mut bench = Bench::new(work(false, true, true));
    bench.on(Input::Planned(Some(plan())));
    assert_eq!(bench.on(Input::Connected), [candidate()]);
    assert_eq!((bench.on(Input::Granted), bench.after(60_000)), (vec![], vec![]));
    let missing = Observation { obstacle: Some("missing".to_owned()), ..observation(down()) };
    assert_eq!(bench.on(Input::Observed(missing)), [Release, no_candidate("missing")]);
    assert_eq!(bench.sees(down()), [Release, candidate()]);
    assert_eq!(bench.on(Input::Planned(Some(Plan { is_enabled: false, ..plan() }))), [Release]);
    assert_eq!(bench.on(Input::Planned(Some(Plan { rank: 2, ..plan() }))), []);
    let request = Request { rank: 2, obstacle: None };
    assert_eq!(bench.times_of(&request, 3000), [2000]);
}

/// KP-08
#[test]
fn failback_needs_a_minute_as_a_candidate_in_the_cluster() {
    let mut bench = Bench::waiting(work(true, false, false), Plan { failback: true, ..plan() });
    bench.after(50_000);
    bench.on(Input::Merged);
    assert_eq!(bench.times_of(&Failback, 130_000), [60_000, 120_000]);
    let mut bench = Bench::waiting(work(true, false, false), plan());
    assert_eq!(bench.times_of(&Failback, 130_000), [0; 0]);
}

/// KP-10
#[test]
fn a_holder_that_finds_its_unit_running_stops_it_before_the_start() {
    let mut bench = Bench::new(work(false, true, true));
    bench.on(Input::Planned(Some(plan())));
    bench.on(Input::Connected);
    bench.on(Input::Granted);
    assert_eq!(bench.sees(up()), [stop()]);
    assert_eq!(bench.sees(down()), [StartUnits]);
}

/// KP-11
#[test]
fn the_configuration_stops_a_holder_only_if_it_must() {
    let mut bench = Bench::running(work(false, true, true), plan());
    assert_eq!(bench.on(Input::Planned(Some(Plan { rank: 3, failback: true, ..plan() }))), []);
    let drained = Plan { obstacle: Some("drained"), ..plan() };
    assert_eq!(bench.on(Input::Planned(Some(drained))), [stop()]);
    assert_eq!(bench.sees(down()), [ForgetUnits, Release, no_candidate("drained")]);

    let mut bench = Bench::running(work(false, true, true), plan());
    assert_eq!((bench.on(Input::Planned(None)), bench.service.has_ended()), (vec![stop()], false));
    assert_eq!(bench.sees(down()), [ForgetUnits, Release]);
    assert!(bench.service.has_ended());
}

/// KP-18
#[test]
fn a_restart_keeps_the_lock_and_starts_nothing_without_it() {
    let mut bench = Bench::running(work(false, true, true), plan());
    assert_eq!(bench.on(Input::Restart), [stop()]);
    assert_eq!(bench.sees(down()), [ForgetUnits, StartUnits]);
    bench.sees(up());
    bench.on(Input::Restart);
    bench.on(Input::Lost);
    assert_eq!(bench.sees(down()), [ForgetUnits, Release, candidate()]);
    assert_eq!(bench.on(Input::Restart), []);
}
