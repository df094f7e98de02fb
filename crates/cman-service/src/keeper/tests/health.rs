//! Tests of how the holder of a service detects a failure, and what it does then.
//!
//! A service whose unit has ended is stopped at once. A service that is still active, but fails its
//! health check, keeps crashing or has lost its network, is reported as unhealthy or not up. It is
//! stopped only if a standby can take over. Right after a start there is a *grace time* of 10 s, in
//! which failed checks are ignored. Checks run every 2 s.

use super::*;
use crate::details::Interruption;
use HolderState::{NotUp, Running, Starting, Unhealthy};

/// A holder whose unit has just started, and whose first health check is in progress.
fn holder_with_check() -> Bench {
    Bench::holder(fenced_unit(), Plan { check: Some(health_check()), ..default_plan() })
}

/// Fails this many health checks in a row, each of which must be followed only by the next one.
fn fail_checks(bench: &mut Bench, count: usize) {
    for _ in 0..count {
        assert_eq!(bench.send(Input::Checked(failed("status 1"))), []);
        assert_eq!(bench.wait_ms(CHECK_INTERVAL_MS), [RunCheck(health_check())]);
    }
}

fn pass_check(bench: &mut Bench) {
    bench.send(Input::Checked(Ok(())));
    bench.wait_ms(CHECK_INTERVAL_MS);
}

/// A program may need a while after its start before it can answer (KP-07).
#[test]
fn failed_checks_count_only_after_the_grace_time() {
    let mut bench = holder_with_check();

    // The first five failures are within the grace time, and then it takes three.
    fail_checks(&mut bench, 7);
    assert_eq!(bench.state(), Starting);

    fail_checks(&mut bench, 1);
    assert_eq!(bench.state(), Unhealthy("the check failed 3 times in 4 s: status 1".into()));
}

/// A pass ends the grace time, and restarts the count of failures (KP-07).
#[test]
fn after_a_pass_it_takes_three_failed_checks_in_a_row() {
    let mut bench = holder_with_check();
    let unhealthy = Unhealthy("the check failed 3 times in 4 s: status 1".into());

    // The last two rounds have four failures together, but a pass lies between them.
    for (failures, state) in [(3, unhealthy), (2, Running), (2, Running)] {
        pass_check(&mut bench);
        fail_checks(&mut bench, failures);
        assert_eq!(bench.state(), state);
    }
}

/// Makes the cluster tolerate interruptions of the network of up to 5 s.
fn tolerant(plan: Plan) -> Plan {
    Plan { limits: TimeLimits { tolerance: Duration::from_secs(5), ..plan.limits }, ..plan }
}

/// Three failures span only 4 s, so it takes a fourth (KP-07, R-262).
#[test]
fn checks_have_to_fail_for_longer_than_the_tolerance() {
    let plan = tolerant(Plan { check: Some(health_check()), ..default_plan() });
    let mut bench = Bench::holder(fenced_unit(), plan);
    let unhealthy = Unhealthy("the check failed 4 times in 6 s: status 1".into());

    for (failures, state) in [(3, Running), (4, unhealthy), (3, Running)] {
        pass_check(&mut bench);
        fail_checks(&mut bench, failures);
        assert_eq!(bench.state(), state);
    }
}

/// A short interruption of the network must have no effect (KP-07, R-262).
#[test]
fn a_carrier_has_to_be_missing_for_longer_than_the_tolerance() {
    let mut bench = Bench::holder(address_only(), tolerant(default_plan()));
    let no_carrier = || Input::Network(Some("no carrier".to_owned()));

    // The interface is read every 0.5 s. These readings span exactly the tolerance.
    for _ in 0..=10 {
        bench.send(no_carrier());
        assert_eq!(bench.state(), Running);
        bench.wait_ms(500);
    }
    bench.send(no_carrier());
    assert_eq!(bench.state(), Unhealthy("no carrier".into()));
}

/// A program that is being restarted cannot answer (KP-07).
#[test]
fn checks_are_suspended_during_a_restart_and_get_a_new_grace_time() {
    let mut bench = holder_with_check();
    pass_check(&mut bench);

    // systemd has a job for the unit.
    assert_eq!(bench.unit_is(UnitState { job: Some(Job::Other), ..active() }), [CancelCheck]);
    assert_eq!(bench.wait_ms(30_000), []);

    // A different `start` shows that the unit has been started anew, so five failures are ignored.
    assert_eq!(bench.unit_is(UnitState { start: 2, ..active() }), [RunCheck(health_check())]);
    fail_checks(&mut bench, 5);
    assert_eq!(bench.watch_peers(Some(Starting), Standby::Available), []);
    assert_eq!(bench.state(), Starting);
}

