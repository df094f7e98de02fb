//! The pauses of a node after a failure, and its turn at a service that does not come up (KP-17).

use super::*;
use HolderState::{Running, Starting, Unhealthy};

/// A node that has given up a service whose check has never passed there.
fn after_failed_turn() -> Bench {
    let plan = Plan { check: Some(check()), ..plan() };
    let mut bench = Bench::running(work(false, true, true), plan);
    for _ in 0..8 {
        bench.on(Input::Checked(failed("status 1")));
        bench.after(CHECK_INTERVAL_MS);
    }
    assert!(peers(&mut bench, Some(Starting), true).contains(&stop()));
    bench.sees(down());
    bench
}

fn holder_elsewhere(state: HolderState) -> Input {
    Input::Peers(Peers { holder: Some(state), ..Peers::default() })
}

/// KP-17
#[test]
fn the_pause_doubles_with_each_failure_until_the_service_has_recovered() {
    let mut bench = Bench::waiting(work(false, true, true), plan());
    let mut fail_after = |healthy_seconds: u64, pause_seconds: u64| {
        bench.on(Input::Granted);
        bench.sees(up());
        bench.times_of(&stop(), (healthy_seconds + 1) * 1000);
        assert_eq!(bench.sees(down()), [stop()]);

        bench.on(candidates(true));
        let note = "db.service is not active";
        assert_eq!(bench.sees(down()), [ForgetUnits, Release, no_candidate(note)]);
        assert_eq!(bench.after(pause_seconds * 1000 - 1), []);
        assert_eq!(bench.after(1), [Release, unproven_candidate()]);
    };

    for pause_seconds in [10, 20, 40, 80, 160, 300, 300] {
        fail_after(1, pause_seconds);
    }
    fail_after(301, 10);
}

/// A hung service may wait for minutes until the pause of its standby is over. If that time counted
/// as a recovery, the pauses would stop growing (KP-17).
#[test]
fn the_time_in_which_a_service_hangs_is_no_recovery() {
    let plan = Plan { check: Some(check()), ..plan() };
    let mut bench = Bench::waiting(work(false, true, true), plan);

    for pause_ms in [10_000, 20_000] {
        bench.on(Input::Granted);
        bench.sees(up());
        bench.on(Input::Checked(Ok(())));
        for _ in 0..200 {
            bench.after(CHECK_INTERVAL_MS);
            bench.on(Input::Checked(failed("status 1")));
        }
        assert!(peers(&mut bench, Some(Starting), true).contains(&stop()));
        bench.sees(down());

        assert_eq!(bench.times_of(&unproven_candidate(), pause_ms), [pause_ms]);
    }
}

/// KP-17
#[test]
fn a_node_has_had_its_turn_until_the_service_works_elsewhere() {
    let mut bench = after_failed_turn();
    assert_eq!(bench.after(10_000), [Release, tried_candidate()]);

    assert_eq!(bench.on(holder_elsewhere(Starting)), []);
    assert_eq!(bench.on(holder_elsewhere(Running)), [Release, unproven_candidate()]);
    assert!(bench.service.back_off.failed_start.is_some(), "it is still no standby");
}

/// KP-17
#[test]
fn an_operator_gives_a_node_another_turn() {
    let mut bench = after_failed_turn();

    assert_eq!(bench.on(Input::Retry), [Release, candidate()]);
}

/// KP-17
#[test]
fn a_reboot_gives_a_node_no_further_turn() {
    let mut bench = Bench::waiting(work(false, true, true), plan());

    assert_eq!(bench.on(Input::FailedStartWasStored), [Release, tried_candidate()]);
}

/// KP-17
#[test]
fn the_pause_ends_if_no_other_node_takes_an_impaired_service() {
    let mut bench = after_failed_turn();

    assert_eq!(bench.on(candidates(false)), [Release, tried_candidate()]);
}

/// A backend that was down must not leave an alarm on each standby for ever (KP-17).
#[test]
fn a_check_that_fails_on_every_node_blames_none_of_them() {
    let unhealthy = Some(Unhealthy("status 1".to_owned()));
    let mut bench = after_failed_turn();

    peers(&mut bench, unhealthy.clone(), true);
    assert!(bench.service.back_off.failed_start.is_some(), "another node has yet to try");

    peers(&mut bench, unhealthy, false);
    assert_eq!(bench.service.back_off.failed_start, None);
    assert_eq!(bench.after(10_000), [Release, tried_candidate()]);
}

/// Otherwise each restart of a standby would begin a long recovery anew (KP-17).
#[test]
fn a_turn_stays_stored_until_the_service_works() {
    let mut bench = after_failed_turn();

    let actions = unfiltered(&mut bench, holder_elsewhere(Unhealthy("status 1".to_owned())));
    assert!(!actions.contains(&StoreFailedStart(false)));

    let actions = unfiltered(&mut bench, holder_elsewhere(Running));
    assert!(actions.contains(&StoreFailedStart(false)));
}
