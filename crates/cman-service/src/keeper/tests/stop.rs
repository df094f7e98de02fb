use super::*;

fn seen(unit: &ServiceUnit, state: UnitState) -> Input {
    Input::Observed(Observation { units: vec![(unit.clone(), state)], ..Observation::default() })
}

fn busy_mount() -> Input {
    let state = UnitState { is_mounted: true, users: vec!["sh (pid 7)".into()], ..up() };
    seen(&ServiceUnit { directory: Some("/srv".into()), ..unit() }, state)
}

fn failed_stop() -> UnitState {
    UnitState { activity: Activity::Failed, has_failed_stop: true, ..down() }
}

/// The actions of these seconds, in which each attempt to stop has this result.
fn attempts(bench: &mut Bench, seconds: u64, result: &Input) -> Vec<Action> {
    let mut actions = bench.on(result.clone());
    for _ in 0..seconds * 10 {
        actions.extend(bench.after(100));
        if actions.pop_if(|last| matches!(last, StopUnits(_))).is_some() {
            actions.extend(bench.on(result.clone()));
        }
    }
    actions.dedup();
    actions
}

/// KP-05
#[test]
fn a_unit_without_fencing_and_without_its_lock_is_killed_within_its_stop_time() {
    for (seconds, first) in [(2, 1000), (30, 29_000)] {
        let work = Work { stop_time: Duration::from_secs(seconds), ..work(false, true, false) };
        let mut bench = Bench::running(work, plan());
        assert_eq!(bench.on(Input::Revoked), [stop()]);
        assert_eq!(bench.times_of(&Kill(groups()), 60_000), [0; 0]);
        assert_eq!(bench.on(Input::Lost), []);
        assert_eq!(bench.times_of(&Kill(groups()), first + 300), [first, first + 300]);
        assert_eq!(bench.sees(failed_stop()), [ForgetUnits, Release, candidate()]);
    }
}

/// KP-15
#[test]
fn the_permits_go_before_the_stop() {
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.service.handle(bench.now, Input::Lost);
    assert_eq!(bench.service.advance(bench.now)[1..3], [WithdrawPermits, stop()]);
}

/// KP-05, KP-06
#[test]
fn only_its_stop_command_ends_work_outside_of_the_control_group() {
    let wrapper = ServiceUnit { has_lasting_work: true, ..unit() };
    let mut bench = Bench::running(work(false, true, false), plan());
    bench.on(seen(&wrapper, UnitState { has_processes: false, start: 1, ..up() }));
    assert_eq!(bench.on(Input::Lost), [stop()]);
    bench.on(seen(&wrapper, UnitState { activity: Activity::Deactivating, ..up() }));
    assert_eq!(bench.times_of(&Kill(groups()), 5000), [0; 0]);
    assert_eq!(attempts(&mut bench, 90, &seen(&wrapper, failed_stop())), []);
    assert!(bench.service.is_stuck());
    assert_eq!(bench.on(seen(&wrapper, down())), [ForgetUnits, Release, candidate()]);
}

/// KP-06
#[test]
fn processes_that_outlive_their_unit_end_before_the_release() {
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.on(Input::Revoked);
    assert_eq!(bench.sees(UnitState { has_processes: true, ..down() }), [Terminate(groups())]);
    assert_eq!(bench.times_of(&Kill(groups()), 11_000), [10_000]);
    assert_eq!(bench.sees(down()), [ForgetUnits, Release, candidate()]);
}

/// KP-06
#[test]
fn fencing_is_the_last_resort_against_a_busy_mount() {
    let obstacle = "/srv is still mounted, and used by sh (pid 7)".to_owned();
    for fencing in [true, false] {
        let mut bench = Bench::running(work(false, true, fencing), plan());
        bench.on(Input::Revoked);
        assert_eq!(attempts(&mut bench, 59, &busy_mount()), []);
        assert_eq!(bench.state(), HolderState::StopDelayed(obstacle.clone()));
        let last = if fencing { vec![KillUsers] } else { vec![] };
        assert_eq!(attempts(&mut bench, 25, &busy_mount()), last);
        assert_eq!(bench.state(), HolderState::Stuck(obstacle.clone()));
        assert_eq!(bench.sees(down()), [ForgetUnits, Release, candidate()]);
    }
}

