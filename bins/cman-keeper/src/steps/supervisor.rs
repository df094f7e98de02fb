//! The steps of one service within the keeper: installs their files, and runs the tasks of their
//! [`Schedule`] in a thread, because an agent may take minutes.

use super::{
    lookout::Lookout,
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

#[derive(Debug)]
pub(crate) struct Supervisor {
    pub(crate) list: StepList,
    stores: Stores,
    schedule: Schedule,
    worker: Option<Worker>,
    /// Wakes the thread of the units when a task has ended.
    waker: Waker,
    /// Whether systemd has read the files, or why it has not. `None` before the first attempt.
    installation: Option<Result<(), String>>,
    directories: Vec<Directory>,
    /// It runs while a service with mounts is not held.
    lookout: Option<Lookout>,
    awaits_first_look: bool,
    foreign_use: Option<String>,
}

/// The directory of a mount.
#[derive(Debug)]
struct Directory {
    index: usize,
    path: PathBuf,
    is_mounted: bool,
}

/// A task that runs. It is cancelled when this is dropped.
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
        let awaits_first_look = list.mounts().next().is_some();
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
            lookout: None,
            awaits_first_look,
            foreign_use: None,
            list,
        }
    }

    /// KP-31: the steps that a former keeper has started stop by the files that it has left.
    pub(crate) fn left_over(service: &str, stores: &Stores, waker: &Waker) -> Option<Self> {
        let list = stores.of(service).list()?;
        Some(Self { installation: Some(Ok(())), ..Self::new(list, stores, waker) })
    }

    fn store(&self) -> Store {
        self.stores.of(&self.list.service)
    }

    /// Writes the files. Returns whether systemd has to read them.
    pub(crate) fn write_files(&self, composition: &Composition) -> Result<bool, String> {
        self.stores.install(&self.list, composition).map_err(|error| error.to_string())?;
        Ok(!self.store().is_loaded())
    }

    /// Notes whether systemd has read those files. Returns whether that is news.
    pub(crate) fn set_installation(&mut self, result: Result<(), String>) -> bool {
        let result = result.and_then(|()| self.store().set_loaded().map_err(|it| it.to_string()));
        self.installation.replace(result) != self.installation
    }

    /// Why this node cannot start the steps.
    pub(crate) fn obstacle(&self) -> Option<String> {
        match &self.installation {
            Some(Err(why)) => Some(format!("cannot generate its units: {why}")),
            _ => self.schedule.obstacle(),
        }
    }

    /// KP-35: whether it is too early to tell if this node can start the steps.
    pub(crate) fn is_unexamined(&self) -> bool {
        let is_pending =
            self.installation.is_none() || !self.schedule.is_probed() || self.awaits_first_look;
        is_pending && self.obstacle().is_none() && self.foreign_use.is_none()
    }

    /// Whether the stop of a step removes a mount on this directory. For an agent, only its
    /// parameters tell that.
    pub(crate) fn has_directory(&self, directory: &Path) -> bool {
        let mut values = self.list.agents().flat_map(|it| &it.parameters).map(|(_, value)| value);
        self.list.mounts().any(|mount| directory.starts_with(real_directory(mount)))
            || values.any(|value| value.starts_with('/') && real_path(value) == directory)
    }

    /// Returns the units that need a restart, because their work has ended.
    pub(crate) fn start(&mut self) -> Vec<String> {
        (self.worker, self.lookout) = (None, None);
        self.schedule.start(clock::now())
    }

    pub(crate) fn stop(&mut self) {
        self.schedule.stop(clock::now());
        self.follow_schedule();
    }

    /// Adds what systemd does not know to its states.
    pub(crate) fn observe(&mut self, observation: &mut Observation, is_held: bool) {
        if is_held {
            (self.lookout, self.foreign_use) = (None, None);
        } else if self.lookout.is_none() && !self.directories.is_empty() {
            let started = Lookout::start(&self.list, self.waker.clone());
            self.foreign_use =
                started.as_ref().err().map(|error| format!("cannot watch its devices: {error}"));
            self.lookout = started.ok();
        }
        observation.foreign_use.clone_from(&self.foreign_use);
        // The store may still have the traces of other steps.
        if self.installation.is_none() {
            return;
        }
        let store = self.store();
        self.schedule.observe(clock::now(), observation, is_held, |index| store.progress(index));
        self.follow_schedule();
        self.schedule.complete(observation);
    }

    /// Takes the result of a task, and begins the next one. Returns whether the service has to be
    /// observed.
    pub(crate) fn advance(&mut self, mounts: &Mounts) -> bool {
        let ended = self.worker.as_ref().and_then(|it| Some((it.task, it.result.try_recv().ok()?)));
        let mut is_news = ended.is_some_and(|(task, finding)| self.finish(task, finding));
        if let Some(found) = self.lookout.as_ref().and_then(Lookout::news) {
            is_news |= std::mem::take(&mut self.awaits_first_look);
            if found != self.foreign_use {
                (self.foreign_use, is_news) = (found, true);
                self.directories.iter().for_each(|it| self.schedule.hasten(it.index));
            }
        }
        // A task that runs may have read the mounts before their change.
        for directory in self.directories.iter_mut().filter(|_| self.worker.is_none()) {
            let is_mounted = mounts.has(&directory.path.to_string_lossy());
            if std::mem::replace(&mut directory.is_mounted, is_mounted) != is_mounted {
                self.schedule.hasten(directory.index);
            }
        }
        self.follow_schedule();
        is_news
    }

    fn finish(&mut self, Task { index, operation }: Task, mut finding: Finding) -> bool {
        self.worker = None;
        match (operation, &finding) {
            (Operation::Probe, Finding::Running) => {
                let traced = self.store().set_trace(index, Some(&Trace::default()));
                finding = traced.map_or_else(Finding::Problem, |()| Finding::Running);
            }
            (Operation::Monitor, Finding::Problem(problem)) => {
                log(&format!("{}: {}: {problem}", self.list.service, self.list.title(index)));
            }
            _ => {}
        }
        self.schedule.finish(clock::now(), finding)
    }

    /// A thread that cannot be started now is started by a later call.
    fn follow_schedule(&mut self) {
        let task = self.schedule.advance(clock::now());
        if task != self.worker.as_ref().map(|worker| worker.task) {
            self.worker = task.and_then(|task| self.spawn(task).ok());
        }
    }

    fn spawn(&self, task: Task) -> io::Result<Worker> {
        let ((sender, result), cancel, waker) = (channel(), Waker::new()?, self.waker.clone());
        let (store, list) = (self.store(), self.list.clone());
        let runner = Runner { store, list, index: task.index, cancel: cancel.clone() };
        thread::Builder::new().spawn(move || {
            let _is_cancelled = sender.send(runner.perform(task.operation));
            waker.wake();
        })?;
        Ok(Worker { task, cancel, result })
    }
}
