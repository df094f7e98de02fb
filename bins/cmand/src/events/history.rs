//! Keeps the latest events in memory and in the file `history`, so that they survive a restart.
//!
//! The file begins with the name of its [format](crate::state_dir::file_format). Each further line
//! has the CRC-32 of an encoded event, and the event in Base64. A damaged line is ignored. The
//! whole file is rewritten after new events, because it is small and events are rare. Only
//! the runs of jobs are frequent, so they are appended.
//!
//! The daemon also touches the file once a minute. If it is killed, the next daemon can tell from
//! the modification time roughly when that happened.

use super::recent_events::{Kind, RecentEvents};
use crate::{log::rate_limit::RateLimitedLog, state_dir::file_format::FileFormat};
use bytes::Bytes;
use cman_diagnosis::checked_line;
use cman_io::{clock, lock::Lock, regular_file};
use cman_ipc::{
    Decoder, Message, encode,
    event::{Event, EventMessage, ShutdownEvent},
};
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::{
    sync::Notify,
    task::spawn_blocking,
    time::{sleep, timeout},
};

const FILE: &str = "history";
const FORMAT: FileFormat = FileFormat { head: "cman-history-", version: 2 };
/// More than the events in memory take as text.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Events within this time are written together.
const BATCH_DELAY: Duration = Duration::from_millis(200);
/// The longest time between two updates of the file's modification time.
const TOUCH_INTERVAL: Duration = Duration::from_secs(60);
/// So many events of jobs are appended before the file is rewritten without the oldest ones.
const APPENDED_MAX: usize = 400;
/// What the history says if a daemon could not record its end.
const KILLED: &str = ShutdownEvent::UNRECORDED;
/// How long the disk may take for the last events when the daemon ends.
const LAST_WRITE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct History {
    /// `None` if the daemon has no state directory.
    path: Option<PathBuf>,
    latest: Lock<RecentEvents>,
    /// Notified when there are events that the file does not have.
    changed: Notify,
    unstored: Lock<Unstored>,
    /// Held while the file is written.
    writing: Arc<Lock<()>>,
}

/// What the file lacks.
#[derive(Debug, Default)]
struct Unstored {
    needs_rewrite: bool,
    /// The starts and ends of jobs, which are only appended.
    runs: Vec<Bytes>,
    /// How many more of those the file may get before it is rewritten.
    room_for_runs: usize,
}

impl History {
    /// Begins with the events of earlier daemons.
    pub(crate) fn new(state_dir: Option<&Path>) -> Self {
        let path = state_dir.map(|directory| directory.join(FILE));
        let mut latest = RecentEvents::default();
        for event in path.as_deref().map(load).unwrap_or_default() {
            let Some(message) = event_of(&event) else { continue };
            latest.push(event, Kind::of(&message.event));
        }
        Self {
            path,
            latest: latest.into(),
            changed: Notify::new(),
            unstored: Lock::default(),
            writing: Arc::default(),
        }
    }

    pub(super) fn add(&self, message: &EventMessage) {
        let Ok(frame) = encode(&Message::Event(message.clone())) else { return };
        let kind = Kind::of(&message.event);
        let frame = Bytes::from(frame);
        let mut unstored = self.unstored.lock();
        if matches!(kind, Kind::Run(_)) && unstored.room_for_runs > 0 {
            // These wait for the next update of the file.
            unstored.room_for_runs -= 1;
            unstored.runs.push(frame.clone());
        } else {
            unstored.needs_rewrite = true;
            self.store_soon();
        }
        self.latest.lock().push(frame, kind);
    }

    pub(super) fn store_soon(&self) {
        self.changed.notify_one();
    }

    /// The latest events, oldest first.
    pub(super) fn messages(&self) -> Vec<EventMessage> {
        self.latest().iter().filter_map(|event| event_of(event)).collect()
    }

    /// The latest encoded events, oldest first.
    pub(crate) fn latest(&self) -> Vec<Bytes> {
        self.latest.lock().frames()
    }

    /// Whether this node's daemon has ended at least once since `wall_ns` (nanoseconds since 1970),
    /// and has left the cluster cleanly each time.
    pub(crate) fn shows_orderly_end_since(&self, wall_ns: u64) -> bool {
        let mut has_left = false;
        for message in self.messages() {
            match message.event {
                _ if message.at < wall_ns => {}
                Event::Shutdown(end) if end.text == ShutdownEvent::LEFT => has_left = true,
                Event::Shutdown(_) => return false,
                _ => {}
            }
        }
        has_left
    }

