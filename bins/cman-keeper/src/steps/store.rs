//! The files of a service that consists of *steps*: mounts, OCF agents and so on, which start in
//! order.
//!
//! Each such service has a directory, its *store*, and generated systemd units that start and stop
//! the steps. The *keeper*, which is the program that runs the services of this node, and the
//! commands of those units share their state through the store. All these files are in `/run`, so
//! they survive a crash of the keeper, but not a reboot.

use super::device::Device;
use crate::files::{self, remove_file};
use cman_client::ipc::paths::PERMITS_DIR;
use cman_config::Step;
use cman_io::regular_file;
use cman_service::{
    steps::{Paths, Progress, StepList, mount_link, ocf::Timeouts, unit_files},
    units::Composition,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder},
    io,
    ops::Not,
    os::unix::fs::{DirBuilderExt, symlink},
    path::{self, Path, PathBuf},
};

const UNITS_DIR: &str = "/run/systemd/system";
const STORES_DIR: &str = "steps";

/// The file in a store that lists the steps.
const LIST: &str = "steps.json";
/// The names of the files that were generated for the service in [`UNITS_DIR`].
const UNITS: &str = "units.json";
/// This empty file exists if systemd has read the generated files.
const LOADED: &str = "loaded";
/// While this file exists, no step may stop. Another node has already taken the service over, and
/// an unmount would write to the disk that it is using (KP-47).
const HOLD: &str = "hold";

/// The files of one step. Their names are prefixed with its number.
const TRACE: &str = "trace.json";
const FAILURE: &str = "failure.json";
const TIMEOUTS: &str = "timeouts.json";

/// A file that exists for as long as a step may be running. It is needed because systemd forgets a
/// failed stop when it reloads (KP-31).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Trace {
    /// The device that was free before the mount. Its configured path may vanish or change.
    pub(super) device: Option<Device>,
    /// Whether the agent has refused to start with these parameters, or on this node.
    pub(super) is_rejected: bool,
    /// Whether `start` has returned an error, while nothing was running before.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) has_start_failed: bool,
    /// Whether the only reason for this trace is a failed *probe*: a check that the step is not
    /// running.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) is_precaution: bool,
    /// Why the last stop has failed.
    pub(super) stop_problem: Option<String>,
}

/// The directory with the stores of all services.
#[derive(Clone, Debug)]
pub(crate) struct Stores {
    directory: PathBuf,
    /// The path of this program, for the generated units. It is read once at the start, because the
    /// kernel no longer reports it after an upgrade has replaced the file.
    program: PathBuf,
}

impl Stores {
    pub(crate) fn new(run_dir: &Path) -> io::Result<Self> {
        let directory = path::absolute(run_dir)?.join(STORES_DIR);
        Ok(Self { directory, program: std::env::current_exe()? })
    }

    pub(super) fn of(&self, service: &str) -> Store {
        Store(self.directory.join(service))
    }

    /// The DRBD resource with which a service was last started, if it has one.
    pub(crate) fn drbd_step(&self, service: &str) -> Option<Step> {
        self.of(service).list()?.steps.into_iter().find(|step| step.drbd().is_some())
    }

    /// The files of a service that do not change while it runs. Some may not exist yet.
    pub(crate) fn generated_files(&self, list: &StepList) -> Vec<PathBuf> {
        let store = self.of(&list.service);
        let mut files = vec![store.0.join(LIST), store.0.join(UNITS)];
        files.extend((0..list.mounts().count()).map(|place| store.0.join(mount_link(place))));
        files.extend(list.generated().map(|(index, _)| store.file(index, TIMEOUTS)));
        files.extend(store.units().iter().map(|name| Path::new(UNITS_DIR).join(name)));
        files
    }

    /// Forbids the steps of a service to stop, or allows it again.
    pub(crate) fn set_hold(&self, service: &str, is_held: bool) -> io::Result<()> {
        let file = self.of(service).0.join(HOLD);
        let result = if is_held { fs::write(&file, "") } else { fs::remove_file(&file) };
        // A service that is a single unit has no store.
        regular_file::if_exists(result).map(drop).map_err(files::at(&file))
    }

