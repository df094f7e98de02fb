use super::*;
use cman_config::{Mount, Step};

const DIRECTORY: &str = "/srv/db";
const UNREADABLE: &str = "cannot read /dev/db: Input/output error";

type Answer = Option<Result<DiskState, String>>;

/// The probe does not return.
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
struct Site {
    bench: Bench,
    has_standby: bool,
    has_open_probe: bool,
}

impl Site {
    /// A standby whose disk has not been probed yet.
    fn new(plan: Plan, mut steps: Vec<Step>) -> Self {
        let mount = Mount {
            device: "/dev/db".to_owned(),
            directory: DIRECTORY.to_owned(),
            file_system: None,
            options: None,
        };
        steps.push(Step::Mount(mount));
        let mut bench = Bench::new(Work { steps, ..work(false, true, true) });
        bench.service.handle(bench.now, Input::Planned(Some(plan)));
        bench.service.handle(bench.now, Input::Observed(observation(down())));
        bench.service.handle(bench.now, Input::Connected);
        Self { bench, has_standby: true, has_open_probe: false }
    }

    fn standby(plan: Plan) -> Self {
        let mut site = Self::new(plan, Vec::new());
        assert_eq!(site.actions(1, &works()), [candidate()]);
        site
    }

    fn holder(plan: Plan) -> Self {
        let mut site = Self::standby(plan);
        assert_eq!(site.on(Input::Granted), []);
        assert_eq!(site.actions(1, &works()), [StartUnits]);
        site.on(Input::Observed(observation(up())));
        site.actions(5, &works());
        site
    }

    fn on(&mut self, input: Input) -> Vec<Action> {
        let mut actions = self.bench.step(input);
        let probes = actions.extract_if(.., |action| matches!(action, ProbeDisk { .. })).count();
        assert!(probes + usize::from(self.has_open_probe) <= 1, "two probes of one disk");
        self.has_open_probe |= probes == 1;
        actions
    }

    fn sees(&mut self, state: UnitState) -> Vec<Action> {
        self.on(Input::Observed(observation(state)))
    }

    /// The actions of these seconds, each with the second in which it was first taken.
    fn timeline(&mut self, seconds: u64, answer: &Answer) -> Vec<(u64, Action)> {
        let mut timeline = Vec::<(u64, Action)>::new();
        for tick in 1..=seconds * 10 {
            self.bench.now += Duration::from_millis(100);
            let mut actions = self.on(Input::Holds);
            if let Some(result) = answer.clone().filter(|_| self.has_open_probe) {
                self.has_open_probe = false;
                actions.extend(self.on(Input::DiskProbed { directory: DIRECTORY.into(), result }));
            }
            if self.bench.service.needs_peers() {
                actions.extend(self.on(candidates(self.has_standby)));
            }
            for action in actions {
                if timeline.iter().all(|(_, earlier)| *earlier != action) {
                    timeline.push((tick / 10, action));
                }
            }
        }
        timeline
    }

    fn actions(&mut self, seconds: u64, answer: &Answer) -> Vec<Action> {
        self.timeline(seconds, answer).into_iter().map(|(_, action)| action).collect()
    }
}

fn warning(text: &str) -> Action {
    Warn(vec![text.to_owned()])
}

/// KP-26
#[test]
fn a_standby_withdraws_at_the_first_error_or_slow_read_and_returns_by_itself() {
    for (answer, note) in [(fails(), UNREADABLE), (HANGS, "reads from /dev/db are hanging")] {
        let mut site = Site::standby(plan());
        assert_eq!(site.actions(7, &answer), [Release, no_candidate(note)]);
        site.actions(3600, &answer);
        assert_eq!(site.actions(3, &works()), [Release, candidate()]);
    }
}

/// KP-26, KP-28
#[test]
fn a_holder_gives_way_after_ten_seconds_of_errors_and_is_fenced_if_it_cannot_stop() {
    let mut site = Site::holder(plan());
    let expected = [
        (0, warning(UNREADABLE)),
        (10, stop()),
        (10, Warn(Vec::new())),
        (15, Kill(groups())),
        (15, KillUsers),
    ];
    let timeline = site.timeline(24, &fails());
    let began = timeline[0].0;
    let timeline: Vec<_> = timeline.into_iter().map(|(at, action)| (at - began, action)).collect();
    for entry in &expected {
        assert!(timeline.contains(entry), "{entry:?} is not in {timeline:?}");
    }
    assert_eq!(timeline.len(), expected.len());
    assert!(!site.bench.service.is_stuck());
    site.timeline(began + 2, &fails());
    assert!(matches!(site.bench.state(), HolderState::Stuck(_)));
}

