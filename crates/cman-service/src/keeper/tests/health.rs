use super::*;
use HolderState::{NotUp, Running, Starting, Unhealthy};

fn checked() -> Bench {
    Bench::running(work(false, true, true), Plan { check: Some(check()), ..plan() })
}

fn fail_checks(bench: &mut Bench, count: usize) {
    for _ in 0..count {
        assert_eq!(bench.on(Input::Checked(failed("status 1"))), []);
        assert_eq!(bench.after(CHECK_INTERVAL_MS), [RunCheck(check())]);
    }
}

fn pass_check(bench: &mut Bench) {
    bench.on(Input::Checked(Ok(())));
    bench.after(CHECK_INTERVAL_MS);
}

/// KP-07
#[test]
fn failed_checks_count_after_the_grace_time_or_the_first_pass() {
    let (mut bench, unhealthy) =
        (checked(), Unhealthy("the check failed 3 times in 4 s: status 1".into()));
    fail_checks(&mut bench, 7);
    assert_eq!(bench.state(), Starting);
    fail_checks(&mut bench, 1);
    assert_eq!(bench.state(), unhealthy);
    let mut bench = checked();
    for (failures, state) in [(3, unhealthy), (2, Running), (2, Running)] {
        pass_check(&mut bench);
        fail_checks(&mut bench, failures);
        assert_eq!(bench.state(), state);
    }
}

fn tolerant(plan: Plan) -> Plan {
    Plan { limits: TimeLimits { tolerance: Duration::from_secs(5), ..plan.limits }, ..plan }
}

/// KP-07, R-262
#[test]
fn checks_have_to_fail_for_longer_than_the_tolerance() {
    let plan = tolerant(Plan { check: Some(check()), ..plan() });
    let mut bench = Bench::running(work(false, true, true), plan);
    let unhealthy = Unhealthy("the check failed 4 times in 6 s: status 1".into());
    for (failures, state) in [(3, Running), (4, unhealthy), (3, Running)] {
        pass_check(&mut bench);
        fail_checks(&mut bench, failures);
        assert_eq!(bench.state(), state);
    }
}

/// KP-07, R-262
#[test]
fn a_carrier_has_to_be_missing_for_longer_than_the_tolerance() {
    let mut bench = Bench::running(work(true, false, false), tolerant(plan()));
    let no_carrier = || Input::Network(Some("no carrier".to_owned()));
    for _ in 0..=10 {
        bench.on(no_carrier());
        assert_eq!(bench.state(), Running);
        bench.after(500);
    }
    bench.on(no_carrier());
    assert_eq!(bench.state(), Unhealthy("no carrier".into()));
}

/// KP-07
#[test]
fn checks_rest_during_a_restart_and_have_a_new_grace_time() {
    let mut bench = checked();
    pass_check(&mut bench);
    assert_eq!(bench.sees(UnitState { job: Some(Job::Other), ..up() }), [CancelCheck]);
    assert_eq!(bench.after(30_000), []);
    assert_eq!(bench.sees(UnitState { start: 2, ..up() }), [RunCheck(check())]);
    fail_checks(&mut bench, 5);
    assert_eq!((peers(&mut bench, Some(Starting), true), bench.state()), (vec![], Starting));
}

/// KP-07
#[test]
fn crashes_in_a_row_are_a_failure_and_rare_ones_are_not() {
    let mut bench = Bench::running(work(false, true, true), plan());
    for (restarts, uptime) in (1..).zip([61_000, 61_000, 61_000, 61_000, 5000, 5000]) {
        bench.after(uptime);
        assert_eq!(bench.state(), Running);
        bench.sees(UnitState { restarts, start: restarts, ..up() });
    }
    assert_eq!(bench.state(), NotUp("db.service keeps crashing".into()));
    assert_eq!(peers(&mut bench, Some(Starting), true), [stop()]);
}

