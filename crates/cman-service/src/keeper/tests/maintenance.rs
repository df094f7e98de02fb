use super::*;
use HolderState::{Paused, Running, Unattended};

/// The wall clock of the bench begins at 0, so the deadline is this near on the other clock too.
const UNTIL: u64 = 1;

fn covered(plan: Plan) -> Plan {
    Plan { maintenance_until: Some(UNTIL), ..plan }
}

fn left_alone() -> Bench {
    let mut bench = Bench::running(work(false, true, true), plan());
    assert_eq!(bench.on(Input::Planned(Some(covered(plan())))), []);
    bench
}

/// KP-24, KP-25
#[test]
fn a_stopped_unit_stays_stopped_and_is_started_once_at_the_end() {
    for end in [Input::Planned(Some(plan())), Input::WallClock(UNTIL)] {
        let mut bench = left_alone();
        assert_eq!((bench.sees(down()), bench.after(600_000)), (vec![], vec![]));
        assert_eq!(peers(&mut bench, Some(Running), true), []);
        assert_eq!(bench.state(), Paused(vec![unit().name]));
        assert_eq!(bench.on(end), [StartUnits]);
        assert_eq!(bench.sees(down()), [stop()]);
    }
}

/// KP-25
#[test]
fn a_jump_of_the_wall_clock_starts_nothing() {
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.on(Input::Planned(Some(Plan { maintenance_until: Some(1800), ..plan() })));
    bench.sees(down());
    assert_eq!(bench.on(Input::WallClock(3600)), []);
    assert_eq!(bench.after(1_790_000), []);
    assert_eq!(bench.after(10_000), [StartUnits]);
}

/// KP-25
#[test]
fn the_end_does_what_the_state_of_the_unit_needs() {
    let stopping = UnitState { activity: Activity::Deactivating, job: Some(Job::Stop), ..up() };
    let empty = UnitState { has_processes: false, ..up() };
    for (states, actions) in [
        ([down(), UnitState { start: 2, ..up() }], vec![]),
        ([up(), stopping], vec![StartUnits]),
        ([empty.clone(), empty.clone()], vec![stop()]),
        ([empty, UnitState { start: 2, ..up() }], vec![]),
    ] {
        let mut bench = left_alone();
        bench.after(10_000);
        for mut seen in states.map(observation) {
            seen.units[0].0.is_daemon = true;
            assert_eq!(bench.on(Input::Observed(seen)), []);
        }
        assert_eq!(bench.on(Input::WallClock(UNTIL)), actions);
    }
}

/// KP-24, KP-25
#[test]
fn carrier_and_readiness_are_only_shown_and_count_anew_afterwards() {
    let mut bench = Bench::running(work(true, false, false), plan());
    bench.on(Input::Planned(Some(covered(Plan { ready: Some(ready(true)), ..plan() }))));
    for _ in 0..3 {
        assert_eq!(bench.is_found_ready(false), []);
    }
    assert_eq!(bench.state(), Unattended("not ready: status 1".into()));
    for _ in 0..3 {
        bench.on(Input::Network(Some("no carrier".to_owned())));
    }
    bench.on(Input::Failed("cannot add it".to_owned()));
    assert_eq!(peers(&mut bench, Some(Running), true), []);
    assert_eq!(bench.state(), Unattended("no carrier".into()));
    bench.on(Input::WallClock(UNTIL));
    assert_eq!((peers(&mut bench, Some(Running), true), bench.state()), (vec![], Running));
    for _ in 0..2 {
        assert_eq!(bench.is_found_ready(false), []);
    }
    assert_eq!(bench.is_found_ready(false)[..2], [RemoveAddress, Release]);
}

/// KP-24
#[test]
fn the_lock_and_the_operator_still_stop_a_service() {
    let disabled = Input::Planned(Some(Plan { is_enabled: false, ..plan() }));
    for input in [Input::Lost, Input::Revoked, Input::KeeperEnds, Input::Restart, disabled] {
        let mut bench = left_alone();
        bench.sees(down());
        assert_eq!(bench.on(input), [stop()]);
    }
}

/// KP-24
#[test]
fn a_new_holder_is_left_alone_once_the_service_has_come_up() {
    for (uptime, actions) in [(0, vec![stop()]), (1000, vec![])] {
        let mut bench = Bench::running(work(false, true, true), covered(plan()));
        bench.after(uptime);
        assert_eq!(bench.sees(down()), actions);
    }
}

/// KP-24
#[test]
fn failback_waits_for_a_minute_after_the_end() {
    let plan = covered(Plan { failback: true, ..plan() });
    let mut bench = Bench::waiting(work(true, false, false), plan);
    assert_eq!(bench.times_of(&Failback, 130_000), [0; 0]);
    bench.on(Input::WallClock(UNTIL));
    assert_eq!(bench.times_of(&Failback, 70_000), [60_000]);
}

/// KP-24
#[test]
fn a_service_that_fails_again_keeps_its_other_steps_for_a_repair() {
    let mut bench = Bench::running(work(false, true, true), covered(plan()));
    assert_eq!(bench.sees(down()), [stop()]);
    assert!(bench.sees(down()).contains(&Release));
    bench.after(11_000);
    assert!(bench.on(Input::Granted).contains(&StartUnits));
    assert_eq!((bench.sees(down()), bench.state()), (vec![], Paused(vec![unit().name])));
}
