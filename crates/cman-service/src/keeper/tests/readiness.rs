use super::*;
use crate::check_result::of_status;
use HolderState::{Running, Unhealthy};

const NOT_READY: &str = "not ready: status 1";
const TOLERANCE: Duration = Duration::from_secs(5);

fn added(is_required: bool) -> Bench {
    let mut bench = Bench::new(work(true, false, false));
    bench.on(Input::Connected);
    let plan = Plan { ready: Some(ready(is_required)), ..plan() };
    assert_eq!(bench.on(Input::Planned(Some(plan))), [RunReadyCheck(ready(is_required))]);
    bench
}

fn holder(is_required: bool) -> Bench {
    let mut bench = added(is_required);
    assert_eq!(bench.on(Input::ReadyChecked(Ok(()))), [candidate()]);
    bench.on(Input::Granted);
    bench.is_found_ready(true);
    assert_eq!(bench.state(), Running);
    bench
}

/// A holder in a cluster that tolerates interruptions of [`TOLERANCE`].
fn tolerant_holder(is_required: bool) -> Bench {
    let mut bench = holder(is_required);
    let limits = TimeLimits { tolerance: TOLERANCE, ..TimeLimits::default() };
    bench.on(Input::Planned(Some(Plan { ready: Some(ready(is_required)), limits, ..plan() })));
    bench
}

/// Returns after how many runs with this status the holder gives way to a ready standby.
fn runs_until_move(bench: &mut Bench, status: i32, runs_max: u64) -> Option<u64> {
    (1..=runs_max).find(|_| {
        let mut actions = bench.after(CHECK_INTERVAL_MS);
        actions.extend(bench.on(Input::ReadyChecked(of_status(status))));
        actions.extend(peers(bench, Some(Running), true));
        actions.contains(&RemoveAddress)
    })
}

/// KP-23
#[test]
fn only_a_run_that_began_after_the_grant_lets_a_required_service_start() {
    let mut bench = added(true);
    assert_eq!(bench.after(2000), [no_candidate("not ready: no result yet")]);
    for (is_ready, actions) in
        [(false, vec![Release, no_candidate(NOT_READY)]), (true, vec![PutAddress])]
    {
        assert_eq!(bench.is_found_ready(true), [Release, candidate()]);
        bench.after(CHECK_INTERVAL_MS);
        bench.service.handle(bench.now, Input::Granted);
        let anew = [CancelReadyCheck, RunReadyCheck(ready(true))];
        assert_eq!(bench.on(Input::ReadyChecked(Ok(()))), anew);
        assert_eq!(bench.after(5000), []);
        assert_eq!(bench.is_found_ready(is_ready), actions);
    }
}

/// KP-21, KP-23
#[test]
fn three_failures_in_a_row_end_a_required_service_without_a_back_off() {
    let mut bench = holder(true);
    for is_ready in [false, true, false] {
        assert_eq!(bench.is_found_ready(is_ready), []);
    }
    assert_eq!(bench.times_of(&RunReadyCheck(ready(true)), 1000), [200]);
    assert_eq!(bench.is_found_ready(false), []);
    assert_eq!(bench.is_found_ready(false), [RemoveAddress, Release, no_candidate(NOT_READY)]);
    assert_eq!(peers(&mut bench, None, false), []);
    assert_eq!(bench.is_found_ready(true), [Release, candidate()]);
}

/// KP-22
#[test]
fn a_service_stays_with_an_alarm_until_another_node_is_ready() {
    let mut bench = holder(false);
    for _ in 0..3 {
        assert_eq!(bench.is_found_ready(false), []);
    }
    assert_eq!(peers(&mut bench, Some(Running), false), []);
    assert_eq!(bench.state(), Unhealthy(NOT_READY.into()));
    // A shared cause may have gone, so the holder gets three more intervals to get ready (KP-27).
    assert_eq!(peers(&mut bench, Some(Running), true), []);
    bench.after(2 * CHECK_INTERVAL_MS);
    let moved = [RemoveAddress, Release, no_candidate(NOT_READY)];
    assert_eq!(peers(&mut bench, Some(Running), true), moved);
}