    pub(crate) fn trace_file(&self, list: &StepList, index: usize) -> PathBuf {
        self.of(&list.service).trace_file(index)
    }

    /// Removes the files of all services that are not in `services`. Returns whether there were
    /// any.
    pub(crate) fn retain(&self, services: &[&str]) -> io::Result<bool> {
        let mut others = stores_in(&self.directory);
        others.retain(|store| !services.iter().any(|name| store.0.ends_with(name)));
        for store in &others {
            store.remove()?;
        }
        Ok(!others.is_empty())
    }

    /// Brings the store and the generated units of a service up to date. If the steps have changed,
    /// the store is emptied first. `composition` lists the systemd units that belong to the
    /// service.
    pub(super) fn install(&self, list: &StepList, composition: &Composition) -> io::Result<()> {
        let store = self.of(&list.service);
        if store.list().as_ref() != Some(list) {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&store.0)
                .map_err(files::at(&store.0))?;
            store.clear()?;
            // Through these links, the generated units assert that the earlier mounts are in place.
            for (place, mount) in list.mounts().enumerate() {
                let link = store.0.join(mount_link(place));
                symlink(&mount.directory, &link).map_err(files::at(&link))?;
            }
            write(&store.0.join(LIST), list)?;
        }

        let program = self.program.to_string_lossy();
        let directory = store.0.to_string_lossy();
        let paths = Paths { program: &program, store: &directory, permits: PERMITS_DIR };
        let texts = unit_files(list, composition, paths);
        let names: BTreeSet<_> = texts.keys().cloned().collect();
        if names != store.units() {
            store.remove_units(&names)?;
            write(&store.0.join(UNITS), &names)?;
        }

        for (name, text) in texts {
            let path = Path::new(UNITS_DIR).join(name);
            if !fs::read_to_string(&path).is_ok_and(|present| present == text) {
                remove_file(&store.0.join(LOADED))?;
                files::create_directory_of(&path)?;
                files::replace(&path, text.as_bytes(), 0o644)?;
            }
        }
        Ok(())
    }
}

/// The directory of one service. Only root reads it, because parameters may be secrets.
#[derive(Clone, Debug)]
pub(super) struct Store(pub(super) PathBuf);

impl Store {
    pub(super) fn is_held(&self) -> bool {
        self.0.join(HOLD).exists()
    }

    pub(super) fn list(&self) -> Option<StepList> {
        read(&self.0.join(LIST))
    }

    /// The keeper's run directory. A store is at `RUN_DIR/steps/SERVICE`.
    pub(super) fn run_dir(&self) -> &Path {
        self.0.ancestors().nth(2).unwrap_or(&self.0)
    }

    /// The steps of the other services of this node.
    pub(super) fn other_lists(&self) -> Vec<StepList> {
        let stores = self.0.parent().map(stores_in).unwrap_or_default();
        stores.iter().filter(|store| store.0 != self.0).filter_map(Self::list).collect()
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.0.join(LOADED).exists()
    }

    pub(super) fn set_loaded(&self) -> io::Result<()> {
        let mark = self.0.join(LOADED);
        fs::write(&mark, "").map_err(files::at(&mark))
    }

    fn units(&self) -> BTreeSet<String> {
        read(&self.0.join(UNITS)).unwrap_or_default()
    }

    /// Removes the generated files that are not in `kept`.
    fn remove_units(&self, kept: &BTreeSet<String>) -> io::Result<()> {
        remove_file(&self.0.join(LOADED))?;
        for name in self.units().difference(kept) {
            remove_file(&Path::new(UNITS_DIR).join(name))?;
            if let Some((drop_ins, _)) = name.split_once('/') {
                // This fails, as it should, if the directory still has other drop-ins.
                let _has_others = fs::remove_dir(Path::new(UNITS_DIR).join(drop_ins));
            }
        }
        Ok(())
    }

    /// Removes the generated units, and everything in the store.
    fn clear(&self) -> io::Result<()> {
        self.remove_units(&BTreeSet::new())?;
        for entry in fs::read_dir(&self.0)? {
            remove_file(&entry?.path())?;
        }
        Ok(())
    }

