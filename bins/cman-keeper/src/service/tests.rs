use super::{Action::*, *};
use cman_config::ServiceCheck;

const CHECK_INTERVAL_MS: u64 = 2000;

struct Bench {
    service: Service,
    now: Instant,
}

fn work(has_address: bool, has_unit: bool, fencing: bool) -> Work {
    let address = has_address.then(|| [10, 0, 0, 9].into());
    let unit = has_unit.then(|| "db.service".to_owned());
    Work { name: "db".to_owned(), address, interface: None, unit, fencing }
}

fn plan() -> Plan {
    Plan { is_enabled: true, rank: 0, obstacle: None, check: None, failback: false }
}

fn check() -> ServiceCheck {
    let interval = Duration::from_millis(CHECK_INTERVAL_MS);
    ServiceCheck { command: "true".to_owned(), interval, timeout: interval }
}

fn candidate() -> Action {
    Request { rank: 0, is_candidate: true, note: STARTING.to_owned() }
}

fn no_candidate(note: &str) -> Action {
    Request { rank: 0, is_candidate: false, note: note.to_owned() }
}

fn down() -> UnitState {
    UnitState::Down("db.service has failed".to_owned())
}

impl Bench {
    fn new(work: Work) -> Self {
        Self { service: Service::new(work), now: Instant::ZERO + Duration::from_secs(1000) }
    }

    fn waiting(work: Work, plan: Plan) -> Self {
        let mut bench = Self::new(work);
        bench.service.handle(bench.now, Input::Planned(Some(plan)));
        bench.service.handle(bench.now, Input::Unit { state: down(), at: bench.now });
        assert_eq!(bench.on(Input::Connected), [candidate()]);
        bench
    }

    fn running(work: Work, plan: Plan) -> Self {
        let mut bench = Self::waiting(work, plan);
        bench.on(Input::Granted);
        bench.on(Input::Started(Ok(())));
        bench
    }

    /// The actions after an input, without those that only inform.
    fn on(&mut self, input: Input) -> Vec<Action> {
        self.service.handle(self.now, input);
        let mut actions = self.service.advance(self.now);
        actions.retain(|action| !matches!(action, Log(_) | Describe(_)));
        actions
    }

    fn after(&mut self, ms: u64) -> Vec<Action> {
        self.now += Duration::from_millis(ms);
        self.on(Input::Holds)
    }

