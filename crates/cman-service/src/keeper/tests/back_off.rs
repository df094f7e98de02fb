//! Tests of what a node does after a service has failed on it (KP-17).
//!
//! The node *backs off*: for a pause, it is not a candidate for the service's lock. Afterwards it
//! is an *unproven* candidate, which ranks behind the others. If the service did not even come up
//! there, it is a *tried* candidate, which ranks last.

use super::*;
use HolderState::{Running, Starting, Unhealthy};

const FAILED_CHECK: &str = "the check failed 3 times in 4 s: status 1";

/// A node that has given up a service whose check has never passed there.
fn tried_node() -> Bench {
    let plan = Plan { check: Some(health_check()), ..default_plan() };
    let mut bench = Bench::holder(fenced_unit(), plan);

    // Five failures are within the grace time, and three more make the service unhealthy.
    for _ in 0..8 {
        bench.send(Input::Checked(failed("status 1")));
        bench.wait_ms(CHECK_INTERVAL_MS);
    }
    assert!(bench.watch_peers(Some(Starting), Standby::Available).contains(&stop_unit()));
    bench.unit_is(inactive());
    bench
}

/// The input which shows that another node holds the service, in this state.
fn holder_elsewhere(state: HolderState) -> Input {
    Input::Peers(Peers { holder: Some(state), ..Peers::default() })
}

/// The pause begins at 10 s, and grows to at most 300 s (KP-17).
#[test]
fn the_pause_doubles_with_each_failure_until_the_service_has_recovered() {
    let mut bench = Bench::standby(fenced_unit(), default_plan());
    // Lets the service run well for a while and then crash, and checks the length of the pause.
    let mut fail_after = |healthy_seconds: u64, pause_seconds: u64| {
        bench.send(Input::Granted);
        bench.unit_is(active());
        // This only lets time pass, in small steps. A unit counts as running after its first
        // second.
        bench.times_of(&stop_unit(), (healthy_seconds + 1) * 1000);
        assert_eq!(bench.unit_is(inactive()), [stop_unit()]);

        bench.send(standby_is(Standby::Available));
        let note = "db.service is not active";
        assert_eq!(bench.unit_is(inactive()), [ForgetUnits, Release, no_candidate(note)]);
        assert_eq!(bench.wait_ms(pause_seconds * 1000 - 1), []);
        assert_eq!(bench.wait_ms(1), [Release, unproven_candidate()]);
    };

    for pause_seconds in [10, 20, 40, 80, 160, 300, 300] {
        fail_after(1, pause_seconds);
    }

    // After five minutes of health, the pause is the shortest one again.
    fail_after(301, 10);
}

/// A hung service may wait for minutes until the pause of its standby is over. If that time counted
/// as a recovery, the pauses would stop growing (KP-17).
#[test]
fn the_time_in_which_a_service_hangs_does_not_count_as_recovery() {
    let plan = Plan { check: Some(health_check()), ..default_plan() };
    let mut bench = Bench::standby(fenced_unit(), plan);

    for pause_ms in [10_000, 20_000] {
        bench.send(Input::Granted);
        bench.unit_is(active());
        bench.send(Input::Checked(Ok(())));

        // The service hangs for more than five minutes before a standby appears.
        for _ in 0..200 {
            bench.wait_ms(CHECK_INTERVAL_MS);
            bench.send(Input::Checked(failed("status 1")));
        }
        assert!(bench.watch_peers(Some(Starting), Standby::Available).contains(&stop_unit()));
        bench.unit_is(inactive());

        assert_eq!(bench.times_of(&unproven_candidate(), pause_ms), [pause_ms]);
    }
}

/// The service has then shown that it can work, so a later failover may try this node again
/// (KP-17).
#[test]
fn a_node_counts_as_tried_until_the_service_works_elsewhere() {
    let mut bench = tried_node();
    assert_eq!(bench.wait_ms(10_000), [Release, tried_candidate(Some(FAILED_CHECK))]);

    assert_eq!(bench.send(holder_elsewhere(Starting)), []);

    // The failed start is still reported, so the cluster does not count on this node as a standby.
    let failed_start = Some(FAILED_CHECK.into());
    let untried = Candidacy { failed_start, is_unproven: true, ..Candidacy::default() };
    let request = request_with(ServiceReport::Candidate(untried));
    assert_eq!(bench.send(holder_elsewhere(Running)), [Release, request]);
}

/// The operator may have repaired the cause (KP-17).
#[test]
fn a_retry_by_the_operator_restores_the_rank_of_a_tried_node() {
    let mut bench = tried_node();

    // Only the failed start is still reported, because nothing has shown that it is repaired.
    let candidacy = Candidacy { failed_start: Some(FAILED_CHECK.into()), ..Candidacy::default() };
    assert_eq!(
        bench.send(Input::Retry),
        [Release, request_with(ServiceReport::Candidate(candidacy))]
    );
}

/// A reboot is no repair, so the failed start is read back from the disk (KP-17).
#[test]
fn a_node_still_counts_as_tried_after_a_reboot() {
    let mut bench = Bench::standby(fenced_unit(), default_plan());

    let problem = "the reason is in the log from before cman's restart";
    assert_eq!(bench.send(Input::FailedStartWasStored), [Release, tried_candidate(Some(problem))]);
}

/// A service that works badly is better than none (KP-17).
#[test]
fn the_pause_ends_if_no_other_node_takes_an_impaired_service() {
    let mut bench = tried_node();

    assert_eq!(
        bench.send(standby_is(Standby::Missing)),
        [Release, tried_candidate(Some(FAILED_CHECK))]
    );
}

/// A check fails everywhere while a backend is down. That must not leave a failed start on record
/// for each standby, which would be a lasting alarm (KP-17).
#[test]
fn a_check_that_fails_on_every_node_blames_none_of_them() {
    let unhealthy = Some(Unhealthy("status 1".into()));
    let mut bench = tried_node();

    bench.watch_peers(unhealthy.clone(), Standby::Available);
    assert!(bench.service.back_off.failed_start.is_some(), "another node has yet to try");

    bench.watch_peers(unhealthy, Standby::Missing);
    assert_eq!(bench.service.back_off.failed_start, None);
    assert_eq!(bench.wait_ms(10_000), [Release, tried_candidate(None)]);
}

/// Otherwise a standby would count as untried after each reboot. The service would move to it, and
/// begin a long recovery anew (KP-17).
#[test]
fn the_failed_start_stays_on_disk_until_the_service_works() {
    let mut bench = tried_node();

    let actions = bench.send_unfiltered(holder_elsewhere(Unhealthy("status 1".into())));
    assert!(!actions.contains(&StoreFailedStart(false)));

    let actions = bench.send_unfiltered(holder_elsewhere(Running));
    assert!(actions.contains(&StoreFailedStart(false)));
}