    fn remove(&self) -> io::Result<()> {
        self.clear().and_then(|()| fs::remove_dir(&self.0))
    }

    fn file(&self, index: usize, kind: &str) -> PathBuf {
        self.0.join(format!("{}.{kind}", index + 1))
    }

    pub(super) fn trace_file(&self, index: usize) -> PathBuf {
        self.file(index, TRACE)
    }

    /// Reads the trace of a step. An unreadable one still counts, since the step may be running.
    pub(super) fn trace(&self, index: usize) -> Option<Trace> {
        let file = self.trace_file(index);
        if let Some(trace) = read(&file) {
            return Some(trace);
        }
        let may_exist = file.try_exists().unwrap_or(true);
        may_exist.then(Trace::default)
    }

    pub(super) fn set_trace(&self, index: usize, trace: Option<&Trace>) -> super::Result<()> {
        self.set(index, TRACE, trace)
    }

    pub(super) fn set_start_problem(
        &self,
        index: usize,
        problem: Option<&String>,
    ) -> super::Result<()> {
        self.set(index, FAILURE, problem)
    }

    /// The timeouts that were last read from the metadata of the step's agent. They are stored so
    /// that a failover does not have to wait for that metadata.
    pub(super) fn timeouts(&self, index: usize) -> Timeouts {
        read(&self.file(index, TIMEOUTS)).unwrap_or_default()
    }

    /// Whether a probe has read the metadata of this step before.
    pub(super) fn has_timeouts(&self, index: usize) -> bool {
        self.file(index, TIMEOUTS).exists()
    }

    pub(super) fn set_timeouts(&self, index: usize, timeouts: &Timeouts) -> super::Result<()> {
        self.set(index, TIMEOUTS, Some(timeouts))
    }

    /// Writes a file of a step, or removes it if `value` is `None`.
    fn set(&self, index: usize, kind: &str, value: Option<&impl Serialize>) -> super::Result<()> {
        let file = self.file(index, kind);
        let result = value.map_or_else(|| remove_file(&file), |value| write(&file, value));
        result.map_err(|error| format!("cannot write {error}"))
    }

    pub(super) fn progress(&self, index: usize) -> Progress {
        let trace = self.trace(index);
        Progress {
            has_trace: trace.is_some(),
            start_problem: read(&self.file(index, FAILURE)),
            stop_problem: trace.and_then(|trace| trace.stop_problem),
        }
    }
}

fn stores_in(directory: &Path) -> Vec<Store> {
    fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| Store(entry.path()))
        .collect()
}

fn read<T: DeserializeOwned>(file: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()
}

fn write(file: &Path, value: &impl Serialize) -> io::Result<()> {
    files::replace(file, &serde_json::to_vec(value)?, 0o600)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    /// The keeper of a later release has to stop what this one has started.
    #[test]
    fn the_files_of_release_0_4_0_are_read_and_written_alike() {
        let store = Store("../../testing/releases/0.4.0/steps".into());
        // In this sample, the step at index 0 has a trace, and the one at index 2 has failed to
        // start.
        let written = [
            (store.0.join(LIST), serde_json::to_value(store.list())),
            (store.0.join(UNITS), serde_json::to_value(store.units())),
            (store.file(0, TRACE), serde_json::to_value(store.trace(0))),
            (store.file(2, FAILURE), serde_json::to_value(store.progress(2).start_problem)),
            (store.file(2, TIMEOUTS), serde_json::to_value(store.timeouts(2))),
        ];
        for (file, value) in written {
            assert_eq!(value.unwrap(), read::<Value>(&file).unwrap(), "{}", file.display());
        }
    }

    #[test]
    fn the_files_of_release_0_5_0_are_read_and_written_alike() {
        let store = Store("../../testing/releases/0.5.0/steps".into());
        let stored = |file: &Path| read::<Value>(file).unwrap();
        assert_eq!(serde_json::to_value(store.list()).unwrap(), stored(&store.0.join(LIST)));
        assert_eq!(serde_json::to_value(store.trace(0)).unwrap(), stored(&store.file(0, TRACE)));
    }
}
