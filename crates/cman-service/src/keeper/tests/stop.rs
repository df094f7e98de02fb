//! Tests of how a node stops the systemd unit of a service.
//!
//! The node releases the service's lock only when nothing is left of the unit: no process, no mount
//! and no container. `[ForgetUnits, Release, candidate()]` shows that the stop is complete. If a
//! stop has failed for good, the service is *stuck*, which gets its node fenced if the service uses
//! fencing.
//!
//! A service without fencing must end within its *stop time* after the lock is lost, because the
//! next holder waits no longer. A unit with `has_lasting_work` stays active without a process, so
//! its work may be something that only its stop command can end.

use super::*;

/// A mount that a shell keeps busy.
fn busy_mount() -> Input {
    let state = UnitState { is_mounted: true, users: vec!["sh (pid 7)".into()], ..active() };
    unit_observed(&ServiceUnit { directory: Some("/srv".into()), ..unit() }, state)
}

/// The state of a unit whose stop command has failed.
fn failed_stop() -> UnitState {
    UnitState { activity: Activity::Failed, has_failed_stop: true, ..inactive() }
}

/// Lets `seconds` pass, in which each attempt to stop ends with the observation `result`. Returns
/// the actions other than these attempts, without consecutive duplicates.
fn fail_to_stop_for_seconds(bench: &mut Bench, seconds: u64, result: &Input) -> Vec<Action> {
    let mut actions = bench.send(result.clone());
    // The clock advances in ticks of 100 ms.
    for _ in 0..seconds * 10 {
        actions.extend(bench.wait_ms(100));
        if actions.pop_if(|last| matches!(last, StopUnits(_))).is_some() {
            actions.extend(bench.send(result.clone()));
        }
    }
    actions.dedup();
    actions
}

/// The kill comes 1 s before the end of the stop time, and is repeated every 0.3 s (KP-05).
#[test]
fn a_unit_without_fencing_and_without_its_lock_is_killed_within_its_stop_time() {
    for (stop_seconds, first_kill_ms) in [(2, 1000), (30, 29_000)] {
        let work = Work { stop_time: Duration::from_secs(stop_seconds), ..unfenced_unit() };
        let mut bench = Bench::holder(work, default_plan());

        // A handover has no deadline.
        assert_eq!(bench.send(Input::Revoked), [stop_unit()]);
        assert_eq!(bench.times_of(&Kill(control_groups()), 60_000), NEVER);

        assert_eq!(bench.send(Input::Lost), []);
        let second_kill_ms = first_kill_ms + 300;
        assert_eq!(
            bench.times_of(&Kill(control_groups()), second_kill_ms),
            [first_kill_ms, second_kill_ms]
        );
        assert_eq!(bench.unit_is(failed_stop()), [ForgetUnits, Release, candidate()]);
    }
}

/// A timer or a socket could otherwise start the unit again. The first action is a line in the log
/// (KP-15).
#[test]
fn further_starts_are_forbidden_before_the_unit_is_stopped() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.service.handle(bench.now, Input::Lost);

    assert_eq!(bench.service.advance(bench.now)[1..3], [WithdrawPermits, stop_unit()]);
}

/// The unit is active without a process, so a kill would only hit its stop command (KP-05, KP-06).
#[test]
fn only_its_stop_command_ends_work_outside_of_the_control_group() {
    let wrapper = ServiceUnit { has_lasting_work: true, ..unit() };
    let mut bench = Bench::holder(unfenced_unit(), default_plan());
    bench.send(unit_observed(&wrapper, UnitState { has_processes: false, start: 1, ..active() }));

    assert_eq!(bench.send(Input::Lost), [stop_unit()]);
    bench.send(unit_observed(&wrapper, UnitState { activity: Activity::Deactivating, ..active() }));
    assert_eq!(bench.times_of(&Kill(control_groups()), 5000), NEVER);

    // The stop command fails, so the work may go on until an operator resets the unit.
    assert_eq!(
        fail_to_stop_for_seconds(&mut bench, 90, &unit_observed(&wrapper, failed_stop())),
        []
    );
    assert!(bench.service.is_stuck());
    assert_eq!(
        bench.send(unit_observed(&wrapper, inactive())),
        [ForgetUnits, Release, candidate()]
    );
}

