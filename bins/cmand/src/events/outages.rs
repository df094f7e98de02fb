//! Keeps the [`OutageLog`], which records when services were down, in memory and in the file
//! `outages`.
//!
//! After the name of its [format](crate::state_dir::file_format), the file has one line with a
//! CRC-32 and the log in Base64. Its modification time is set to when this node last observed the
//! services, to within a minute. If all nodes lose power, that time is later taken as the beginning
//! of the outage (OU-05).

use crate::ticks::tick;
use crate::{
    blocking::in_thread, events::history::History, log::rate_limit::RateLimitedLog,
    state_dir::file_format::FileFormat,
};
use cman_diagnosis::checked_line;
use cman_diagnosis::outages::OutageLog;
use cman_io::{
    clock,
    lock::{Guard, Lock},
    regular_file,
};
use cman_ipc::outages::ServiceOutage;
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};
use tokio::time::timeout;

const FILE: &str = "outages";
const FORMAT: FileFormat = FileFormat { head: "cman-outages-", version: 1 };
/// More than the largest log takes as text.
const FILE_BYTES_MAX: u64 = 4 << 20;
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// How far the time of an unchanged file may fall behind. Each new time costs the file system a
/// commit of its journal, which would wear out the memory card of a small machine.
const TIME_LAG_MAX: Duration = Duration::from_secs(60);
/// How long the disk may take for the last change when the daemon ends.
const LAST_WRITE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Outages {
    /// `None` if the daemon has no state directory.
    path: Option<PathBuf>,
    log: Lock<OutageLog>,
    /// Records from other nodes that have not been merged into the log yet.
    received: Lock<Vec<ServiceOutage>>,
    /// The lock is held while the file is written.
    written: Arc<Lock<FileState>>,
}

/// What was last written to the file.
#[derive(Debug)]
struct FileState {
    content: Vec<u8>,
    /// The modification time, in nanoseconds since 1970.
    observed_at: u64,
}

impl Outages {
    /// Loads the records of earlier daemons. If the history of events shows that these daemons left
    /// the cluster cleanly, an outage since then counts as planned.
    pub(crate) fn new(state_dir: Option<&Path>, history: &History) -> Self {
        let path = state_dir.map(|directory| directory.join(FILE));
        let mut log = path.as_deref().and_then(load).unwrap_or_default();
        if history.shows_orderly_end_since(log.observed_at()) {
            log.note_orderly_shutdown();
        }
        let written =
            Arc::new(FileState { content: log.stored(), observed_at: log.observed_at() }.into());
        Self { path, log: log.into(), received: Lock::default(), written }
    }

    /// Locks the log. The guard must not be held across an `await`.
    pub(crate) fn log(&self) -> Guard<'_, OutageLog> {
        self.log.lock()
    }

    pub(crate) fn all(&self) -> Vec<ServiceOutage> {
        self.log().all().cloned().collect()
    }

    pub(crate) fn mark_reported(&self, service: &str, number: u64) {
        self.log().mark_reported(service, number);
    }

    pub(crate) fn receive(&self, records: &[ServiceOutage]) {
        self.received.lock().extend_from_slice(records);
    }

    /// Merges the received records. The caller regularly updates the log from a snapshot of the
    /// services. It must call this before it takes that snapshot, so that the snapshot is not older
    /// than any record.
    pub(crate) fn merge_received(&self) {
        let received = std::mem::take(&mut *self.received.lock());
        self.log().merge(received);
    }

    /// Keeps the file up to date, until it is aborted.
    pub(crate) async fn run(&self) {
        let mut errors = RateLimitedLog::default();
        loop {
            tick(WRITE_INTERVAL).await;
            if let Err(error) = self.store(TIME_LAG_MAX).await {
                errors.warn(clock::now(), || format!("cannot store the outages: {error}"));
            }
        }
    }

    /// Writes the last change of this daemon. If the disk fails, the other nodes still have that
    /// change.
    pub(crate) async fn finish(&self) {
        let _stored = timeout(LAST_WRITE_MAX, self.store(Duration::ZERO)).await;
    }

    /// Writes the file if its content has changed. Otherwise this only updates the modification
    /// time, if that lags by more than `lag_max`.
    async fn store(&self, lag_max: Duration) -> io::Result<()> {
        let (content, observed_at) = {
            let log = self.log();
            (log.stored(), log.observed_at())
        };
        // The time is 0 if nothing has ever been observed, as in a cluster without services.
        if observed_at == 0 {
            return Ok(());
        }
        let Some(path) = self.path.clone() else { return Ok(()) };

        let written = Arc::clone(&self.written);
        in_thread(move || {
            let mut written = written.lock();
            let is_new = written.content != content || !path.exists();
            if is_new {
                FORMAT.write(&path, &checked_line::encode(&content))?;
            }
            let lag = Duration::from_nanos(observed_at.abs_diff(written.observed_at));
            if is_new || lag > lag_max {
                File::open(path)?.set_modified(UNIX_EPOCH + Duration::from_nanos(observed_at))?;
                *written = FileState { content, observed_at };
            }
            Ok(())
        })
        .await
    }
}