/// A minute of uptime clears the count. So only the last three of these restarts are in a row
/// (KP-07).
#[test]
fn crashes_in_a_row_are_a_failure_and_rare_ones_are_not() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    // systemd restarts the unit after each of these uptimes, in milliseconds.
    for (restarts, uptime) in (1..).zip([61_000, 61_000, 61_000, 61_000, 5000, 5000]) {
        bench.wait_ms(uptime);
        assert_eq!(bench.state(), Running);
        bench.unit_is(UnitState { restarts, start: restarts, ..active() });
    }

    assert_eq!(bench.state(), NotUp("db.service keeps crashing".into()));
    assert_eq!(bench.watch_peers(Some(Starting), Standby::Available), [stop_unit()]);
}

/// The start goes on, and only the reported state changes (KP-07).
#[test]
fn a_start_that_takes_a_minute_raises_an_alarm() {
    let mut bench = Bench::standby(fenced_unit(), default_plan());
    bench.send(Input::Granted);
    bench.unit_is(UnitState { activity: Activity::Activating, job: Some(Job::Other), ..active() });

    assert_eq!(bench.wait_ms(59_000), []);
    assert_eq!(bench.state(), Starting);
    let alarm = NotUp("db.service has not started within 60 s".into());
    assert_eq!(bench.wait_ms(1000), []);
    assert_eq!(bench.state(), alarm);
}

/// Until its first start, the new unit is inactive without having failed (KP-07).
#[test]
fn a_unit_that_is_added_to_a_running_service_counts_once_it_has_started() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    let mut count_actions = |state| {
        let mut both = observation(active());
        both.units.push((ServiceUnit { name: "new.service".into(), ..unit() }, state));
        bench.send(Input::Observed(both)).len()
    };

    // Only the end of a unit that has been active causes an action, which is the stop.
    assert_eq!([inactive(), active(), inactive()].map(&mut count_actions), [0, 0, 1]);
    assert_eq!(bench.state().reason(), "new.service is not active");
}

/// systemd still shows such a unit as active. But a process that exits right after the start may
/// have been just a part of the script (KP-07).
#[test]
fn the_daemon_of_an_init_script_has_ended_when_its_control_group_is_empty() {
    // The last process exits after this many milliseconds. Only from 10 s on is that a crash.
    for (uptime, actions) in [(1000, vec![]), (10_000, vec![stop_unit()])] {
        let mut bench = Bench::holder(fenced_unit(), default_plan());
        bench.wait_ms(uptime);

        let init_script = ServiceUnit { is_daemon: true, ..unit() };
        let empty = UnitState { has_processes: false, ..active() };
        assert_eq!(bench.send(unit_observed(&init_script, empty)), actions);
    }
}

/// If no node has a carrier, a move would not help (KP-17).
#[test]
fn a_missing_carrier_moves_the_service_only_if_a_standby_is_available() {
    let no_carrier = || Input::Network(Some("no carrier".to_owned()));
    let mut bench = Bench::standby(address_only(), default_plan());

    // A standby withdraws at once.
    assert_eq!(bench.send(no_carrier()), [Release, no_candidate("no carrier")]);
    assert_eq!(bench.send(Input::Network(None)), [Release, candidate()]);

    // A holder is unhealthy after three bad readings in a row.
    bench.send(Input::Granted);
    for input in [no_carrier(), no_carrier(), Input::Network(None), no_carrier(), no_carrier()] {
        assert_eq!(bench.send(input), []);
        assert_eq!(bench.state(), Running);
    }
    assert_eq!(bench.send(no_carrier()), []);
    assert_eq!(bench.state(), Unhealthy("no carrier".into()));

    assert_eq!(bench.watch_peers(Some(Running), Standby::Missing), []);
    let moved = [RemoveAddress, Release, no_candidate("no carrier")];
    assert_eq!(bench.watch_peers(Some(Running), Standby::Available), moved);
}

/// A unit with a timeout of its own is left to systemd (KP-07, KP-17).
#[test]
fn a_start_without_a_timeout_moves_after_two_minutes_but_only_to_an_untried_node() {
    for (has_start_timeout, others, is_stopped) in [
        (false, standby_is(Standby::Available), true),
        (false, standby_is(Standby::AlreadyTried), false),
        (true, standby_is(Standby::Available), false),
    ] {
        let mut bench = Bench::standby(fenced_unit(), default_plan());
        bench.send(Input::Granted);
        let starting =
            UnitState { activity: Activity::Activating, job: Some(Job::Other), ..active() };
        bench.unit_is(UnitState { has_start_timeout, ..starting });

        bench.wait_ms(119_000);
        assert_eq!(bench.send(others.clone()), []);
        bench.wait_ms(1000);
        assert_eq!(bench.send(others).contains(&stop_unit()), is_stopped);
    }
}

/// Checks are suspended for at most a minute (KP-07).
#[test]
fn checks_resume_during_a_reload_that_never_ends() {
    let mut bench = holder_with_check();
    pass_check(&mut bench);

    assert_eq!(bench.unit_is(UnitState { job: Some(Job::Other), ..active() }), [CancelCheck]);
    assert_eq!(bench.times_of(&RunCheck(health_check()), 70_000), [60_000]);
}