/// The remaining processes get SIGTERM, and SIGKILL after 10 s (KP-06).
#[test]
fn processes_that_outlive_their_unit_end_before_the_release() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.send(Input::Revoked);

    assert_eq!(
        bench.unit_is(UnitState { has_processes: true, ..inactive() }),
        [Terminate(control_groups())]
    );
    assert_eq!(bench.times_of(&Kill(control_groups()), 11_000), [10_000]);
    assert_eq!(bench.unit_is(inactive()), [ForgetUnits, Release, candidate()]);
}

/// Fencing ends everything on the machine, so milder remedies come first (KP-06).
#[test]
fn fencing_is_the_last_resort_against_a_busy_mount() {
    let obstacle = "/srv is still mounted, and used by sh (pid 7)".to_owned();
    for fencing in [true, false] {
        let mut bench = Bench::holder(Work { fencing, ..fenced_unit() }, default_plan());
        bench.send(Input::Revoked);

        // For a minute, the node only retries and raises an alarm.
        assert_eq!(fail_to_stop_for_seconds(&mut bench, 59, &busy_mount()), []);
        assert_eq!(bench.state(), HolderState::StopDelayed(obstacle.clone()));

        // With fencing, it then kills the users of the mount before it gives up.
        let last = if fencing { vec![KillUsers] } else { vec![] };
        assert_eq!(fail_to_stop_for_seconds(&mut bench, 25, &busy_mount()), last);
        assert_eq!(bench.state(), HolderState::Stuck(obstacle.clone()));

        assert_eq!(bench.unit_is(inactive()), [ForgetUnits, Release, candidate()]);
    }
}

/// A planned stop has no time limit, because the unit may be saving data (KP-06).
#[test]
fn a_silent_or_slow_systemd_raises_an_alarm_but_does_not_fail_the_stop() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.send(Input::Revoked);

    assert_eq!(bench.wait_ms(600_000), []);
    assert_eq!(bench.state(), HolderState::StopDelayed("systemd does not answer".into()));

    // systemd answers, but its stop job never finishes.
    for _ in 0..5 {
        assert_eq!(bench.unit_is(UnitState { job: Some(Job::Stop), ..active() }), []);
        assert_eq!(bench.wait_ms(600_000), []);
    }
}

/// The stop command may have been meant to unmount what the start has mounted (KP-06).
#[test]
fn a_failed_stop_command_counts_while_a_mount_of_the_start_remains() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.send(Input::Revoked);

    let mounted = Observation { further_mounts: vec!["/srv".into()], ..observation(failed_stop()) };
    assert_eq!(bench.send(Input::Observed(mounted)), []);
    assert_eq!(bench.unit_is(failed_stop()), [ForgetUnits, Release, candidate()]);
}

/// The lock stays reserved for as long as the service counts as left over (KP-09).
#[test]
fn a_unit_that_a_crashed_keeper_has_left_is_killed_and_stopped() {
    let mut bench = Bench::new(unfenced_unit());
    bench.service = Service::left_over(unfenced_unit(), control_groups(), bench.now);
    bench.send(Input::Connected);

    // The kill does not wait for systemd to answer.
    assert_eq!(bench.times_of(&Kill(control_groups()), 1000), [1000]);

    assert_eq!(bench.unit_is(active()), [stop_unit()]);
    assert!(bench.service.is_left_over());

    assert_eq!(bench.unit_is(inactive()), [ForgetUnits]);
    assert!(bench.service.has_ended() && !bench.service.is_left_over());
}

