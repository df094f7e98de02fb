//! Simulates how systemd starts and stops the *steps* of one service, such as a mount and a unit.
//!
//! Each step is a systemd [`Unit`] that requires the one before it. So the steps of a [`Chain`]
//! start in order, and stop in reverse order. A *job* is systemd's term for a start or stop that is
//! not complete.

use cman_config::Step;
use cman_service::{
    Work,
    units::{Activity, Job, Observation, ServiceUnit, UnitState},
};
use cman_types::Instant;
use core::time::Duration;

use super::{
    Chance,
    defects::{DiskPath, ProgramDefects},
};

pub(crate) const STEPS_MAX: usize = 3;
/// The kernel ends killed processes within this time.
const KILL_TIME: Duration = Duration::from_millis(700);
const SLOW_START: Duration = Duration::from_secs(2);
/// The steps of a service with a file system may take this long to stop.
const SLOW_STOP: Duration = Duration::from_secs(30);

/// A job that systemd has queued for a unit.
#[derive(Clone, Copy, Debug)]
enum Order {
    Start { uses_disk: bool },
    Stop { within: Duration },
}

/// The unit of one step.
#[derive(Debug, Default)]
pub(crate) struct Unit {
    activity: Activity,
    /// The job that has not begun yet, because it waits for other steps.
    order: Option<Order>,
    /// When its start or its stop is complete.
    done_at: Instant,
    has_processes: bool,
    killed_at: Option<Instant>,
    /// Whether it has the shared disk mounted. No signal ends that.
    is_mounted: bool,
    /// Before this time its processes ignore SIGTERM, and its file system cannot be unmounted.
    pub(crate) stubborn_until: Instant,
    /// Before this time its start fails halfway.
    pub(crate) broken_until: Instant,
    /// Before this time neither its start nor its stop ends.
    pub(crate) hangs_until: Instant,
    /// Whether its start is waiting for DRBD to become primary.
    pub(super) awaits_promotion: bool,
}

impl Unit {
    pub(super) const fn activity(&self) -> Activity {
        self.activity
    }

    /// Whether it is using the disk, which it does from its start until its stop is complete.
    pub(super) const fn is_in_use(&self) -> bool {
        self.is_mounted
    }

    /// Its processes end. systemd notices that later, and only if the unit has nothing mounted.
    pub(crate) const fn crash(&mut self) {
        self.has_processes = false;
    }

    /// Its main process exits with an error, and systemd notices that.
    pub(crate) const fn fail(&mut self) {
        self.activity = Activity::Failed;
        self.has_processes = false;
    }

    /// Only a unit that belongs to no service can be started in this way.
    pub(crate) const fn start_by_hand(&mut self) {
        self.activity = Activity::Active;
        self.has_processes = true;
    }

    /// Begins the job that is waiting. A start that is not permitted is dropped.
    fn begin_job(&mut self, now: Instant, is_permitted: bool, chance: &mut Chance) {
        match (self.order.take(), self.activity) {
            (Some(Order::Start { uses_disk }), Activity::Inactive | Activity::Failed)
                if is_permitted =>
            {
                self.has_processes = true;
                self.is_mounted = uses_disk;
                self.killed_at = None;
                self.activity = Activity::Activating;
                self.done_at = now + chance.pause(SLOW_START);
            }
            // A start stays queued until the present stop is complete.
            (order @ Some(Order::Start { .. }), Activity::Deactivating) => self.order = order,
            (Some(Order::Stop { within }), Activity::Activating | Activity::Active) => {
                self.activity = Activity::Deactivating;
                self.done_at = now + chance.at_most(within);
            }
            (Some(Order::Stop { .. }), Activity::Failed) => self.complete_stop(now),
            _ => {}
        }
    }

    fn complete_stop(&mut self, now: Instant) {
        if now >= self.stubborn_until {
            self.activity = Activity::Inactive;
            self.has_processes = false;
            self.is_mounted = false;
        } else {
            // The stop has failed. A busy mount stays active. Any other unit fails, and its
            // processes outlive it, as with `KillMode=process`.
            self.activity = if self.is_mounted { Activity::Active } else { Activity::Failed };
        }
    }

