//! Supervises the *steps* of one service, such as its mounts and OCF agents, from within the
//! *keeper*: the program that runs the services of this node.
//!
//! systemd starts and stops the steps through generated units, whose files are installed here. But
//! systemd cannot tell whether a step is really running. So a [`Schedule`] decides on *tasks*: to
//! *monitor* a step that should be running, to *probe* one that should not, or to repeat a stop.
//! Each task runs in a thread, because an agent may take minutes.
//!
//! A step that may be running has a file called a [`Trace`], and the keeper stops every step that
//! has one while this node does not hold the service's lock.

use super::{
    device_watcher::DeviceWatcher,
    mount::{real_directory, real_path},
    runner::Runner,
    store::{Store, Stores, Trace},
};
use crate::{log, mounts::Mounts};
use cman_config::Step;
use cman_io::{clock, waker::Waker};
use cman_service::{
    steps::{Finding, Operation, Schedule, StepList, Task},
    units::{Composition, Observation},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, channel},
    thread,
};

/// The state of one service's steps. It belongs to the thread that talks to systemd.
#[derive(Debug)]
pub(crate) struct Supervisor {
    pub(crate) list: StepList,
    stores: Stores,
    schedule: Schedule,
    worker: Option<Worker>,
    /// Wakes the thread that owns this supervisor when a task has ended.
    waker: Waker,
    /// Whether systemd has read the generated unit files, or why it has not. `None` before the
    /// first attempt.
    installation: Option<Result<(), String>>,
    directories: Vec<Directory>,
    /// Watches the devices of the mounts while the service is not running on this node.
    device_watcher: Option<DeviceWatcher>,
    /// Whether the first result of the device watcher is still missing.
    awaits_device_check: bool,
    /// How something other than the service is using one of its devices on this node.
    foreign_use: Option<String>,
}

/// The directory of a mount.
#[derive(Debug)]
struct Directory {
    /// The position of its step in the list.
    index: usize,
    path: PathBuf,
    is_mounted: bool,
}

/// A running task. Dropping this cancels it.
#[derive(Debug)]
struct Worker {
    task: Task,
    cancel: Waker,
    result: Receiver<Finding>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.cancel.wake();
    }
}

impl Supervisor {
    pub(crate) fn new(list: StepList, stores: &Stores, waker: &Waker) -> Self {
        let awaits_device_check = list.mounts().next().is_some();
        let directories = list.generated().filter_map(|(index, step)| {
            let Step::Mount(mount) = step else { return None };
            Some(Directory { index, path: real_directory(mount), is_mounted: false })
        });
        Self {
            stores: stores.clone(),
            schedule: Schedule::new(&list),
            worker: None,
            waker: waker.clone(),
            installation: None,
            directories: directories.collect(),
            device_watcher: None,
            awaits_device_check,
            foreign_use: None,
            list,
        }
    }

    /// Reads the steps from the files that a former keeper has left. They must be stopped as they
    /// were started, and the configuration may have changed since (KP-31).
    pub(crate) fn left_over(service: &str, stores: &Stores, waker: &Waker) -> Option<Self> {
        let list = stores.of(service).list()?;
        Some(Self { installation: Some(Ok(())), ..Self::new(list, stores, waker) })
    }

    /// The directory with the files of the steps, including their traces.
    fn store(&self) -> Store {
        self.stores.of(&self.list.service)
    }

    /// Writes the generated unit files and the list of the steps. Returns whether systemd has to
    /// read them.
    pub(crate) fn write_files(&self, composition: &Composition) -> Result<bool, String> {
        self.stores.install(&self.list, composition).map_err(|error| error.to_string())?;
        Ok(!self.store().is_loaded())
    }

    /// Records whether systemd has read the files. Returns whether that differs from the last
    /// attempt.
    pub(crate) fn set_installation(&mut self, result: Result<(), String>) -> bool {
        let result =
            result.and_then(|()| self.store().set_loaded().map_err(|error| error.to_string()));
        let has_changed = self.installation.as_ref() != Some(&result);
        self.installation = Some(result);
        has_changed
    }

    /// Why this node cannot start the steps.
    pub(crate) fn obstacle(&self) -> Option<String> {
        match &self.installation {
            Some(Err(why)) => Some(format!("cannot generate its units: {why}")),
            _ => self.schedule.obstacle(),
        }
    }

    /// Whether it is too early to tell if this node can start the steps. One of them might already
    /// be running, so all have to be probed first (KP-35).
    pub(crate) fn is_unexamined(&self) -> bool {
        let is_pending =
            self.installation.is_none() || !self.schedule.is_probed() || self.awaits_device_check;
        is_pending && self.obstacle().is_none() && self.foreign_use.is_none()
    }

    /// Whether stopping the steps removes a mount on this directory. An agent is assumed to do so
    /// if one of its parameters names the directory.
    pub(crate) fn has_directory(&self, directory: &Path) -> bool {
        let mut values =
            self.list.agents().flat_map(|agent| &agent.parameters).map(|(_, value)| value);
        self.list.mounts().any(|mount| directory.starts_with(real_directory(mount)))
            || values.any(|value| value.starts_with('/') && real_path(value) == directory)
    }