/// Only another start could show whether the node has been repaired (KP-08).
#[test]
fn a_service_fails_back_to_a_node_whose_check_has_failed_only_on_request() {
    let plan = Plan { check: Some(health_check()), failback: true, ..default_plan() };
    let mut bench = Bench::holder(fenced_unit(), plan);
    pass_check(&mut bench);
    fail_checks(&mut bench, 3);
    assert_eq!(bench.watch_peers(Some(Running), Standby::Available), [CancelCheck, stop_unit()]);
    bench.unit_is(inactive());

    assert_eq!(bench.times_of(&Failback, 600_000), NEVER);

    bench.send(Input::Retry);
    assert_eq!(bench.times_of(&Failback, 60_000).len(), 1);
}

/// A *failback* returns a service to a preferred node. Nothing shows that the cause of the crash is
/// gone (KP-08).
#[test]
fn a_service_does_not_fail_back_to_a_node_on_which_it_has_crashed() {
    let mut bench = Bench::holder(fenced_unit(), Plan { failback: true, ..default_plan() });
    bench.wait_ms(5000);
    bench.unit_is(UnitState { activity: Activity::Failed, ..inactive() });
    bench.unit_is(inactive());
    assert!(bench.watch_peers(Some(Running), Standby::Available).contains(&Release));

    assert_eq!(bench.times_of(&Failback, 600_000), NEVER);
}

/// Unlike with a crash, the node can see that this fault is over without running the service
/// (KP-08).
#[test]
fn a_service_fails_back_when_the_carrier_has_returned() {
    let mut bench = Bench::holder(address_only(), Plan { failback: true, ..default_plan() });
    for _ in 0..3 {
        bench.send(Input::Network(Some("no carrier".to_owned())));
    }
    assert!(bench.watch_peers(Some(Running), Standby::Available).contains(&Release));

    bench.send(Input::Network(None));
    assert_eq!(bench.times_of(&Failback, 100_000).len(), 1);
}

/// A service without a check, which has been up for long enough to count as running.
fn running_holder() -> Bench {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.wait_ms(10_000);
    assert_eq!(bench.state(), Running);
    bench
}

/// The service has not come up since systemd last started it (KP-17).
#[test]
fn a_failed_restart_by_systemd_counts_as_a_failed_start() {
    let mut bench = running_holder();

    bench.unit_is(UnitState { activity: Activity::Activating, ..inactive() });
    bench.unit_is(UnitState { activity: Activity::Failed, ..inactive() });
    bench.unit_is(inactive());
    assert!(bench.service.back_off.failed_start.is_some());

    // An operator's retry does not show that a start would succeed.
    bench.send(Input::Retry);
    assert!(bench.service.back_off.failed_start.is_some());
}

/// While the stop command runs, the unit shows a different start number, which must not be mistaken
/// for a restart (KP-17).
#[test]
fn a_crash_is_not_a_failed_start_although_the_stop_command_runs() {
    let mut bench = running_holder();

    bench.unit_is(UnitState { activity: Activity::Deactivating, start: u64::MAX, ..inactive() });
    bench.unit_is(UnitState { activity: Activity::Failed, ..inactive() });

    assert!(bench.service.failure.as_ref().is_some_and(|failure| failure.had_run));
}

/// A restart that somebody has asked for has a systemd job, and an automatic one has none (OU-02).
#[test]
fn a_restart_by_hand_is_told_from_a_crash() {
    let crash = ShowInterruption(Some(Interruption::Failure { unnoticed: Duration::ZERO }));
    let restarting = |job| {
        Input::Observed(observation(UnitState { activity: Activity::Activating, job, ..active() }))
    };

    assert!(running_holder().send_unfiltered(restarting(None)).contains(&crash));

    let mut bench = running_holder();
    let actions = bench.send_unfiltered(restarting(Some(Job::Other)));
    assert!(actions.contains(&ShowInterruption(Some(Interruption::Requested))));
    assert!(bench.send_unfiltered(restarting(None)).contains(&crash), "that start has failed");
}

/// A check can fail before systemd reports the restart (OU-01).
#[test]
fn a_restart_by_hand_is_not_a_crash_although_a_check_has_noticed_it_first() {
    let mut bench = holder_with_check();
    pass_check(&mut bench);
    fail_checks(&mut bench, 1);

    let stopping =
        UnitState { activity: Activity::Deactivating, job: Some(Job::Other), ..active() };
    let actions = bench.send_unfiltered(Input::Observed(observation(stopping)));
    assert!(actions.contains(&ShowInterruption(Some(Interruption::Requested))), "{actions:?}");
}

/// Neither a reboot nor an operator's retry shows that a start would succeed (KP-17).
#[test]
fn a_stored_failed_start_is_forgotten_only_when_a_start_succeeds() {
    let mut bench = Bench::standby(fenced_unit(), default_plan());
    bench.send(Input::FailedStartWasStored);
    bench.send(Input::Retry);
    assert!(bench.service.back_off.failed_start.is_some());

    bench.send(Input::Granted);
    bench.unit_is(active());
    bench.now += Duration::from_secs(10);
    assert!(bench.send_unfiltered(Input::Holds).contains(&StoreFailedStart(false)));
}