    fn sees(&mut self, state: UnitState) -> Vec<Action> {
        self.on(Input::Unit { state, at: self.now })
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
    assert_eq!(bench.on(Input::Granted), [PutAddress, StartUnit, Announce]);
    assert_eq!(bench.service.note, STARTING);
    assert_eq!((bench.on(Input::Started(Ok(()))), bench.service.note.as_str()), (vec![], ""));
    assert_eq!(bench.on(Input::Revoked), [StopUnit]);
    assert_eq!(bench.times_of(&PutAddress, 1000), [500, 1000]);
    assert_eq!(bench.on(Input::Stopped(Ok(()))), [RemoveAddress, ForgetUnit, Release, candidate()]);
}

/// KP-04
#[test]
fn a_loss_removes_the_address_at_once_and_is_final() {
    for loss in [Input::Lost, Input::Disconnected] {
        let mut bench = Bench::running(work(true, true, true), plan());
        assert_eq!(bench.on(loss), [RemoveAddress, StopUnit]);
        assert_eq!(bench.on(Input::Connected), []);
        assert!((0..100).all(|_| bench.after(100).is_empty()));
        assert_eq!(bench.on(Input::Stopped(Ok(()))).last(), Some(&candidate()));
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

/// KP-02, KP-03
#[test]
fn an_address_is_renewed_and_announced_again_after_a_merge() {
    let mut bench = Bench::running(work(true, false, false), plan());
    assert_eq!(bench.times_of(&Announce, 5000), [100, 200, 1000, 2500]);
    assert_eq!(bench.times_of(&PutAddress, 1500), [500, 1000, 1500]);
    assert_eq!(bench.on(Input::Merged), [Announce]);
    assert_eq!(bench.times_of(&Announce, 5000), [100, 200, 1000, 2500]);
}

/// KP-05
#[test]
fn only_a_unit_without_fencing_and_without_its_lock_is_killed() {
    let mut bench = Bench::running(work(false, true, false), plan());
    assert_eq!(bench.on(Input::Revoked), [StopUnit]);
    assert_eq!(bench.times_of(&KillUnit, 60_000), [0; 0]);
    assert_eq!(bench.on(Input::Lost), []);
    assert_eq!(bench.times_of(&KillUnit, 1900), [1000, 1300, 1600, 1900]);
    assert_eq!(bench.on(Input::Stopped(Ok(()))), [ForgetUnit, Release, candidate()]);
}

/// KP-06
#[test]
fn a_failed_stop_keeps_the_lock_and_with_fencing_ends_the_membership() {
    for fencing in [true, false] {
        let mut bench = Bench::running(work(false, true, fencing), plan());
        bench.on(Input::Revoked);
        let failed = || Input::Stopped(Err("busy".to_owned()));
        assert_eq!(bench.on(failed()), Vec::from_iter(fencing.then_some(EndMembership)));
        assert_eq!(bench.service.note, "cannot stop: busy");
        assert_eq!((bench.after(4900), bench.after(100)), (vec![], vec![StopUnit]));
        assert_eq!(bench.on(Input::Stopped(Ok(()))), [ForgetUnit, Release, candidate()]);
    }
}

/// KP-07
#[test]
fn a_node_stands_back_for_twice_as_long_after_each_failure() {
    let mut bench = Bench::waiting(work(false, true, true), plan());
    let mut fail_after = |run_ms, pause: u64| {
        bench.on(Input::Granted);
        bench.on(Input::Started(Ok(())));
        bench.after(run_ms);
        assert_eq!(bench.sees(down()), [StopUnit]);
        let note = format!("db.service has failed (the node stands back for {pause} s)");
        assert_eq!(bench.on(Input::Stopped(Ok(()))), [ForgetUnit, Release, no_candidate(&note)]);
        assert_eq!(bench.after(pause * 1000 - 1), []);
        assert_eq!(bench.after(1), [Release, candidate()]);
    };
    for pause in [10, 20, 40, 80, 160, 300, 300] {
        fail_after(1000, pause);
    }
    fail_after(300_000, 10);
}

/// KP-07
#[test]
fn three_failed_checks_in_a_row_end_a_service() {
    let mut bench =
        Bench::running(work(false, true, true), Plan { check: Some(check()), ..plan() });
    let failed = || Input::Checked(Err("status 1".to_owned()));
    for result in [failed(), failed(), Input::Checked(Ok(())), failed(), failed()] {
        let has_passed = bench.service.note.is_empty() || result == Input::Checked(Ok(()));
        assert_eq!(bench.on(result), []);
        assert_eq!(bench.service.note.is_empty(), has_passed);
        assert_eq!(bench.after(CHECK_INTERVAL_MS), [RunCheck(check())]);
    }
    assert_eq!(bench.on(failed()), [StopUnit]);
    assert_eq!(bench.service.note, "stopping: the check failed 3 times: status 1");
}

#[test]
fn a_stop_cancels_the_check_and_the_start() {
    let mut bench =
        Bench::running(work(false, true, true), Plan { check: Some(check()), ..plan() });
    assert_eq!(bench.on(Input::Revoked), [CancelCheck, StopUnit]);
    bench.on(Input::Stopped(Ok(())));
    bench.on(Input::Granted);
    assert_eq!(bench.on(Input::Lost), [StopUnit]);
    assert_eq!(bench.on(Input::Started(Err("cancelled".to_owned()))), []);
    assert_eq!(bench.on(Input::Stopped(Ok(()))), [ForgetUnit, Release, candidate()]);
}

/// KP-07
#[test]
fn no_carrier_is_a_failed_check_of_the_holder_and_an_obstacle_of_the_others() {
    let no_carrier = || Input::Network(Some("no carrier".to_owned()));
    let mut bench = Bench::waiting(work(true, false, false), plan());
    assert_eq!(bench.on(no_carrier()), [Release, no_candidate("no carrier")]);
    assert_eq!(bench.on(Input::Network(None)), [Release, candidate()]);
    bench.on(Input::Granted);
    for input in [no_carrier(), no_carrier(), Input::Network(None), no_carrier(), no_carrier()] {
        assert_eq!(bench.on(input), []);
    }
    assert_eq!(bench.on(no_carrier()), [RemoveAddress, Release, no_candidate("no carrier")]);
}

#[test]
fn an_observation_from_before_the_start_ends_nothing() {
    let mut bench = Bench::running(work(false, true, true), plan());
    let at = bench.now.before(Duration::from_millis(1));
    assert_eq!(bench.on(Input::Unit { state: down(), at }), []);
}

/// KP-01
#[test]
fn a_node_starts_when_it_knows_its_unit_and_gives_better_nodes_a_head_start() {
    let mut bench = Bench::new(work(false, true, true));
    bench.on(Input::Planned(Some(plan())));
    assert_eq!(bench.on(Input::Connected), [candidate()]);
    assert_eq!((bench.on(Input::Granted), bench.after(60_000)), (vec![], vec![]));
    let missing = UnitState::Unusable("missing".to_owned());
    assert_eq!(bench.sees(missing), [Release, no_candidate("missing")]);
    assert_eq!(bench.sees(down()), [Release, candidate()]);
    assert_eq!(bench.on(Input::Planned(Some(Plan { is_enabled: false, ..plan() }))), [Release]);
    assert_eq!(bench.on(Input::Planned(Some(Plan { rank: 2, ..plan() }))), []);
    let request = Request { rank: 2, is_candidate: true, note: STARTING.to_owned() };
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

/// KP-09
#[test]
fn what_a_former_keeper_left_is_stopped_before_the_sweep() {
    let mut bench = Bench::new(work(false, true, false));
    bench.service = Service::left_over(work(false, true, false), bench.now);
    assert_eq!(bench.on(Input::Connected), [StopUnit]);
    assert_eq!(bench.times_of(&KillUnit, 1000), [1000]);
    assert!(bench.service.is_left_over());
    assert_eq!(bench.on(Input::Stopped(Ok(()))), [ForgetUnit]);
    assert!(bench.service.has_ended() && !bench.service.is_left_over());
}

/// KP-10
#[test]
fn a_unit_that_runs_without_the_lock_is_stopped_and_fences_no_node() {
    let mut bench = Bench::waiting(work(false, true, true), plan());
    assert_eq!(bench.sees(UnitState::Up), [StopUnit, Release, Occupy(STRAY.to_owned())]);
    let stuck = bench.on(Input::Stopped(Err("busy".to_owned())));
    assert_eq!(stuck, [Release, Occupy("cannot stop: busy".to_owned())]);
    assert_eq!(bench.after(5000), [StopUnit]);
    assert_eq!(bench.on(Input::Stopped(Ok(()))), [Release, candidate()]);
}

/// KP-10
#[test]
fn a_holder_that_finds_its_unit_running_stops_it_before_the_start() {
    let mut bench = Bench::new(work(false, true, true));
    bench.on(Input::Planned(Some(plan())));
    bench.on(Input::Connected);
    bench.on(Input::Granted);
    assert_eq!(bench.sees(UnitState::Up), [StopUnit]);
    assert_eq!(bench.on(Input::Stopped(Ok(()))), [StartUnit]);
}

/// KP-11
#[test]
fn the_configuration_stops_a_holder_only_if_it_must() {
    let mut bench = Bench::running(work(false, true, true), plan());
    assert_eq!(bench.on(Input::Planned(Some(Plan { rank: 3, failback: true, ..plan() }))), []);
    let drained = Plan { obstacle: Some("drained"), ..plan() };
    assert_eq!(bench.on(Input::Planned(Some(drained))), [StopUnit]);
    assert_eq!(bench.on(Input::Stopped(Ok(()))), [ForgetUnit, Release, no_candidate("drained")]);

    let mut bench = Bench::running(work(false, true, true), plan());
    assert_eq!(
        (bench.on(Input::Planned(None)), bench.service.has_ended()),
        (vec![StopUnit], false)
    );
    assert_eq!(bench.on(Input::Stopped(Ok(()))), [ForgetUnit, Release]);
    assert!(bench.service.has_ended());
}