/// KP-07
#[test]
fn a_long_start_is_an_alarm() {
    let mut bench = Bench::waiting(work(false, true, true), plan());
    bench.on(Input::Granted);
    bench.sees(UnitState { activity: Activity::Activating, job: Some(Job::Other), ..up() });
    assert_eq!((bench.after(59_000), bench.state()), (vec![], Starting));
    let alarm = NotUp("db.service has not started within 60 s".into());
    assert_eq!((bench.after(1000), bench.state()), (vec![], alarm));
}

/// KP-07
#[test]
fn a_part_counts_once_it_has_started() {
    let mut bench = Bench::running(work(false, true, true), plan());
    let mut with_part = |state| {
        let mut both = observation(up());
        both.units.push((ServiceUnit { name: "new.service".into(), ..unit() }, state));
        bench.on(Input::Observed(both)).len()
    };
    assert_eq!([down(), up(), down()].map(&mut with_part), [0, 0, 1]);
    assert_eq!(bench.state().reason(), "new.service is not active");
}

/// KP-07
#[test]
fn the_daemon_of_an_init_script_has_ended_when_its_control_group_is_empty() {
    for (uptime, actions) in [(1000, vec![]), (10_000, vec![stop()])] {
        let mut bench = Bench::running(work(false, true, true), plan());
        bench.after(uptime);
        let mut empty = observation(UnitState { has_processes: false, ..up() });
        empty.units[0].0.is_daemon = true;
        assert_eq!(bench.on(Input::Observed(empty)), actions);
    }
}

/// KP-17
#[test]
fn without_a_carrier_only_a_successor_ends_the_service() {
    let no_carrier = || Input::Network(Some("no carrier".to_owned()));
    let mut bench = Bench::waiting(work(true, false, false), plan());
    assert_eq!(bench.on(no_carrier()), [Release, no_candidate("no carrier")]);
    assert_eq!(bench.on(Input::Network(None)), [Release, candidate()]);
    bench.on(Input::Granted);
    for input in [no_carrier(), no_carrier(), Input::Network(None), no_carrier(), no_carrier()] {
        assert_eq!((bench.on(input), bench.state()), (vec![], Running));
    }
    assert_eq!((bench.on(no_carrier()), bench.state()), (vec![], Unhealthy("no carrier".into())));
    assert_eq!(peers(&mut bench, Some(Running), false), []);
    let moved = [RemoveAddress, Release, no_candidate("no carrier")];
    assert_eq!(peers(&mut bench, Some(Running), true), moved);
}

/// KP-07, KP-17
#[test]
fn a_start_without_a_timeout_gives_way_only_to_a_node_that_has_not_tried() {
    let only_failed_nodes = Input::Peers(Peers { has_candidate: true, ..Peers::default() });
    for (has_start_timeout, others, is_stopped) in [
        (false, candidates(true), true),
        (false, only_failed_nodes, false),
        (true, candidates(true), false),
    ] {
        let mut bench = Bench::waiting(work(false, true, true), plan());
        bench.on(Input::Granted);
        let (activity, job) = (Activity::Activating, Some(Job::Other));
        bench.sees(UnitState { activity, job, has_start_timeout, ..up() });
        bench.after(119_000);
        assert_eq!(bench.on(others.clone()), []);
        bench.after(1000);
        assert_eq!(bench.on(others).contains(&stop()), is_stopped);
    }
}

/// KP-07
#[test]
fn checks_resume_during_a_reload_that_never_ends() {
    let mut bench = checked();
    pass_check(&mut bench);
    assert_eq!(bench.sees(UnitState { job: Some(Job::Other), ..up() }), [CancelCheck]);
    assert_eq!(bench.times_of(&RunCheck(check()), 70_000), [60_000]);
}

/// KP-08
#[test]
fn a_service_fails_back_to_a_node_whose_check_has_failed_only_on_request() {
    let plan = Plan { check: Some(check()), failback: true, ..plan() };
    let mut bench = Bench::running(work(false, true, true), plan);
    pass_check(&mut bench);
    fail_checks(&mut bench, 3);
    assert_eq!(peers(&mut bench, Some(Running), true), [CancelCheck, stop()]);
    bench.sees(down());
    assert_eq!(bench.times_of(&Failback, 600_000), [0; 0]);
    bench.on(Input::Retry);
    assert_eq!(bench.times_of(&Failback, 60_000).len(), 1);
}