/// KP-22
#[test]
fn a_node_that_is_not_ready_takes_only_what_no_other_node_would() {
    let mut bench = added(false);
    bench.on(Input::ReadyChecked(failed("status 1")));
    assert_eq!(peers(&mut bench, None, false), [], "ready nodes may still be in their head start");
    assert_eq!(peers(&mut bench, None, true), []);
    let last_resort = [Release, Request { rank: 1 << 20, obstacle: None }];
    assert_eq!(peers(&mut bench, None, false), last_resort);
    assert_eq!(peers(&mut bench, None, true), []);
    assert_eq!(peers(&mut bench, Some(Running), false), [Release, no_candidate(NOT_READY)]);
    assert_eq!(peers(&mut bench, None, false), last_resort);
    peers(&mut bench, None, true);
    let own = Peers {
        holder: Some(Running),
        is_held_here: true,
        has_candidate: true,
        has_untried_candidate: true,
    };
    assert_eq!(bench.on(Input::Peers(own.clone())), []);
    assert_eq!(bench.on(Input::Granted), [PutAddress, Announce]);
    assert_eq!(bench.on(Input::Peers(own)), []);
    assert_eq!(bench.on(Input::Revoked), [RemoveAddress, Release, no_candidate(NOT_READY)]);
}

/// KP-21
#[test]
fn a_node_that_becomes_ready_ends_its_back_off() {
    let mut bench = holder(true);
    bench.on(Input::Failed("refused".to_owned()));
    bench.on(candidates(true));
    for is_ready in [false, false] {
        bench.is_found_ready(is_ready);
    }
    assert_eq!(bench.is_found_ready(true), [Release, candidate()]);
}

/// KP-07, KP-21
#[test]
fn failures_within_the_tolerance_stop_nothing() {
    for is_required in [false, true] {
        let mut bench = tolerant_holder(is_required);
        for _ in 0..4 {
            bench.after(1400);
            bench.service.handle(bench.now, Input::ReadyChecked(failed("status 1")));
            assert!(!bench.on(candidates(true)).contains(&RemoveAddress));
        }
        assert_eq!(bench.state(), Running);

        assert!(runs_until_move(&mut bench, 1, 3).is_some());
    }
}

/// KP-21, KP-43
#[test]
fn a_command_that_blames_its_node_is_believed_after_one_repetition() {
    for is_required in [false, true] {
        let mut bench = tolerant_holder(is_required);

        assert_eq!(runs_until_move(&mut bench, 198, 10), Some(2));
        assert_eq!(bench.is_found_ready(true), [Release, candidate()]);
    }
}

/// A node that the clients have overloaded is ready again as soon as the service has left (KP-17).
#[test]
fn a_node_that_is_ready_again_at_once_backs_off_for_longer_each_time() {
    let mut bench = holder(false);
    for pause_ms in [10_000, 20_000, 40_000] {
        runs_until_move(&mut bench, 1, 10).unwrap();
        let pausing = no_candidate("its ready command has failed: status 1");
        assert_eq!(bench.is_found_ready(true), [Release, pausing]);

        assert_eq!(bench.times_of(&candidate(), pause_ms - 5000), [0; 0]);
        assert_eq!(bench.times_of(&candidate(), 5000).len(), 1);
        bench.on(Input::Granted);
    }
}

/// KP-17, KP-21
#[test]
fn a_node_that_stays_unready_without_the_service_gets_no_longer_pauses() {
    let mut bench = holder(false);
    for _ in 0..5 {
        runs_until_move(&mut bench, 1, 10).unwrap();
        bench.after(10_000);

        assert_eq!(bench.is_found_ready(true), [Release, candidate()]);
        bench.on(Input::Granted);
    }
}