/// The keeper has crashed, and its record of the control groups to kill is empty. So the work of
/// the unit is external, and only its stop command can end it (KP-09).
#[test]
fn the_next_keeper_spares_a_stop_command_that_the_record_leaves_out() {
    let wrapper = ServiceUnit { has_lasting_work: true, ..unit() };
    let mut bench = Bench::new(unfenced_unit());
    bench.service = Service::left_over(unfenced_unit(), Vec::new(), bench.now);

    bench.send(unit_observed(&wrapper, UnitState { activity: Activity::Deactivating, ..active() }));
    assert_eq!(bench.times_of(&Kill(control_groups()), 5000), NEVER);
    assert_eq!(bench.send(unit_observed(&wrapper, failed_stop())), []);
}

/// The work of this unit was its processes, and those are gone (KP-06).
#[test]
fn an_init_script_may_fail_to_stop_a_daemon_that_has_crashed() {
    let script = ServiceUnit { has_lasting_work: true, ..unit() };
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.send(unit_observed(&script, UnitState { has_processes: false, ..active() }));

    bench.send(Input::Revoked);
    assert_eq!(
        bench.send(unit_observed(&script, failed_stop())),
        [ForgetUnits, Release, candidate()]
    );
}

/// The unit runs a client such as `docker run`, which systemd kills after a timeout. The container
/// has ended only if the client has exited by itself (KP-06).
#[test]
fn a_container_outlives_a_client_that_is_killed() {
    let client = ServiceUnit { is_engine_client: true, ..unit() };
    let ended = |result: &str| UnitState {
        activity: Activity::Failed,
        result: result.into(),
        ..inactive()
    };
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.send(Input::Revoked);

    assert_eq!(bench.send(unit_observed(&client, ended("timeout"))), []);
    assert_eq!(
        bench.send(unit_observed(&client, ended("exit-code"))),
        [ForgetUnits, Release, candidate()]
    );
}

/// Until the unit has stopped, the node occupies the lock, so that no other node gets it (KP-10).
#[test]
fn a_unit_that_runs_without_the_lock_is_stopped_and_fences_no_node() {
    let mut bench = Bench::standby(fenced_unit(), default_plan());

    // A queued start does not count yet.
    assert_eq!(bench.unit_is(UnitState { job: Some(Job::Other), ..inactive() }), []);
    let reason = "its unit was started here outside of cman, and is being stopped";
    assert_eq!(
        bench.unit_is(active()),
        [stop_unit(), occupying(HolderState::Stopping(reason.into()))]
    );

    let actions = fail_to_stop_for_seconds(&mut bench, 100, &busy_mount());
    assert!(
        actions.iter().all(|action| matches!(
            action,
            Request(Offer { report: ServiceReport::Occupied(_), .. })
        ))
    );
    assert!(bench.service.is_stuck());

    assert_eq!(bench.unit_is(inactive()), [Release, candidate()]);
}

/// Another node must not mount a disk on which `fsck` is running here (KP-37).
#[test]
fn a_foreign_use_of_a_device_occupies_the_lock_and_is_left_alone() {
    let mut bench = Bench::standby(fenced_unit(), default_plan());

    let used = Observation { foreign_use: Some("fsck".into()), ..observation(inactive()) };
    let report = ServiceReport::ForeignUse("fsck".into());
    assert_eq!(bench.send(Input::Observed(used)), [request_with(report)]);
    assert_eq!(bench.wait_ms(100_000), []);

    assert_eq!(bench.unit_is(inactive()), [Release, candidate()]);
}

/// The seconds in which a stop has first escalated.
#[derive(PartialEq, Eq, Debug)]
struct Escalation {
    killed_at: Option<u64>,
    stuck_at: Option<u64>,
}

/// The unit is killed after a minute, and the stop has failed after another one.
const AFTER_A_MINUTE: Escalation = Escalation { killed_at: Some(60), stuck_at: Some(120) };
const NO_ESCALATION: Escalation = Escalation { killed_at: None, stuck_at: None };