/// KP-26
#[test]
fn a_hang_counts_only_after_the_storage_timeout() {
    let limits = TimeLimits { storage_timeout: Duration::from_secs(200), ..TimeLimits::default() };
    let mut site = Site::holder(Plan { limits, ..plan() });
    assert_eq!(site.actions(195, &HANGS), [warning("reads from /dev/db are hanging")]);
    assert_eq!(site.actions(5, &works()), [Warn(Vec::new())]);
    assert_eq!(site.bench.state(), HolderState::Running);
    assert!(site.actions(203, &HANGS).contains(&stop()));
}

/// KP-26
#[test]
fn a_file_system_that_dies_or_turns_read_only_ends_the_service() {
    use FileSystemState::{ForcedReadOnly, ReadOnly, ShutDown};
    for state in [ShutDown, ForcedReadOnly, ReadOnly] {
        let mut site = Site::holder(plan());
        assert_eq!(site.actions(2, &readable(state)), [stop()]);
        site.sees(down());
        assert!(site.actions(1, &works()).contains(&Release));
    }

    let mut site = Site::standby(plan());
    site.on(Input::Granted);
    assert_eq!(site.actions(1, &readable(FileSystemState::NotMounted)), [StartUnits]);
    site.sees(up());
    assert_eq!(site.actions(60, &readable(ReadOnly)), []);
}

/// KP-27
#[test]
fn an_outage_of_the_whole_array_ends_with_a_restart_on_the_same_node() {
    let mut site = Site::holder(plan());
    site.has_standby = false;
    assert_eq!(site.actions(600, &fails()), [warning(UNREADABLE), Warn(Vec::new())]);
    assert_eq!(site.bench.state(), HolderState::Unhealthy(UNREADABLE.to_owned()));

    // The standby notices the return a little earlier.
    site.has_standby = true;
    assert_eq!(site.actions(2, &fails()), []);
    assert_eq!(site.actions(3, &readable(FileSystemState::ShutDown)), [stop()]);
    assert_eq!(site.sees(down()), [ForgetUnits]);
    assert_eq!(site.actions(1, &works()), [StartUnits]);
}

/// KP-27, KP-28
#[test]
fn a_stop_is_not_forced_while_no_node_can_read_the_disk() {
    let mut site = Site::holder(plan());
    site.has_standby = false;
    assert_eq!(site.on(Input::Revoked), []);
    assert_eq!(site.actions(2, &HANGS), [stop()]);
    for _ in 0..300 {
        let remainder = Some("it is still mounted".to_owned());
        assert_eq!(site.sees(UnitState { remainder, ..down() }), []);
        assert_eq!(site.actions(3, &HANGS), [StopUnits(Vec::new())]);
    }
    assert!(!site.bench.service.is_stuck());
}

/// A program in this state, on a file system that is mounted.
fn on_mounted_disk(program: UnitState) -> Input {
    let mount = ServiceUnit {
        name: "srv-db.mount".to_owned(),
        directory: Some(DIRECTORY.to_owned()),
        ..ServiceUnit::default()
    };
    let mounted = UnitState { activity: Activity::Active, is_mounted: true, ..down() };
    let units = vec![(mount, mounted), (unit(), program)];
    Input::Observed(Observation { units, ..Observation::default() })
}

fn has_unmount(actions: &[Action]) -> bool {
    let is_mount = |name: &String| name == "srv-db.mount";
    actions.iter().any(|action| matches!(action, StopUnits(names) if names.iter().any(is_mount)))
}

/// KP-47
#[test]
fn a_replaced_holder_is_killed_and_unmounts_nothing_until_its_watchdog_has_failed() {
    let mut site = Site::holder(plan());
    site.on(on_mounted_disk(up()));
    let at_once = site.on(Input::Replaced { is_reset_expected: true });
    assert_eq!(at_once.first(), Some(&HoldSteps(true)));
    assert!(at_once.contains(&Kill(groups())) && !has_unmount(&at_once));
    assert!(at_once.contains(&stop()), "systemd may restart the killed program");

    site.on(on_mounted_disk(down()));
    let later: Vec<_> = site.timeline(15, &works()).into_iter().map(|(_, action)| action).collect();
    assert!(!has_unmount(&later) && !later.contains(&Release));

    let without_watchdog = site.on(Input::Replaced { is_reset_expected: false });
    assert!(without_watchdog.contains(&HoldSteps(false)));
    assert!(has_unmount(&without_watchdog));
}

