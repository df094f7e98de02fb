//! The *records*: files that say which units of a service may be running on this machine, so that
//! the *keeper*, which is this program, can stop them when it restarts after a crash (KP-09). They
//! do not survive a reboot.
//!
//! Two kinds of empty files go with a record. A *permit* allows systemd to start one unit, which is
//! otherwise blocked on every node. A *guard marker* tells `cman-guard` that a service with fencing
//! is running, so that the machine must be reset if it cannot be stopped.

use crate::files::{self, remove_file};
use cman_client::ipc::paths::{GUARDED_SERVICE_PREFIX, PERMITS_DIR, SERVICES_DIR};
use cman_config::ServiceAddress;
use cman_io::{clock, regular_file, replacement};
use cman_service::{Service, Work};
use cman_types::{
    lock::STOP_TIME,
    service_record::{self, FENCING, TOKEN},
};
use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{self, Path, PathBuf},
};

/// `packaging/block-generator` has this name too.
const RUN_DIR_LINK: &str = ".run";
const ADDRESS: &str = "CMAN_ADDRESS";
const ADDRESSES: &str = "CMAN_ADDRESSES";
const UNIT: &str = "CMAN_UNIT";
/// These lines of a record are comments, so that they stay out of a unit's environment.
const MEMBER: &str = "# member ";
const GROUP: &str = "# control group ";

/// The units and control groups that a later keeper has to stop. The records of release 0.3.0 have
/// neither list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct UnitSet {
    pub(crate) units: Vec<String>,
    pub(crate) control_groups: Vec<String>,
}

impl UnitSet {
    pub(crate) fn of(service: &Service) -> Self {
        let units = service.units().into_iter().flat_map(|observation| &observation.units);
        let units = units.map(|(unit, _)| unit.name.clone()).collect();
        Self { units, control_groups: service.groups_to_kill() }
    }

    pub(crate) fn has_permits(&self) -> bool {
        self.units.iter().all(|unit| Path::new(PERMITS_DIR).join(unit).exists())
    }