    /// Completes a start or stop, unless something delays it.
    fn advance(&mut self, now: Instant, disk_path: DiskPath, program: ProgramDefects) {
        let lacks_disk = self.is_mounted && disk_path == DiskPath::Fails;
        match self.activity {
            Activity::Inactive | Activity::Failed => {}
            // systemd notices that the processes have crashed or were killed.
            _ if !self.has_processes && !self.is_mounted => self.activity = Activity::Failed,

            // The job has to wait. `done_at` does not delay a unit whose processes are gone.
            _ if now < self.hangs_until => {}
            _ if now < self.done_at && self.has_processes => {}
            _ if self.is_mounted && disk_path == DiskPath::Hangs => {}
            Activity::Activating if program.never_starts || self.awaits_promotion => {}
            Activity::Deactivating if program.never_stops && self.has_processes => {}

            // The job is complete.
            Activity::Activating if now < self.broken_until || lacks_disk => self.fail(),
            Activity::Activating | Activity::Active => self.activity = Activity::Active,
            Activity::Deactivating => self.complete_stop(now),
        }
    }

    const fn job(&self) -> Option<Job> {
        match (self.order, self.activity) {
            (Some(Order::Start { .. }), _) | (None, Activity::Activating) => Some(Job::Other),
            (Some(Order::Stop { .. }), _) | (None, Activity::Deactivating) => Some(Job::Stop),
            _ => None,
        }
    }

    fn state(&self) -> UnitState {
        let Self { activity, has_processes, is_mounted, .. } = *self;
        UnitState { activity, job: self.job(), has_processes, is_mounted, ..UnitState::default() }
    }
}

/// The units of one service, in the order of their start.
#[derive(Debug, Default)]
pub(crate) struct Chain {
    pub(crate) steps: [Unit; STEPS_MAX],
    /// Whether cman allows the units to start, which it does only while it holds the service's
    /// lock.
    pub(super) is_permitted: bool,
    /// Whether cman has forbidden the steps to stop, because another node has taken the disk over
    /// and an unmount would write to it (KP-47).
    pub(super) is_held: bool,
    /// Whether the kernel has shut the file system down. Only an unmount ends that.
    pub(super) is_file_system_dead: bool,
    /// Whether a backup has frozen the file system, so that its programs hang.
    pub(crate) is_frozen: bool,
    /// When its programs were started. A slow recovery or an overload counts from then.
    pub(crate) started_at: Instant,
    /// How its DRBD device treats requests, if it has one.
    pub(super) drbd_device: Option<DiskPath>,
}

impl Chain {
    /// Whether requests to the service's disk work, fail or hang. Without DRBD, that is decided by
    /// `of_machine`, the machine's path to the storage.
    pub(super) fn disk_path(&self, of_machine: DiskPath) -> DiskPath {
        self.drbd_device.unwrap_or(of_machine)
    }

    /// `systemctl start` for all steps.
    pub(crate) fn start(&mut self, work: &Work) {
        for unit in &mut self.steps[..work.steps.len()] {
            // In the simulation, exactly the services with fencing use the shared disk.
            unit.order = Some(Order::Start { uses_disk: work.fencing });
        }
    }

    /// Lets the next start fail in its first step, which mounts the disk.
    pub(super) fn refuse_start(&mut self, now: Instant) {
        self.steps[0].broken_until = now + SLOW_START * 2;
    }

    /// `systemctl stop` for one step, which also stops the later ones.
    pub(crate) fn stop(&mut self, work: &Work, step: usize) {
        let count = u32::try_from(work.steps.len()).unwrap_or(u32::MAX);
        for unit in self.steps.iter_mut().take(work.steps.len()).skip(step) {
            // The steps stop one after the other, so each gets a share of the time.
            let within = if unit.is_mounted { SLOW_STOP } else { work.stop_time } / count;
            unit.order = Some(Order::Stop { within });
        }
    }

