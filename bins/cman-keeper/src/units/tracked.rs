//! The units of one service: carries out its orders, and reads its state.

use super::{Order, Watch};
use crate::{
    log,
    mounts::{Entry, Mounts},
    steps::Supervisor,
    systemd::{Error, Manager},
    users,
};
use cman_io::control_group::ControlGroup;
use cman_service::units::{
    Activity, Composition, Former, Observation, ServiceUnit, UnitState, mount_unit,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{collections::BTreeSet, path::Path};

#[derive(Debug)]
pub(super) struct Tracked {
    pub(super) watch: Watch,
    pub(super) former: Former,
    pub(super) composition: Composition,
    /// `None` if the service is just one unit.
    pub(super) steps: Option<Supervisor>,
    /// Whether the composition has to be read again before the next observation.
    pub(super) is_outdated: bool,
    /// Whether the units may run under a lock.
    pub(super) is_held: bool,
    /// How many orders were carried out.
    pub(super) orders: u64,
    pub(super) last: Observation,
    is_stopping: bool,
    run: Run,
}

/// What is known about the present start under a lock.
#[derive(Debug, Default)]
struct Run {
    is_starting: bool,
    /// `None` if this keeper has not seen the start.
    mounts_before: Option<Vec<Entry>>,
    /// The mounts by which units have brought file systems that the kernel still has.
    file_systems: Vec<Entry>,
    /// The units that have got a part for their stop commands.
    cleaned: BTreeSet<String>,
}

impl Tracked {
    pub(super) fn new(watch: Watch, mut former: Former, steps: Option<Supervisor>) -> Self {
        former.running.extend(watch.left_over.iter().flatten().cloned());
        Self {
            is_held: watch.left_over.is_some(),
            watch,
            former,
            steps,
            composition: Composition::default(),
            is_outdated: true,
            orders: 0,
            last: Observation::default(),
            is_stopping: false,
            run: Run::default(),
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.composition.units.iter().map(|unit| unit.name.as_str())
    }

    pub(super) fn has(&self, unit: &str) -> bool {
        self.names().any(|name| name == unit)
    }

    /// Whether this is one of its units, and its state can change without a new job.
    pub(super) fn is_live(&self, unit: &str) -> bool {
        let mut found = self.last.units.iter().filter(|(own, _)| own.name == unit);
        found.any(|(_, it)| it.activity != Activity::Inactive || it.job.is_some() || it.is_mounted)
    }

    pub(super) fn set_composition(&mut self, composition: Composition) {
        let is_gone = |old: &&ServiceUnit| {
            old.is_blocked && composition.units.iter().all(|it| it.name != old.name)
        };
        for ServiceUnit { name, .. } in self.composition.units.iter().filter(is_gone) {
            log(&format!(
                "{}: {name} no longer belongs to it, and can start here",
                self.watch.service
            ));
        }
        (self.composition, self.is_outdated) = (composition, false);
        self.former.main = Some(self.composition.main.clone());
        self.former.units = self.names().map(str::to_owned).collect();
    }

    /// [`Error::Refused`] means that the start has failed.
    pub(super) fn carry_out(
        &mut self,
        order: &Order,
        manager: &mut Manager,
        mounts: &Mounts,
    ) -> Result<(), Error> {
        match order {
            Order::Start => self.start(manager, mounts)?,
            Order::Stop(units) => {
                self.is_stopping = true;
                self.steps.iter_mut().for_each(Supervisor::stop);
                units.iter().try_for_each(|unit| manager.stop(unit))?;
            }
            Order::KillUsers => {
                let directories = self.composition.units.iter().flat_map(|it| &it.directory);
                for directory in directories {
                    for (pid, name) in self.users(directory, mounts) {
                        log(&format!(
                            "{}: kills {name}, which uses {directory}",
                            self.watch.service
                        ));
                        let _has_ended = kill_process(pid, Signal::KILL);
                    }
                }
            }
            Order::Forget => {
                (self.is_held, self.is_outdated, self.run) = (false, true, Run::default());
                self.former.running.clear();
                self.last.further_mounts.clear();
            }
        }
        Ok(())
    }

    fn start(&mut self, manager: &mut Manager, mounts: &Mounts) -> Result<(), Error> {
        // systemd reads the files of a unit anew if nothing has kept it loaded.
        (self.is_held, self.is_outdated, self.is_stopping) = (true, true, false);
        self.former.running = self.names().map(str::to_owned).collect();
        self.run.is_starting = true;
        // KP-25: a second start finds the mounts of the first one.
        self.run.mounts_before.get_or_insert_with(|| mounts.entries().to_vec());
        if let Some(obstacle) = self.obstacle() {
            return Err(Error::Refused(obstacle));
        }
        // Otherwise the limit of starts may refuse this one.
        self.names().try_for_each(|unit| manager.reset_failed(unit))?;
        let ended = self.steps.as_mut().map(Supervisor::start).unwrap_or_default();
        ended.iter().try_for_each(|unit| manager.restart(unit))?;
        // The target starts the steps. A further request would repeat one that has failed at once.
        let Composition { units, step_units, .. } = &self.composition;
        let mut started =
            units.iter().rev().filter(|it| it.is_started && !step_units.contains(&it.name));
        started.try_for_each(|unit| manager.start(&unit.name))
    }

    pub(super) fn obstacle(&self) -> Option<String> {
        obstacle(&self.composition).or_else(|| self.steps.as_ref()?.obstacle())
    }

    /// Whether the service has a mount on this directory.
    pub(super) fn has_directory(&self, directory: &str) -> bool {
        self.composition.units.iter().any(|it| it.directory.as_deref() == Some(directory))
            || self.steps.as_ref().is_some_and(|it| it.has_directory(Path::new(directory)))
    }

    /// KP-35: an observation in which nothing runs would let the service start.
    pub(super) fn is_reportable(&self) -> bool {
        self.is_held
            || self.last.running().is_some()
            || !self.steps.as_ref().is_some_and(Supervisor::is_unexamined)
    }

    /// Whether the kernel has other mounts than the last observation.
    pub(super) fn has_other_mounts(&self, mounts: &Mounts) -> bool {
        self.last
            .units
            .iter()
            .any(|(unit, state)| self.is_mounted(unit, mounts) != state.is_mounted)
    }

    /// The kernel is read after systemd: a unit that is down there starts no further process.
    pub(super) fn observe(
        &mut self,
        manager: &mut Manager,
        mounts: &mut Mounts,
    ) -> Result<(), Error> {
        let states = manager.states(&self.names().collect::<Vec<_>>())?;
        mounts.refresh()?;
        self.follow_mounts(mounts);
        self.run.is_starting &= states.iter().any(|state| state.job.is_some());
        let complete = |(unit, mut state): (&ServiceUnit, UnitState)| {
            state.has_processes = has_processes(unit);
            state.is_mounted = self.is_mounted(unit, mounts);
            if self.is_stopping && state.is_mounted && state.job.is_none() {
                let users = unit.directory.iter().flat_map(|it| self.users(it, mounts));
                state.users = users.map(|(_, name)| name).collect();
            }
            (unit.clone(), state)
        };
        self.last.units = self.composition.units.iter().zip(states).map(complete).collect();
        if let Some(steps) = &mut self.steps {
            steps.observe(&mut self.last, self.is_held);
        }
        self.last.obstacle = self.obstacle();
        if self.is_held {
            self.keep_what_runs(mounts);
            self.clean_up_failed_starts(manager)?;
        }
        Ok(())
    }

    fn follow_mounts(&mut self, mounts: &Mounts) {
        let Run { is_starting, mounts_before: Some(before), file_systems, .. } = &mut self.run
        else {
            return;
        };
        if *is_starting {
            self.last.further_mounts =
                mounts.added(before).map(|it| it.mount.directory.clone()).collect();
        }
        self.last.further_mounts.retain(|directory| mounts.has(directory));
        file_systems.retain(|former| mounts.still_has(former));
        for entry in mounts.new_file_systems(before) {
            let mut directories = self.composition.units.iter().flat_map(|it| &it.directory);
            if directories.any(|it| *it == entry.mount.directory) && !file_systems.contains(entry) {
                file_systems.push(entry.clone());
            }
        }
    }

    fn file_system(&self, directory: &str) -> Option<&Entry> {
        self.run.file_systems.iter().find(|it| it.mount.directory == directory)
    }

    fn is_mounted(&self, unit: &ServiceUnit, mounts: &Mounts) -> bool {
        unit.directory.as_ref().is_some_and(|it| mounts.has(it) || self.file_system(it).is_some())
    }

    fn users(&self, directory: &str, mounts: &Mounts) -> Vec<(Pid, String)> {
        if mounts.has(directory) {
            return users::of_directory(directory, mounts.entries());
        }
        self.file_system(directory).map(users::elsewhere).unwrap_or_default()
    }

    /// KP-14: for the stop, each further mount of its file systems belongs to the service, too.
    fn keep_what_runs(&mut self, mounts: &Mounts) {
        let is_left = |it: &UnitState| it.runs_anything() || !it.is_down() || it.has_failed_stop;
        let left = self.last.units.iter().filter(|(_, state)| is_left(state));
        let file_systems = self.run.file_systems.iter().filter(|_| self.is_stopping);
        let binds = file_systems.flat_map(|former| mounts.places(former)).map(mount_unit);
        self.former.running = left.map(|(unit, _)| unit.name.clone()).chain(binds).collect();
        self.is_outdated = self.former.running.iter().any(|unit| !self.has(unit));
    }

    /// KP-06: systemd runs no stop command after a failed start, or a failed main process.
    fn clean_up_failed_starts(&mut self, manager: &mut Manager) -> Result<(), Error> {
        for (ServiceUnit { name, has_lasting_work, uses_engine, .. }, state) in &self.last.units {
            let may_leave_work = *has_lasting_work || *uses_engine;
            if may_leave_work && state.has_skipped_stop && !self.run.cleaned.contains(name) {
                match manager.add_cleanup(name) {
                    Err(Error::Refused(why)) => {
                        log(&format!("cannot clean up after {name}: {why}"))
                    }
                    other => other?,
                }
                self.run.cleaned.insert(name.clone());
                self.is_outdated = true;
            }
        }
        Ok(())
    }
}

/// Why this node cannot start a service now.
pub(super) fn obstacle(composition: &Composition) -> Option<String> {
    let missing = || {
        let (file, unit) = composition.needed_files.iter().find(|it| !Path::new(&it.0).exists())?;
        Some(format!("{file} does not exist, and {unit} needs it"))
    };
    composition.obstacle.clone().or_else(missing)
}

/// A group that cannot be read is not known to be empty.
fn has_processes(unit: &ServiceUnit) -> bool {
    let root = ControlGroup::root();
    let processes = |path: &String| root.as_ref()?.below(path).processes().ok();
    unit.control_groups.iter().any(|path| processes(path).is_none_or(|found| !found.is_empty()))
}
