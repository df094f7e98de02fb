//! Checks periodically for GFS2 file systems that this node cannot use, and raises alarms.
//!
//! A file system may not be mounted although `/etc/fstab` lists it, or may have withdrawn after an
//! error. The kernel may also have a DLM lockspace that no daemon manages any more. This module
//! collects the facts, and [`Gfs2State`] decides which of them deserve an alarm.

use crate::ticks::tick;
use crate::{blocking::in_thread, context::Context};
use cman_diagnosis::alarms::gfs2::{Gfs2State, directories};
use cman_io::regular_file;
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const FSTAB_BYTES_MAX: u64 = 1 << 20;
/// The daemon's systemd unit hides some directories, so its own mount table may be incomplete.
const MOUNTS_OF_MACHINE: &str = "/proc/1/mounts";

/// Runs until it is aborted.
pub(super) async fn run(context: Arc<Context>) {
    let mut earlier = Gfs2State::default();
    loop {
        tick(CHECK_INTERVAL).await;
        let mut state = in_thread(read_state).await;
        // On a machine without GFS2 nothing is found, and the status need not be fetched.
        if state != Gfs2State::default() {
            let Ok(snapshot) = context.engine.status().await else { continue };
            state.abandoned_lockspaces.retain(|name| !snapshot.lockspaces.contains(name));
            // Nothing can be mounted without quorum, which has an alarm of its own.
            if !snapshot.status.quorate {
                state.missing.clear();
            }
        }
        // The previous state is passed too, so that a passing condition can be told from a lasting
        // one.
        *context.health.gfs2.lock() = state.alarms(&earlier);
        earlier = state;
    }
}

/// Lists all lockspaces of the kernel as abandoned. The caller removes those that a daemon still
/// manages.
fn read_state() -> Gfs2State {
    let has_withdrawn =
        |path: &PathBuf| fs::read(path.join("withdraw")).is_ok_and(|flag| flag.starts_with(b"1"));
    let name = |path: PathBuf| Some(path.file_name()?.to_string_lossy().into_owned());
    Gfs2State {
        missing: missing_mounts(),
        withdrawn: entries("/sys/fs/gfs2").filter(has_withdrawn).filter_map(name).collect(),
        abandoned_lockspaces: entries("/sys/kernel/dlm").filter_map(name).collect(),
    }
}

fn entries(directory: &str) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn missing_mounts() -> Vec<String> {
    let fstab = regular_file::read(Path::new("/etc/fstab"), FSTAB_BYTES_MAX).unwrap_or_default();
    let mut expected = directories(&String::from_utf8_lossy(&fstab));
    if expected.is_empty() {
        return expected;
    }

    let table = fs::read(MOUNTS_OF_MACHINE).or_else(|_| fs::read("/proc/self/mounts"));
    let mounted = directories(&String::from_utf8_lossy(&table.unwrap_or_default()));
    let is_mounted = |path: &Path| mounted.iter().any(|directory| Path::new(directory) == path);
    // The kernel lists the directory without symbolic links.
    expected.retain(|directory| {
        !is_mounted(Path::new(directory))
            && !fs::canonicalize(directory).is_ok_and(|path| is_mounted(&path))
    });
    expected
}