    /// Prepares for a start. Returns the generated units that have to be restarted, because systemd
    /// regards them as active although their steps are no longer running.
    pub(crate) fn start(&mut self) -> Vec<String> {
        self.worker = None;
        self.device_watcher = None;
        self.schedule.start(clock::now())
    }

    pub(crate) fn stop(&mut self) {
        self.schedule.stop(clock::now());
        self.follow_schedule();
    }

    /// Completes an observation of the service's units with what systemd does not know: the traces
    /// of the steps, the results of their monitors, and any foreign use of their devices. `is_held`
    /// says whether the service was started on this node and has not stopped yet.
    pub(crate) fn observe(&mut self, observation: &mut Observation, is_held: bool) {
        if is_held {
            self.device_watcher = None;
            self.foreign_use = None;
        } else if self.device_watcher.is_none() && !self.directories.is_empty() {
            let started = DeviceWatcher::start(&self.list, self.waker.clone());
            self.foreign_use =
                started.as_ref().err().map(|error| format!("cannot watch its devices: {error}"));
            self.device_watcher = started.ok();
        }
        observation.foreign_use.clone_from(&self.foreign_use);

        // Until the files are installed, the traces in the store may belong to an older list of
        // steps.
        if self.installation.is_none() {
            return;
        }
        let store = self.store();
        self.schedule.observe(clock::now(), observation, is_held, |index| store.progress(index));
        self.follow_schedule();
        self.schedule.complete(observation);
    }

    /// Takes the result of a task, and begins the next one. Returns whether something has changed,
    /// so that the caller has to call [`Self::observe`].
    pub(crate) fn advance(&mut self, mounts: &Mounts) -> bool {
        let mut has_changed = false;
        if let Some(worker) = &self.worker
            && let Ok(finding) = worker.result.try_recv()
        {
            has_changed = self.finish(worker.task, finding);
        }

        // If the use of a device has changed, somebody may have mounted or unmounted it, so the
        // mounts are examined early. The first result always counts as a change, because
        // `is_unexamined` waits for it.
        if let Some(found) = self.device_watcher.as_ref().and_then(DeviceWatcher::take_update) {
            has_changed |= std::mem::take(&mut self.awaits_device_check);
            if found != self.foreign_use {
                self.foreign_use = found;
                has_changed = true;
                self.examine_mounts_soon();
            }
        }

        // Examine a step early if its directory was mounted or unmounted. This waits until no task
        // is running, because that task may have read the mount table before the change.
        if self.worker.is_none() {
            for directory in &mut self.directories {
                let is_mounted = mounts.has(&directory.path.to_string_lossy());
                if directory.is_mounted != is_mounted {
                    directory.is_mounted = is_mounted;
                    self.schedule.hasten(directory.index);
                }
            }
        }

        self.follow_schedule();
        has_changed
    }

    pub(crate) fn examine_mounts_soon(&mut self) {
        for directory in &self.directories {
            self.schedule.hasten(directory.index);
        }
    }

    /// Records the result of a task. Returns whether the caller has to call [`Self::observe`].
    fn finish(&mut self, Task { index, operation }: Task, mut finding: Finding) -> bool {
        self.worker = None;
        let now = clock::now();
        match (operation, &finding) {
            (Operation::Probe, Finding::Running) => {
                // The step is running without the lock. A trace makes the keeper stop it (KP-35).
                let traced = self.store().set_trace(index, Some(&Trace::default()));
                finding = traced.map_or_else(Finding::Problem, |()| Finding::Running);
            }
            (Operation::Probe, Finding::Unclean(problem)) if self.schedule.is_cleanup_due(now) => {
                // The probe has failed, and no stop was tried recently. Agents expect a stop then,
                // for example to remove a stale pid file. The trace causes that stop (KP-35).
                let step = self.list.title(index);
                log(&format!(
                    "{}: stopping {step}, because its probe has failed: {problem}",
                    self.list.service
                ));
                let trace = Trace { is_precaution: true, ..Trace::default() };
                if let Err(problem) = self.store().set_trace(index, Some(&trace)) {
                    finding = Finding::Problem(problem);
                }
            }
            (Operation::Monitor, Finding::Problem(problem) | Finding::TimedOut(problem)) => {
                log(&format!("{}: {}: {problem}", self.list.service, self.list.title(index)));
            }
            _ => {}
        }
        self.schedule.finish(now, finding)
    }

    /// Runs the task that the schedule wants now, and cancels any other. If no thread can be
    /// started, the next call tries again.
    fn follow_schedule(&mut self) {
        let task = self.schedule.advance(clock::now());
        if task != self.worker.as_ref().map(|worker| worker.task) {
            self.worker = task.and_then(|task| self.spawn(task).ok());
        }
    }

    fn spawn(&self, task: Task) -> io::Result<Worker> {
        let (sender, result) = channel();
        let cancel = Waker::new()?;
        let waker = self.waker.clone();
        let store = self.store();
        let list = self.list.clone();
        let runner = Runner { store, list, index: task.index, cancel: cancel.clone() };
        thread::Builder::new().spawn(move || {
            let _is_cancelled = sender.send(runner.perform(task.operation));
            waker.wake();
        })?;
        Ok(Worker { task, cancel, result })
    }
}