    /// Creates the permits of these units, and removes those of the units that are only in
    /// `before`.
    pub(crate) fn permit(&self, before: &Self) -> io::Result<()> {
        for unit in before.units.iter().filter(|unit| !self.units.contains(unit)) {
            remove_file(&Path::new(PERMITS_DIR).join(unit))?;
        }
        for unit in &self.units {
            files::write(&Path::new(PERMITS_DIR).join(unit), "")?;
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Records {
    run_dir: PathBuf,
    directory: PathBuf,
    guard_dir: PathBuf,
}

/// The environment variables for the health check of the service `work`, whose lock came with the
/// fencing token `token`. They are also the lines of a record, so that a unit can read them with
/// `EnvironmentFile=`.
pub(crate) fn variables(work: &Work, token: u64) -> Vec<(&'static str, String)> {
    let fencing = if work.fencing { "on" } else { "off" };
    let mut variables = vec![
        ("CMAN_SERVICE", work.name.clone()),
        (TOKEN, token.to_string()),
        (FENCING, fencing.to_owned()),
    ];
    let addresses: Vec<_> = work.addresses.iter().map(|address| address.ip.to_string()).collect();
    if let Some(first) = addresses.first() {
        variables.extend([(ADDRESS, first.clone()), (ADDRESSES, addresses.join(" "))]);
    }
    if let Some(unit) = &work.unit {
        variables.push((UNIT, unit.clone()));
    }
    variables
}

/// The units in the record of a service. `None` if it has none, so that nothing of it runs here.
pub(crate) fn running_units(run_dir: &Path, service: &str) -> Option<Vec<String>> {
    let text = fs::read_to_string(run_dir.join(SERVICES_DIR).join(service)).ok()?;
    Some(text.lines().filter_map(|line| line.strip_prefix(MEMBER)).map(str::to_owned).collect())
}

/// The units of each service that has a record.
pub(crate) fn all_running_units(run_dir: &Path) -> Vec<(String, Vec<String>)> {
    let entries = fs::read_dir(run_dir.join(SERVICES_DIR)).into_iter().flatten().flatten();
    let services = entries.filter_map(|entry| entry.file_name().into_string().ok());
    services.filter_map(|name| Some((name.clone(), running_units(run_dir, &name)?))).collect()
}

/// Whether a service is running here, and is not being stopped.
pub(crate) fn is_permitted(run_dir: &Path, service: &str) -> bool {
    let units = running_units(run_dir, service);
    units.is_some_and(|units| UnitSet { units, control_groups: Vec::new() }.has_permits())
}

/// The fencing token with which a service is running here.
pub(crate) fn token(run_dir: &Path, service: &str) -> Option<u64> {
    let text = fs::read_to_string(run_dir.join(SERVICES_DIR).join(service)).ok()?;
    service_record::value(&text, TOKEN)?.parse().ok()
}

/// Lets the commands in the blocks of units find the run directory, wherever it is.
pub(crate) fn link_run_dir(run_dir: &Path) -> io::Result<()> {
    let link = Path::new(PERMITS_DIR).join(RUN_DIR_LINK);
    let target = path::absolute(run_dir)?;
    if link.read_link().is_ok_and(|present| present == target) {
        return Ok(());
    }
    files::create_directory_of(&link)?;
    remove_file(&link)?;
    symlink(target, &link).map_err(files::at(&link))
}

impl Records {
    pub(crate) fn new(run_dir: &Path, guard_dir: &Path) -> Self {
        Self {
            run_dir: run_dir.to_owned(),
            directory: run_dir.join(SERVICES_DIR),
            guard_dir: guard_dir.to_owned(),
        }
    }

    fn guard_marker(&self, name: &str) -> PathBuf {
        self.guard_dir.join(format!("{GUARDED_SERVICE_PREFIX}{name}"))
    }

    /// Writes the record and, for a service with fencing, the guard marker. The record comes first,
    /// because the next keeper finds a marker only through its record.
    pub(crate) fn write(&self, work: &Work, token: u64, unit_set: &UnitSet) -> io::Result<()> {
        let lines = variables(work, token).into_iter();
        let mut text: String =
            lines.map(|(name, value)| [name, "='", &value, "'\n"].concat()).collect();
        text.extend(unit_set.units.iter().map(|unit| [MEMBER, unit, "\n"].concat()));
        text.extend(unit_set.control_groups.iter().map(|path| [GROUP, path, "\n"].concat()));

        let record = self.directory.join(&work.name);
        files::create_directory_of(&record)?;
        // The draft is outside the directory, because the daemon treats every file in it as a
        // record.
        let draft = self.directory.with_extension("new");
        files::write(&draft, &text)?;
        fs::rename(draft, &record).map_err(files::at(&record))?;
        if work.fencing {
            files::write(&self.guard_marker(&work.name), "")?;
        }
        Ok(())
    }

    /// Whether the files that [`write`](Self::write) creates are there.
    pub(crate) fn exist(&self, work: &Work) -> bool {
        self.directory.join(&work.name).exists()
            && (!work.fencing || self.guard_marker(&work.name).exists())
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        // The time of the stop is noted only for an alarm about services that ran on two nodes. A
        // failure, as in a full run directory, must not keep the lock from being released.
        let _best_effort = replacement::note_end_of_run(&self.run_dir, name, clock::now());
        remove_file(&self.guard_marker(name))?;
        remove_file(&self.directory.join(name))
    }

    /// Reads the records that former keepers have left. A record without a unit was not written
    /// completely, so nothing was started. A record has only what is needed to stop the service, so
    /// the other fields of `Work` get defaults.
    pub(crate) fn left_over(&self) -> io::Result<Vec<(Work, UnitSet)>> {
        let Some(entries) = regular_file::if_exists(fs::read_dir(&self.directory))? else {
            return Ok(Vec::new());
        };

        let read = |entry: io::Result<fs::DirEntry>| {
            let entry = entry?;
            let text = String::from_utf8_lossy(&fs::read(entry.path())?).into_owned();
            let value = |name| service_record::value(&text, name);
            let list = |prefix| {
                text.lines()
                    .filter_map(|line| line.strip_prefix(prefix))
                    .map(str::to_owned)
                    .collect()
            };

            // The record of an older release may have only the first address.
            let ips = value(ADDRESSES).or(value(ADDRESS)).unwrap_or_default().split(' ');
            let work = Work {
                name: entry.file_name().to_string_lossy().into_owned(),
                addresses: ips.filter_map(address).collect(),
                address_last: false,
                address_source: false,
                steps: Vec::new(),
                unit: value(UNIT).map(str::to_owned),
                fencing: value(FENCING) != Some("off"),
                stop_time: STOP_TIME,
            };
            Ok((work, UnitSet { units: list(MEMBER), control_groups: list(GROUP) }))
        };
        entries.map(read).collect()
    }
}

fn address(ip: &str) -> Option<ServiceAddress> {
    Some(ServiceAddress { ip: ip.parse().ok()?, prefix: None, interface: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASE_0_4_0: &str = include_str!("../../../testing/releases/0.4.0/service-record");

    #[test]
    fn a_record_of_release_0_3_0_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let records = Records::new(directory.path(), directory.path());
        let text =
            "CMAN_SERVICE='db'\nCMAN_LOCK_TOKEN='7'\nCMAN_FENCING='on'\nCMAN_UNIT='a.target'\n";
        fs::create_dir(&records.directory).unwrap();
        fs::write(records.directory.join("db"), text).unwrap();

        let (work, unit_set) = records.left_over().unwrap().remove(0);
        assert_eq!((work.unit.as_deref(), work.fencing), (Some("a.target"), true));
        assert_eq!(unit_set, UnitSet::default());
    }

    #[test]
    fn an_error_names_the_file_that_cannot_be_written() {
        let directory = tempfile::tempdir().unwrap();
        let records = Records::new(directory.path(), directory.path());
        fs::create_dir(&records.directory).unwrap();
        fs::write(records.directory.join("db"), RELEASE_0_4_0).unwrap();
        let (work, unit_set) = records.left_over().unwrap().remove(0);

        let draft = records.directory.with_extension("new");
        // A directory in the place of the draft makes the write fail.
        fs::create_dir(&draft).unwrap();
        let error = records.write(&work, 7, &unit_set).unwrap_err().to_string();
        assert!(error.starts_with(draft.to_str().unwrap()), "{error}");
    }

    /// Units outlive a keeper, so the next one must be able to find them (KP-09).
    #[test]
    fn the_next_keeper_reads_what_this_one_has_started() {
        let directory = tempfile::tempdir().unwrap();
        let records = Records::new(directory.path(), &directory.path().join("guard"));
        assert_eq!(records.left_over().unwrap(), []);

        for fencing in [true, false] {
            let unit = Some("a\\x2db.mount".to_owned());
            let work = Work {
                name: "db".to_owned(),
                addresses: ["10.0.0.9", "fd00::9"].into_iter().filter_map(address).collect(),
                address_last: false,
                address_source: false,
                steps: Vec::new(),
                unit,
                fencing,
                stop_time: STOP_TIME,
            };
            let unit_set =
                UnitSet { units: vec!["a".into(), "b".into()], control_groups: vec!["/a".into()] };

            records.write(&work, 7, &unit_set).unwrap();
            assert_eq!(directory.path().join("guard/service-db").exists(), fencing);
            // The format must stay that of release 0.4.0, whose sample has fencing on.
            let written = fs::read_to_string(records.directory.join("db")).unwrap();
            assert_eq!(written.replace("'off'", "'on'"), RELEASE_0_4_0);
            assert_eq!(records.left_over().unwrap(), [(work, unit_set)]);

            records.remove("db").unwrap();
            assert_eq!(records.left_over().unwrap(), []);
        }
    }
}
