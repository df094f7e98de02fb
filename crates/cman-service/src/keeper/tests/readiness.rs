use super::*;
use crate::tried::Tried;
use HolderState::{Running, Unhealthy};

const NOT_READY: &str = "not ready: status 1";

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
fn two_failures_in_a_row_end_a_required_service_without_a_back_off() {
    let mut bench = holder(true);
    for is_ready in [false, true, false] {
        assert_eq!(bench.is_found_ready(is_ready), []);
    }
    assert_eq!(bench.times_of(&RunReadyCheck(ready(true)), 1000), [200]);
    assert_eq!(bench.is_found_ready(false), [RemoveAddress, Release, no_candidate(NOT_READY)]);
    assert_eq!(peers(&mut bench, None, false), []);
    assert_eq!(bench.is_found_ready(true), [Release, candidate()]);
}

/// KP-22
#[test]
fn a_service_stays_with_an_alarm_until_another_node_is_ready() {
    let mut bench = holder(false);
    assert_eq!([false, false].map(|it| bench.is_found_ready(it)), [[], []]);
    assert_eq!(peers(&mut bench, Some(Running), false), []);
    assert_eq!(bench.state(), Unhealthy(NOT_READY.into()));
    // A shared cause may have gone, so the holder gets two more intervals to become ready (KP-27).
    assert_eq!(peers(&mut bench, Some(Running), true), []);
    bench.after(CHECK_INTERVAL_MS);
    let moved = [RemoveAddress, Release, no_candidate(NOT_READY)];
    assert_eq!(peers(&mut bench, Some(Running), true), moved);
    assert_eq!(bench.is_found_ready(true), [Release, candidate()]);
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

/// The service cannot have caused a failure from before the grant. So it moves on, although it has
/// used up its failover for unknown causes on the way here (KP-43).
#[test]
fn a_node_that_wins_between_two_failed_runs_passes_the_service_on() {
    for has_failed_before in [false, true] {
        let mut bench = added(false);
        bench.on(Input::ReadyChecked(Ok(())));
        bench.on(Input::TriedElsewhere(Tried { has_moved: true, ..Tried::default() }));
        bench.is_found_ready(!has_failed_before);
        bench.on(Input::Granted);
        bench.is_found_ready(false);
        bench.is_found_ready(false);

        let mut actions = peers(&mut bench, Some(Running), true);
        bench.after(2 * CHECK_INTERVAL_MS);
        actions.extend(peers(&mut bench, Some(Running), true));
        assert_eq!(actions.contains(&RemoveAddress), has_failed_before);
    }
}
