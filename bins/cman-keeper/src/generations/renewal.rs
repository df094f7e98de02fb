//! Renews the mark of each disk that a service is writing to (KP-48).
//!
//! A *mark* is an identity and a counter that are stored in a file system. The nodes remember the
//! latest mark as the disk's *generation*, and refuse a disk whose counter is lower. A *renewal*
//! raises the counter. Without renewals, a snapshot that was taken while the service ran would
//! count as current until the next start.

use super::book_file;
use crate::{
    child::{self, RunOptions, Stream},
    log, mounts, records,
};
use cman_io::{direct_disk::device_number, lease_page::LeaseReader, waker::Waker};
use rustix::fs::{major, minor};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

const INTERVAL: Duration = Duration::from_secs(5);
/// The pause after each renewal, which limits the load that many busy services cause.
const PAUSE: Duration = Duration::from_secs(1);
/// A mark is renewed when this much has been written since the last time. One small synced write
/// reaches it. The late writes that a renewal itself causes do not, so an idle disk stays idle.
const WRITTEN_BYTES_MIN: u64 = 16 << 10;
const TIMEOUT: Duration = Duration::from_secs(2);

/// The unit of the kernel's statistics, and the place of the written sectors among them.
const SECTOR_BYTES: u64 = 512;
const WRITTEN_FIELD: usize = 6;

pub(super) fn start(run_dir: PathBuf) {
    let run = move || {
        let mut written_at_renewal = BTreeMap::new();
        loop {
            renew_all(&run_dir, &mut written_at_renewal);
            thread::sleep(INTERVAL);
        }
    };
    if let Err(error) = thread::Builder::new().spawn(run) {
        log(&format!("cannot renew the generations of the disks: {error}"));
    }
}

/// `written_at_renewal` has the count of each device at its last renewal.
fn renew_all(run_dir: &Path, written_at_renewal: &mut BTreeMap<String, u64>) {
    for (service, directory, _) in book_file::read(run_dir).entries() {
        // A renewal keeps the disk busy for a moment, so none begins while the service stops.
        if !records::is_permitted(run_dir, service) {
            continue;
        }
        let table = mounts::own_table().unwrap_or_default();
        let mount = table.into_iter().rfind(|entry| entry.mount.directory == directory);
        let Some(device) = mount.map(|entry| entry.mount.device) else { continue };
        let Some(written) = written_bytes(&device) else { continue };

        let before = written_at_renewal.get(&device).copied().unwrap_or_default();
        if written.abs_diff(before) >= WRITTEN_BYTES_MIN
            && renew_in_child(run_dir, service, directory)
        {
            written_at_renewal.insert(device.clone(), written_bytes(&device).unwrap_or(written));
            thread::sleep(PAUSE);
        }
    }
}

fn written_bytes(device: &str) -> Option<u64> {
    let number = device_number(Path::new(device)).ok()?;
    let file = format!("/sys/dev/block/{}:{}/stat", major(number), minor(number));
    let statistics = fs::read_to_string(file).ok()?;
    let sectors: u64 = statistics.split_whitespace().nth(WRITTEN_FIELD)?.parse().ok()?;
    Some(sectors.saturating_mul(SECTOR_BYTES))
}

/// Renews a mark in a process of its own, because the disk may hang or be frozen. Returns whether
/// that has succeeded.
pub(crate) fn renew_in_child(run_dir: &Path, service: &str, directory: &str) -> bool {
    // Without quorum, the other nodes would not learn of the new mark, so a renewal is useless.
    // It could also do harm: this function runs before the unmount when a service stops, and a node
    // that has lost quorum has to finish that stop before another node takes the service over.
    let has_quorum = LeaseReader::open(run_dir).is_ok_and(|lease| lease.is_quorate());
    if !has_quorum || book_file::read(run_dir).get(service, directory).is_none() {
        return false;
    }
    let Ok(cancel) = &Waker::new() else { return false };

    let mut renewal = Command::new("/proc/self/exe");
    renewal.arg("--run-dir").arg(run_dir).args(["renew-generation", "--", service, directory]);
    let stream = Stream::Errors;
    let options = RunOptions {
        timeout: TIMEOUT,
        cancel,
        stream,
        output_bytes_max: 1024,
        starts_daemons: false,
    };
    matches!(child::run(&mut renewal, options), (Ok(0), _))
}