    pub(super) fn kill(&mut self, step: usize, now: Instant, chance: &mut Chance) {
        let unit = &mut self.steps[step];
        if unit.has_processes {
            unit.killed_at.get_or_insert(now + chance.at_most(KILL_TIME));
        }
    }

    /// What the kernel does, even while systemd hangs: it shuts down a file system whose disk
    /// fails, and ends killed processes unless they are waiting for the disk.
    pub(super) fn advance_kernel(&mut self, now: Instant, disk_path: DiskPath) {
        let is_mounted = self.is_mounted();
        self.is_file_system_dead =
            is_mounted && (self.is_file_system_dead || disk_path == DiskPath::Fails);
        if is_mounted && (disk_path == DiskPath::Hangs || self.is_frozen) {
            return;
        }
        for unit in &mut self.steps {
            if unit.killed_at.take_if(|killed_at| *killed_at <= now).is_some() {
                unit.has_processes = false;
            }
        }
    }

    /// What systemd does: it begins each job that no longer waits for another step, and completes
    /// jobs.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        disk_path: DiskPath,
        program: ProgramDefects,
        chance: &mut Chance,
    ) {
        if self.is_held {
            return;
        }
        for step in 0..STEPS_MAX {
            let earlier = &self.steps[..step];
            let later = &self.steps[step + 1..];
            let is_due = match self.steps[step].order {
                Some(Order::Start { .. }) => earlier.iter().all(|unit| unit.job().is_none()),
                Some(Order::Stop { .. }) => later.iter().all(|unit| unit.job() != Some(Job::Stop)),
                None => false,
            };
            if is_due {
                let are_requirements_active =
                    earlier.iter().all(|unit| unit.activity == Activity::Active);
                self.steps[step].begin_job(
                    now,
                    self.is_permitted && are_requirements_active,
                    chance,
                );
            }
            self.steps[step].advance(now, disk_path, program);
        }
    }

    pub(super) fn states(&self) -> [UnitState; STEPS_MAX] {
        self.steps.each_ref().map(Unit::state)
    }

    /// How many steps from the first one on are active; `None` while one has a job.
    pub(super) fn active_steps(&self) -> Option<usize> {
        let active = self.steps.iter().take_while(|unit| unit.activity == Activity::Active);
        let has_job = self.steps.iter().any(|unit| unit.job().is_some());
        if has_job { None } else { Some(active.count()) }
    }

    /// Whether systemd has been asked to stop a step.
    pub(crate) fn is_stopping(&self) -> bool {
        self.steps.iter().any(|unit| unit.job() == Some(Job::Stop))
    }

    pub(super) fn is_mounted(&self) -> bool {
        self.steps.iter().any(|unit| unit.is_mounted)
    }

    pub(super) fn has_processes(&self) -> bool {
        self.steps.iter().any(|unit| unit.has_processes)
    }
}

/// The names of the units, which are also those of their control groups.
pub(super) fn names(work: &Work) -> Vec<String> {
    work.steps.iter().map(Step::to_string).collect()
}

/// The steps that have one of these names.
pub(super) fn named(work: &Work, wanted: &[String]) -> impl Iterator<Item = usize> {
    let steps = names(work).into_iter().enumerate();
    steps.filter(|(_, name)| wanted.contains(name)).map(|(step, _)| step)
}

/// What `cman-services` would learn from systemd about units in these states.
pub(super) fn observation(work: &Work, states: [UnitState; STEPS_MAX]) -> Observation {
    let unit = |(name, state): (String, UnitState)| {
        let unit = ServiceUnit {
            control_groups: vec![name.clone()],
            name,
            directory: (work.fencing && work.drbd().is_none()).then(|| "/data".to_owned()),
            is_wanted: true,
            must_stay: true,
            ..ServiceUnit::default()
        };
        (unit, state)
    };
    let units = names(work).into_iter().zip(states).rev().map(unit).collect();
    Observation { units, ..Observation::default() }
}