fn load(path: &Path) -> Option<OutageLog> {
    let modified = fs::metadata(path).and_then(|file| file.modified()).ok()?;
    let observed_at = u64::try_from(modified.duration_since(UNIX_EPOCH).ok()?.as_nanos()).ok()?;
    let content = regular_file::read(path, FILE_BYTES_MAX).unwrap_or_default();
    FORMAT.restore_log(path, &content, "outages", |bytes| OutageLog::restore(bytes, observed_at))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use cman_ipc::outages::{OutageKind, Sight};
    use cman_types::NodeId;

    /// The records in the samples of release 0.6.0. Each kind occurs once, and so does each
    /// `Sight`, which says how the node learned of the outage.
    pub(crate) fn sample_outages() -> Vec<ServiceOutage> {
        // The first two outages have ended on node 2, and the third still lasts.
        let record = |number, kind, sight| ServiceOutage {
            service: "db".into(),
            number,
            kind,
            since: 1000 * number,
            until: (number < 3).then_some(1000 * number + 500),
            node: NodeId::new(1),
            node_name: "n1".into(),
            next_node: if number < 3 { NodeId::new(2) } else { None },
            cause: "cause".into(),
            sight,
            is_reported: number == 1,
        };
        vec![
            record(1, OutageKind::Failure, Sight::Direct),
            record(2, OutageKind::Planned, Sight::AfterRestart),
            record(3, OutageKind::Stopped, Sight::AfterQuorumLoss),
        ]
    }

    /// An idle node must spare its disk (OU-05).
    #[tokio::test(flavor = "current_thread")]
    async fn an_unchanged_file_is_touched_once_a_minute_and_at_the_end() {
        let directory = tempfile::tempdir().unwrap();
        let outages = Outages::new(Some(directory.path()), &History::new(None));
        let observe_at = |second: u64| {
            let content = outages.log().stored();
            *outages.log() = OutageLog::restore(&content, second * 1_000_000_000).unwrap();
        };
        let stored_second = || {
            let modified = fs::metadata(directory.path().join(FILE)).unwrap().modified().unwrap();
            modified.duration_since(UNIX_EPOCH).unwrap().as_secs()
        };

        let mut stored_seconds = Vec::new();
        for second in 1000..=1150 {
            observe_at(second);
            outages.store(TIME_LAG_MAX).await.unwrap();
            stored_seconds.push(stored_second());
        }
        stored_seconds.dedup();
        // The time is updated when it lags by more than 60 s, so every 61 s.
        assert_eq!(stored_seconds, [1000, 1061, 1122]);

        outages.store(Duration::ZERO).await.unwrap();
        assert_eq!(stored_second(), 1150);
    }

    /// The file must survive an upgrade (OU-05). Besides the records, the sample notes that another
    /// service was running.
    #[test]
    fn the_file_of_release_0_6_0_is_read_and_written_alike() {
        let stored = Path::new("../../testing/releases/0.6.0/outages");
        let log = load(stored).unwrap();
        assert_eq!(Vec::from_iter(log.all().cloned()), sample_outages());

        let directory = tempfile::tempdir().unwrap();
        let written = directory.path().join(FILE);
        FORMAT.write(&written, &checked_line::encode(&log.stored())).unwrap();
        assert_eq!(fs::read(written).unwrap(), fs::read(stored).unwrap());
    }
}
