//! Tests of the readiness check, which runs on every node and says whether that node could serve.
//!
//! A node that is not ready is not a candidate for the service's lock. If no node is ready, the
//! service either stops or stays where it is: see [`IfNoneReady`]. The service in these tests has
//! only an address, so `PutAddress` shows that it starts, and `RemoveAddress` that it stops.

use super::*;
use crate::check_result::{STATUS_NODE_FAULT, of_status};
use HolderState::{Running, Unhealthy};

fn not_ready() -> Reason {
    Reason::NotReady("status 1".into())
}
const TOLERANCE: Duration = Duration::from_secs(5);
/// An exit status that says nothing about the cause of a failure.
const STATUS_FAILED: i32 = 1;
/// More runs than any failover in these tests needs.
const RUNS_MAX: u64 = 10;

/// A node on which the service has just been configured.
fn node_awaiting_first_result(if_none_ready: IfNoneReady) -> Bench {
    let mut bench = Bench::new(address_only());
    bench.send(Input::Connected);
    let plan = Plan { ready: Some(ready_check(if_none_ready)), ..default_plan() };
    assert_eq!(bench.send(Input::Planned(Some(plan))), [RunReadyCheck(ready_check(if_none_ready))]);
    bench
}

fn holder(if_none_ready: IfNoneReady) -> Bench {
    let mut bench = node_awaiting_first_result(if_none_ready);
    assert_eq!(bench.send(Input::ReadyChecked(Ok(()))), [candidate()]);
    bench.send(Input::Granted);
    bench.pass_ready_check();
    assert_eq!(bench.state(), Running);
    bench
}

/// A holder in a cluster that tolerates interruptions of [`TOLERANCE`].
fn tolerant_holder(if_none_ready: IfNoneReady) -> Bench {
    let mut bench = holder(if_none_ready);
    let limits = TimeLimits { tolerance: TOLERANCE, ..TimeLimits::default() };
    bench.send(Input::Planned(Some(Plan {
        ready: Some(ready_check(if_none_ready)),
        limits,
        ..default_plan()
    })));
    bench
}

/// Lets the check exit with `status` up to `runs_max` times, while a ready standby is waiting.
/// Returns after how many runs the holder has handed the service over, if it has.
fn runs_until_move(bench: &mut Bench, status: i32, runs_max: u64) -> Option<u64> {
    for run in 1..=runs_max {
        let mut actions = bench.wait_ms(CHECK_INTERVAL_MS);
        actions.extend(bench.send(Input::ReadyChecked(of_status(status, ""))));
        actions.extend(bench.watch_peers(Some(Running), Standby::Available));
        if actions.contains(&RemoveAddress) {
            return Some(run);
        }
    }
    None
}

/// A result from before the grant may be out of date (KP-23).
#[test]
fn only_a_run_that_began_after_the_grant_lets_a_required_service_start() {
    let mut bench = node_awaiting_first_result(IfNoneReady::Stop);
    // After 2 s without a result, the node reports that it is not ready.
    assert_eq!(bench.wait_ms(2000), [no_candidate(Reason::AwaitsReadiness)]);

    let after_failure = vec![Release, no_candidate(not_ready())];
    for (result, actions) in [(failed("status 1"), after_failure), (Ok(()), vec![PutAddress])] {
        assert_eq!(bench.pass_ready_check(), [Release, candidate()]);

        // The lock is granted while a run is in progress. Its pass is ignored.
        bench.wait_ms(CHECK_INTERVAL_MS);
        bench.service.handle(bench.now, Input::Granted);
        let anew = [CancelReadyCheck, RunReadyCheck(ready_check(IfNoneReady::Stop))];
        assert_eq!(bench.send(Input::ReadyChecked(Ok(()))), anew);

        // Nothing happens until the new run has a result.
        assert_eq!(bench.wait_ms(5000), []);
        assert_eq!(bench.finish_ready_check(result), actions);
    }
}

/// A *back-off* is the pause in which a node is no candidate after a failure. Here the check itself
/// shows when the node can serve again (KP-21, KP-23).
#[test]
fn three_failures_in_a_row_end_a_required_service_without_a_back_off() {
    let mut bench = holder(IfNoneReady::Stop);

    for result in [failed("status 1"), Ok(()), failed("status 1")] {
        assert_eq!(bench.finish_ready_check(result), []);
    }

    // The first failure is confirmed after 0.2 s, and the third one stops the service.
    assert_eq!(bench.times_of(&RunReadyCheck(ready_check(IfNoneReady::Stop)), 1000), [200]);
    assert_eq!(bench.fail_ready_check(), []);
    assert_eq!(bench.fail_ready_check(), [RemoveAddress, Release, no_candidate(not_ready())]);

    // Even without a holder, the node is a candidate again only when it is ready.
    assert_eq!(bench.watch_peers(None, Standby::Missing), []);
    assert_eq!(bench.pass_ready_check(), [Release, candidate()]);
}

/// With `IfNoneReady::Stay`, an unready holder is better than none (KP-22).
#[test]
fn a_service_stays_with_an_alarm_until_another_node_is_ready() {
    let mut bench = holder(IfNoneReady::Stay);
    for _ in 0..3 {
        assert_eq!(bench.fail_ready_check(), []);
    }

    assert_eq!(bench.watch_peers(Some(Running), Standby::Missing), []);
    assert_eq!(bench.state(), Unhealthy(not_ready()));

    // A shared cause may have gone, so the holder gets three more intervals to get ready (KP-27).
    assert_eq!(bench.watch_peers(Some(Running), Standby::Available), []);
    bench.wait_ms(2 * CHECK_INTERVAL_MS);
    let moved = [RemoveAddress, Release, no_candidate(not_ready())];
    assert_eq!(bench.watch_peers(Some(Running), Standby::Available), moved);
}

