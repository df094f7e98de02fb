//! Tests of when the holder hands over a service that is active but works badly, and when it leaves
//! it alone because a failover would not help.
//!
//! The health check runs every 2 s. Its exit status can say that the node is at fault, or that the
//! program is only busy, for example with a recovery.

use super::*;
use crate::check_result::{STATUS_BUSY, STATUS_NODE_FAULT, of_status};

const STATUS_PASSED: i32 = 0;
/// An exit status that says nothing about the cause of a failure.
const STATUS_FAILED: i32 = 1;

/// A holder whose check has not passed yet.
fn new_holder() -> Bench {
    Bench::holder(fenced_unit(), Plan { check: Some(health_check()), ..default_plan() })
}

/// A holder whose check has passed.
fn holder() -> Bench {
    let mut bench = new_holder();
    bench.send(Input::Checked(Ok(())));
    bench
}

/// Lets each check exit with `status` for up to `duration`, next to this standby. Returns after how
/// many seconds the holder has stopped the service, if it has.
fn run_checks_beside(
    bench: &mut Bench,
    standby: Standby,
    status: i32,
    duration: Duration,
) -> Option<u64> {
    for second in 1..=duration.as_secs() {
        let mut actions = bench.wait_ms(1000);
        actions.extend(bench.send(Input::Checked(of_status(status, ""))));
        if bench.service.needs_peers() {
            let peers = Peers { holder: Some(bench.state()), is_held_here: true, ..peers(standby) };
            actions.extend(bench.send(Input::Peers(peers)));
        }
        if actions.contains(&stop_unit()) {
            return Some(second);
        }
    }
    None
}

/// The same next to a standby on which the service has not been tried.
fn run_checks(bench: &mut Bench, status: i32, duration: Duration) -> Option<u64> {
    run_checks_beside(bench, Standby::Available, status, duration)
}

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A busy program would be just as busy on another node (KP-43).
#[test]
fn a_failing_check_moves_the_service_unless_it_says_busy() {
    for (status, is_moved) in
        [(STATUS_FAILED, true), (STATUS_NODE_FAULT, true), (STATUS_BUSY, false)]
    {
        assert_eq!(
            run_checks(&mut holder(), status, seconds(1000)).is_some(),
            is_moved,
            "{status}"
        );
    }
}

/// A service that has never worked may be recovering, or have a wrong check (KP-27).
#[test]
fn without_a_standby_only_a_program_that_has_worked_and_is_not_busy_is_restarted() {
    let is_restarted = |mut bench: Bench, status| {
        run_checks_beside(&mut bench, Standby::Missing, status, seconds(1000)).is_some()
    };

    assert!(is_restarted(holder(), STATUS_FAILED));
    assert!(!is_restarted(holder(), STATUS_BUSY));
    assert!(!is_restarted(new_holder(), STATUS_FAILED));
}

/// A switch has rebooted, and the check needs the network (KP-27).
#[test]
fn checks_that_failed_for_want_of_a_carrier_cause_no_restart() {
    let mut bench = holder();
    let fails_for = |bench: &mut Bench, length| {
        run_checks_beside(bench, Standby::Missing, STATUS_FAILED, seconds(length))
    };
    bench.send(Input::Network(Some("no carrier".to_owned())));
    assert_eq!(fails_for(&mut bench, 20), None);

    bench.send(Input::Network(None));
    assert_eq!(fails_for(&mut bench, 1), None);
    assert!(fails_for(&mut bench, 1000).is_some(), "a real hang is still cured");
}

/// A restart has helped once, and may help again (KP-17).
#[test]
fn a_service_that_has_worked_here_moves_even_to_a_node_that_has_failed() {
    assert!(
        run_checks_beside(&mut holder(), Standby::AlreadyTried, STATUS_FAILED, seconds(20))
            .is_some()
    );
}

/// The service evidently works nowhere, and must not move in circles. A warning tells the operator
/// how to retry (KP-17).
#[test]
fn a_service_that_has_not_worked_here_moves_only_to_a_node_that_has_not_tried() {
    for status in [STATUS_FAILED, STATUS_NODE_FAULT] {
        let mut bench = new_holder();

        assert_eq!(
            run_checks_beside(&mut bench, Standby::AlreadyTried, status, seconds(1000)),
            None
        );
        assert!(bench.service.warnings.concat().contains("`cman service start db`"));

        // Once an untried standby appears, the service moves in the first second.
        assert_eq!(
            run_checks_beside(&mut bench, Standby::Available, status, seconds(1000)),
            Some(1)
        );
    }
}