    /// Writes events soon after they happen, until it is aborted.
    pub(crate) async fn run(&self) {
        let mut errors = RateLimitedLog::default();
        loop {
            if timeout(TOUCH_INTERVAL, self.changed.notified()).await.is_ok() {
                sleep(BATCH_DELAY).await;
            }
            let needs_rewrite = self.unstored.lock().needs_rewrite;
            let written = if needs_rewrite { self.store().await } else { self.append().await };
            if let Err(error) = written {
                self.unstored.lock().needs_rewrite = true;
                errors.warn(clock::now(), || format!("cannot store the latest events: {error}"));
            }
        }
    }

    /// Writes the last events of this daemon.
    pub(crate) async fn finish(&self) {
        // The next daemon begins without them if the disk fails or hangs.
        let _stored = timeout(LAST_WRITE_MAX, self.store()).await;
    }

    async fn store(&self) -> io::Result<()> {
        let Some(path) = self.path.clone() else { return Ok(()) };
        *self.unstored.lock() = Unstored { room_for_runs: APPENDED_MAX, ..Unstored::default() };
        let events = self.latest();
        let writing = self.writing.clone();
        let write = move || {
            let _one_at_a_time = writing.lock();
            let lines: String = events.iter().map(|event| checked_line::encode(event)).collect();
            FORMAT.write(&path, &lines)
        };
        spawn_blocking(write).await.unwrap_or_else(|error| Err(io::Error::other(error)))
    }

    /// Appends the waiting events of jobs, or else only updates the modification time.
    async fn append(&self) -> io::Result<()> {
        let Some(path) = self.path.clone() else { return Ok(()) };
        let runs = std::mem::take(&mut self.unstored.lock().runs);
        let append = move || {
            let mut file = File::options().append(true).open(path)?;
            if runs.is_empty() {
                return file.set_modified(SystemTime::now());
            }
            let lines: String = runs.iter().map(|event| checked_line::encode(event)).collect();
            file.write_all(lines.as_bytes())?;
            file.sync_data()
        };
        spawn_blocking(append).await.unwrap_or_else(|error| Err(io::Error::other(error)))
    }
}

/// The encoded events of earlier daemons, oldest first.
fn load(path: &Path) -> Vec<Bytes> {
    let content = regular_file::read(path, FILE_BYTES_MAX).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(
                "cannot read {}: {error}; starting with an empty history",
                path.display()
            );
        }
        Vec::new()
    });

    let lines = FORMAT.body(path, &content).unwrap_or_default().split(|byte| *byte == b'\n');
    let mut events: Vec<Bytes> = lines.filter_map(event_of_line).collect();
    let end = events.last().and_then(|last| unrecorded_end(path, last));
    events.extend(end);
    events
}

/// If the last stored event is not a shutdown, the previous daemon was killed or lost power. This
/// returns a shutdown event for it, dated by the file's modification time.
fn unrecorded_end(path: &Path, last: &[u8]) -> Option<Bytes> {
    let last = event_of(last).filter(|last| !matches!(last.event, Event::Shutdown(_)))?;
    let ran_until = fs::metadata(path).and_then(|file| file.modified()).ok()?;
    let ran_until = ran_until.duration_since(UNIX_EPOCH).ok()?.as_nanos();
    let end = EventMessage {
        at: u64::try_from(ran_until).ok()?.max(last.at),
        event: Event::Shutdown(ShutdownEvent { text: KILLED.to_owned() }),
        ..last
    };
    encode(&Message::Event(end)).ok().map(Bytes::from)
}

pub(super) fn event_of(encoded: &[u8]) -> Option<EventMessage> {
    let mut decoder = Decoder::new();
    decoder.feed(encoded);
    match decoder.next_message() {
        Ok(Some(Message::Event(event))) => Some(event),
        _ => None,
    }
}