/// KP-06
#[test]
fn a_silent_or_slow_systemd_is_an_alarm_and_no_failed_stop() {
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.on(Input::Revoked);
    assert_eq!(bench.after(600_000), []);
    assert_eq!(bench.state(), HolderState::StopDelayed("systemd does not answer".into()));
    for _ in 0..5 {
        assert_eq!(bench.sees(UnitState { job: Some(Job::Stop), ..up() }), []);
        assert_eq!(bench.after(600_000), []);
    }
}

/// KP-06
#[test]
fn a_failed_stop_command_counts_while_a_mount_of_the_start_remains() {
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.on(Input::Revoked);
    let mounted = Observation { further_mounts: vec!["/srv".into()], ..observation(failed_stop()) };
    assert_eq!(bench.on(Input::Observed(mounted)), []);
    assert_eq!(bench.sees(failed_stop()), [ForgetUnits, Release, candidate()]);
}

/// KP-09
#[test]
fn what_a_former_keeper_left_is_killed_without_systemd_and_stopped_before_the_sweep() {
    let mut bench = Bench::new(work(false, true, false));
    bench.service = Service::left_over(work(false, true, false), groups(), bench.now);
    bench.on(Input::Connected);
    assert_eq!(bench.times_of(&Kill(groups()), 1000), [1000]);
    assert_eq!((bench.sees(up()), bench.service.is_left_over()), (vec![stop()], true));
    assert_eq!(bench.sees(down()), [ForgetUnits]);
    assert!(bench.service.has_ended() && !bench.service.is_left_over());
}

/// KP-09
#[test]
fn the_next_keeper_spares_a_stop_command_that_the_record_leaves_out() {
    let wrapper = ServiceUnit { has_lasting_work: true, ..unit() };
    let mut bench = Bench::new(work(false, true, false));
    bench.service = Service::left_over(work(false, true, false), Vec::new(), bench.now);
    bench.on(seen(&wrapper, UnitState { activity: Activity::Deactivating, ..up() }));
    assert_eq!(bench.times_of(&Kill(groups()), 5000), [0; 0]);
    assert_eq!(bench.on(seen(&wrapper, failed_stop())), []);
}

/// KP-06
#[test]
fn an_init_script_may_fail_to_stop_a_daemon_that_has_crashed() {
    let script = ServiceUnit { has_lasting_work: true, ..unit() };
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.on(seen(&script, UnitState { has_processes: false, ..up() }));
    bench.on(Input::Revoked);
    assert_eq!(bench.on(seen(&script, failed_stop())), [ForgetUnits, Release, candidate()]);
}

/// KP-06
#[test]
fn a_container_outlives_a_client_that_is_killed() {
    let client = ServiceUnit { is_engine_client: true, ..unit() };
    let ended =
        |result: &str| UnitState { activity: Activity::Failed, result: result.into(), ..down() };
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.on(Input::Revoked);
    assert_eq!(bench.on(seen(&client, ended("timeout"))), []);
    assert_eq!(bench.on(seen(&client, ended("exit-code"))), [ForgetUnits, Release, candidate()]);
}

/// KP-10
#[test]
fn a_unit_that_runs_without_the_lock_is_stopped_and_fences_no_node() {
    let mut bench = Bench::waiting(work(false, true, true), plan());
    assert_eq!(bench.sees(UnitState { job: Some(Job::Other), ..down() }), []);
    let note = "stopping: its unit was started here outside of cman, and is being stopped";
    assert_eq!(bench.sees(up()), [stop(), Occupy(note.to_owned())]);
    let actions = attempts(&mut bench, 100, &busy_mount());
    assert!(actions.iter().all(|it| matches!(it, Occupy(_))) && bench.service.is_stuck());
    assert_eq!(bench.sees(down()), [Release, candidate()]);
}

