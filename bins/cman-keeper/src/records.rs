//! The files that say which units may run on this machine (KP-09). They outlive the keeper and the
//! daemon, but not the machine.

use crate::service::Work;
use cman_client::ipc::paths::{GUARDED_SERVICE_PREFIX, SERVICES_DIR};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

const UNIT: &str = "CMAN_UNIT";
const FENCING: &str = "CMAN_FENCING";

#[derive(Debug)]
pub(crate) struct Records {
    directory: PathBuf,
    guard_dir: PathBuf,
}

/// What a check has in its environment, and a record as its lines. So a unit can read its record
/// with `EnvironmentFile=`.
pub(crate) fn variables(work: &Work, token: u64) -> Vec<(&'static str, String)> {
    let fencing = if work.fencing { "on" } else { "off" };
    let mut variables = vec![
        ("CMAN_SERVICE", work.name.clone()),
        ("CMAN_LOCK_TOKEN", token.to_string()),
        (FENCING, fencing.to_owned()),
    ];
    variables.extend(work.address.map(|address| ("CMAN_ADDRESS", address.to_string())));
    variables.extend(work.unit.clone().map(|unit| (UNIT, unit)));
    variables
}

impl Records {
    pub(crate) fn new(run_dir: &Path, guard_dir: &Path) -> Self {
        Self { directory: run_dir.join(SERVICES_DIR), guard_dir: guard_dir.to_owned() }
    }

    fn mark(&self, name: &str) -> PathBuf {
        self.guard_dir.join(format!("{GUARDED_SERVICE_PREFIX}{name}"))
    }

    /// The record comes first, so that the next keeper finds each mark.
    pub(crate) fn create(&self, work: &Work, token: u64) -> io::Result<()> {
        let lines = variables(work, token).into_iter();
        let text: String =
            lines.map(|(name, value)| [name, "='", &value, "'\n"].concat()).collect();
        fs::create_dir_all(&self.directory)?;
        fs::write(self.directory.join(&work.name), text)?;
        if work.fencing {
            fs::create_dir_all(&self.guard_dir)?;
            fs::write(self.mark(&work.name), "")?;
        }
        Ok(())
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        [self.mark(name), self.directory.join(name)]
            .iter()
            .try_for_each(|path| fs::remove_file(path).or_else(|error| unless_missing(error, ())))
    }

    /// What former keepers have left. A record without a unit was not written completely, so
    /// nothing was started.
    pub(crate) fn left_over(&self) -> io::Result<Vec<Work>> {
        let entries = match fs::read_dir(&self.directory) {
            Ok(entries) => entries,
            Err(error) => return unless_missing(error, Vec::new()),
        };
        let read = |entry: io::Result<fs::DirEntry>| {
            let entry = entry?;
            let text = String::from_utf8_lossy(&fs::read(entry.path())?).into_owned();
            let value = |name| {
                let mut rests = text.lines().filter_map(|line| line.strip_prefix(name));
                rests.find_map(|rest| rest.strip_prefix("='")?.strip_suffix('\''))
            };
            Ok(Work {
                name: entry.file_name().to_string_lossy().into_owned(),
                address: value("CMAN_ADDRESS").and_then(|text| text.parse().ok()),
                interface: None,
                unit: value(UNIT).map(str::to_owned),
                fencing: value(FENCING) != Some("off"),
            })
        };
        entries.map(read).collect()
    }
}

fn unless_missing<T>(error: io::Error, nothing: T) -> io::Result<T> {
    if error.kind() == io::ErrorKind::NotFound { Ok(nothing) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// KP-09
    #[test]
    fn the_next_keeper_reads_what_this_one_has_started() {
        let directory = tempfile::tempdir().unwrap();
        let records = Records::new(directory.path(), &directory.path().join("guard"));
        assert_eq!(records.left_over().unwrap(), []);
        for fencing in [true, false] {
            let (address, unit) = (Some([10, 0, 0, 9].into()), Some("a\\x2db.mount".to_owned()));
            let work = Work { name: "db".to_owned(), address, interface: None, unit, fencing };
            records.create(&work, 7).unwrap();
            assert_eq!(directory.path().join("guard/service-db").exists(), fencing);
            assert_eq!(records.left_over().unwrap(), [work]);
            records.remove("db").unwrap();
            assert_eq!(records.left_over().unwrap(), []);
        }
    }
}
