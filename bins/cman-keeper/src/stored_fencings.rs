//! The services for which this machine has asked to be fenced (KP-44).
//!
//! The other nodes remember that too, but there may be none. Each such service has an empty file in
//! a subdirectory of the state directory, until it has recovered.

use crate::{log, records::remove_file};
use cman_io::watchdog::reset_test;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    thread,
};

const DIRECTORY: &str = "failed-stops";

#[derive(Debug)]
pub(crate) struct StoredFencings {
    directory: PathBuf,
    services: BTreeSet<String>,
}

impl StoredFencings {
    /// A directory that cannot be read counts as empty, which at worst costs one more fencing.
    pub(crate) fn read() -> Self {
        let directory = reset_test::state_dir().join(DIRECTORY);
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
        let services = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        Self { directory, services }
    }

    pub(crate) fn contains(&self, service: &str) -> bool {
        self.services.contains(service)
    }

    /// Writes in the background, because the main thread must not wait for a disk.
    pub(crate) fn set(&mut self, service: &str, has_fenced: bool) {
        if has_fenced {
            self.services.insert(service.to_owned());
        } else {
            self.services.remove(service);
        }
        let (directory, name) = (self.directory.clone(), service.to_owned());
        let complain = |name: &str, error| {
            log(&format!("{name}: cannot store whether it has cost a fencing: {error}"));
        };
        let job = move || {
            let file = directory.join(&name);
            let result = if has_fenced { create(&file) } else { remove_file(&file) };
            result.unwrap_or_else(|error| complain(&name, error));
        };
        if let Err(error) = thread::Builder::new().spawn(job) {
            complain(service, error);
        }
    }
}

/// The machine is about to be reset, so the file and its directories have to be on the disk.
fn create(file: &Path) -> io::Result<()> {
    fs::create_dir_all(file.parent().unwrap_or(file))?;
    File::create(file)?;
    file.ancestors().take(3).try_for_each(|path| File::open(path)?.sync_all())
}
