//! Writes *recordings* to disk. A recording has the inputs of the cluster protocol, so that a fault
//! can be replayed later.
//!
//! With `--record`, all inputs are written to a file as they happen. In any case the *flight
//! recorder* keeps the latest inputs in memory, and they are written after a panic.

use crate::log::{panics, print_error};
use cman_io::trusted_path::Pinned;
use cman_record::{Chunk, Recorder};
use std::{
    fs::{self, DirEntry, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, TryLockError,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::SystemTime,
};

/// How many chunks (pieces of a recording) may wait for the disk. That is 30 MB, so that a disk
/// that hangs for a second causes no gap.
const QUEUE_MAX: usize = 512;
const STACK_BYTES: usize = 128 << 10;
/// How many crash recordings are kept when the daemon starts.
const CRASH_RECORDINGS_MAX: usize = 4;
/// The name of a crash recording is the prefix, the process id and the suffix.
const CRASH_PREFIX: &str = "panic-";
const CRASH_SUFFIX: &str = ".rec";

/// Starts a thread that writes all received chunks to a new file of mode 0600. It ends when the
/// sender is dropped. Fails if the file exists.
pub(crate) fn start(path: &Path) -> io::Result<(SyncSender<Chunk>, JoinHandle<()>)> {
    let file = create(path)?;
    let (queue, chunks) = sync_channel(QUEUE_MAX);
    let thread = thread::Builder::new()
        .name("cman-record".into())
        .stack_size(STACK_BYTES)
        .spawn({
            let path = path.to_owned();
            move || write_all(file, &path, &chunks)
        })
        .inspect_err(|_| remove_recording(path))?;
    Ok((queue, thread))
}

/// Removes the file that [`start`] created, because the daemon could not start.
pub(crate) fn remove_recording(path: &Path) {
    let _gone = fs::remove_file(path);
}

fn create(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(Pinned::in_parent(path)?.path())
}

fn write_all(mut file: File, path: &Path, chunks: &Receiver<Chunk>) {
    for chunk in chunks {
        if let Err(error) = file.write_all(&chunk) {
            tracing::warn!("recording to {} has stopped: {error}", path.display());
            return;
        }
    }
}

/// After this call, a panic writes the flight recorder to `DIR/panic-PID.rec` before the process
/// ends.
pub(crate) fn write_on_panic(recorder: Arc<Mutex<Recorder>>, dir: PathBuf) {
    panics::on_panic(move || {
        let path = dir.join(format!("{CRASH_PREFIX}{}{CRASH_SUFFIX}", std::process::id()));
        let shown = path.display();
        print_error(&match write_recording(&recorder, &path) {
            Ok(()) => format!("the last inputs of the protocol were written to {shown}"),
            Err(error) => format!("cannot write {shown}: {error}"),
        });
    });
}

/// Removes all but the newest crash recordings, so that a daemon that crashes repeatedly does not
/// fill the disk.
pub(crate) fn remove_old_crash_recordings(dir: &Path) {
    let Ok(entries) = fs::read_dir(dir) else { return };
    let mut found: Vec<_> = entries.filter_map(|entry| crash_recording(&entry.ok()?)).collect();
    // Sort the oldest first, and take the newest ones off the list of files to remove.
    found.sort_unstable();
    found.truncate(found.len().saturating_sub(CRASH_RECORDINGS_MAX));
    for (_, path) in found {
        let shown = path.display();
        match fs::remove_file(&path) {
            Ok(()) => tracing::info!(
                "removed the old crash recording {shown}; the newest {CRASH_RECORDINGS_MAX} are \
                 kept"
            ),
            Err(error) => tracing::warn!("cannot remove the old recording {shown}: {error}"),
        }
    }
}

/// Modification time and path of a crash recording. `None` for other files.
fn crash_recording(entry: &DirEntry) -> Option<(SystemTime, PathBuf)> {
    let name = entry.file_name();
    let pid = name.to_str()?.strip_prefix(CRASH_PREFIX)?.strip_suffix(CRASH_SUFFIX)?;
    pid.parse::<u32>().ok()?;
    let metadata = entry.metadata().ok().filter(fs::Metadata::is_file)?;
    Some((metadata.modified().ok()?, entry.path()))
}

fn write_recording(recorder: &Mutex<Recorder>, path: &Path) -> io::Result<()> {
    // If the panicking thread holds the lock, the recorder cannot be read.
    let recorder = match recorder.try_lock() {
        Ok(recorder) => recorder,
        Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
        Err(TryLockError::WouldBlock) => return Err(io::ErrorKind::WouldBlock.into()),
    };
    let mut file = create(path)?;
    for chunk in recorder.chunks(cman_io::clock::now()) {
        file.write_all(&chunk)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_node::{ClusterConfig, NodeConfig, Setup};
    use cman_record::{MAGIC, Record, RecordingHeader};
    use cman_types::{Instant, NodeId};
    use std::time::Duration;

    fn header() -> RecordingHeader {
        let cluster = ClusterConfig::plain(1, Duration::from_secs(2));
        let setup = Setup::plain(NodeId::MIN, NodeConfig::plain(cluster));
        RecordingHeader { release: "1".into(), outputs: false, setup }
    }

    #[test]
    fn file_is_complete_when_the_thread_has_ended() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("inputs.rec");
        let (queue, thread) = start(&path).unwrap();
        let mut recorder = Recorder::new(Instant::ZERO, &header(), Some(queue));

        recorder.record(Instant::ZERO, &Record::Drained);
        recorder.finish(Instant::ZERO);
        let expected = recorder.chunks(Instant::ZERO).concat();
        // `finish` must end the thread although the recorder has not been dropped. In the daemon,
        // the panic hook keeps the recorder alive.
        thread.join().unwrap();

        let written = fs::read(&path).unwrap();
        assert!(written.starts_with(MAGIC));
        assert_eq!(written, expected);
        assert!(start(&path).is_err(), "an old recording is never overwritten");
    }

    #[test]
    fn recording_is_written_after_a_panic_unless_the_recorder_is_locked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("panic-1.rec");
        let recorder = Mutex::new(Recorder::new(Instant::ZERO, &header(), None));

        let held = recorder.lock().unwrap();
        assert_eq!(
            write_recording(&recorder, &path).unwrap_err().kind(),
            io::ErrorKind::WouldBlock
        );

        drop(held);
        write_recording(&recorder, &path).unwrap();
        assert!(fs::read(&path).unwrap().starts_with(MAGIC));
    }

    #[test]
    fn newest_crash_recordings_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, seconds| {
            let file = File::create(dir.path().join(name)).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
        };
        // Process ids are reused, so only the time counts.
        let pids_and_times = [(7, 60), (900, 10), (901, 20), (3, 50), (4, 40), (902, 30)];
        for (pid, seconds) in pids_and_times {
            write(&format!("panic-{pid}.rec"), seconds);
        }
        // These files and the directory are not crash recordings.
        let others = ["panic-.rec", "panic-mine.rec", "panic-1.rec.gz", "state"];
        for name in others {
            write(name, 1);
        }
        fs::create_dir(dir.path().join("panic-5.rec")).unwrap();

        remove_old_crash_recordings(dir.path());

        let names = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
        names.sort_unstable();
        let kept = ["panic-3.rec", "panic-4.rec", "panic-7.rec", "panic-902.rec"];
        let mut expected: Vec<_> = kept.into_iter().chain(others).chain(["panic-5.rec"]).collect();
        expected.sort_unstable();
        assert_eq!(names, expected);
    }
}
