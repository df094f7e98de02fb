//! Tests of a service whose disk fails, hangs or has a broken file system.
//!
//! Every node *probes* the disk every 2 s, and the tests choose the [`Answer`]. A standby stops
//! being a candidate for the service's lock at the first failed or slow read. The holder of the
//! lock gives the service up only after 10 s of errors, or when reads have hung for the storage
//! timeout, and only if a standby can take over. A service that cannot be stopped is *stuck*, which
//! gets its node fenced.

use super::*;
use cman_config::{Mount, Step};

const DIRECTORY: &str = "/srv/db";
const UNREADABLE: &str = "cannot read /dev/db: Input/output error";

/// The result of a probe; `None` if the probe does not return.
type Answer = Option<Result<DiskState, String>>;

const HANGS: Answer = None;

fn readable(file_system: FileSystemState) -> Answer {
    Some(Ok(DiskState { was_read: true, file_system, needs_repair: false }))
}

fn works() -> Answer {
    readable(FileSystemState::Writable)
}

fn fails() -> Answer {
    Some(Err("Input/output error".to_owned()))
}

/// A service with one mount, whose disk and whose standby the test controls.
struct DiskBench {
    bench: Bench,
    standby: Standby,
    has_open_probe: bool,
}

impl DiskBench {
    /// A standby whose disk has not been probed yet. `steps` start before the mount.
    fn new(plan: Plan, mut steps: Vec<Step>) -> Self {
        let mount = Mount {
            device: "/dev/db".to_owned(),
            directory: DIRECTORY.to_owned(),
            file_system: None,
            options: None,
        };
        steps.push(Step::Mount(mount));
        let mut bench = Bench::new(Work { steps, ..fenced_unit() });
        bench.service.handle(bench.now, Input::Planned(Some(plan)));
        bench.service.handle(bench.now, Input::Observed(observation(inactive())));
        bench.service.handle(bench.now, Input::Connected);
        Self { bench, standby: Standby::Available, has_open_probe: false }
    }

    fn standby(plan: Plan) -> Self {
        let mut node = Self::new(plan, Vec::new());
        assert_eq!(node.run_seconds(1, &works()), [candidate()]);
        node
    }

    fn holder(plan: Plan) -> Self {
        let mut node = Self::standby(plan);
        assert_eq!(node.send(Input::Granted), []);
        assert_eq!(node.run_seconds(1, &works()), [StartUnits]);
        node.send(Input::Observed(observation(active())));
        node.run_seconds(5, &works());
        node
    }

    /// Sends an input, and notes whether the service has begun a probe.
    fn send(&mut self, input: Input) -> Vec<Action> {
        let mut actions = self.bench.send_leaving_probes(input);
        let probes = actions.extract_if(.., |action| matches!(action, ProbeDisk { .. })).count();
        assert!(probes + usize::from(self.has_open_probe) <= 1, "two probes of one disk");
        self.has_open_probe |= probes == 1;
        actions
    }

    fn unit_is(&mut self, state: UnitState) -> Vec<Action> {
        self.send(Input::Observed(observation(state)))
    }

    /// Lets `seconds` pass, in which each probe gets this answer. Returns each action once, with
    /// the second in which it was first taken.
    fn timeline(&mut self, seconds: u64, answer: &Answer) -> Vec<(u64, Action)> {
        let mut timeline = Vec::<(u64, Action)>::new();
        // The clock advances in ticks of 100 ms.
        for tick in 1..=seconds * 10 {
            self.bench.now += Duration::from_millis(100);
            let mut actions = self.send(Input::Holds);
            if self.has_open_probe
                && let Some(result) = answer.clone()
            {
                self.has_open_probe = false;
                actions
                    .extend(self.send(Input::DiskProbed { directory: DIRECTORY.into(), result }));
            }
            if self.bench.service.needs_peers() {
                actions.extend(self.send(standby_is(self.standby)));
            }
            for action in actions {
                if timeline.iter().all(|(_, earlier)| *earlier != action) {
                    timeline.push((tick / 10, action));
                }
            }
        }
        timeline
    }

    /// The same without the times.
    fn run_seconds(&mut self, seconds: u64, answer: &Answer) -> Vec<Action> {
        self.timeline(seconds, answer).into_iter().map(|(_, action)| action).collect()
    }
}

fn warning(text: &str) -> Action {
    Warn(vec![text.to_owned()])
}