/// `None` if the line is damaged, or has an event that only later releases know.
fn event_of_line(line: &[u8]) -> Option<Bytes> {
    let event = checked_line::decode(line)?;
    event_of(&event).map(|_| event.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(text: &str) -> Bytes {
        let event = Event::Shutdown(ShutdownEvent { text: text.to_owned() });
        encode(&Message::Event(EventMessage { at: 1, monotonic_ns: 2, event })).unwrap().into()
    }

    #[tokio::test(flavor = "current_thread")]
    async fn the_runs_of_jobs_are_appended_and_read_back() {
        use cman_ipc::event::{JobChange, JobEvent};
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().unwrap();
        let inode = || fs::metadata(dir.path().join(FILE)).unwrap().ino();
        let history = History::new(Some(dir.path()));
        history.store().await.unwrap();
        let first_inode = inode();

        let node = cman_types::NodeId::MIN;
        let run = JobEvent { name: "backup".into(), node, token: 7, change: JobChange::Started };
        let message = EventMessage { at: 1, monotonic_ns: 2, event: Event::Job(run) };
        history.add(&message);
        assert!(!history.unstored.lock().needs_rewrite);
        history.append().await.unwrap();

        assert_eq!(inode(), first_inode);
        assert_eq!(History::new(Some(dir.path())).messages()[0], message);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn damage_costs_only_the_damaged_lines() {
        let dir = tempfile::tempdir().unwrap();
        let history = History::new(Some(dir.path()));
        let stored = || History::new(Some(dir.path())).latest();
        assert_eq!(history.latest(), [""; 0]);

        let events = ["one", "two", "three"].map(event);
        for event in &events {
            history.add(&event_of(event).unwrap());
        }
        history.store().await.unwrap();
        assert_eq!(stored(), events);

        // Flip a bit in the second event, cut off the end of the third, and append garbage.
        let path = dir.path().join(FILE);
        let mut content = fs::read(&path).unwrap();
        // The second event follows two lines: the name of the format, and the first event.
        let second_event_start: usize =
            content.split_inclusive(|byte| *byte == b'\n').take(2).map(<[u8]>::len).sum();
        content[second_event_start + 20] ^= 1;
        content.truncate(content.len() - 5);
        content.extend(b"\n\xff\xfe\nnonsense\n");
        fs::write(&path, content).unwrap();
        assert_eq!(stored(), events[..1]);

        // The file cannot be read at all.
        fs::remove_file(&path).unwrap();
        fs::create_dir(&path).unwrap();
        assert_eq!(stored(), [""; 0], "a start goes on without it");
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_shutdown_event_is_added_for_a_daemon_that_was_killed() {
        let dir = tempfile::tempdir().unwrap();
        let history = History::new(Some(dir.path()));
        let event = Event::Port(cman_ipc::event::PortEvent {
            node: cman_types::NodeId::new(1).unwrap(),
            port: 2,
            bound: true,
        });
        let message = EventMessage { at: 1, monotonic_ns: 2, event };
        let before = SystemTime::now() - Duration::from_secs(5);
        history.add(&message);
        history.store().await.unwrap();
        history.append().await.unwrap();

        let history = History::new(Some(dir.path()));
        let events = history.latest();
        let end = event_of(&events[1]).unwrap();
        assert!(matches!(end.event, Event::Shutdown(end) if end.text == KILLED));
        assert!(u128::from(end.at) > before.duration_since(UNIX_EPOCH).unwrap().as_nanos());

        history.store().await.unwrap();
        assert_eq!(History::new(Some(dir.path())).latest(), events, "its end is known now");
    }

    #[tokio::test(flavor = "current_thread")]
    async fn the_files_of_all_releases_are_read_without_loss() {
        for stored in [
            include_str!("../../../../testing/releases/0.1.0/history"),
            include_str!("../../../../testing/releases/0.2.0/history"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join(FILE);
            fs::write(&path, stored).unwrap();
            History::new(Some(dir.path())).store().await.unwrap();
            // Writing adds the name of the format if the sample lacks it, and changes nothing else.
            let events = stored.trim_start_matches("cman-history-2\n");
            assert_eq!(fs::read_to_string(&path).unwrap(), format!("cman-history-2\n{events}"));
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_file_of_a_later_release_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let later = format!("cman-history-3\n{}", checked_line::encode(&event("later")));
        fs::write(dir.path().join(FILE), &later).unwrap();

        let history = History::new(Some(dir.path()));
        history.add(&event_of(&event("own")).unwrap());
        history.store().await.unwrap();

        assert_eq!(History::new(Some(dir.path())).latest(), [event("own")]);
        assert_eq!(fs::read_to_string(dir.path().join("history.unreadable")).unwrap(), later);
    }
}
