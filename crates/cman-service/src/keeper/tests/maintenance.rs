//! Tests of a service during a maintenance, in which the operator may stop and restart its units.
//!
//! The holder of the service's lock then reports failures, but does not react to them. The
//! maintenance ends with a new configuration, or else when its deadline has passed.

use super::*;
use HolderState::{Paused, Running, Unattended};

/// The end of the maintenance, in seconds on the wall clock. That clock stays at 0 until a test
/// sets it. The deadline has to pass on the monotonic clock too, which this small value soon does.
const DEADLINE: u64 = 1;

fn in_maintenance(plan: Plan) -> Plan {
    Plan { maintenance_until: Some(DEADLINE), ..plan }
}

/// A holder whose service was started before the maintenance began.
fn holder_in_maintenance() -> Bench {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    assert_eq!(bench.send(Input::Planned(Some(in_maintenance(default_plan())))), []);
    bench
}

/// Each of the two ways to end a maintenance is tried (KP-24, KP-25).
#[test]
fn a_stopped_unit_stays_stopped_and_is_started_once_at_the_end() {
    for end in [Input::Planned(Some(default_plan())), Input::WallClock(DEADLINE)] {
        let mut bench = holder_in_maintenance();

        assert_eq!(bench.unit_is(inactive()), []);
        assert_eq!(bench.wait_ms(600_000), []);
        assert_eq!(bench.watch_peers(Some(Running), Standby::Available), []);
        assert_eq!(bench.state(), Paused(vec![unit().name]));

        // After the end, a start that fails is treated as usual.
        assert_eq!(bench.send(end), [StartUnits]);
        assert_eq!(bench.unit_is(inactive()), [stop_unit()]);
    }
}

/// The deadline is half an hour away, and that time has to pass on the monotonic clock too (KP-25).
#[test]
fn a_jump_of_the_wall_clock_starts_nothing() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.send(Input::Planned(Some(Plan { maintenance_until: Some(1800), ..default_plan() })));
    bench.unit_is(inactive());

    // The wall clock jumps past the deadline, but the unit starts only after 1,800 s.
    assert_eq!(bench.send(Input::WallClock(3600)), []);
    assert_eq!(bench.wait_ms(1_790_000), []);
    assert_eq!(bench.wait_ms(10_000), [StartUnits]);
}

/// The unit is an init script, whose daemon can die without systemd noticing (KP-25).
#[test]
fn the_end_starts_or_restarts_only_a_unit_that_needs_it() {
    let stopping = UnitState { activity: Activity::Deactivating, job: Some(Job::Stop), ..active() };
    let daemon_died = UnitState { has_processes: false, ..active() };
    let restarted = UnitState { start: 2, ..active() };
    let init_script = ServiceUnit { is_daemon: true, ..unit() };

    // Each case has the states of the unit during the maintenance, and the actions at its end.
    for (states, actions) in [
        ([inactive(), restarted.clone()], vec![]),
        ([active(), stopping], vec![StartUnits]),
        // systemd shows this unit as active and would ignore a start, so it is stopped first.
        ([daemon_died.clone(), daemon_died.clone()], vec![stop_unit()]),
        ([daemon_died, restarted], vec![]),
    ] {
        let mut bench = holder_in_maintenance();
        bench.wait_ms(10_000);
        for state in states {
            assert_eq!(bench.send(unit_observed(&init_script, state)), []);
        }

        assert_eq!(bench.send(Input::WallClock(DEADLINE)), actions);
    }
}

/// Failures during the maintenance were expected, and must not cause a failover afterwards (KP-24,
/// KP-25).
#[test]
fn failures_are_only_reported_and_are_counted_from_zero_after_the_end() {
    let mut bench = Bench::holder(address_only(), default_plan());
    bench.send(Input::Planned(Some(in_maintenance(Plan {
        ready: Some(ready_check(IfNoneReady::Stop)),
        ..default_plan()
    }))));

    // The readiness check fails.
    for _ in 0..3 {
        assert_eq!(bench.fail_ready_check(), []);
    }
    assert_eq!(bench.state(), Unattended("not ready: status 1".into()));

    // The interface fails too.
    for _ in 0..3 {
        bench.send(Input::Network(Some("no carrier".to_owned())));
    }
    bench.send(Input::Failed("cannot add it".to_owned()));
    assert_eq!(bench.watch_peers(Some(Running), Standby::Available), []);
    assert_eq!(bench.state(), Unattended("no carrier".into()));

    // After the end, it takes three new failures to stop the service.
    bench.send(Input::WallClock(DEADLINE));
    assert_eq!(bench.watch_peers(Some(Running), Standby::Available), []);
    assert_eq!(bench.state(), Running);
    for _ in 0..2 {
        assert_eq!(bench.fail_ready_check(), []);
    }
    assert_eq!(bench.fail_ready_check()[..2], [RemoveAddress, Release]);
}

/// A maintenance suspends only the reaction to failures (KP-24).
#[test]
fn the_lock_and_the_operator_still_stop_a_service() {
    let disabled = Input::Planned(Some(Plan { is_enabled: false, ..default_plan() }));
    for input in [Input::Lost, Input::Revoked, Input::KeeperEnds, Input::Restart, disabled] {
        let mut bench = holder_in_maintenance();
        bench.unit_is(inactive());

        assert_eq!(bench.send(input), [stop_unit()]);
    }
}

/// A start that fails after a failover must still pass the service on. The service counts as having
/// come up after 1 s (KP-24).
#[test]
fn a_new_holder_is_left_alone_once_the_service_has_come_up() {
    for (uptime, actions) in [(0, vec![stop_unit()]), (1000, vec![])] {
        let mut bench = Bench::holder(fenced_unit(), in_maintenance(default_plan()));
        bench.wait_ms(uptime);

        assert_eq!(bench.unit_is(inactive()), actions);
    }
}

/// A failback, the move to a preferred node, would interrupt the operator's work (KP-24).
#[test]
fn failback_waits_for_a_minute_after_the_end() {
    let plan = in_maintenance(Plan { failback: true, ..default_plan() });
    let mut bench = Bench::standby(address_only(), plan);

    assert_eq!(bench.times_of(&Failback, 130_000), NEVER);

    bench.send(Input::WallClock(DEADLINE));
    assert_eq!(bench.times_of(&Failback, 70_000), [60_000]);
}

/// The service evidently starts nowhere, and the operator may need its disk to be mounted (KP-24).
#[test]
fn a_service_that_fails_twice_on_a_node_stays_there_for_a_repair() {
    let mut bench = Bench::holder(fenced_unit(), in_maintenance(default_plan()));
    assert_eq!(bench.unit_is(inactive()), [stop_unit()]);
    assert!(bench.unit_is(inactive()).contains(&Release));

    // After its back-off, the node gets the service again.
    bench.wait_ms(11_000);
    assert!(bench.send(Input::Granted).contains(&StartUnits));
    assert_eq!(bench.unit_is(inactive()), []);
    assert_eq!(bench.state(), Paused(vec![unit().name]));
}