/// KP-08
#[test]
fn a_service_does_not_fail_back_to_a_node_on_which_it_has_crashed() {
    let mut bench = Bench::running(work(false, true, true), Plan { failback: true, ..plan() });
    bench.after(5000);
    bench.sees(UnitState { activity: Activity::Failed, ..down() });
    bench.sees(down());
    assert!(peers(&mut bench, Some(Running), true).contains(&Release));
    assert_eq!(bench.times_of(&Failback, 600_000), [0; 0]);
}

/// KP-08
#[test]
fn a_service_fails_back_when_the_carrier_has_returned() {
    let mut bench = Bench::running(work(true, false, false), Plan { failback: true, ..plan() });
    for _ in 0..3 {
        bench.on(Input::Network(Some("no carrier".to_owned())));
    }
    assert!(peers(&mut bench, Some(Running), true).contains(&Release));
    bench.on(Input::Network(None));
    assert_eq!(bench.times_of(&Failback, 100_000).len(), 1);
}

/// A service without a check, which has been up for long enough to count as running.
fn settled() -> Bench {
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.after(10_000);
    assert_eq!(bench.state(), Running);
    bench
}

/// KP-17
#[test]
fn a_restart_that_fails_is_a_failed_start_until_the_service_has_run() {
    let mut bench = settled();
    bench.sees(UnitState { activity: Activity::Activating, ..down() });
    bench.sees(UnitState { activity: Activity::Failed, ..down() });
    bench.sees(down());
    assert!(bench.service.back_off.failed_start.is_some());
    bench.on(Input::Retry);
    assert!(bench.service.back_off.failed_start.is_some());
}

/// KP-17
#[test]
fn a_crash_is_no_failed_start_although_the_stop_command_runs() {
    let mut bench = settled();
    bench.sees(UnitState { activity: Activity::Deactivating, start: u64::MAX, ..down() });
    bench.sees(UnitState { activity: Activity::Failed, ..down() });
    assert!(bench.service.failure.as_ref().is_some_and(|failure| failure.had_run));
}

/// OU-02
#[test]
fn a_restart_by_hand_is_told_from_a_crash() {
    use crate::{failures::Interruption, units::Job};
    let crash = ShowInterruption(Some(Interruption::Failure { unnoticed: Duration::ZERO }));
    let restarting = |job| {
        Input::Observed(observation(UnitState { activity: Activity::Activating, job, ..up() }))
    };
    assert!(unfiltered(&mut settled(), restarting(None)).contains(&crash));

    let mut bench = settled();
    let actions = unfiltered(&mut bench, restarting(Some(Job::Other)));
    assert!(actions.contains(&ShowInterruption(Some(Interruption::Requested))));
    assert!(unfiltered(&mut bench, restarting(None)).contains(&crash), "that start has failed");
}

/// OU-01
#[test]
fn a_restart_by_hand_is_no_crash_although_a_check_has_noticed_it_first() {
    use crate::{failures::Interruption, units::Job};
    let mut bench = checked();
    pass_check(&mut bench);
    fail_checks(&mut bench, 1);

    let stopping = UnitState { activity: Activity::Deactivating, job: Some(Job::Other), ..up() };
    let actions = unfiltered(&mut bench, Input::Observed(observation(stopping)));
    assert!(actions.contains(&ShowInterruption(Some(Interruption::Requested))), "{actions:?}");
}

/// KP-17
#[test]
fn a_failed_start_outlasts_the_keeper_until_a_start_succeeds() {
    let mut bench = Bench::waiting(work(false, true, true), plan());
    bench.on(Input::FailedStartWasStored);
    bench.on(Input::Retry);
    assert!(bench.service.back_off.failed_start.is_some());

    bench.on(Input::Granted);
    bench.sees(up());
    bench.now += Duration::from_secs(10);
    assert!(unfiltered(&mut bench, Input::Holds).contains(&StoreFailedStart(false)));
}