/// Lets the unit hang in its stop for ten minutes.
fn hang_in_stop(bench: &mut Bench, standby: Standby) -> Escalation {
    bench.unit_is(UnitState { activity: Activity::Deactivating, job: Some(Job::Stop), ..active() });

    let mut escalation = NO_ESCALATION;
    for second in 0..600 {
        let actions = [bench.send(standby_is(standby)), bench.wait_ms(1000)].concat();
        if actions.contains(&Kill(control_groups())) {
            escalation.killed_at.get_or_insert(second);
        }
        if matches!(bench.state(), HolderState::Stuck(_)) {
            escalation.stuck_at.get_or_insert(second);
        }
    }
    escalation
}

/// Force is worth its risk only if clients would get the service from another node (KP-28).
#[test]
fn the_stop_after_a_failure_has_a_limit_only_while_another_node_is_ready() {
    for (work, standby, expected) in [
        (fenced_unit(), Standby::Available, AFTER_A_MINUTE),
        (unfenced_unit(), Standby::Available, AFTER_A_MINUTE),
        (fenced_unit(), Standby::Missing, NO_ESCALATION),
    ] {
        let mut bench = Bench::holder(work, default_plan());
        assert_eq!(bench.send(Input::Failed("it has crashed".to_owned())), [stop_unit()]);

        assert_eq!(hang_in_stop(&mut bench, standby), expected);
    }
}

/// The operator's limit is `stop_timeout` (KP-28).
#[test]
fn a_planned_stop_has_only_the_limit_that_the_operator_sets() {
    let five_minutes = Some(Duration::from_secs(300));
    // The seconds are numbered from 0, so a limit of 300 s ends in second 299.
    for (stop_timeout, standby, expected) in [
        (None, Standby::Available, NO_ESCALATION),
        (
            five_minutes,
            Standby::Available,
            Escalation { killed_at: Some(299), stuck_at: Some(359) },
        ),
        // Without a standby, fencing would not help.
        (five_minutes, Standby::Missing, Escalation { killed_at: Some(299), stuck_at: None }),
    ] {
        let limits = TimeLimits { stop_timeout, ..TimeLimits::default() };
        let mut bench = Bench::holder(fenced_unit(), Plan { limits, ..default_plan() });
        assert_eq!(bench.send(Input::Revoked), [stop_unit()]);

        assert_eq!(hang_in_stop(&mut bench, standby), expected);
    }
}

/// The lock belongs to the old connection, so a second request has to show the state. A standby is
/// waiting, so the shell that blocks the unmount is killed after 10 s (KP-09, KP-28).
#[test]
fn a_delayed_stop_after_a_reconnection_is_reported_and_ended_by_a_kill() {
    let mut bench = Bench::holder(fenced_unit(), default_plan());
    bench.send(Input::Disconnected);
    bench.send(Input::Connected);
    bench.watch_peers(None, Standby::Available);

    let state = HolderState::StopDelayed("/srv is still mounted, and used by sh (pid 7)".into());
    let actions = fail_to_stop_for_seconds(&mut bench, 11, &busy_mount());
    assert_eq!(actions, [occupying(state), Kill(control_groups()), KillUsers]);
    assert!(bench.service.is_left_over());

    assert_eq!(bench.unit_is(inactive()), [ForgetUnits, Release, candidate()]);
}

/// This stop is not planned, so it has the same limit as the stop after a failure (KP-28).
#[test]
fn the_stop_on_a_node_that_is_no_longer_ready_has_a_limit() {
    let mut bench = Bench::new(fenced_unit());
    bench.send(Input::Planned(Some(Plan {
        ready: Some(ready_check(IfNoneReady::Stop)),
        ..default_plan()
    })));
    bench.unit_is(inactive());
    bench.send(Input::Connected);
    bench.pass_ready_check();
    bench.send(Input::Granted);
    assert!(bench.pass_ready_check().contains(&StartUnits));
    bench.unit_is(active());

    // Three failed readiness checks stop the service.
    bench.fail_ready_check();
    bench.fail_ready_check();
    assert!(bench.fail_ready_check().contains(&stop_unit()));

    assert_eq!(hang_in_stop(&mut bench, Standby::Available), AFTER_A_MINUTE);
}