/// Busy runs raise an alarm, but it takes three other failures to move the service (KP-43).
#[test]
fn two_failures_at_the_end_of_a_recovery_move_nothing() {
    let mut bench = holder();
    assert_eq!(run_checks(&mut bench, STATUS_BUSY, seconds(100)), None);

    assert_eq!(run_checks(&mut bench, STATUS_FAILED, seconds(4)), None);
    assert!(matches!(bench.state(), HolderState::Unhealthy(_)));

    assert!(run_checks(&mut bench, STATUS_FAILED, seconds(2)).is_some());
}

/// Three busy runs in a row clear the two failures before them (KP-43).
#[test]
fn stray_failures_during_a_recovery_do_not_add_up() {
    let mut bench = holder();
    for _ in 0..100 {
        assert_eq!(run_checks(&mut bench, STATUS_BUSY, seconds(6)), None);
        assert_eq!(run_checks(&mut bench, STATUS_FAILED, seconds(4)), None);
    }
}

/// A single busy run does not clear the failures before it (KP-43).
#[test]
fn a_program_that_looks_busy_now_and_then_does_not_hide_its_hang() {
    let mut bench = holder();
    for _ in 0..2 {
        assert_eq!(run_checks(&mut bench, STATUS_FAILED, seconds(2)), None);
        assert_eq!(run_checks(&mut bench, STATUS_BUSY, seconds(2)), None);
    }

    assert!(run_checks(&mut bench, STATUS_FAILED, seconds(2)).is_some());
}

/// All nodes may have shared the fault, and the holder may be the last one to recover (KP-27).
#[test]
fn a_holder_waits_three_check_intervals_after_a_standby_returns() {
    // A service that had worked would be restarted here.
    let mut bench = new_holder();
    // For a long time, the check fails and no other node could take over.
    for _ in 0..100 {
        bench.wait_ms(CHECK_INTERVAL_MS);
        bench.send(Input::Checked(of_status(STATUS_FAILED, "")));
        bench.send(standby_is(Standby::Missing));
    }

    // The standby is first seen in second 1, and three intervals take 6 s more.
    assert_eq!(run_checks(&mut bench, STATUS_FAILED, seconds(20)), Some(7));
}

/// For this long, the check cannot be started, and the holder must do nothing but retry it,
/// although a standby is available.
fn run_short_of_processes(bench: &mut Bench, duration: Duration) {
    for _ in 0..duration.as_secs() {
        assert_eq!(bench.wait_ms(1000), [RunCheck(health_check())]);
        assert_eq!(bench.send(Input::NoResult(ProbeKind::Check)), []);
        assert_eq!(bench.send(standby_is(Standby::Available)), []);
    }
}

/// The service may well be working, so it is never moved (KP-46).
#[test]
fn a_service_that_cannot_be_tested_is_a_warning_and_after_a_minute_an_outage() {
    let mut bench = holder();
    bench.wait_ms(CHECK_INTERVAL_MS);
    assert!(matches!(bench.send(Input::NoResult(ProbeKind::Check))[..], [Warn(_)]));

    run_short_of_processes(&mut bench, seconds(59));
    assert_eq!(bench.state(), HolderState::Running);

    run_short_of_processes(&mut bench, seconds(200));
    assert_eq!(bench.state(), HolderState::Unhealthy(shortage::PROBLEM.into()));

    assert_eq!(run_checks(&mut bench, STATUS_PASSED, seconds(4)), None);
    assert_eq!(bench.state(), HolderState::Running);
}

/// The state `Stuck` is what asks for the node to be fenced (KP-44).
#[test]
fn a_machine_that_was_fenced_for_a_service_is_not_fenced_again() {
    for (was_fenced, is_stuck) in [(false, true), (true, false)] {
        let mut bench = Bench::holder(fenced_unit(), default_plan());
        if was_fenced {
            bench.send(Input::FencingWasStored);
        }

        // Each attempt to stop leaves a mount behind, for 100 s.
        bench.send(Input::Revoked);
        for _ in 0..50 {
            bench.unit_is(UnitState { remainder: Some("a mount".to_owned()), ..inactive() });
            bench.wait_ms(2000);
        }

        assert_eq!(matches!(bench.state(), HolderState::Stuck(_)), is_stuck);
        assert!(bench.state().is_down());
    }
}