/// KP-37
#[test]
fn a_foreign_use_of_a_device_occupies_the_lock_and_is_left_alone() {
    let mut bench = Bench::waiting(work(false, true, true), plan());
    let used = Observation { foreign_use: Some("fsck".into()), ..observation(down()) };
    let note = HolderState::NotUp("fsck".into()).to_string();
    assert_eq!(bench.on(Input::Observed(used)), [Occupy(note)]);
    assert_eq!(bench.after(100_000), []);
    assert_eq!(bench.sees(down()), [Release, candidate()]);
}

/// The seconds at which the units are first killed, and the stop has first failed, while the
/// unit keeps stopping for ten minutes.
fn escalation(bench: &mut Bench, has_standby: bool) -> [Option<u64>; 2] {
    bench.sees(UnitState { activity: Activity::Deactivating, job: Some(Job::Stop), ..up() });
    let mut times = [None; 2];
    for second in 0..600 {
        let actions = [bench.on(candidates(has_standby)), bench.after(1000)].concat();
        let is_stuck = matches!(bench.state(), HolderState::Stuck(_));
        for (time, has_happened) in
            times.iter_mut().zip([actions.contains(&Kill(groups())), is_stuck])
        {
            if has_happened {
                time.get_or_insert(second);
            }
        }
    }
    times
}

/// KP-28
#[test]
fn the_stop_after_a_failure_has_a_limit_only_while_another_node_is_ready() {
    for (fencing, has_standby, expected) in [
        (true, true, [Some(60), Some(120)]),
        (false, true, [Some(60), Some(120)]),
        (true, false, [None, None]),
    ] {
        let mut bench = Bench::running(work(false, true, fencing), plan());
        assert_eq!(bench.on(Input::Failed("it has crashed".to_owned())), [stop()]);
        assert_eq!(escalation(&mut bench, has_standby), expected);
    }
}

/// KP-28
#[test]
fn a_planned_stop_has_only_the_limit_that_the_operator_sets() {
    for (seconds, has_standby, expected) in [
        (None, true, [None, None]),
        (Some(300), true, [Some(299), Some(359)]),
        (Some(300), false, [Some(299), None]),
    ] {
        let limits =
            TimeLimits { stop_timeout: seconds.map(Duration::from_secs), ..TimeLimits::default() };
        let mut bench = Bench::running(work(false, true, true), Plan { limits, ..plan() });
        assert_eq!(bench.on(Input::Revoked), [stop()]);
        assert_eq!(escalation(&mut bench, has_standby), expected);
    }
}

/// KP-09, KP-28
#[test]
fn a_stop_under_an_inherited_lock_is_reported_and_does_not_wait_for_a_shell() {
    let mut bench = Bench::running(work(false, true, true), plan());
    bench.on(Input::Disconnected);
    bench.on(Input::Connected);
    peers(&mut bench, None, true);
    let state = HolderState::StopDelayed("/srv is still mounted, and used by sh (pid 7)".into());
    let actions = attempts(&mut bench, 11, &busy_mount());
    assert_eq!(actions, [Occupy(state.to_string()), Kill(groups()), KillUsers]);
    assert!(bench.service.is_left_over());
    assert_eq!(bench.sees(down()), [ForgetUnits, Release, candidate()]);
}

/// KP-28
#[test]
fn the_stop_on_a_node_that_is_no_longer_ready_has_a_limit() {
    let mut bench = Bench::new(work(false, true, true));
    bench.on(Input::Planned(Some(Plan { ready: Some(ready(true)), ..plan() })));
    bench.sees(down());
    bench.on(Input::Connected);
    bench.is_found_ready(true);
    bench.on(Input::Granted);
    assert!(bench.is_found_ready(true).contains(&StartUnits));
    bench.sees(up());
    bench.is_found_ready(false);
    bench.is_found_ready(false);
    assert!(bench.is_found_ready(false).contains(&stop()));
    assert_eq!(escalation(&mut bench, true), [Some(60), Some(120)]);
}