/// Withdrawing costs nothing, so a standby does not wait (KP-26).
#[test]
fn a_standby_withdraws_at_the_first_error_or_slow_read_and_returns_by_itself() {
    for (answer, note) in [(fails(), UNREADABLE), (HANGS, "reads from /dev/db are hanging")] {
        let mut node = DiskBench::standby(default_plan());
        // Within 2 s a probe begins, and after 5 s more it counts as hanging.
        assert_eq!(node.run_seconds(7, &answer), [Release, no_candidate(note)]);

        node.run_seconds(3600, &answer);
        assert_eq!(node.run_seconds(3, &works()), [Release, candidate()]);
    }
}

/// The unit never stops in this test (KP-26, KP-28).
#[test]
fn a_holder_stops_after_ten_seconds_of_errors_and_is_fenced_if_it_cannot() {
    let mut node = DiskBench::holder(default_plan());
    // The warning comes at once, the stop after 10 s of errors, and the kill 5 s later.
    // `Warn(Vec::new())` withdraws the warning, because the state now shows the problem.
    let expected = [
        (0, warning(UNREADABLE)),
        (10, stop_unit()),
        (10, Warn(Vec::new())),
        (15, Kill(control_groups())),
        (15, KillUsers),
    ];

    // The times count from the first error.
    let timeline = node.timeline(24, &fails());
    let began = timeline[0].0;
    let timeline: Vec<_> = timeline.into_iter().map(|(at, action)| (at - began, action)).collect();
    for entry in &expected {
        assert!(timeline.contains(entry), "{entry:?} is not in {timeline:?}");
    }
    assert_eq!(timeline.len(), expected.len());

    // The stop has failed 10 s after the kill, which is `began + 25` s into this test. Of those, 24
    // s have passed.
    assert!(!node.bench.service.is_stuck());
    node.timeline(began + 2, &fails());
    assert!(matches!(node.bench.state(), HolderState::Stuck(_)));
}

/// A disk that hangs may come back, for example when multipath switches to another path (KP-26).
#[test]
fn a_hang_counts_only_after_the_storage_timeout() {
    let limits = TimeLimits { storage_timeout: Duration::from_secs(200), ..TimeLimits::default() };
    let mut node = DiskBench::holder(Plan { limits, ..default_plan() });

    assert_eq!(node.run_seconds(195, &HANGS), [warning("reads from /dev/db are hanging")]);
    assert_eq!(node.run_seconds(5, &works()), [Warn(Vec::new())]);
    assert_eq!(node.bench.state(), HolderState::Running);

    // This hang outlasts the timeout, even if the next probe begins only after 2 s.
    assert!(node.run_seconds(203, &HANGS).contains(&stop_unit()));
}

/// Such a file system works again only after it has been mounted anew (KP-26).
#[test]
fn a_file_system_that_dies_or_turns_read_only_ends_the_service() {
    use FileSystemState::{ForcedReadOnly, ReadOnly, ShutDown};
    for state in [ShutDown, ForcedReadOnly, ReadOnly] {
        let mut node = DiskBench::holder(default_plan());
        assert_eq!(node.run_seconds(2, &readable(state)), [stop_unit()]);

        node.unit_is(inactive());
        assert!(node.run_seconds(1, &works()).contains(&Release));
    }
}

/// A file system that has never been writable is probably meant to be read-only (KP-26).
#[test]
fn a_file_system_that_is_read_only_from_the_start_is_healthy() {
    let mut node = DiskBench::standby(default_plan());
    node.send(Input::Granted);
    assert_eq!(node.run_seconds(1, &readable(FileSystemState::NotMounted)), [StartUnits]);
    node.unit_is(active());
    assert_eq!(node.run_seconds(60, &readable(FileSystemState::ReadOnly)), []);
}

/// No standby could read the disk either, so this node is not to blame (KP-27).
#[test]
fn an_outage_of_the_whole_array_ends_with_a_restart_on_the_same_node() {
    let mut node = DiskBench::holder(default_plan());
    node.standby = Standby::Missing;
    assert_eq!(node.run_seconds(600, &fails()), [warning(UNREADABLE), Warn(Vec::new())]);
    assert_eq!(node.bench.state(), HolderState::Unhealthy(UNREADABLE.into()));

    // The standby notices the return a little earlier.
    node.standby = Standby::Available;
    assert_eq!(node.run_seconds(2, &fails()), []);

    // The disk is back, but the file system has shut down, and has to be mounted anew.
    assert_eq!(node.run_seconds(3, &readable(FileSystemState::ShutDown)), [stop_unit()]);
    assert_eq!(node.unit_is(inactive()), [ForgetUnits]);
    assert_eq!(node.run_seconds(1, &works()), [StartUnits]);
}

