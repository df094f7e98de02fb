//! Flags about services that this machine has to remember across a reboot, here called *marks*.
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
    path::Path,
    sync::mpsc::{Sender, channel},
    thread,
};

/// The service has failed to stop, and this machine has asked to be fenced for that. A service may
/// cause only one such fencing until it has recovered (KP-44). Other nodes remember the fencing
/// too, but they may all be down when this machine returns.
pub(crate) const FAILED_STOPS: &str = "failed-stops";
/// The last start of the service has failed here (KP-17).
pub(crate) const FAILED_STARTS: &str = "failed-starts";

/// The services that have one kind of mark.
#[derive(Debug)]
pub(crate) struct StoredMarks {
    services: BTreeSet<String>,
    /// One thread writes all changes, so that they reach the disk in their order.
    changes: Sender<(String, bool)>,
}

impl StoredMarks {
    /// Reads the marks of one kind. An unreadable directory counts as empty, which at worst causes
    /// one more failed start or fencing.
    pub(crate) fn read(kind: &str) -> Self {
        let directory = reset_test::state_dir().join(kind);
        let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
        let services = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();

        let (changes, pending) = channel::<(String, bool)>();
        let write = move || {
            for (name, is_marked) in pending {
                let file = directory.join(&name);
                if let Err(error) = if is_marked { create(&file) } else { remove_file(&file) } {
                    log(&format!("{name}: cannot store what has gone wrong with it: {error}"));
                }
            }
        };
        if let Err(error) = thread::Builder::new().spawn(write) {
            log(&format!("cannot store what goes wrong with the services: {error}"));
        }
        Self { services, changes }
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
        if has_changed {
            let _logged_at_start = self.changes.send((service.to_owned(), is_marked));
        }
    }
}

/// Creates a mark durably, because the machine may be about to be reset.
fn create(file: &Path) -> io::Result<()> {
    files::write(file, "")?;
    // Sync the file, the directory of its kind, and the state directory.
    for path in file.ancestors().take(3) {
        File::open(path)?.sync_all()?;
    }
    Ok(())
}
