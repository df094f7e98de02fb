//! Notices a network file system whose server does not answer (KP-29).
//!
//! This only causes a warning. All nodes use the same server, so a failover would seldom help, and
//! a file system that hangs could not be unmounted for it.

use super::Entry;
use cman_io::{clock, lock::Lock};
use cman_types::Instant;
use rustix::{fs::statvfs, io::Errno};
use std::{collections::BTreeMap, sync::LazyLock, thread, time::Duration};

const FILE_SYSTEMS: [&str; 4] = ["nfs", "nfs4", "cifs", "smb3"];
/// A busy server may need seconds.
const HANGS_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct Probe {
    /// When the request began that has not been answered yet.
    waiting_since: Option<Instant>,
    last_error: Option<Errno>,
}

/// By directory. Each has at most one thread, which may wait for as long as the server is away.
static PROBES: LazyLock<Lock<BTreeMap<String, Probe>>> = LazyLock::new(Lock::default);

/// Returns at once with the result of the earlier requests, and starts a new one if none is open.
pub(crate) fn problem(entry: &Entry) -> Option<String> {
    if !FILE_SYSTEMS.contains(&entry.mount.file_system.as_str()) {
        return None;
    }
    let (directory, source) = (&entry.mount.directory, &entry.mount.device);
    let mut probes = PROBES.lock();
    let probe = probes.entry(directory.clone()).or_default();
    if probe.waiting_since.is_none() && start(directory.clone()) {
        probe.waiting_since = Some(clock::now());
    }
    if probe.waiting_since.is_some_and(|since| clock::now() >= since + HANGS_AFTER) {
        return Some(format!("{directory} hangs, because {source} does not answer"));
    }
    probe.last_error.map(|error| format!("{directory} has lost {source}: {error}"))
}

/// Unlike `stat`, this call is never answered from the cache.
fn start(directory: String) -> bool {
    let ask = move || {
        // A server may well refuse root, which is an answer too.
        let is_fault = |error: &Errno| !matches!(*error, Errno::ACCESS | Errno::PERM);
        let last_error = statvfs(directory.as_str()).err().filter(is_fault);
        PROBES.lock().insert(directory, Probe { waiting_since: None, last_error });
    };
    thread::Builder::new().spawn(ask).is_ok()
}