/// Fencing this node would not let the service run anywhere (KP-27, KP-28).
#[test]
fn a_stop_is_not_forced_while_no_node_can_read_the_disk() {
    let mut node = DiskBench::holder(default_plan());
    node.standby = Standby::Missing;
    assert_eq!(node.send(Input::Revoked), []);
    assert_eq!(node.run_seconds(2, &HANGS), [stop_unit()]);

    // For 15 minutes, the node only repeats its attempt.
    for _ in 0..300 {
        let remainder = Some("it is still mounted".to_owned());
        assert_eq!(node.unit_is(UnitState { remainder, ..inactive() }), []);
        assert_eq!(node.run_seconds(3, &HANGS), [StopUnits(Vec::new())]);
    }

    assert!(!node.bench.service.is_stuck());
}

/// A program in this state, on a file system that is mounted.
fn on_mounted_disk(program: UnitState) -> Input {
    let mount = ServiceUnit {
        name: "srv-db.mount".to_owned(),
        directory: Some(DIRECTORY.to_owned()),
        ..ServiceUnit::default()
    };
    let mounted = UnitState { activity: Activity::Active, is_mounted: true, ..inactive() };
    let units = vec![(mount, mounted), (unit(), program)];
    Input::Observed(Observation { units, ..Observation::default() })
}

fn has_unmount(actions: &[Action]) -> bool {
    let is_mount = |name: &String| name == "srv-db.mount";
    actions.iter().any(|action| matches!(action, StopUnits(names) if names.iter().any(is_mount)))
}

/// The other nodes have counted this node as fenced, and may have mounted the disk. An unmount
/// would write to it, so the node kills the program and waits for its watchdog to reset it (KP-47).
#[test]
fn a_replaced_holder_is_killed_and_unmounts_nothing_until_its_watchdog_has_failed() {
    let mut node = DiskBench::holder(default_plan());
    node.send(on_mounted_disk(active()));

    let at_once = node.send(Input::Replaced { is_reset_expected: true });
    assert_eq!(at_once.first(), Some(&HoldSteps(true)));
    assert!(at_once.contains(&Kill(control_groups())) && !has_unmount(&at_once));
    assert!(at_once.contains(&stop_unit()), "systemd may restart the killed program");

    node.send(on_mounted_disk(inactive()));
    let later = node.run_seconds(15, &works());
    assert!(!has_unmount(&later) && !later.contains(&Release));

    let without_watchdog = node.send(Input::Replaced { is_reset_expected: false });
    assert!(without_watchdog.contains(&HoldSteps(false)));
    assert!(has_unmount(&without_watchdog));
}

/// The other nodes have counted this node as fenced, and its stop has failed a minute after the
/// kill (KP-47).
#[test]
fn a_replaced_holder_without_a_watchdog_is_fenced_if_its_stop_fails() {
    // DRBD freezes the disk of such a node, whereas a shared disk goes on working.
    for answer in [HANGS, works()] {
        let mut node = DiskBench::holder(default_plan());
        node.standby = Standby::Missing;
        assert!(node.send(Input::Lost).contains(&stop_unit()));
        assert!(
            node.send(Input::Replaced { is_reset_expected: false })
                .contains(&Kill(control_groups()))
        );

        node.timeline(55, &answer);
        assert!(!node.bench.service.is_stuck());
        node.timeline(10, &answer);
        assert!(matches!(node.bench.state(), HolderState::Stuck(_)));
    }
}

/// A standby runs nothing that would have to be killed (KP-47).
#[test]
fn a_standby_ignores_that_it_was_counted_as_fenced() {
    let mut node = DiskBench::standby(default_plan());
    assert_eq!(node.send(Input::Replaced { is_reset_expected: true }), []);
}

