//! Starts, stops and observes the systemd units of one service.
//!
//! The service's *composition* is the set of units that belong to it. An *observation* is their
//! state, completed with what the kernel says about their processes and mounts, because another
//! node may take over only when nothing is left of them. An *obstacle* is a reason why the service
//! cannot start on this node.
//!
//! A service may also have *steps*, such as mounts and OCF agents, for which this program (the
//! *keeper*) generates units. While a step may be running, it has a file called a *trace*.

use super::{
    Order, Watch,
    backup::{self, Backup, SavedFile},
    prerequisites,
};
use crate::{
    files, log,
    mounts::{Entry, Mounts, remote},
    steps::{self, Stores, Supervisor},
    systemd::{Error, Manager},
    users,
};
use cman_io::control_group::ControlGroup;
use cman_reports::Reason;
use cman_service::units::{
    Activity, Composition, Former, Mount, Observation, ServiceUnit, UnitState, mount_unit,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// What the units thread knows about one service.
#[derive(Debug)]
pub(super) struct TrackedService {
    pub(super) watch: Watch,
    /// The units that belonged to the service before, as a starting point for the next composition.
    pub(super) former: Former,
    /// The units that make up the service: the configured one, its parts, triggers and mounts.
    pub(super) composition: Composition,
    /// `None` if the service is just one unit.
    pub(super) steps: Option<Supervisor>,
    /// Whether the composition has to be read again before the next observation.
    pub(super) is_outdated: bool,
    /// Whether units that were started under the service's cluster-wide lock may still be running.
    /// This stays set after a loss of the lock, until [`Order::Forget`].
    pub(super) is_held: bool,
    /// How many orders were carried out.
    pub(super) orders: u64,
    /// The latest observation.
    pub(super) last: Observation,
    /// Why it cannot start, if it requires a unit of another service that is not running here.
    pub(super) unmet_requirement: Option<Reason>,
    /// The generated files of its steps, as they were last installed.
    pub(super) backup: Backup,
    /// Copies of the traces of the active steps, by the index of the step.
    traces: BTreeMap<usize, SavedFile>,
    is_stopping: bool,
    run: Run,
}

/// What is known about the current run, from its start under the lock until it has stopped.
#[derive(Debug, Default)]
struct Run {
    is_starting: bool,
    /// The mount table before the start. `None` if this keeper has not seen the start.
    mounts_before: Option<Vec<Entry>>,
    /// The file systems that the units have mounted, for as long as the kernel has them anywhere.
    file_systems: Vec<Entry>,
    /// The units for which a transient cleanup unit has already been added.
    cleaned: BTreeSet<String>,
}

impl TrackedService {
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
            unmet_requirement: None,
            backup: Backup::default(),
            traces: BTreeMap::new(),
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

    /// Whether this keeper has started the service under the lock, and is not stopping it. A
    /// service that is *left over* from a keeper that has died does not count.
    pub(super) const fn is_started(&self) -> bool {
        self.is_held && !self.is_stopping && self.watch.left_over.is_none()
    }

    /// Whether this is one of its units, and is active, has a job or is mounted. Only such a unit
    /// can change its state without a new job.
    pub(super) fn is_live(&self, unit: &str) -> bool {
        let mut found = self.last.units.iter().filter(|(own, _)| own.name == unit);
        found.any(|(_, state)| {
            state.activity != Activity::Inactive || state.job.is_some() || state.is_mounted
        })
    }

    pub(super) fn set_composition(&mut self, composition: Composition) {
        self.composition = composition;
        self.is_outdated = false;
        self.former.main = Some(self.composition.main.clone());
        self.former.units = self.names().map(str::to_owned).collect();
    }

    /// Carries out an order. [`Error::Refused`] means that the start has failed.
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
                if let Some(steps) = &mut self.steps {
                    steps.stop();
                }
                for unit in units {
                    manager.stop(unit)?;
                }
            }
            Order::KillUsers => {
                let directories = self.composition.units.iter().flat_map(|unit| &unit.directory);
                for directory in directories {
                    for (pid, name) in self.users(directory, mounts) {
                        log(&format!(
                            "{}: killing {name}, which is using {directory}",
                            self.watch.service
                        ));
                        let _has_ended = kill_process(pid, Signal::KILL);
                    }
                }
            }
            Order::Forget => {
                self.is_held = false;
                self.is_outdated = true;
                self.run = Run::default();
                self.former.running.clear();
                self.last.further_mounts.clear();
            }
        }
        Ok(())
    }

    fn start(&mut self, manager: &mut Manager, mounts: &Mounts) -> Result<(), Error> {
        self.is_held = true;
        // The composition may change now: systemd rereads the files of a unit that was not loaded.
        self.is_outdated = true;
        self.is_stopping = false;
        self.former.running = self.names().map(str::to_owned).collect();
        self.run.is_starting = true;
        // After a maintenance, in which cman leaves the service alone, the units can be started
        // again while their mounts still exist. Keep the first table, so that those mounts still
        // count as the service's own (KP-25).
        self.run.mounts_before.get_or_insert_with(|| mounts.entries().to_vec());
        if let Some(obstacle) = self.obstacle() {
            return Err(Error::Refused(obstacle.to_string()));
        }

        // Reset the counters, or systemd's start rate limit may refuse this start.
        for unit in self.names() {
            manager.reset_failed(unit)?;
        }
        if let Some(steps) = &mut self.steps {
            for unit in steps.start() {
                manager.restart(&unit)?;
            }
        }

        // The units of steps are pulled in by the service's target. Starting them here too would
        // rerun a step that has just failed.
        for unit in self.composition.units.iter().rev() {
            // `is_started` selects the units that cman has to start explicitly.
            if unit.is_started && !self.composition.step_units.contains(&unit.name) {
                manager.start(&unit.name)?;
            }
        }
        Ok(())
    }

    pub(super) fn obstacle(&self) -> Option<Reason> {
        self.own_obstacle().map(Reason::from).or_else(|| self.unmet_requirement.clone())
    }

    /// Why the service cannot start here, apart from other services that it requires.
    pub(super) fn own_obstacle(&self) -> Option<String> {
        obstacle(&self.composition).or_else(|| self.steps.as_ref()?.obstacle())
    }

    /// Warnings about network file systems whose server does not answer, and about unsafe storage.
    pub(super) fn warnings(&self, mounts: &Mounts) -> Vec<String> {
        // A pending request to the server keeps a file system from being unmounted, so it is tested
        // only while the service is running here.
        let is_used = |Entry { mount: Mount { directory, .. }, .. }: &&Entry| {
            self.is_started()
                && (self.composition.used_mounts.contains(directory)
                    || self.has_directory(directory))
        };
        // `is_used` resolves all directories of the service, which is too costly to repeat for
        // every mount of the machine.
        let remote = remote::among(mounts.entries()).filter(is_used).filter_map(remote::problem);
        remote.chain(self.unsafe_storage()).collect()
    }

    /// Describes the mounts whose storage is probably active on several nodes. Such a mount is
    /// refused when it is added, but causes only a warning later, because the service has to keep
    /// running (KP-32).
    fn unsafe_storage(&self) -> Vec<String> {
        let Some(Supervisor { list, .. }) = &self.steps else { return Vec::new() };
        let is_running = self.is_held || self.last.running().is_some();
        list.generated()
            .filter_map(|(index, _)| steps::unsafe_storage(list, index, is_running))
            .collect()
    }

    /// Makes a backup of the generated files as they are now.
    pub(super) fn save_files(&mut self, stores: &Stores) {
        if let Some(steps) = &self.steps {
            self.backup = Backup::of(stores.generated_files(&steps.list));
        }
    }

    /// Saves what the steps themselves have written: the files that appear only when a step is
    /// first examined, and the traces of the steps that the last observation shows as active.
    pub(super) fn save_step_files(&mut self, stores: &Stores) {
        self.backup.complete();
        let Some(Supervisor { list, .. }) = &self.steps else { return };
        for (index, _) in list.generated() {
            let name = list.unit(index);
            if !self.last.units.iter().any(|(unit, state)| unit.name == name && is_steady(state)) {
                self.traces.remove(&index);
            } else if let Some(saved) = SavedFile::read(&stores.trace_file(list, index)) {
                self.traces.insert(index, saved);
            }
        }
    }

    /// Restores the files that something has removed (KP-41). Returns whether systemd has to read
    /// its units again.
    pub(super) fn repair(&self, stores: &Stores, manager: &mut Manager) -> Result<bool, Error> {
        let Some(Supervisor { list, .. }) = &self.steps else { return Ok(false) };
        let service = &self.watch.service;
        let needs_reload = match self.backup.restore() {
            Ok(restored) => {
                for path in &restored {
                    log(&format!("{service}: restoring {}, which was deleted", path.display()));
                }
                !restored.is_empty()
            }
            Err(error) => {
                log(&format!("{service}: cannot restore its generated files: {error}"));
                false
            }
        };

        // Without its trace, the stop of a step would do nothing and still count as verified.
        for (&index, saved) in &self.traces {
            let path = stores.trace_file(list, index);
            // A real stop also removes the trace. So systemd is asked only after the trace was
            // found missing, and the trace is restored only if the step is still active then. The
            // second test of the file keeps a trace that was written meanwhile from being
            // overwritten.
            if backup::is_missing(&path)
                && manager.states(&[&list.unit(index)])?.iter().all(is_steady)
                && backup::is_missing(&path)
            {
                match saved.write(&path) {
                    Ok(()) => {
                        log(&format!("{service}: restoring {}, which was deleted", path.display()))
                    }
                    Err(error) => log(&format!("cannot restore {}: {error}", path.display())),
                }
            }
        }
        Ok(needs_reload)
    }

    /// Whether the service has a mount on this directory.
    pub(super) fn has_directory(&self, directory: &str) -> bool {
        self.composition.units.iter().any(|unit| unit.directory.as_deref() == Some(directory))
            || self.steps.as_ref().is_some_and(|steps| steps.has_directory(Path::new(directory)))
    }

    /// Whether the last observation may be reported to the main thread. A report that nothing is
    /// running would let the service start, so it is held back until every step has been examined
    /// (KP-35).
    pub(super) fn is_reportable(&self) -> bool {
        self.is_held
            || self.last.running().is_some()
            || !self.steps.as_ref().is_some_and(Supervisor::is_unexamined)
    }

    /// Whether a directory of the service was mounted or unmounted since the last observation.
    pub(super) fn have_mounts_changed(&self, mounts: &Mounts) -> bool {
        self.last
            .units
            .iter()
            .any(|(unit, state)| self.is_mounted(unit, mounts) != state.is_mounted)
    }

    /// Updates the observation. systemd is asked before the kernel: a unit that systemd reports as
    /// down starts no more processes, so a control group that is empty afterwards stays empty.
    pub(super) fn observe(
        &mut self,
        manager: &mut Manager,
        mounts: &mut Mounts,
    ) -> Result<(), Error> {
        let states = manager.states(&self.names().collect::<Vec<_>>())?;
        mounts.refresh()?;
        self.follow_mounts(mounts);
        // The start is over once no unit has a job.
        self.run.is_starting &= states.iter().any(|state| state.job.is_some());

        let complete = |(unit, mut state): (&ServiceUnit, UnitState)| {
            state.has_processes = has_processes(unit);
            state.is_mounted = self.is_mounted(unit, mounts);
            // The mount has outlasted its stop job, so find out who keeps it busy.
            if self.is_stopping && state.is_mounted && state.job.is_none() {
                let users =
                    unit.directory.iter().flat_map(|directory| self.users(directory, mounts));
                state.users = users.map(|(_, name)| name).collect();
            }
            (unit.clone(), state)
        };
        self.last.units = self.composition.units.iter().zip(states).map(complete).collect();

        if let Some(steps) = &mut self.steps {
            steps.observe(&mut self.last, self.is_held);
        }

        self.last.obstacle = self.obstacle();
        self.last.warnings = self.warnings(mounts);
        if self.is_held {
            self.keep_what_runs(mounts);
            self.clean_up_failed_starts(manager)?;
        }
        Ok(())
    }

    /// Notes the mounts and file systems that the start has added, and forgets those that are gone.
    fn follow_mounts(&mut self, mounts: &Mounts) {
        let Run { is_starting, mounts_before: Some(before), file_systems, .. } = &mut self.run
        else {
            return;
        };
        // Any mount that appears during the start may have been made by a unit's commands.
        if *is_starting {
            self.last.further_mounts =
                mounts.added(before).map(|entry| entry.mount.directory.clone()).collect();
        }
        self.last.further_mounts.retain(|directory| mounts.has(directory));

        // Remember the file systems on the service's own directories. After an unmount here, one
        // may live on in another mount namespace, and keep its disk in use.
        file_systems.retain(|former| mounts.still_has(former));
        for entry in mounts.new_file_systems(before) {
            let mut directories = self.composition.units.iter().flat_map(|unit| &unit.directory);
            if directories.any(|directory| *directory == entry.mount.directory)
                && !file_systems.contains(entry)
            {
                file_systems.push(entry.clone());
            }
        }
    }

    fn file_system(&self, directory: &str) -> Option<&Entry> {
        self.run.file_systems.iter().find(|entry| entry.mount.directory == directory)
    }

    fn is_mounted(&self, unit: &ServiceUnit, mounts: &Mounts) -> bool {
        unit.directory
            .as_ref()
            .is_some_and(|directory| mounts.has(directory) || self.file_system(directory).is_some())
    }

    /// The processes that keep a mount busy. If it is already unmounted here, these are the
    /// processes of other mount namespaces that still have its file system.
    fn users(&self, directory: &str, mounts: &Mounts) -> Vec<(Pid, String)> {
        if mounts.has(directory) {
            return users::of_directory(directory, mounts.entries());
        }
        self.file_system(directory).map(users::elsewhere).unwrap_or_default()
    }

    /// Keeps each unit in the service for as long as something is left of it. During a stop, other
    /// mounts of its file systems are included too, because they keep the disk in use (KP-14).
    fn keep_what_runs(&mut self, mounts: &Mounts) {
        let is_left =
            |state: &UnitState| state.runs_anything() || !state.is_down() || state.has_failed_stop;
        let left = self.last.units.iter().filter(|(_, state)| is_left(state));
        self.former.running = left.map(|(unit, _)| unit.name.clone()).collect();
        if self.is_stopping {
            for file_system in &self.run.file_systems {
                self.former.running.extend(mounts.places(file_system).map(mount_unit));
            }
        }
        self.is_outdated = self.former.running.iter().any(|unit| !self.has(unit));
    }

    /// Adds a unit that runs the skipped stop commands. systemd skips them after a failed start or
    /// main process, which could leave a container or other lasting work behind (KP-06).
    fn clean_up_failed_starts(&mut self, manager: &mut Manager) -> Result<(), Error> {
        for (ServiceUnit { name, has_lasting_work, uses_engine, .. }, state) in &self.last.units {
            // `has_lasting_work` means that only a stop command ends the unit's work. `uses_engine`
            // means that the unit may run containers, whose processes are outside of its control
            // group.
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

/// Whether a unit is active, and systemd is not about to change that.
fn is_steady(state: &UnitState) -> bool {
    state.activity == Activity::Active && state.job.is_none()
}

/// Why this node cannot start a service now.
pub(super) fn obstacle(composition: &Composition) -> Option<String> {
    let missing = || prerequisites::missing(composition);
    composition.obstacle.clone().or_else(missing).or_else(files::lack_of_room)
}

/// Whether the unit may have processes. To be safe, an unreadable control group counts as in use.
fn has_processes(unit: &ServiceUnit) -> bool {
    let root = ControlGroup::root();
    let processes = |path: &String| root.as_ref()?.below(path).processes().ok();
    unit.control_groups.iter().any(|path| processes(path).is_none_or(|found| !found.is_empty()))
}
