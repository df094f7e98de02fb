use super::*;
use crate::check_result::of_status;

const NODE_FAULT: i32 = 198;
const BUSY: i32 = 199;

/// A holder whose check has not passed yet.
fn new_holder() -> Bench {
    Bench::running(work(false, true, true), Plan { check: Some(check()), ..plan() })
}

/// A holder whose check has passed.
fn holder() -> Bench {
    let mut bench = new_holder();
    bench.on(Input::Checked(Ok(())));
    bench
}

/// Returns the second in which the service is stopped, while each check exits with this status.
/// The standby has already had its turn, unless `is_standby_untried`.
fn stop_time_beside(
    bench: &mut Bench,
    is_standby_untried: bool,
    status: i32,
    seconds: u64,
) -> Option<u64> {
    (1..=seconds).find(|_| {
        let mut actions = bench.after(1000);
        actions.extend(bench.on(Input::Checked(of_status(status))));
        let peers = Peers {
            holder: Some(bench.state()),
            is_held_here: true,
            has_candidate: true,
            has_untried_candidate: is_standby_untried,
        };
        if bench.service.needs_peers() {
            actions.extend(bench.on(Input::Peers(peers)));
        }
        actions.contains(&stop())
    })
}

/// The same beside a standby that has not had its turn.
fn stop_time(bench: &mut Bench, status: i32, seconds: u64) -> Option<u64> {
    stop_time_beside(bench, true, status, seconds)
}

/// KP-43
#[test]
fn a_failing_check_moves_the_service_unless_it_says_busy() {
    for (status, is_moved) in [(1, true), (NODE_FAULT, true), (BUSY, false)] {
        assert_eq!(stop_time(&mut holder(), status, 1000).is_some(), is_moved, "{status}");
    }
}

/// KP-17
#[test]
fn a_service_that_has_worked_here_moves_even_to_a_node_that_has_failed() {
    assert!(stop_time_beside(&mut holder(), false, 1, 20).is_some());
}

/// KP-17
#[test]
fn a_service_that_has_not_worked_here_moves_only_to_a_node_that_has_not_tried() {
    for status in [1, NODE_FAULT] {
        let mut bench = new_holder();

        assert_eq!(stop_time_beside(&mut bench, false, status, 1000), None);
        assert!(bench.service.warnings.concat().contains("`cman service start db`"));

        assert_eq!(stop_time_beside(&mut bench, true, status, 1000), Some(1));
    }
}

/// KP-43
#[test]
fn two_failures_at_the_end_of_a_recovery_move_nothing() {
    let mut bench = holder();
    assert_eq!(stop_time(&mut bench, BUSY, 100), None);
    assert_eq!(stop_time(&mut bench, 1, 4), None);
    assert!(matches!(bench.state(), HolderState::Unhealthy(_)));
    assert!(stop_time(&mut bench, 1, 2).is_some());
}

/// KP-43
#[test]
fn stray_failures_during_a_recovery_do_not_add_up() {
    let mut bench = holder();
    for _ in 0..100 {
        assert_eq!(stop_time(&mut bench, BUSY, 6), None);
        assert_eq!(stop_time(&mut bench, 1, 4), None);
    }
}

/// KP-43
#[test]
fn a_program_that_looks_busy_now_and_then_does_not_hide_its_hang() {
    let mut bench = holder();
    for _ in 0..2 {
        assert_eq!(stop_time(&mut bench, 1, 2), None);
        assert_eq!(stop_time(&mut bench, BUSY, 2), None);
    }

    assert!(stop_time(&mut bench, 1, 2).is_some());
}

/// KP-27
#[test]
fn patience_counts_from_the_return_of_a_standby() {
    let mut bench = holder();
    for _ in 0..100 {
        bench.after(CHECK_INTERVAL_MS);
        bench.on(Input::Checked(of_status(1)));
        bench.on(candidates(false));
    }
    assert_eq!(stop_time(&mut bench, 1, 20), Some(7));
}

/// Lets each start of the check fail for this many seconds, next to a standby.
fn run_short_of_processes(bench: &mut Bench, seconds: u64) {
    for _ in 0..seconds {
        assert_eq!(bench.after(1000), [RunCheck(check())]);
        assert_eq!(bench.on(Input::NoResult(ProbeKind::Check)), []);
        assert_eq!(bench.on(candidates(true)), []);
    }
}

/// KP-46
#[test]
fn a_service_that_cannot_be_tested_is_a_warning_and_after_a_minute_an_outage() {
    let mut bench = holder();
    bench.after(CHECK_INTERVAL_MS);
    assert!(matches!(bench.on(Input::NoResult(ProbeKind::Check))[..], [Warn(_)]));

    run_short_of_processes(&mut bench, 59);
    assert_eq!(bench.state(), HolderState::Running);

    run_short_of_processes(&mut bench, 200);
    assert_eq!(bench.state(), HolderState::Unhealthy(shortage::PROBLEM.to_owned()));

    assert_eq!(stop_time(&mut bench, 0, 4), None);
    assert_eq!(bench.state(), HolderState::Running);
}

/// KP-44
#[test]
fn a_machine_that_was_fenced_for_a_service_is_not_fenced_again() {
    for (was_fenced, is_stuck) in [(false, true), (true, false)] {
        let mut bench = Bench::running(work(false, true, true), plan());
        if was_fenced {
            bench.on(Input::FencingWasStored);
        }
        bench.on(Input::Revoked);
        for _ in 0..50 {
            bench.sees(UnitState { remainder: Some("a mount".to_owned()), ..down() });
            bench.after(2000);
        }
        assert_eq!(matches!(bench.state(), HolderState::Stuck(_)), is_stuck);
        assert!(bench.state().is_down());
    }
}
