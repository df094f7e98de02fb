//! What this machine has to remember about its services across a reboot.
//!
//! Each kind of mark is a subdirectory of the state directory, with an empty file for each service
//! that has the mark.

use crate::{
    files::{self, remove_file},
    log,
};
use cman_io::watchdog::reset_test;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    thread,
};

/// The machine has asked to be fenced for the service (KP-44). The other nodes remember that too,
/// but there may be none.
pub(crate) const FAILED_STOPS: &str = "failed-stops";
/// The last start of the service has failed here (KP-17).
pub(crate) const FAILED_STARTS: &str = "failed-starts";

#[derive(Debug)]
pub(crate) struct StoredMarks {
    directory: PathBuf,
    services: BTreeSet<String>,
}

impl StoredMarks {
    /// A directory that cannot be read counts as empty, which at worst costs one more attempt.
    pub(crate) fn read(kind: &str) -> Self {
        let directory = reset_test::state_dir().join(kind);
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
        let services = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        Self { directory, services }
    }

    pub(crate) fn contains(&self, service: &str) -> bool {
        self.services.contains(service)
    }

    /// Writes in the background, because the main thread must not wait for a disk.
    pub(crate) fn set(&mut self, service: &str, is_marked: bool) {
        let has_changed = if is_marked {
            self.services.insert(service.to_owned())
        } else {
            self.services.remove(service)
        };
        if !has_changed {
            return;
        }
        let (directory, name) = (self.directory.clone(), service.to_owned());
        let complain = |name: &str, error| {
            log(&format!("{name}: cannot store what has gone wrong with it: {error}"));
        };
        let job = move || {
            let file = directory.join(&name);
            let result = if is_marked { create(&file) } else { remove_file(&file) };
            result.unwrap_or_else(|error| complain(&name, error));
        };
        if let Err(error) = thread::Builder::new().spawn(job) {
            complain(service, error);
        }
    }
}

/// The machine may be about to be reset, so the file and its directories have to be on the disk.
fn create(file: &Path) -> io::Result<()> {
    files::write(file, "")?;
    file.ancestors().take(3).try_for_each(|path| File::open(path)?.sync_all())
}