/// KP-47
#[test]
fn a_replaced_holder_without_a_watchdog_is_fenced_if_its_stop_fails() {
    // DRBD freezes the disk of such a node, whereas a shared disk goes on working.
    for answer in [HANGS, works()] {
        let mut site = Site::holder(plan());
        site.has_standby = false;
        assert!(site.on(Input::Lost).contains(&stop()));
        assert!(site.on(Input::Replaced { is_reset_expected: false }).contains(&Kill(groups())));

        site.timeline(55, &answer);
        assert!(!site.bench.service.is_stuck());
        site.timeline(10, &answer);
        assert!(matches!(site.bench.state(), HolderState::Stuck(_)));
    }
}

/// KP-47
#[test]
fn a_standby_ignores_that_it_was_counted_as_fenced() {
    let mut site = Site::standby(plan());
    assert_eq!(site.on(Input::Replaced { is_reset_expected: true }), []);
}

/// KP-27
#[test]
fn checks_that_fail_for_lack_of_the_disk_move_nothing() {
    let mut site = Site::holder(Plan { check: Some(check()), ..plan() });
    site.on(Input::Checked(Ok(())));
    site.actions(7, &HANGS);
    for _ in 0..10 {
        site.on(Input::Checked(failed("timeout")));
        assert_eq!(site.actions(3, &HANGS), [RunCheck(check())]);
    }
    assert!(!site.actions(10, &works()).contains(&stop()));
    site.on(Input::Checked(Ok(())));
    assert_eq!(site.bench.state(), HolderState::Running);
}

/// KP-26, KP-29
#[test]
fn a_file_system_with_errors_is_a_warning_and_no_obstacle() {
    let mut site = Site::standby(plan());
    let marked = Some(Ok(DiskState { needs_repair: true, ..DiskState::default() }));
    let [Warn(texts)] = &site.actions(3, &marked)[..] else { panic!("no warning") };
    assert!(texts[0].contains("/dev/db") && texts[0].contains("fsck"), "{texts:?}");
    assert_eq!(site.actions(3, &works()), [Warn(Vec::new())]);
}

/// KP-26
#[test]
fn a_device_that_an_earlier_step_activates_need_not_be_readable_before() {
    let activated = || Site::new(plan(), vec![Step::Unit("promote.service".to_owned())]);
    let mut site = activated();
    assert_eq!(site.actions(60, &fails()), [candidate()]);
    site.on(Input::Granted);
    assert_eq!(site.actions(30, &fails()), [StartUnits]);
    site.sees(up());
    site.actions(3, &works());
    assert!(site.actions(13, &fails()).contains(&stop()));

    // This device has shown that it needs no activation.
    let mut site = activated();
    site.actions(1, &readable(FileSystemState::NotMounted));
    assert_eq!(site.actions(3, &fails()), [Release, no_candidate(UNREADABLE)]);
}

/// KP-28
#[test]
fn a_stop_on_a_failed_disk_is_ended_by_force_even_without_a_standby() {
    let mut site = Site::holder(plan());
    site.has_standby = false;
    assert_eq!(site.on(Input::Planned(Some(Plan { is_enabled: false, ..plan() }))), []);
    assert_eq!(site.actions(600, &fails()), [stop(), Kill(groups()), KillUsers]);
}

/// KP-27, KP-28
#[test]
fn a_disk_that_keeps_faltering_prevents_neither_the_failover_nor_the_kill() {
    let mut site = Site::holder(Plan { check: Some(check()), ..plan() });
    site.on(Input::Checked(Ok(())));
    let mut actions = Vec::new();
    for _ in 0..40 {
        for answer in [fails(), works()] {
            actions.extend(site.actions(3, &answer));
            actions.extend(site.on(Input::Checked(failed("timeout"))));
        }
    }
    assert!(actions.contains(&stop()) && actions.contains(&Kill(groups())));
}

/// KP-27
#[test]
fn a_node_that_has_mounted_nothing_does_not_wait_for_its_hanging_disk() {
    let mut site = Site::standby(plan());
    site.on(Input::Granted);
    assert!(site.actions(14, &HANGS).contains(&Release));
}

/// KP-24
#[test]
fn a_dead_file_system_is_reported_as_down_during_a_maintenance() {
    let mut site = Site::holder(Plan { maintenance_until: Some(3600), ..plan() });
    assert_eq!(site.actions(30, &readable(FileSystemState::ShutDown)), []);
    assert!(site.bench.state().is_down(), "{}", site.bench.state());
    assert_eq!(site.actions(3, &works()), []);
    assert_eq!(site.bench.state(), HolderState::Running);
}