/// The hanging disk explains the failed health checks, and it comes back in time (KP-27).
#[test]
fn checks_that_fail_for_lack_of_the_disk_move_nothing() {
    let mut node = DiskBench::holder(Plan { check: Some(health_check()), ..default_plan() });
    node.send(Input::Checked(Ok(())));
    node.run_seconds(7, &HANGS);

    for _ in 0..10 {
        node.send(Input::Checked(failed("timeout")));
        assert_eq!(node.run_seconds(3, &HANGS), [RunCheck(health_check())]);
    }

    // The failed checks are forgotten when the disk is back.
    assert!(!node.run_seconds(10, &works()).contains(&stop_unit()));
    node.send(Input::Checked(Ok(())));
    assert_eq!(node.bench.state(), HolderState::Running);
}

/// The node stays a candidate (KP-26, KP-29).
#[test]
fn a_file_system_that_needs_repair_is_only_a_warning() {
    let mut node = DiskBench::standby(default_plan());

    let marked = Some(Ok(DiskState { needs_repair: true, ..DiskState::default() }));
    let [Warn(texts)] = &node.run_seconds(3, &marked)[..] else { panic!("no warning") };
    assert!(texts[0].contains("/dev/db") && texts[0].contains("fsck"), "{texts:?}");

    assert_eq!(node.run_seconds(3, &works()), [Warn(Vec::new())]);
}

/// The secondary side of a replicated disk, for example, refuses all reads until it is promoted
/// (KP-26).
#[test]
fn a_device_that_an_earlier_step_activates_need_not_be_readable_before() {
    let activated =
        || DiskBench::new(default_plan(), vec![Step::Unit("promote.service".to_owned())]);
    let mut node = activated();
    assert_eq!(node.run_seconds(60, &fails()), [candidate()]);
    node.send(Input::Granted);
    assert_eq!(node.run_seconds(30, &fails()), [StartUnits]);

    // Once the file system has been mounted, errors count.
    node.unit_is(active());
    node.run_seconds(3, &works());
    assert!(node.run_seconds(13, &fails()).contains(&stop_unit()));

    // This device has shown that it needs no activation.
    let mut node = activated();
    node.run_seconds(1, &readable(FileSystemState::NotMounted));
    assert_eq!(node.run_seconds(3, &fails()), [Release, no_candidate(UNREADABLE)]);
}

/// The program cannot save anything, so there is no reason to wait for it (KP-28).
#[test]
fn a_stop_on_a_failed_disk_is_ended_by_force_even_without_a_standby() {
    let mut node = DiskBench::holder(default_plan());
    node.standby = Standby::Missing;
    assert_eq!(node.send(Input::Planned(Some(Plan { is_enabled: false, ..default_plan() }))), []);

    assert_eq!(node.run_seconds(600, &fails()), [stop_unit(), Kill(control_groups()), KillUsers]);
}

/// Each return of the disk must not restart the counts and deadlines (KP-27, KP-28).
#[test]
fn a_disk_that_fails_now_and_then_prevents_neither_the_failover_nor_the_kill() {
    let mut node = DiskBench::holder(Plan { check: Some(health_check()), ..default_plan() });
    node.send(Input::Checked(Ok(())));

    let mut actions = Vec::new();
    for _ in 0..40 {
        for answer in [fails(), works()] {
            actions.extend(node.run_seconds(3, &answer));
            actions.extend(node.send(Input::Checked(failed("timeout"))));
        }
    }

    assert!(actions.contains(&stop_unit()) && actions.contains(&Kill(control_groups())));
}

/// The node has been granted the lock, but has not started the service, so it can pass the lock on
/// at no cost (KP-27).
#[test]
fn a_node_that_has_mounted_nothing_does_not_wait_for_its_hanging_disk() {
    let mut node = DiskBench::standby(default_plan());
    node.send(Input::Granted);

    assert!(node.run_seconds(14, &HANGS).contains(&Release));
}

/// During a maintenance, the holder does not stop the service, but must not hide the outage
/// (KP-24).
#[test]
fn a_dead_file_system_is_reported_as_down_during_a_maintenance() {
    let mut node = DiskBench::holder(Plan { maintenance_until: Some(3600), ..default_plan() });

    assert_eq!(node.run_seconds(30, &readable(FileSystemState::ShutDown)), []);
    assert!(node.bench.state().is_down(), "{}", node.bench.state());

    assert_eq!(node.run_seconds(3, &works()), []);
    assert_eq!(node.bench.state(), HolderState::Running);
}
