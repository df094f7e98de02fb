//! Keeps the [`OverlapLog`] in memory and in the file `overlaps` (OU-07).
//!
//! An *overlap* is a time in which a service or program ran on two nodes, because its old node was
//! counted as fenced but had not stopped. The usual cause is a paused virtual machine. Each overlap
//! raises an alarm until an operator clears it.
//!
//! After the name of its [format](crate::state_dir::file_format), the file has one line with a
//! CRC-32 and the log in Base64.

use crate::{
    blocking::in_thread, log::rate_limit::RateLimitedLog, state_dir::file_format::FileFormat,
};
use cman_config::Config;
use cman_diagnosis::checked_line;
use cman_diagnosis::overlaps::{Overlap, OverlapLog};
use cman_io::{
    clock,
    lock::{Guard, Lock},
    regular_file,
};
use cman_types::Epoch;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{sync::Notify, time::sleep};

const FILE: &str = "overlaps";
const FORMAT: FileFormat = FileFormat { head: "cman-overlaps-", version: 1 };
/// More than the largest log takes as text.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The pause after a write has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Overlaps {
    /// `None` if the daemon has no state directory.
    path: Option<PathBuf>,
    log: Lock<OverlapLog>,
    changed: Notify,
    /// Set when this node learns that it was counted as fenced. Programs that must not run without
    /// quorum should have ended by then. For each that is found still running, an overlap is made
    /// from this template (FR-22).
    pub(crate) program_overlap: Lock<Option<Overlap>>,
    /// The witness (a log on shared storage) keeps reporting that this node was fenced. This is the
    /// epoch (the number of the membership) of the last such fencing that was handled, so that none
    /// is handled twice (W-22).
    pub(crate) judged_epoch: Lock<Option<Epoch>>,
}

impl Overlaps {
    /// Begins with the records of earlier daemons.
    pub(crate) fn new(state_dir: Option<&Path>) -> Self {
        let path = state_dir.map(|directory| directory.join(FILE));
        let log = path.as_deref().and_then(load).unwrap_or_default();
        Self {
            path,
            log: log.into(),
            changed: Notify::new(),
            program_overlap: Lock::default(),
            judged_epoch: Lock::default(),
        }
    }

    /// Locks the log. The guard must not be held across an `await`.
    pub(crate) fn log(&self) -> Guard<'_, OverlapLog> {
        self.log.lock()
    }

    /// Adds overlaps that this node or another one has found.
    pub(crate) fn add(&self, overlaps: impl IntoIterator<Item = Overlap>, config: &Config) {
        let changed = self.log().merge(overlaps);
        for overlap in changed {
            if overlap.is_cleared {
                tracing::info!("the alarm about an overlap of {} has been cleared", overlap.name);
            } else {
                tracing::error!("{}", overlap.alarm(config).text);
            }
            self.changed.notify_one();
        }
    }

    /// Ends the alarm about a service or program. Returns false if there is none.
    pub(crate) fn clear(&self, name: &str) -> bool {
        let was_open = self.log().clear(name);
        if was_open {
            tracing::info!("the alarm about an overlap of {name} has been cleared");
            self.changed.notify_one();
        }
        was_open
    }

    /// Waits until the log has changed, or until a failed write is due again.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Writes the log to its file. After a failure this pauses, and then wakes [`Self::changed`] so
    /// that the caller tries again.
    pub(crate) async fn store(&self, errors: &mut RateLimitedLog) {
        let Some(path) = self.path.clone() else { return };
        let content = checked_line::encode(&self.log().stored());
        if let Err(error) = in_thread(move || FORMAT.write(&path, &content)).await {
            errors.warn(clock::now(), || format!("cannot store the overlaps: {error}"));
            sleep(RETRY_INTERVAL).await;
            self.changed.notify_one();
        }
    }
}

fn load(path: &Path) -> Option<OverlapLog> {
    let content = regular_file::read(path, FILE_BYTES_MAX).ok()?;
    FORMAT.restore_log(path, &content, "overlaps", OverlapLog::restore)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The record in the samples of release 0.7.0.
    pub(crate) fn sample_overlap() -> Overlap {
        Overlap {
            name: "db".to_owned(),
            token: 7,
            is_cleared: false,
            at: 9,
            old_node: 1,
            successor: Some(2),
        }
    }

    /// An alarm must survive an upgrade (OU-07).
    #[test]
    fn the_file_of_release_0_7_0_is_read_and_written_alike() {
        let stored = Path::new("../../testing/releases/0.7.0/overlaps");
        let log = load(stored).unwrap();
        assert_eq!(log.get("db"), Some(&sample_overlap()));

        let directory = tempfile::tempdir().unwrap();
        let written = directory.path().join(FILE);
        FORMAT.write(&written, &checked_line::encode(&log.stored())).unwrap();
        assert_eq!(std::fs::read(written).unwrap(), std::fs::read(stored).unwrap());
    }
}