/// A check that fails on every node may itself be broken, so the service should still run somewhere
/// (KP-22).
#[test]
fn a_node_that_is_not_ready_is_a_candidate_only_as_a_last_resort() {
    let mut bench = node_awaiting_first_result(IfNoneReady::Stay);
    bench.send(Input::ReadyChecked(failed("status 1")));
    assert_eq!(
        bench.watch_peers(None, Standby::Missing),
        [],
        "ready nodes may still be in their head start"
    );

    // The node becomes a candidate only if there is neither a holder nor another candidate.
    assert_eq!(bench.watch_peers(None, Standby::Available), []);
    let candidacy = Candidacy { is_last_resort: true, ..Candidacy::default() };
    let last_resort = [Release, request_with(ServiceReport::Candidate(candidacy))];
    assert_eq!(bench.watch_peers(None, Standby::Missing), last_resort);

    // Another candidate may be a last resort too, so only a holder makes the node withdraw.
    assert_eq!(bench.watch_peers(None, Standby::Available), []);
    assert_eq!(
        bench.watch_peers(Some(Running), Standby::Missing),
        [Release, no_candidate(not_ready())]
    );

    // The node is a last resort again, and wins. It starts although there is another candidate.
    assert_eq!(bench.watch_peers(None, Standby::Missing), last_resort);
    bench.watch_peers(None, Standby::Available);
    let held_here = Peers {
        holder: Some(Running),
        is_held_here: true,
        has_candidate: true,
        has_untried_candidate: true,
        ..Peers::default()
    };
    assert_eq!(bench.send(Input::Peers(held_here.clone())), []);
    assert_eq!(bench.send(Input::Granted), [PutAddress, Announce]);
    assert_eq!(bench.send(Input::Peers(held_here)), []);

    assert_eq!(bench.send(Input::Revoked), [RemoveAddress, Release, no_candidate(not_ready())]);
}

/// The check shows that the node can serve again (KP-21).
#[test]
fn a_node_that_becomes_ready_ends_its_back_off() {
    let mut bench = holder(IfNoneReady::Stop);

    // The service fails, and the node backs off. It then ceases to be ready.
    bench.send(Input::Failed("refused".to_owned()));
    bench.send(standby_is(Standby::Available));
    bench.fail_ready_check();
    bench.fail_ready_check();
    assert_eq!(bench.pass_ready_check(), [Release, candidate()]);
}

/// A short interruption of the network must have no effect (KP-07, KP-21).
#[test]
fn failures_within_the_tolerance_stop_nothing() {
    for if_none_ready in [IfNoneReady::Stay, IfNoneReady::Stop] {
        let mut bench = tolerant_holder(if_none_ready);

        // These four failures span less than the tolerance.
        for _ in 0..4 {
            bench.wait_ms(1400);
            bench.service.handle(bench.now, Input::ReadyChecked(failed("status 1")));
            assert!(!bench.send(standby_is(Standby::Available)).contains(&RemoveAddress));
        }
        assert_eq!(bench.state(), Running);

        assert!(runs_until_move(&mut bench, STATUS_FAILED, 3).is_some());
    }
}

/// The tolerance does not apply, because the check has named the cause (KP-21, KP-43).
#[test]
fn a_check_that_blames_its_node_moves_the_service_after_two_runs() {
    for if_none_ready in [IfNoneReady::Stay, IfNoneReady::Stop] {
        let mut bench = tolerant_holder(if_none_ready);

        assert_eq!(runs_until_move(&mut bench, STATUS_NODE_FAULT, RUNS_MAX), Some(2));
        assert_eq!(bench.pass_ready_check(), [Release, candidate()]);
    }
}

/// A node that the clients have overloaded is ready again as soon as the service has left (KP-17).
#[test]
fn a_node_that_is_ready_again_at_once_backs_off_for_longer_each_time() {
    let mut bench = holder(IfNoneReady::Stay);
    for pause_ms in [10_000, 20_000, 40_000] {
        runs_until_move(&mut bench, STATUS_FAILED, RUNS_MAX).unwrap();
        let pausing = no_candidate("its ready command has failed: status 1");
        assert_eq!(bench.pass_ready_check(), [Release, pausing]);

        // A part of the pause has passed already, so it ends within the last 5 s of `pause_ms`.
        assert_eq!(bench.times_of(&candidate(), pause_ms - 5000), NEVER);
        assert_eq!(bench.times_of(&candidate(), 5000).len(), 1);
        bench.send(Input::Granted);
    }
}

/// The load of the clients evidently was not the cause (KP-17, KP-21).
#[test]
fn the_back_off_does_not_grow_on_a_node_that_stays_unready_throughout() {
    let mut bench = holder(IfNoneReady::Stay);
    for _ in 0..5 {
        runs_until_move(&mut bench, STATUS_FAILED, RUNS_MAX).unwrap();
        // The node becomes ready only after the shortest pause, 10 s, which is enough each time.
        bench.wait_ms(10_000);

        assert_eq!(bench.pass_ready_check(), [Release, candidate()]);
        bench.send(Input::Granted);
    }
}
